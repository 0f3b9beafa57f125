/**
 * A tenant is a name prefix with users and limits (decision 88). The tenant `acme` has the users `acme/…`, the topics,
 * groups and transactional ids `acme.…`, and the topics `dlq.acme.…`. A name means nothing special while no such tenant
 * exists. A tenant's name has no dot and no slash, so every name has at most one tenant.
 */
import { bytesText } from '../base/bytes-text.ts'
import { type Acl, resourceTypes } from './acl.ts'
import { type Identity, userOf } from './principal.ts'

/** These names are stored. The rates are in bytes per second. They and the connections are limits for each node. */
export const limitNames = ['partitions', 'bytes', 'produceRate', 'consumeRate', 'connections'] as const
export type LimitName = (typeof limitNames)[number]
export type TenantLimits = Readonly<Partial<Record<LimitName, number>>>
/** A limit in a command, a snapshot or a request. In a change, the value `noLimit` removes it. */
export interface NamedLimit {
  readonly name: string
  readonly value: number
}
export const noLimit = -1

export interface Tenant {
  readonly name: string
  readonly limits: TenantLimits
}

/** `bytes` includes tables, and counts each sealed segment once, whatever its location and number of replicas. */
export interface TenantUsage {
  readonly partitions: number
  readonly bytes: number
}

export interface TableUsage {
  readonly count: number
  readonly bytes: number
}

export const noTenants: ReadonlyMap<string, Tenant> = new Map()
const unused: TenantUsage = { partitions: 0, bytes: 0 }
const noTables: TableUsage = { count: 0, bytes: 0 }
const deadLetters = 'dlq'
/** A batch must fit into a segment, and clients send batches of up to 1 MiB by default. */
const segmentBytesMin = 1 << 20
/** Tombstones are accepted below this fullness. Other records can bring a tenant to 2 when its open segments are sealed. */
export const tombstonesFullnessMax = 2.5

export class Tenants {
  #byName = noTenants
  /** Derived from the topics. It covers every prefix, so a new tenant needs no scan. */
  readonly #usage = new Map<string, TenantUsage>()
  readonly #tables = new Map<string, TableUsage>()

  /** Never changed in place, so a reader detects a change by comparing object identity. */
  get byName(): ReadonlyMap<string, Tenant> {
    return this.#byName
  }

