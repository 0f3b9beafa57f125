/**
 * Restores a group from its last stored generation after the log has been read. The members' sessions restart, because
 * it is unknown how long they had been silent, and they could not heartbeat while the coordinator was down.
 */

import { invariant } from '../../../base/invariant.ts'
import type { StoredMember } from '../model/group-record.ts'
import { putMember, topicsOf } from './members.ts'
import { rebalance } from './rebalance.ts'
import type { Member } from './state.ts'
import { type StepContext, touch } from './step-context.ts'

export function restore(context: StepContext): void {
  const { group } = context
  const { stored } = group
  invariant(group.members.size === 0 && group.state === 'Empty', 'a group is loaded before it lives')
  if (stored === null) return
  group.protocolType = stored.protocolType === '' ? null : stored.protocolType
  group.protocol = stored.protocol
  group.generation = stored.generation
  group.stateSinceMs = stored.stateSinceMs
  for (const each of stored.members) {
    const member = restoreMember(each, stored.protocol ?? '')
    putMember(group, member, stored.protocolType)
    touch(context, member)
  }
  if (stored.leader !== null && group.members.has(stored.leader)) group.leader = stored.leader
  if (group.members.size > 0) {
    group.protocol = stored.protocol ?? ''
    group.state = 'Stable'
  }
  group.subscribed = topicsOf(group)
  // `group.max.size` was lowered. The rebalance drops the members that rejoin last.
  if (group.members.size > group.settings.membersMax) rebalance(context)
}

function restoreMember(stored: StoredMember, protocol: string): Member {
  const { memberId, instanceId, clientId, clientHost, sessionTimeoutMs, assignment } = stored
  return {
    memberId,
    instanceId,
    clientId,
    clientHost,
    sessionMs: sessionTimeoutMs,
    // Old records have no rebalance timeout.
    rebalanceMs: stored.rebalanceTimeoutMs < 0 ? sessionTimeoutMs : stored.rebalanceTimeoutMs,
    protocols: [{ name: protocol, metadata: stored.subscription }],
    assignment,
    isNew: false,
    joining: null,
    syncing: null,
    sessionEndMs: Number.POSITIVE_INFINITY,
  }
}
