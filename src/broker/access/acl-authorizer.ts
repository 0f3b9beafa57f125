/**
 * Authorizes requests against the ACLs in the metadata. ACLs are enforced as soon as a user exists or an authorizer is
 * configured. Until then every request is allowed.
 *
 * A tenant's client is refused everything outside its tenant, whatever the ACLs say and even as a super user.
 */

import { auditTopicName } from '../../cluster/commands.ts'
import type { AccessSettings } from '../../config/access-settings.ts'
import type { SecurityApi } from '../../engine/api/security-api.ts'
import { type Acl, clusterResource, operations, permissions, resourceTypes } from '../../security/acl.ts'
import type { AclIndex, AuthorizationRequest } from '../../security/acl-index.ts'
import { isOwnLetterTopic } from '../../security/own-letter-topics.ts'
import { type Identity, type OtherNames, userOf } from '../../security/principal.ts'
import { isAclOf, prefixOf, prefixOfUser } from '../../security/tenants.ts'
import type { Access, AccessRule, Membership, Resource } from './api-permissions.ts'

/** Kafka's resource type code for each `Resource`. */
const typeNumbers: Readonly<Record<Resource, number>> = {
  topic: resourceTypes.TOPIC,
  group: resourceTypes.GROUP,
  cluster: resourceTypes.CLUSTER,
  transactionalId: resourceTypes.TRANSACTIONAL_ID,
}
/** Maximum number of cached decisions per connection. At the limit the cache is cleared. */
const rememberedMax = 10_000
/** A resource name that no ACL can contain, so an ACL that matches it matches every name. */
const nobodysName = '\0'

export interface Decision {
  readonly isAllowed: boolean
  readonly by: Acl | 'not-enforced' | 'super-user' | 'no-matching-acl' | 'resource-without-acls' | 'tenant'
}

export class AclAuthorizer {
  readonly #security: SecurityApi
  readonly #settings: AccessSettings

  constructor(security: SecurityApi, settings: AccessSettings) {
    this.#security = security
    this.#settings = settings
  }

  /** Whether ACLs are enforced. */
  get isOn(): boolean {
    return this.#settings.hasAuthorizer || this.#security.state.users.size > 0
  }

