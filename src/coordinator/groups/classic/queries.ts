/** Read-only queries of a group: DescribeGroups, ListGroups and OffsetFetch. */

import type { TopicId } from '../../../base/ids.ts'
import type { CommittedOffset } from '../model/group-record.ts'
import type { DescribedGroup, FetchOffsetsResult, ListedGroup, TopicPartition } from '../model/requests.ts'
import { eachOffset, isUnstable } from './durable.ts'
import type { Group, Member } from './state.ts'
import { exists } from './state.ts'

/**
 * DescribeGroups. Member metadata is returned only for a stable group, because the metadata belongs to a protocol, and
 * until then the group's protocol is not settled.
 */
export function describe(group: Group): DescribedGroup {
  if (!exists(group)) return describeMissing(group.groupId)
  const { groupId, membership } = group
  if (membership !== null) {
    const classic = membership.classicMembers?.describe()
    if (classic) return { error: 'NONE', message: null, groupId, protocolType: membership.protocolType, ...classic }
    return { ...describeMissing(groupId), message: `Group ${groupId} is not a classic group.` }
  }
  const stable = group.state === 'Stable'
  return {
    error: 'NONE',
    message: null,
    groupId: group.groupId,
    state: group.state,
    protocolType: group.protocolType ?? '',
    protocol: stable ? (group.protocol ?? '') : '',
    members: Array.from(group.members.values(), member => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      metadata: stable ? metadataOf(member, group.protocol) : Buffer.alloc(0),
      assignment: member.assignment,
    })),
  }
}

/** Describes a group of any type, for display to users. */
export function view(group: Group): DescribedGroup {
  const { groupId, membership } = group
  if (membership === null) return describe(group)
  const { type, state, protocolType } = membership
  return { error: 'NONE', message: null, groupId, type, state, protocolType, ...membership.view() }
}

/** Before version 6, DescribeGroups returns no error for a missing group, only the state Dead. */
export function describeMissing(groupId: string): DescribedGroup {
  return {
    error: 'GROUP_ID_NOT_FOUND',
    message: `Group ${groupId} not found.`,
    groupId,
    state: 'Dead',
    protocolType: '',
    protocol: '',
    members: [],
  }
}

/** Returns null if the group does not exist. */
export function listed(group: Group): ListedGroup | null {
  if (!exists(group)) return null
  const { groupId, membership } = group
  if (membership === null)
    return { groupId, type: 'classic', protocolType: group.protocolType ?? '', state: group.state }
  const { type, protocolType, state } = membership
  return { groupId, type, protocolType, state: group.state === 'Dead' ? 'Dead' : state }
}

/**
 * Returns the committed offsets of `partitions`, or all of them if that is null. A missing offset is -1 without an
 * error, so that the consumer applies its reset policy. Offsets of a deleted topic count as missing, even if their
 * tombstones are not durable yet.
 */
export function fetchOffsets(
  group: Group,
  partitions: readonly TopicPartition[] | null,
  isTopicGone: (topic: string, topicId: TopicId) => boolean = () => false,
  requireStable = false,
): FetchOffsetsResult {
  const there = ({ topic, partition }: TopicPartition) => {
    const value = group.offsets.get(topic)?.get(partition)
    return value === undefined || isTopicGone(topic, value.topicId) ? undefined : value
  }
  const wanted = partitions ?? [...eachOffset(group.offsets)].filter(there)
  return {
    error: 'NONE',
    partitions: Array.from(wanted, ({ topic, partition }) => {
      const isStable = !requireStable || !isUnstable(group, topic, partition)
      const value = isStable ? there({ topic, partition }) : undefined
      return {
        topic,
        partition,
        offset: value?.offset ?? -1,
        leaderEpoch: value?.leaderEpoch ?? -1,
        metadata: value?.metadata ?? '',
        error: isStable ? 'NONE' : 'UNSTABLE_OFFSET_COMMIT',
        ...(value?.isCopied && { copiedMs: value.commitMs }),
      }
    }),
  }
}

export interface FirstOffsets {
  readonly offsets: readonly { readonly topic: string; readonly partition: number; readonly value: CommittedOffset }[]
  /** The number of offsets of the wanted topics, including those beyond the limit. */
  readonly total: number
}

/** Returns at most `max` of the group's offsets for the wanted topics, sorted by topic and partition. */
export function firstOffsets(
  group: Pick<Group, 'offsets'>,
  isWanted: (topic: string) => boolean,
  max: number,
): FirstOffsets {
  const offsets: FirstOffsets['offsets'][number][] = []
  let total = 0
  for (const topic of [...group.offsets.keys()].filter(isWanted).sort()) {
    const partitions = group.offsets.get(topic) ?? new Map<number, CommittedOffset>()
    total += partitions.size
    if (offsets.length >= max) continue
    const inOrder = [...partitions].sort(([a], [b]) => a - b).slice(0, max - offsets.length)
    for (const [partition, value] of inOrder) offsets.push({ topic, partition, value })
  }
  return { offsets, total }
}

/** The metadata that a member sent for one protocol. */
export function metadataOf(member: Member, protocol: string | null): Buffer {
  return member.protocols.find(({ name }) => name === protocol)?.metadata ?? Buffer.alloc(0)
}
