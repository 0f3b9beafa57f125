/**
 * The security part of the metadata: users, ACLs, quotas and tenants. Passwords are stored only as SCRAM keys. The first user is
 * a super user, to which no ACL applies. The last super user cannot be removed: without any users the cluster would be
 * open again, and with users but no super user it would be locked for good. Only a cluster whose configs name its super
 * users can do without a stored one (decision 156), and it still keeps its last user.
 *
 * A tenant's first user is a super user only inside the tenant, and so never counts as the cluster's.
 */

import { namedSuperUsers, passwordOrder } from '../base/feature-levels.ts'
import { ownCopy } from '../base/own-copy.ts'
import { type Acl, textOfAcl } from '../security/acl.ts'
import { AclIndex } from '../security/acl-index.ts'
import { type QuotaEntity, type QuotaEntityType, type Quotas, textOfEntity } from '../security/quota.ts'
import type { ScramCredential, ScramMechanism } from '../security/scram.ts'
import {
  isAclForUserOf,
  limitsProblem,
  listLimits,
  prefixOfPrincipal,
  prefixOfUser,
  type Tenant,
  type TenantLimits,
  Tenants,
  tenantNameProblem,
  withLimits,
} from '../security/tenants.ts'
import type { CommandOf } from './commands.ts'
import { done, type Outcome, type Refused, refused } from './outcome.ts'

export type SecurityCommand = CommandOf<'changeUsers' | 'changeAcls' | 'changeQuotas' | 'changeTenant'>

export interface User {
  readonly isSuper: boolean
  readonly credentials: Readonly<Partial<Record<ScramMechanism, ScramCredential>>>
  /** The mechanism that kept its credential when only the other was set. Stored from the level `passwordOrder`. */
  readonly earlierPassword?: ScramMechanism | undefined
}

export const mechanismNumbers: Readonly<Record<ScramMechanism, number>> = { 'SCRAM-SHA-256': 1, 'SCRAM-SHA-512': 2 }
/** The SCRAM mechanisms by their numbers in Kafka's protocol. */
export const mechanismsByNumber: ReadonlyMap<number, ScramMechanism> = new Map(
  Object.entries(mechanismNumbers).map(([name, number]) => [number, name as ScramMechanism]),
)

const usersMax = 100_000
const aclsMax = 100_000
const quotasMax = 100_000
const tenantsMax = 1_000
/** So that one tenant cannot use up the limits of the cluster. */
const tenantUsersMax = 1_000
const tenantAclsMax = 10_000

export class SecurityState {
  readonly users = new Map<string, User>()
  readonly acls = new AclIndex()
  readonly quotas = new Map<string, Quotas>()
  readonly tenants = new Tenants()
  /** Increases with every change of users, quotas or tenants. The ACLs have their own version. */
  version = 0
  /** Increases whenever a user is removed. */
  departures = 0
  /** Whether the cluster's first users came from a JAAS file, so that the nodes read their files at every start. */
  readsJaasFile = false
  /** Called for every entry that is added (1) or removed (-1), to update the metadata checksum. */
  readonly #note: (entry: string, sign: 1 | -1) => void

  constructor(note: (entry: string, sign: 1 | -1) => void) {
    this.#note = note
  }

  get isEmpty(): boolean {
    return this.users.size === 0 && this.acls.size === 0 && this.quotas.size === 0
  }

  change(command: SecurityCommand, featureLevel: number): Outcome {
    switch (command.do) {
      case 'changeUsers':
        return this.#changeUsers(command, featureLevel)
      case 'changeAcls':
        return this.#changeAcls(command)
      case 'changeQuotas':
        return this.#changeQuotas(command)
      case 'changeTenant':
        return this.whyNotTenant(command) ?? this.#changeTenant(command)
    }
  }

