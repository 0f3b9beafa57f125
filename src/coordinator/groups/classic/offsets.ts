/**
 * Commits and deletes a group's offsets. Commits come from members and from clients that are not members. Offsets are
 * deleted by operators, by expiry, with their topic, or with the whole group. No change takes effect before it is
 * durable. Offsets that a transaction has staged are resolved only by its marker, so no deletion here touches them.
 */

import { noTopicId } from '../../../base/ids.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import type { CommittedOffset, GroupRecord } from '../model/group-record.ts'
import type { CommitRequest, FallenOffset, OffsetToCommit, TopicPartition } from '../model/requests.ts'
import { eachOffset, isUnstable } from './durable.ts'
import type { DeletedTopics, Moment, RequestNumber } from './events.ts'
import { consumerProtocol, expiryMs, isSubscribed, mayExpireGroup } from './expiry.ts'
import { forgetPending, memberError } from './members.ts'
import { exists, type Group } from './state.ts'
import { respond, type StepContext, touch, write } from './step-context.ts'

export function commit(context: StepContext, request: RequestNumber, asked: CommitRequest): void {
  const { group, at } = context
  const { producer = null } = asked
  const error =
    group.membership?.commitError(asked) ?? (producer === null ? commitError(group, asked) : stagingError(group, asked))
  const member = group.members.get(asked.memberId)
  if (error === 'NONE' && member !== undefined && producer === null) touch(context, member)
  const errors = asked.offsets.map(({ metadata }) => {
    if (error !== 'NONE') return error
    return metadata.length > group.settings.offsetMetadataMax ? 'OFFSET_METADATA_TOO_LARGE' : 'NONE'
  })
  const records = asked.offsets
    .filter((_, i) => errors[i] === 'NONE')
    .map(one => offsetRecord(group, one, asked.retentionMs, at))
  if (records.length === 0) respond(context, request, { errors })
  else write(context, records, { of: 'commit', request, errors }, producer)
}

/**
 * A member must commit in the current generation. A non-member, such as a consumer with manually assigned partitions or
 * an operator, may commit only while the group is empty.
 */
function commitError(group: Group, asked: CommitRequest): KafkaErrorName {
  const { generation, memberId, instanceId } = asked
  if (!exists(group) && generation >= 0) return 'GROUP_ID_NOT_FOUND'
  if (generation < 0 && group.state === 'Empty') return 'NONE'
  if (generation < 0 && memberId === '' && instanceId === null) return 'UNKNOWN_MEMBER_ID'
  const error = memberError(group, asked)
  if (error !== 'NONE') return error
  if (generation !== group.generation) return 'ILLEGAL_GENERATION'
  // The member knows the new generation but not yet its assignment, so it might commit a partition that now belongs to
  // another member.
  return group.state === 'CompletingRebalance' ? 'REBALANCE_IN_PROGRESS' : 'NONE'
}

/**
 * Validates a TxnOffsetCommit. A request without a member id, as all are before version 3, may commit to any group. A
 * request that identifies a member must come from the current generation (KIP-447). A rebalance in progress does not
 * matter, because the member's partitions are not reassigned before the next generation.
 */
function stagingError(group: Group, asked: CommitRequest): KafkaErrorName {
  const { generation, memberId, instanceId } = asked
  if (!exists(group) && generation >= 0) return 'GROUP_ID_NOT_FOUND'
  if (generation < 0 && (group.state === 'Empty' || (memberId === '' && instanceId === null))) return 'NONE'
  const error = memberError(group, asked)
  if (error !== 'NONE') return error
  return generation === group.generation ? 'NONE' : 'ILLEGAL_GENERATION'
}

