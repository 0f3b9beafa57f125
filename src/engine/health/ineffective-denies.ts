/**
 * Warns of deny ACLs that deny nothing, and of users who share their ACLs with a token. The notes name none of them,
 * because health needs no right to list them.
 */

import type { SecurityState } from '../../cluster/security-state.ts'
import { type Acl, deniesAlteringCluster, permissions } from '../../security/acl.ts'
import { aclWarning, type KnownPrincipals } from '../../security/acl-warnings.ts'
import { userOf } from '../../security/principal.ts'
import { hasTokenPrefix } from '../../security/token-prefix.ts'
import type { ClusterNote } from '../../wire/internal/cluster-findings.ts'

const counts = new WeakMap<
  SecurityState,
  { readonly key: string; readonly count: number; readonly hasLockout: boolean }
>()

export function ineffectiveDenyNotes(
  state: SecurityState,
  { readsGroups, userPrefix }: Pick<KnownPrincipals, 'readsGroups' | 'userPrefix'>,
  { superUsers, takesCertificates }: { readonly superUsers: ReadonlySet<string>; readonly takesCertificates: boolean },
): ClusterNote[] {
  const key = `${state.version} ${state.acls.version} ${readsGroups} ${userPrefix}`
  let counted = counts.get(state)
  if (counted?.key !== key) {
    const isSuper = (name: string) => superUsers.has(name) || state.users.get(userOf(name) ?? '')?.isSuper === true
    const ignoresSubnet = (acl: Acl) => state.acls.ignoresSubnet(acl)
    const known = { readsGroups, userPrefix, takesCertificates, users: state.users, isSuper, ignoresSubnet }
    const denies = [...state.acls.all()].filter(
      acl => acl.permission === permissions.DENY && aclWarning(acl, known) !== null,
    )
    counted = {
      key,
      count: denies.length,
      hasLockout: denies.some(acl => ignoresSubnet(acl) && deniesAlteringCluster(acl)),
    }
    counts.set(state, counted)
  }
  if (counted.count === 0) return []
  const subject = counted.count === 1 ? '1 deny ACL has' : `${counted.count} deny ACLs have`
  const lockout = counted.hasLockout
    ? '. An old deny of Alter on the cluster for a subnet is among them, because it could lock out the administrators'
    : ''
  const message = `${subject} no effect, so clients may have more access than intended: 'tidelog acl ls --ineffective' says why${lockout}`
  return [{ code: 'DENY_INEFFECTIVE', message }]
}

export function prefixedUserNotes({ users }: SecurityState, userPrefix: string): ClusterNote[] {
  if (userPrefix === '' || !users.keys().some(name => hasTokenPrefix(name, userPrefix))) return []
  const fact = 'a user with a password has a name with the prefix of tidelog.token.user.prefix'
  const message = `${fact}, and so shares all permissions with a token for that name: find the user with 'tidelog user ls', and replace it by one with another name`
  return [{ code: 'USER_HAS_PREFIX', message }]
}
