/** Logging in and out of the console. The credentials come in the Authorization header, and are checked like those of any request. */

import { accessRules, clusterResource, topicRules } from '../../../broker/access/api-permissions.ts'
import { auditTopicName } from '../../../cluster/commands.ts'
import { groupNameOf, userOf } from '../../../security/principal.ts'
import { managesSessions } from '../../../services/sessions/admin.ts'
import { HttpProblem, type Problem } from '../problem.ts'
import type { ReadCall, Reply, WriteCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { objectIn } from '../writes/fields.ts'
import type { NewSession, Permission, SessionInfo } from './types.ts'

export async function describeSession(seen: CallerView, { client }: ReadCall): Promise<SessionInfo> {
  const { caller, tenant, methods, changes, records } = client()
  const { authentication, principal, session } = caller
  const isKnown = authentication !== 'none' && authentication !== 'required'
  const gateway = authentication === 'required' ? null : seen.gateway()
  const hasAuditTopic = gateway !== null && seen.engine().topicByName(auditTopicName)?.internal === true
  return {
    user: isKnown ? userOf(principal) : null,
    displayName: caller.login?.displayName ?? null,
    tenant: isKnown ? tenant : null,
    groups: caller.groups?.flatMap(group => groupNameOf(group) ?? []) ?? null,
    authentication,
    methods,
    expiresAtMs: session?.expiresAtMs ?? null,
    managesSessions: isKnown && (await managesSessions(seen.gateway(), caller)),
    altersCluster: gateway?.permits(accessRules.createAcls, clusterResource) === true,
    readsAuditTopic: hasAuditTopic && gateway.permits(topicRules.read, auditTopicName),
    changes: permissionOf(changes),
    records: permissionOf(records),
  }
}

function permissionOf(refusal: Problem | null): Permission {
  if (refusal === null) return { allowed: true, reason: null }
  return { allowed: false, reason: `${sentence(refusal.message)} ${sentence(refusal.hint)}` }
}

const sentence = (text: string) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`

export async function logIn({ caller, sessions, body }: WriteCall): Promise<Reply> {
  objectIn(body, 'the body', [])
  // Require real credentials. If a session could start another session, it would never expire.
  if (caller.authentication !== 'header' || caller.proof === null) {
    const hint = 'send a password or a token in the Authorization header; a node without users needs no session'
    throw new HttpProblem('BAD_REQUEST', 'the request has no credentials to begin a session with', hint)
  }
  const { secret, expiresAtMs } = await sessions.begin(caller.proof)
  return { status: 200, body: { session: secret, expiresAtMs } satisfies NewSession }
}

export async function logOut({ caller, sessions, gateway }: WriteCall): Promise<Reply> {
  if (caller.session === null) {
    throw new HttpProblem('BAD_REQUEST', 'the request belongs to no session', 'send Authorization: Session …')
  }
  gateway.audit({ event: 'logged out' })
  if (!(await sessions.end(caller.session))) {
    const message = 'the session has ended at this node, but no other node has confirmed that'
    throw new HttpProblem('UNAVAILABLE', message, 'log out at another node too')
  }
  return { status: 200, body: {} }
}