function offsetRecord(
  group: Group,
  { topic, partition, topicId, offset, leaderEpoch, metadata, isCopied, cutEpoch }: OffsetToCommit,
  retentionMs: number,
  at: Moment,
): GroupRecord {
  const expireMs = retentionMs === -1 ? -1 : at.nowMs + retentionMs
  const plain = { offset, leaderEpoch, metadata, commitMs: at.nowMs, expireMs, topicId }
  const value = cutEpoch === undefined ? plain : { ...plain, cutEpoch }
  return { of: 'offset', groupId: group.groupId, topic, partition, value: isCopied ? { ...value, isCopied } : value }
}

/**
 * Stores offsets that have fallen back to a cut. It skips partitions with a write in flight or a staged offset, because
 * this record would follow that write or the transaction's marker, and replace a newer offset.
 */
export function fallBack(context: StepContext, fallen: readonly FallenOffset[]): void {
  const { group } = context
  const busy = keysUnderWay(group)
  const offsets = fallen.filter(({ topic, partition }) => {
    const isBusy = busy.get(topic)?.has(partition) || isUnstable(group, topic, partition)
    addKey(busy, topic, partition)
    return !isBusy
  })
  const { groupId } = group
  const records = offsets.map(
    ({ topic, partition, value }) => ({ of: 'offset', groupId, topic, partition, value }) as const,
  )
  if (records.length > 0) write(context, records, { of: 'fallBack', offsets })
}

/**
 * OffsetDelete. In an active group of consumers, only the offsets of unsubscribed topics may be deleted. Other active
 * groups are refused, because their subscriptions are unknown.
 */
export function deleteOffsets(
  context: StepContext,
  request: RequestNumber,
  partitions: readonly TopicPartition[],
): void {
  const { group } = context
  const error = deleteOffsetsError(group)
  if (error !== 'NONE') {
    respond(context, request, { error, partitions: [] })
    return
  }
  const errors = partitions.map(({ topic }) => (isSubscribed(group, topic) ? 'GROUP_SUBSCRIBED_TO_TOPIC' : 'NONE'))
  const held = heldKeys(group)
  const records = partitions
    .filter((one, i) => errors[i] === 'NONE' && held.get(one.topic)?.has(one.partition))
    .map(one => tombstone(group, one))
  if (records.length === 0) respond(context, request, { error, partitions: errors })
  else write(context, records, { of: 'deleteOffsets', request, errors })
}

function deleteOffsetsError(group: Group): KafkaErrorName {
  if (!exists(group) || group.membership?.type === 'share') return 'GROUP_ID_NOT_FOUND'
  const live = group.state !== 'Empty'
  return live && group.protocolType !== consumerProtocol ? 'NON_EMPTY_GROUP' : 'NONE'
}

export function topicsDeleted(context: StepContext, topics: DeletedTopics): void {
  const { group } = context
  const used = new Set(group.offsets.keys())
  for (const { records } of group.writes.values())
    for (const record of records) if (record.of === 'offset') used.add(record.topic)
  const records: GroupRecord[] = []
  for (const topic of used) {
    const ids = topics.get(topic)
    if (ids === undefined) continue
    for (const [partition, value] of newestOffsets(group, topic))
      if (value !== null && (ids.includes(value.topicId) || value.topicId === noTopicId))
        records.push(tombstone(group, { topic, partition }))
  }
  if (records.length > 0) write(context, records, { of: 'nothing' })
}

/** A topic's offsets as they will be once all writes in flight are durable. Null stands for a tombstone. */
function newestOffsets(group: Group, topic: string): Map<number, CommittedOffset | null> {
  const newest = new Map<number, CommittedOffset | null>(group.offsets.get(topic))
  for (const { producer, records } of group.writes.values())
    for (const record of producer === null ? records : [])
      if (record.of === 'offset' && record.topic === topic) newest.set(record.partition, record.value)
  return newest
}