  /** Returns the refusal that the command would get in this state. */
  whyNotTenant({ name, action, limits, adopts }: CommandOf<'changeTenant'>): Refused | null {
    const invalid = (problem: string | null) => (problem === null ? null : refused('INVALID', problem))
    if (!['add', 'set', 'remove'].includes(action)) return invalid('the action must be add, set or remove')
    const tenant = this.tenants.byName.get(name)
    if (action === 'add' && tenant !== undefined) return refused('EXISTS', `the tenant ${name} already exists`)
    if (action !== 'add' && tenant === undefined) return refused('UNKNOWN', `there is no tenant ${name.slice(0, 100)}`)
    const usage = this.tenants.usageOf(name)
    if (action === 'remove') {
      const counts = {
        users: this.#usersOf(name).length,
        topics: usage.partitions,
        tables: this.tenants.tablesOf(name).count,
      }
      const left = Object.entries(counts).flatMap(([what, count]) => (count > 0 ? what : []))
      return left.length === 0 ? null : invalid(`the tenant still has ${left.join(' and ')}`)
    }
    const taken = action === 'add' ? (tenantNameProblem(name) ?? this.#whyTaken(name, adopts)) : null
    return invalid(taken ?? limitsProblem(withLimits(tenant?.limits ?? {}, limits), usage))
  }

  /** A new tenant must not confine a client that exists. An ACL is the only trace of one with a token or certificate. */
  #whyTaken(name: string, adopts: boolean): string | null {
    if (this.tenants.byName.size >= tenantsMax) return `there are at most ${tenantsMax} tenants`
    const client = this.#usersOf(name)[0] ?? this.#aclsFor(name)[0]?.principal
    if (client !== undefined) return `a user or an ACL already has this prefix: ${client.slice(0, 250)}`
    const owned =
      this.tenants.usageOf(name).partitions > 0 ? 'topics' : this.tenants.tablesOf(name).count > 0 && 'tables'
    return adopts || !owned ? null : `some ${owned} already have this prefix; --adopt gives them to the tenant`
  }

