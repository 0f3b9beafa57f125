/**
 * Offset retention (KIP-211). While a group has members, the offsets of subscribed topics never expire. When the last
 * member leaves, the retention period starts for all offsets. In a group without members it restarts with each commit.
 * A group is deleted with its last offset.
 */

import type { CommittedOffset } from '../model/group-record.ts'
import { isInternalGroup } from '../model/internal-groups.ts'
import { eachOffset } from './durable.ts'
import type { Group } from './state.ts'

/**
 * Returns the wall-clock time at which the next offset, or the group itself, expires. Null if nothing can expire in the
 * group's current state.
 */
export function nextExpiryMs(group: Group): number | null {
  let next = Number.POSITIVE_INFINITY
  if (mayExpireGroup(group) && group.offsets.size === 0) next = group.stateSinceMs
  for (const { topic, value } of eachOffset(group.offsets)) next = Math.min(next, expiryMs(group, topic, value))
  return next === Number.POSITIVE_INFINITY ? null : next
}

/** When an offset expires. Infinity if it does not expire in the group's current state. */
export function expiryMs(group: Group, topic: string, value: CommittedOffset): number {
  const sinceMs = keptSinceMs(group, value)
  if (sinceMs === null || isSubscribed(group, topic)) return Number.POSITIVE_INFINITY
  if (group.settings.keepsOffsetsOf?.(topic) === true) return Number.POSITIVE_INFINITY
  return value.expireMs >= 0 ? value.expireMs : sinceMs + group.settings.offsetsRetentionMs
}

/**
 * Returns the time at which the offset's retention period began, or null if the offset cannot expire in the group's
 * current state.
 */
function keptSinceMs(group: Group, value: CommittedOffset): number | null {
  if (isInternalGroup(group.groupId)) return null
  if (group.membership !== null) return group.membership.retainedSinceMs(value.commitMs)
  if (group.protocolType === null) return value.commitMs
  if (group.state === 'Empty') return Math.max(group.stateSinceMs, value.commitMs)
  const knowsTopics = group.protocolType === consumerProtocol && group.subscribed !== null
  return group.state === 'Stable' && knowsTopics ? value.commitMs : null
}

/** The protocol type of consumers. The broker parses member subscriptions only in groups of this type. */
export const consumerProtocol = 'consumer'

/**
 * Whether the group subscribes to the topic. True for any topic if the group has consumers whose subscriptions are not
 * known.
 */
export function isSubscribed(group: Group, topic: string): boolean {
  if (group.membership !== null) return group.membership.isSubscribed(topic)
  return group.subscribed?.has(topic) ?? group.protocolType === consumerProtocol
}

/**
 * Whether the group may be deleted by expiry: it has no members or pending members, no writes in flight and no staged
 * offsets.
 */
export function mayExpireGroup(group: Group): boolean {
  const isIdle = group.pending.size === 0 && group.writes.size === 0 && group.staged.size === 0
  return group.state === 'Empty' && isIdle && (group.membership?.mayExpire ?? group.stored !== null)
}
