/**
 * Lets super users list the console's sessions and end a user's. No ACL grants that. A tenant's super user reaches only
 * the tenant's users.
 */

import type { NodeId } from '../../base/ids.ts'
import { audit } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import { clusterResource } from '../../security/acl.ts'
import { type Identity, type Principal, principalOf, userOf } from '../../security/principal.ts'
import { keysHashOf, type OpenSession } from '../../security/sessions.ts'
import { prefixOfUser } from '../../security/tenants.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { ConsoleSessions } from './console-sessions.ts'

export interface SessionsCall {
  readonly gateway: Gateway
  readonly caller: Identity
  readonly sessions: ConsoleSessions
}

/** A user who has sessions. The display name and the groups are those of the session that was used last. */
export interface LoggedInUser {
  readonly name: string
  readonly displayName: string | null
  readonly groups: readonly Principal[] | undefined
  /** Whether any of the sessions has a super user's rights. */
  readonly isSuper: boolean
  readonly sessions: number
  readonly usedAtMs: number
  readonly expiresAtMs: number
}

/** Lists the users that have sessions, sorted by name. */
export function listSessions({
  gateway,
  caller,
  sessions,
}: SessionsCall): Promise<Done<{ readonly users: readonly LoggedInUser[]; readonly unreached: readonly NodeId[] }>> {
  return gateway.withContext('sessions', async context => {
    const { acls, storage } = context.deps
    if (!isSuper(context, caller)) return refuse(context, 'Only a super user can list sessions.')
    const { sessions: all, unreached } = await sessions.list()
    const byUser = Map.groupBy(all, ({ principal }) => userOf(principal) ?? '')
    const users = [...byUser].flatMap(([name, own]) => {
      // A session of an earlier password stays in the map until its next use.
      const current = keysHashOf(storage.security.state.users.get(name)?.credentials)
      const valid = own.filter(({ keysHash }) => keysHash === null || keysHash === current)
      if (valid.length === 0 || !isInReach(context, caller, name)) return []
      const [{ displayName, groups, usedAtMs }] = valid.sort((a, b) => b.usedAtMs - a.usedAtMs) as [OpenSession]
      return {
        name,
        displayName: displayName || null,
        groups,
        usedAtMs,
        sessions: valid.length,
        isSuper: valid.some(session => acls.hasSuperName(session)),
        expiresAtMs: Math.max(...valid.map(({ expiresAtMs }) => expiresAtMs)),
      }
    })
    return { error: 'NONE' as const, users: users.sort((a, b) => (a.name < b.name ? -1 : 1)), unreached }
  })
}

export function endSessions(
  { gateway, caller, sessions }: SessionsCall,
  user: string,
): Promise<Done<{ readonly ended: number; readonly unreached: readonly NodeId[] }>> {
  return gateway.withContext('sessions', async context => {
    if (!isSuper(context, caller)) return refuse(context, 'Only a super user can end sessions.')
    if (!isInReach(context, caller, user))
      return refuse(context, "A tenant's super user can end only the sessions of the tenant's users.")
    const { ended, unreached } = await sessions.endAllOf(principalOf(user))
    audit(context, { event: 'sessions ended', user, sessions: ended, unreachedNodes: unreached })
    return { error: 'NONE' as const, ended, unreached }
  })
}

export async function managesSessions(gateway: Gateway, caller: Identity): Promise<boolean> {
  const found = await gateway.withContext('sessions', async context => ({
    error: 'NONE' as const,
    isSuper: isSuper(context, caller),
  }))
  return found.error === 'NONE' && found.isSuper
}

/** While ACLs are not enforced, every client has the rights of a super user. */
const isSuper = ({ deps: { acls } }: RequestContext, caller: Identity) => !acls.isOn || acls.hasSuperName(caller)

function isInReach({ deps }: RequestContext, caller: Identity, user: string): boolean {
  const tenant = deps.acls.tenantOf(caller)
  return tenant === null || prefixOfUser(user) === tenant.name
}

function refuse(context: RequestContext, message: string): Refused {
  const resource = { resourceType: 'cluster', resourceName: clusterResource }
  audit(context, { event: 'access denied', operation: 'ALL', ...resource }, 'failure')
  return { error: 'CLUSTER_AUTHORIZATION_FAILED', message }
}
