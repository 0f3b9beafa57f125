/**
 * Authorizes requests against the ACLs in the metadata. ACLs are enforced as soon as a user exists or an authorizer is
 * configured. Until then every request is allowed.
 */

import type { AccessSettings } from '../../config/access-settings.ts'
import type { SecurityStore } from '../../engine/api/security-store.ts'
import { type Acl, operations, permissions, resourceTypes } from '../../security/acl.ts'
import type { AclIndex, AuthorizationRequest } from '../../security/acl-index.ts'
import { type Identity, userOf } from '../../security/principal.ts'
import type { Access, AccessRule, Resource } from './api-permissions.ts'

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
  readonly by: Acl | 'not-enforced' | 'super-user' | 'no-matching-acl' | 'resource-without-acls'
}

export class AclAuthorizer {
  readonly #store: SecurityStore
  readonly #settings: AccessSettings

  constructor(store: SecurityStore, settings: AccessSettings) {
    this.#store = store
    this.#settings = settings
  }

  /** Whether ACLs are enforced. */
  get isOn(): boolean {
    return this.#settings.hasAuthorizer || this.#store.state.users.size > 0
  }

  isSuper(principal: string): boolean {
    if (this.#settings.superUsers.has(principal)) return true
    const user = userOf(principal)
    return user !== null && this.#store.state.users.get(user)?.isSuper === true
  }

  /**
   * Returns the authorizer for one client, such as a connection. It caches its decisions until the security state or
   * the principal changes.
   */
  from(host: string, alias?: string): Access {
    const remembered = new Map<number, Map<string, boolean>>()
    let count = 0
    let principalThen = ''
    let stateThen: unknown = null
    let versionThen = -1
    const forgetOld = (principal: string) => {
      const { state } = this.#store
      const version = state.version + state.acls.version
      if (state === stateThen && version === versionThen && principal === principalThen && count < rememberedMax) return
      remembered.clear()
      count = 0
      stateThen = state
      versionThen = version
      principalThen = principal
    }
    return {
      check: (principal, rule, resourceName) => {
        if (!this.isOn) return true
        forgetOld(principal)
        const key = typeNumbers[rule.resource] * 100 + operations[rule.operation]
        let answers = remembered.get(key)
        if (answers === undefined) {
          answers = new Map()
          remembered.set(key, answers)
        }
        const before = answers.get(resourceName)
        if (before !== undefined) return before
        const isAllowed = this.#isAllowed({ principal, alias, host }, rule, resourceName)
        answers.set(resourceName, isAllowed)
        count++
        return isAllowed
      },
      checkAny: (principal, rule) => {
        if (!this.isOn || this.#isAllowed({ principal, alias, host }, rule, nobodysName)) return true
        const question = {
          principal,
          alias,
          host,
          operation: operations[rule.operation],
          resourceType: typeNumbers[rule.resource],
        }
        return this.#store.state.acls.allowsAny(question)
      },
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
  explain(question: AuthorizationRequest, acls: AclIndex = this.#store.state.acls): Decision {
    const { principal, alias } = question
    if (!this.isOn) return { isAllowed: true, by: 'not-enforced' }
    if (this.isSuper(principal) || (alias !== undefined && this.isSuper(alias)))
      return { isAllowed: true, by: 'super-user' }
    const found = acls.deciding(question)
    if (found === 'silent') return { isAllowed: this.#settings.isOpenWithoutRules, by: 'resource-without-acls' }
    if (found === 'unmatched') return { isAllowed: false, by: 'no-matching-acl' }
    return { isAllowed: found.permission === permissions.ALLOW, by: found }
  }
}
