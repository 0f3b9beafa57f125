/**
 * Tells whether a cluster can do without a stored super user. It judges by this node's configs, and cannot know which
 * names a provider or a CA issues. `--first-user-file` restores access if it was wrong.
 */
import { readsGroups, userPrefixOf } from '../../config/token-settings.ts'
import { clusterResource, operations, resourceTypes } from '../../security/acl.ts'
import { anonymous, groupNameOf, type Principal, principalOf, userOf } from '../../security/principal.ts'
import { hasTokenPrefix } from '../../security/token-prefix.ts'
import type { RequestContext } from '../request/context.ts'

type Deps = RequestContext['deps']

/** Why the user cannot be the cluster's first without being promoted, or null. */
export function firstUserProblem(deps: Deps, user: string): string | null {
  if (hasOtherAdministrator(deps, [user])) return null
  return `no principal of super.users could log in and grant access once ${user.slice(0, 250)} exists; first add an administrator with 'tidelog user add NAME --super'`
}

/** Why a user that `super.users` names cannot be deleted, or null. The state machine keeps the last stored super user. */
export function removalProblem(deps: Deps, user: string): string | null {
  const { state } = deps.storage.security
  const isNamed = deps.configs.settings.access.superUsers.has(principalOf(user))
  if (!isNamed || state.tenants.ofUser(user) !== undefined || !state.isLastSuperUser(user)) return null
  const others = [...state.users.keys()].filter(name => name !== user && state.tenants.ofUser(name) === undefined)
  return hasOtherAdministrator(deps, others) ? null : 'the last super user stays'
}

/** Whether a client that is no stored super user could log in and create ACLs, in a cluster with these users. */
export function hasOtherAdministrator(deps: Deps, users: readonly string[]): boolean {
  const { acls, tenants } = deps.storage.security.state
  const mayAlter = (principal: Principal) => {
    const resource = { resourceType: resourceTypes.CLUSTER, resourceName: clusterResource }
    // An administrator may be anywhere, so an ACL for some hosts does not count.
    const verdict = acls.decide({ principal, host: '', operation: operations.ALTER, ...resource })
    return verdict === 'allowed' || (verdict === 'silent' && deps.acls.isOpenWithoutAcls)
  }
  const withAcls = [...acls.all()].filter(acl => acl.resourceType === resourceTypes.CLUSTER).map(acl => acl.principal)
  return [
    ...deps.configs.settings.access.superUsers,
    ...[...users.map(principalOf), ...withAcls].filter(mayAlter),
  ].some(principal => tenants.ofClient({ principal }) === undefined && canLogIn(deps, principal, users))
}

function canLogIn({ configs }: Deps, principal: Principal, users: readonly string[]): boolean {
  const { settings, takesCertificates = false, servesAnonymous = false } = configs
  if (principal === anonymous) return servesAnonymous
  const name = userOf(principal)
  if (name === null) return groupNameOf(principal) !== null && readsGroups(settings)
  const takesTokens = (settings.tokens ?? settings.singleSignOn) !== null
  return users.includes(name) || takesCertificates || (takesTokens && hasTokenPrefix(name, userPrefixOf(settings)))
}