  #changeTenant({ name, action, limits }: CommandOf<'changeTenant'>): Outcome {
    const before = this.tenants.byName.get(name)?.limits ?? {}
    this.putTenant(name, action === 'remove' ? null : withLimits(before, limits))
    // Without the tenant, nothing would confine these ACLs.
    return action === 'remove' ? this.#changeAcls({ removals: this.#aclsFor(name), additions: [] }) : done()
  }

  #usersOf(tenant: string): string[] {
    return [...this.users.keys()].filter(user => prefixOfUser(user) === tenant)
  }

  #aclsFor(tenant: string): Acl[] {
    return [...this.acls.all()].filter(acl => isAclForUserOf(tenant, acl))
  }

  #changeUsers(command: CommandOf<'changeUsers'>, featureLevel: number): Outcome {
    const { removals, credentials, isFirst, isOfJaasFile, hasNamedSuperUsers = false, demotions = [] } = command
    if (isOfJaasFile && !this.readsJaasFile && this.users.size > 0)
      return refused('EXISTS', 'the cluster has other users')
    const [named] = credentials
    if (isFirst && (named === undefined || this.users.has(named.user))) return refused('EXISTS', 'the user is there')
    const after = new Map<string, User | null>()
    const userOf = (name: string) => (after.has(name) ? after.get(name) : this.users.get(name)) ?? null
    for (const { user: name, mechanism: number } of removals) {
      const mechanism = mechanismsByNumber.get(number)
      const user = userOf(name)
      if (user === null || mechanism === undefined || user.credentials[mechanism] === undefined) {
        return refused('UNKNOWN', `user ${name} has no such credentials`)
      }
      const { [mechanism]: _, ...rest } = user.credentials
      after.set(name, Object.keys(rest).length === 0 ? null : { isSuper: user.isSuper, credentials: rest })
    }
    for (const { user: name, mechanism: number, ...credential } of credentials) {
      const mechanism = mechanismsByNumber.get(number)
      if (mechanism === undefined) return refused('INVALID', `there is no mechanism ${number}`)
      const user = userOf(name)
      const isSuper =
        user?.isSuper ?? (isFirst || (!hasNamedSuperUsers && name === named?.user && this.wouldBeFirst(name)))
      const other = mechanism === 'SCRAM-SHA-256' ? 'SCRAM-SHA-512' : 'SCRAM-SHA-256'
      const kept = user?.credentials[other]
      const isKept = kept !== undefined && kept === this.users.get(name)?.credentials[other]
      after.set(name, {
        isSuper,
        credentials: { ...user?.credentials, [mechanism]: copyOf(credential) },
        earlierPassword: isKept && featureLevel >= passwordOrder ? other : undefined,
      })
    }
    for (const name of demotions) {
      const user = userOf(name)
      if (user === null) return refused('UNKNOWN', `there is no user ${name}`)
      after.set(name, { ...user, isSuper: false })
    }
    // Below the level `namedSuperUsers`, the cluster and each tenant always need a super user, as in earlier releases.
    const isStrict = featureLevel < namedSuperUsers
    const mayEndSuper = hasNamedSuperUsers && removals.length === 0
    const needsSuper = isStrict || (!mayEndSuper && (this.users.size === 0 || this.#clusterHas(user => user.isSuper)))
    if (!this.#clusterHas(user => user.isSuper || !needsSuper, after)) {
      const last = needsSuper ? 'the last super user stays' : 'the last user stays'
      return refused('INVALID', this.users.size === 0 ? "the cluster's first user cannot be in a tenant" : last)
    }
    for (const tenant of this.#tenantsOf([...after.keys()].map(prefixOfUser))) {
      const names = new Set([
        ...this.#usersOf(tenant),
        ...[...after.keys()].filter(one => prefixOfUser(one) === tenant),
      ])
      const left = [...names].flatMap(name => userOf(name) ?? [])
      if (left.length > tenantUsersMax) return refused('LIMIT', `a tenant has at most ${tenantUsersMax} users`)
      const before = [...names].flatMap(name => this.users.get(name) ?? [])
      const mayLackSuper = mayEndSuper || (before.length > 0 && !before.some(({ isSuper }) => isSuper))
      if ((isStrict || !mayLackSuper) && left.length > 0 && !left.some(({ isSuper }) => isSuper))
        return refused('INVALID', "a tenant's super user stays while the tenant has other users")
    }
    if (this.users.size + after.size > usersMax) return refused('INVALID', `there are at most ${usersMax} users`)
    for (const [name, user] of after) this.#setUser(name, user)
    if (isOfJaasFile) this.putJaasFile()
    return done()
  }

  /** Whether a new user of this name would be the first of its tenant, or else of the cluster. */
  wouldBeFirst(name: string): boolean {
    const tenant = this.tenants.ofUser(name)
    return (tenant === undefined ? this.users.size : this.#usersOf(tenant.name).length) === 0
  }

  /** Whether no other stored super user belongs to the same tenant, or else to the cluster. */
  isLastSuperUser(name: string): boolean {
    const isPeer = (other: string) => other !== name && this.tenants.ofUser(other) === this.tenants.ofUser(name)
    return ![...this.users].some(([other, { isSuper }]) => isSuper && isPeer(other))
  }

  #tenantsOf(prefixes: readonly string[]): string[] {
    return [...new Set(prefixes)].filter(prefix => this.tenants.byName.has(prefix))
  }

  #changeAcls({ removals, additions, matchesSubnets = false }: Omit<CommandOf<'changeAcls'>, 'do'>): Outcome {
    if (this.acls.size + additions.length > aclsMax) return refused('INVALID', `there are at most ${aclsMax} rules`)
    for (const tenant of this.#tenantsOf(additions.map(({ principal }) => prefixOfPrincipal(principal)))) {
      const count = this.#aclsFor(tenant).length + additions.filter(acl => isAclForUserOf(tenant, acl)).length
      if (count > tenantAclsMax) return refused('LIMIT', `the users of a tenant have at most ${tenantAclsMax} ACLs`)
    }
    let changed = 0
    for (const acl of removals) if (this.#removeAcl(acl)) changed++
    for (const acl of additions) {
      if (matchesSubnets && this.acls.ignoresSubnet(acl)) this.#removeAcl(acl)
      if (this.putAcl(acl, matchesSubnets)) changed++
    }
    return done(changed)
  }

  #removeAcl(acl: Acl): boolean {
    const entry = this.#entryOf(acl)
    const isRemoved = this.acls.remove(acl)
    if (isRemoved) this.#note(entry, -1)
    return isRemoved
  }

  /** Unless the ACL matches a subnet, the checksum must equal that of earlier releases. */
  #entryOf(acl: Acl): string {
    return textOfAcl(acl) + (this.acls.matchesSubnet(acl) ? 'subnet' : '')
  }

  #changeQuotas({ changes }: CommandOf<'changeQuotas'>): Outcome {
    if (this.quotas.size + changes.length > quotasMax)
      return refused('INVALID', `there are at most ${quotasMax} quotas`)
    for (const { entity: parts, key, value, isRemoved } of changes) {
      const entity: QuotaEntity = new Map(parts.map(({ type, name }) => [type as QuotaEntityType, name]))
      const limits = new Map(this.quotas.get(textOfEntity(entity))?.limits)
      if (isRemoved) limits.delete(key)
      else limits.set(key, value)
      this.putQuotas({ entity, limits })
    }
    return done()
  }

  /** Copies in all users, ACLs, quotas and tenants of another state. */
  putAll({ users, acls, quotas, tenants, readsJaasFile }: SecurityState): void {
    if (readsJaasFile) this.putJaasFile()
    for (const { name, limits } of tenants.byName.values()) this.putTenant(name, limits)
    for (const [name, user] of users) this.putUser(name, user)
    for (const acl of acls.all()) this.putAcl(acl, acls.matchesSubnet(acl))
    for (const limits of quotas.values()) this.putQuotas(limits)
  }

  /** Adds a user when the metadata is restored. `putAcl` and `putQuotas` do the same for ACLs and quotas. */
  putUser(name: string, { isSuper, credentials, earlierPassword }: User): void {
    const known = Object.entries(credentials).map(([mechanism, credential]) => [mechanism, copyOf(credential)])
    this.#setUser(name, { isSuper, credentials: Object.fromEntries(known), earlierPassword })
  }

  putAcl(acl: Acl, matchesSubnet?: boolean): boolean {
    const isNew = this.acls.add(acl, matchesSubnet)
    if (isNew) this.#note(this.#entryOf(acl), 1)
    return isNew
  }

  putJaasFile(): void {
    if (!this.readsJaasFile) this.#note('JAAS file', 1)
    this.readsJaasFile = true
  }

  /** Null removes the tenant. */
  putTenant(name: string, limits: TenantLimits | null): void {
    const before = this.tenants.byName.get(name)
    if (before !== undefined) this.#note(textOfTenant(before), -1)
    if (limits !== null) this.#note(textOfTenant({ name, limits }), 1)
    this.tenants.put(name, limits)
    this.version++
  }

  /** Whether there is such a user outside the tenants, once the changes in `after` are applied. */
  #clusterHas(isSuch: (user: User) => boolean, after: ReadonlyMap<string, User | null> = new Map()): boolean {
    const isOfCluster = (name: string, user: User | null) =>
      user !== null && isSuch(user) && this.tenants.ofUser(name) === undefined
    for (const [name, user] of after) if (isOfCluster(name, user)) return true
    for (const [name, user] of this.users) if (isOfCluster(name, user) && !after.has(name)) return true
    return false
  }

  #setUser(name: string, user: User | null): void {
    const before = this.users.get(name)
    if (before !== undefined) this.#note(textOfUser(name, before), -1)
    if (user === null) {
      this.users.delete(name)
      this.departures++
    } else {
      this.#note(textOfUser(name, user), 1)
      this.users.set(name, user)
    }
    this.version++
  }

  putQuotas(quotas: Quotas): void {
    const key = textOfEntity(quotas.entity)
    const before = this.quotas.get(key)
    if (before !== undefined) this.#note(textOfQuotas(key, before), -1)
    if (quotas.limits.size === 0) this.quotas.delete(key)
    else {
      this.#note(textOfQuotas(key, quotas), 1)
      this.quotas.set(key, quotas)
    }
    this.version++
  }
}

/** Copies the buffers, because decoded ones may be views that keep a large buffer alive. */
const copyOf = ({ salt, iterations, storedKey, serverKey }: ScramCredential): ScramCredential => ({
  salt: ownCopy(salt),
  iterations,
  storedKey: ownCopy(storedKey),
  serverKey: ownCopy(serverKey),
})

function textOfUser(name: string, { isSuper, credentials, earlierPassword }: User): string {
  const keys = [...mechanismsByNumber.values()].map(mechanism => {
    const one = credentials[mechanism]
    return one && [one.iterations, ...[one.salt, one.storedKey, one.serverKey].map(bytes => bytes.toString('base64'))]
  })
  // Without `earlierPassword`, the checksum must equal that of earlier releases.
  return JSON.stringify([name, isSuper, keys]) + (earlierPassword ?? '')
}

const textOfTenant = ({ name, limits }: Tenant) => JSON.stringify(['tenant', name, listLimits(limits)])

const textOfQuotas = (entity: string, { limits }: Quotas) => JSON.stringify([entity, [...limits].sort()])