/** Deletes the group if it has no members. It accepts no more requests, and is gone when the tombstones are durable. */
export function deleteGroup(context: StepContext, request: RequestNumber): void {
  const { group } = context
  if (!exists(group)) {
    respond(context, request, { error: 'GROUP_ID_NOT_FOUND' })
  } else if (group.state !== 'Empty' || group.membership?.hasMembers) {
    respond(context, request, { error: 'NON_EMPTY_GROUP' })
  } else if (group.membership?.isWriting) {
    respond(context, request, { error: 'COORDINATOR_NOT_AVAILABLE' })
  } else {
    const records = recordsOfTheEnd(group)
    group.state = 'Dead'
    if (records.length > 0) {
      write(context, records, { of: 'delete', request })
    } else {
      onGroupDeleted(group)
      respond(context, request, { error: 'NONE' })
    }
  }
}

function recordsOfTheEnd(group: Group): GroupRecord[] {
  const records: GroupRecord[] = []
  for (const [topic, partitions] of heldKeys(group))
    for (const partition of partitions) records.push(tombstone(group, { topic, partition }))
  return records.concat(membershipTombstones(group))
}

function membershipTombstones(group: Group): readonly GroupRecord[] {
  if (group.membership !== null) return group.membership.tombstones()
  return hasStoredGeneration(group) ? [{ of: 'group', groupId: group.groupId, value: null }] : []
}

/** Whether the log has a generation record of the group, or a write of one is in flight. */
export function hasStoredGeneration(group: Group): boolean {
  if (group.stored !== null) return true
  for (const { records } of group.writes.values())
    if (records.some(record => record.of === 'group' && record.value !== null)) return true
  return false
}

/**
 * Completes a group's deletion once the tombstones are durable. Pending member ids become invalid. If open transactions
 * hold offsets for the group, or a transaction committed offsets during the deletion, a new empty group starts with
 * those offsets.
 */
export function onGroupDeleted(group: Group): void {
  group.membership = null
  for (const memberId of group.pending.keys()) forgetPending(group, memberId)
  if (group.staged.size === 0 && group.offsets.size === 0) return
  group.state = 'Empty'
  group.protocolType = null
  group.protocol = null
  group.subscribed = null
}

/** The deletion could not be written, so the group returns to the state Empty. */
export function onGroupDeletionFailed(group: Group): void {
  group.state = 'Empty'
}

/**
 * Deletes the offsets that are past their retention. It skips partitions with any write in flight, and those that a
 * transaction may still commit.
 */
export function expire(context: StepContext): void {
  const { group, at } = context
  const busy = keysUnderWay(group)
  const records: GroupRecord[] = []
  let kept = 0
  for (const { topic, partition, value } of eachOffset(group.offsets)) {
    const isBusy = busy.get(topic)?.has(partition) || isUnstable(group, topic, partition)
    const due = expiryMs(group, topic, value) <= at.nowMs && !isBusy
    if (due) records.push(tombstone(group, { topic, partition }))
    else kept += 1
  }
  if (kept === 0 && mayExpireGroup(group)) {
    group.state = 'Dead'
    write(context, records.concat(membershipTombstones(group)), { of: 'delete', request: null })
  } else if (records.length > 0) {
    write(context, records, { of: 'expiry' })
  }
}

function tombstone(group: Group, { topic, partition }: TopicPartition): GroupRecord {
  return { of: 'offset', groupId: group.groupId, topic, partition, value: null }
}

type Keys = Map<string, Set<number>>

/**
 * Returns the partitions that have a committed offset, or an offset write in flight. The latter can be deleted too,
 * because the tombstone is appended after that write.
 */
function heldKeys(group: Group): Keys {
  const keys = keysUnderWay(group)
  for (const { topic, partition } of eachOffset(group.offsets)) addKey(keys, topic, partition)
  return keys
}

function keysUnderWay(group: Group): Keys {
  const keys: Keys = new Map()
  for (const { producer, records } of group.writes.values())
    for (const record of producer === null ? records : [])
      if (record.of === 'offset') addKey(keys, record.topic, record.partition)
  return keys
}

function addKey(keys: Keys, topic: string, partition: number): void {
  const partitions = keys.get(topic)
  if (partitions === undefined) keys.set(topic, new Set([partition]))
  else partitions.add(partition)
}