  put(name: string, limits: TenantLimits | null): void {
    const byName = new Map(this.#byName)
    if (limits === null) byName.delete(name)
    else byName.set(name, { name, limits })
    this.#byName = byName
  }

  ofUser(user: string): Tenant | undefined {
    return this.#byName.get(prefixOfUser(user))
  }

  ofClient({ principal, alias }: Identity): Tenant | undefined {
    if (this.#byName.size === 0) return undefined
    return this.#byName.get(prefixOfPrincipal(principal)) ?? this.#byName.get(prefixOfPrincipal(alias ?? ''))
  }

  ofTopic(name: string): Tenant | undefined {
    return this.#byName.size === 0 ? undefined : this.#byName.get(prefixOf(resourceTypes.TOPIC, name))
  }

  usageOf(name: string): TenantUsage {
    const { partitions, bytes } = this.#usage.get(name) ?? unused
    return { partitions, bytes: bytes + this.tablesOf(name).bytes }
  }

  /** Includes the tables of deleted topics. */
  tablesOf(name: string): TableUsage {
    return this.#tables.get(name) ?? noTables
  }

  countTable(topic: string, tableBytes: number, sign: 1 | -1): void {
    const prefix = prefixOf(resourceTypes.TOPIC, topic)
    const { count, bytes } = this.tablesOf(prefix)
    if (count + sign === 0) this.#tables.delete(prefix)
    else this.#tables.set(prefix, { count: count + sign, bytes: bytes + sign * tableBytes })
  }

  /** A sentence about a full tenant's tables, for error messages. Deleting records alone may not free enough space. */
  tablesTextOf(name: string): string {
    const { bytes } = this.tablesOf(name)
    return bytes === 0 ? '' : ` Its tables take ${bytesText(bytes)}; 'tidelog table ls' lists them.`
  }

  /** Adds to the usage of a topic's prefix. The amounts may be negative. */
  count(topic: string, more: TenantUsage): void {
    const prefix = prefixOf(resourceTypes.TOPIC, topic)
    const { partitions, bytes } = this.#usage.get(prefix) ?? unused
    if (partitions + more.partitions === 0) this.#usage.delete(prefix)
    else this.#usage.set(prefix, { partitions: partitions + more.partitions, bytes: bytes + more.bytes })
  }

  whyNoPartitions(topic: string, added: number): string | null {
    const tenant = this.ofTopic(topic)
    if (tenant?.limits.partitions === undefined) return null
    const { partitions } = this.usageOf(tenant.name)
    if (partitions + added <= tenant.limits.partitions) return null
    return `The tenant ${tenant.name} has ${partitions} of its ${tenant.limits.partitions} partitions, so ${added} more do not fit.`
  }

  isFull({ name, limits }: Tenant): boolean {
    return limits.bytes !== undefined && this.usageOf(name).bytes >= limits.bytes
  }

  /** The stored bytes of the topic's tenant as a share of its limit. 0 without a limit. */
  fullnessOf(topic: string): number {
    const tenant = this.ofTopic(topic)
    return tenant?.limits.bytes === undefined ? 0 : this.usageOf(tenant.name).bytes / tenant.limits.bytes
  }

  whyNoRecords(topic: string): string | null {
    const tenant = this.ofTopic(topic)
    if (tenant?.limits.bytes === undefined || !this.isFull(tenant)) return null
    return `The tenant ${tenant.name} has reached its limit of ${bytesText(tenant.limits.bytes)}. It can produce again when records are deleted, or the limit is raised.${this.tablesTextOf(tenant.name)}`
  }

  /** Only sealed segments count against the limit. With this cap, all open segments together are no larger than it. */
  segmentBytesMaxOf(topic: string): number {
    const { bytes = Number.POSITIVE_INFINITY, partitions = 1 } = this.ofTopic(topic)?.limits ?? {}
    return Math.floor(bytes / partitions)
  }

  /** The broker writes dead letters without an ACL check, so they must neither leave a tenant nor enter one. */
  whyNoDeadLetters(groupId: string, topic: string): string | null {
    const tenant = this.#ofGroup(groupId)
    if (tenant === this.ofTopic(topic)) return null
    return tenant === undefined
      ? `The dead-letter topic ${topic} belongs to a tenant, and the group does not.`
      : `The dead-letter topic of a group of the tenant ${tenant.name} must begin with '${deadLetters}.${tenant.name}.'.`
  }

  /**
   * A user without a tenant can use a group on a topic of another tenant. The dead-letter topic is in the group's
   * tenant, so none can take these jobs.
   */
  whyNoDeadLettersFrom(groupId: string, jobTopic: string): string | null {
    if (this.#ofGroup(groupId) === this.ofTopic(jobTopic)) return null
    return 'Dead letters need a group and a topic of the same tenant, or both without one (docs/tenants.md).'
  }

  #ofGroup(groupId: string): Tenant | undefined {
    return this.#byName.get(prefixOf(resourceTypes.GROUP, groupId))
  }
}

/** The name of the tenant that the user would belong to. Empty if the user's name has no prefix. */
export const prefixOfUser = (user: string): string => user.slice(0, Math.max(user.indexOf('/'), 0))

export const prefixOfPrincipal = (principal: string): string => prefixOfUser(userOf(principal) ?? '')

/** The name of the tenant that the resource would belong to. Empty for a resource without a prefix. */
export function prefixOf(resourceType: number, name: string): string {
  const { TOPIC, GROUP, TRANSACTIONAL_ID } = resourceTypes
  if (resourceType !== TOPIC && resourceType !== GROUP && resourceType !== TRANSACTIONAL_ID) return ''
  const from = resourceType === TOPIC && name.startsWith(`${deadLetters}.`) ? deadLetters.length + 1 : 0
  return name.slice(from, Math.max(name.indexOf('.', from), from))
}

export const isAclForUserOf = (tenant: string, { principal }: Acl): boolean => prefixOfPrincipal(principal) === tenant

/** Whether the tenant's super user manages the ACL. Any other ACL could grant or deny something to another client. */
export const isAclOf = (tenant: string, acl: Acl): boolean =>
  isAclForUserOf(tenant, acl) && prefixOf(acl.resourceType, acl.resourceName) === tenant

export function tenantNameProblem(name: string): string | null {
  if (!/^[a-z0-9-]{1,63}$/.test(name)) return "a tenant's name has 1 to 63 lowercase letters, digits and hyphens"
  return name === deadLetters ? `the name ${deadLetters} is reserved for dead-letter topics` : null
}

export const listLimits = (limits: TenantLimits): NamedLimit[] =>
  limitNames.flatMap(name => (limits[name] === undefined ? [] : { name, value: limits[name] }))

export function withLimits(before: TenantLimits, changes: readonly NamedLimit[]): TenantLimits {
  const all = new Map([...listLimits(before), ...changes].map(({ name, value }) => [name, value]))
  return Object.fromEntries([...all].filter(([, value]) => value !== noLimit))
}

export function limitsProblem(limits: TenantLimits, usage: TenantUsage): string | null {
  for (const [name, value] of Object.entries(limits)) {
    if (!limitNames.includes(name as LimitName)) return `there is no limit ${name.slice(0, 100)}`
    if (!Number.isSafeInteger(value) || value < 1) return `the limit ${name} must be at least 1`
  }
  const { partitions, bytes } = limits
  if (partitions !== undefined && partitions < usage.partitions)
    return `the topics already have ${usage.partitions} partitions, which is more than the limit`
  if (bytes === undefined) return null
  if (partitions === undefined) return 'a limit on bytes needs a limit on partitions'
  return bytes / partitions < segmentBytesMin ? 'the limit on bytes must be at least 1 MiB for each partition' : null
}