  /** Whether every client may use a resource that has no ACL. */
  get isOpenWithoutAcls(): boolean {
    const { isOpenWithoutRules, isOpenWithJaasFile = false } = this.#settings
    return isOpenWithoutRules || (isOpenWithJaasFile && this.#security.state.readsJaasFile)
  }

  isSuper(principal: string): boolean {
    if (this.#settings.superUsers.has(principal)) return true
    const user = userOf(principal)
    return user !== null && this.#security.state.users.get(user)?.isSuper === true
  }

  tenantOf(client: Identity): Membership | null {
    const tenant = this.#security.state.tenants.ofClient(client)
    return tenant === undefined ? null : { name: tenant.name, isSuper: this.hasSuperName(client) }
  }

  /** Whether the client is a super user: of its tenant if it has one, and otherwise of the cluster. */
  hasSuperName({ principal, alias, groups }: Identity): boolean {
    if (this.isSuper(principal) || (alias !== undefined && this.isSuper(alias))) return true
    return groups?.some(group => this.#settings.superUsers.has(group)) === true
  }

  /**
   * Returns the authorizer for one client, such as a connection. It caches its decisions until the security state,
   * the principal or the groups change. A connection gets new groups when it authenticates again.
   */
  from(host: string, names: OtherNames = {}): Access {
    const clientOf = (principal: string) => ({ principal, alias: names.alias, groups: names.groups, host })
    const remembered = new Map<number, Map<string, boolean>>()
    let count = 0
    let principalThen = ''
    let groupsThen = names.groups
    let stateThen: unknown = null
    let versionThen = -1
    const forgetOld = (principal: string) => {
      const { state } = this.#security
      const version = state.version + state.acls.version
      const isSameClient = principal === principalThen && names.groups === groupsThen
      if (state === stateThen && version === versionThen && isSameClient && count < rememberedMax) return
      remembered.clear()
      count = 0
      stateThen = state
      versionThen = version
      principalThen = principal
      groupsThen = names.groups
    }
    return {
      check: (principal, rule, resourceName) => {
        if (!this.isOn) return true
        forgetOld(principal)
        const key = typeNumbers[rule.resource] * 100 + operations[rule.operation]
        let responses = remembered.get(key)
        if (responses === undefined) {
          responses = new Map()
          remembered.set(key, responses)
        }
        const before = responses.get(resourceName)
        if (before !== undefined) return before
        const isAllowed = this.#isAllowed(clientOf(principal), rule, resourceName)
        responses.set(resourceName, isAllowed)
        count++
        return isAllowed
      },
      checkAny: (principal, rule) => {
        const tenant = this.tenantOf(clientOf(principal))
        const anyName = tenant === null ? nobodysName : `${tenant.name}.${nobodysName}`
        if (!this.isOn || this.#isAllowed(clientOf(principal), rule, anyName)) return true
        const question = {
          ...clientOf(principal),
          operation: operations[rule.operation],
          resourceType: typeNumbers[rule.resource],
        }
        const isInReach = (acl: Acl) => tenant === null || prefixOf(acl.resourceType, acl.resourceName) === tenant.name
        return this.#security.state.acls.allowsAny(question, isInReach)
      },
      tenantOf: principal => this.tenantOf(clientOf(principal)),
    }
  }

  #isAllowed(
    who: Identity & { readonly host: string },
    rule: Pick<AccessRule, 'resource' | 'operation'>,
    resourceName: string,
  ): boolean {
    const operation = operations[rule.operation]
    return this.explain({ ...who, operation, resourceType: typeNumbers[rule.resource], resourceName }).isAllowed
  }

  /** Decides an authorization request and returns the reason. A preview of an ACL change passes its own `acls`. */
  explain(question: AuthorizationRequest, acls: AclIndex = this.#security.state.acls): Decision {
    const { resourceType, resourceName, operation } = question
    if (!this.isOn) return { isAllowed: true, by: 'not-enforced' }
    const tenant = this.#security.state.tenants.ofClient(question)
    if (tenant !== undefined && prefixOf(resourceType, resourceName) !== tenant.name) {
      // Producers are idempotent by default, and a tenant's super user cannot grant anything on the cluster.
      const isAllowed = resourceType === resourceTypes.CLUSTER && operation === operations.IDEMPOTENT_WRITE
      return { isAllowed, by: 'tenant' }
    }
    // An ACL for a prefix or for all topics must not reveal the dead jobs of a topic that it does not cover.
    const hasDeadJobs = resourceType === resourceTypes.TOPIC && isOwnLetterTopic(resourceName)
    if (hasDeadJobs && (tenant !== undefined || !this.hasSuperName(question)))
      return { isAllowed: false, by: 'no-matching-acl' }
    if (this.hasSuperName(question)) return { isAllowed: true, by: 'super-user' }
    const found = acls.deciding(question)
    const needsAcl = resourceType === resourceTypes.TOPIC && resourceName === auditTopicName
    if (found === 'silent' && !needsAcl) return { isAllowed: this.isOpenWithoutAcls, by: 'resource-without-acls' }
    if (typeof found === 'string') return { isAllowed: false, by: 'no-matching-acl' }
    return { isAllowed: found.permission === permissions.ALLOW, by: found }
  }
}

/** A sentence to append to a refusal, with its leading space. Empty unless the name is outside the client's tenant. */
export function outsideTenantHint(access: Access, principal: string, { resource }: AccessRule, name: string): string {
  const tenant = access.tenantOf?.(principal)?.name
  if (tenant === undefined || prefixOf(typeNumbers[resource], name) === tenant) return ''
  return ` The tenant ${tenant} can use only names that begin with '${tenant}.'.`
}

/** The message for a missing permission on the cluster. `needed` names it, but no ACL can give it to a tenant's user. */
export function clusterAdvice(access: Access, principal: string, needed: string): string {
  if (access.tenantOf?.(principal) == null) return needed
  return 'the users of a tenant have no access to the cluster itself; ask its operator'
}

/**
 * The users and ACLs that a client may list or change: those of the cluster if it has the permission of `rule`, those of
 * a tenant if it is that tenant's super user, and otherwise null.
 */
export function managedBy(access: Access, principal: string, rule: AccessRule): Managed | null {
  const tenant = access.tenantOf?.(principal) ?? null
  if (tenant === null) return access.check(principal, rule, clusterResource) ? everything : null
  // The check always fails for a tenant's user. It is called so that the denial is audited.
  if (!tenant.isSuper && !access.check(principal, rule, clusterResource)) return null
  const { name } = tenant
  const notOwnUser = `The users of the tenant ${name} begin with '${name}/'.`
  const notOwnAcl = `An ACL of the tenant ${name} is for a user that begins with '${name}/', and for a name or prefix that begins with '${name}.'.`
  return {
    whyNotUser: user => (prefixOfUser(user) === name ? null : notOwnUser),
    whyNotAcl: acl => (isAclOf(name, acl) ? null : notOwnAcl),
  }
}

export interface Managed {
  whyNotUser(user: string): string | null
  whyNotAcl(acl: Acl): string | null
}

const everything: Managed = { whyNotUser: () => null, whyNotAcl: () => null }
