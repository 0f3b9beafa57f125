/** The records of a share group's members and epochs in `__consumer_offsets`, in the formats of Kafka 4.3. */
import type { TopicId } from '../../../base/ids.ts'
import {
  array,
  int8,
  int32,
  int64,
  int64Saturating,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
} from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import {
  type Assignment,
  assignmentOf,
  type HeldAssignment,
  hold,
  indexesOf,
  nothing,
} from '../heartbeat/assignment.ts'
import type { CoreRecord, MemberDetails } from '../heartbeat/protocol.ts'
import { decodeValue, encodeRecord, groupKey, memberKey, recordSchemas } from '../heartbeat/record-schemas.ts'
import type { KindRecord } from '../model/group-record.ts'
import { decodeRecordPart } from '../model/offsets-format.ts'

export interface ShareDetails extends MemberDetails {
  readonly rackId: string | null
  /** Sorted, without duplicates. */
  readonly topicNames: readonly string[]
}

const topicPartitions = array(struct({ topicId: uuid, partitions: array(int32) }))

export const shareSchemas = {
  member: recordSchemas(10, 'ShareGroupMemberMetadata', memberKey, {
    rackId: nullableString,
    clientId: string,
    clientHost: string,
    subscribedTopicNames: array(string),
  }),
  epoch: recordSchemas(11, 'ShareGroupMetadata', groupKey, {
    epoch: int32,
    metadataHash: int64Saturating,
    unreadTopics: tagged(20_000, 0, array(struct({ topicId: uuid, partitions: int32 })), []),
  }),
  targetEpoch: recordSchemas(12, 'ShareGroupTargetAssignmentMetadata', groupKey, {
    assignmentEpoch: int32,
    assignmentTimestamp: tagged(0, 0, int64, 0),
  }),
  target: recordSchemas(13, 'ShareGroupTargetAssignmentMember', memberKey, { topicPartitions }),
  current: recordSchemas(14, 'ShareGroupCurrentMemberAssignment', memberKey, {
    memberEpoch: int32,
    previousMemberEpoch: int32,
    state: int8,
    assignedPartitions: topicPartitions,
  }),
} as const

/**
 * The stored member state is always "stable", because a member of a share group never waits for a partition and never
 * revokes one.
 */
const stable = 0

/** How many partitions each topic had when the group first subscribed to it. */
export type PartitionCounts = ReadonlyMap<TopicId, number>

/** The group's epoch record also stores `unread`. */
export function encodeMemberRecord(
  groupId: string,
  record: CoreRecord<ShareDetails>,
  unread?: PartitionCounts,
): KindRecord {
  const { member, epoch, targetEpoch, target, current } = shareSchemas
  switch (record.of) {
    case 'epoch': {
      const { value } = record
      const unreadTopics = Array.from(unread ?? [], ([topicId, partitions]) => ({ topicId, partitions }))
      return encodeRecord(
        epoch,
        { groupId },
        value && { epoch: value.epoch, metadataHash: value.inputHash, unreadTopics },
      )
    }
    case 'targetEpoch': {
      const { value } = record
      const body = value && { assignmentEpoch: value.epoch, assignmentTimestamp: value.timestampMs }
      return encodeRecord(targetEpoch, { groupId }, body)
    }
    case 'member': {
      const { memberId, value } = record
      const body = value && { ...value.details, subscribedTopicNames: value.details.topicNames }
      return encodeRecord(member, { groupId, memberId }, body)
    }
    case 'target': {
      const { memberId, value } = record
      return encodeRecord(target, { groupId, memberId }, value && { topicPartitions: listOf(value) })
    }
    case 'current': {
      const { memberId, value } = record
      const body = value && {
        memberEpoch: value.epoch,
        previousMemberEpoch: value.previousEpoch,
        state: stable,
        assignedPartitions: listOf(value.assigned),
      }
      return encodeRecord(current, { groupId, memberId }, body)
    }
  }
}

/**
 * Decodes a share group's member, assignment or epoch record. Throws a `ProtocolError` if it is malformed or of another
 * type.
 */
export function decodeMemberRecord(record: KindRecord & { readonly value: Buffer }): CoreRecord<ShareDetails> {
  const { member, epoch, targetEpoch, target, current } = shareSchemas
  const { type, key, value } = record
  const memberId = () => decodeRecordPart(member.key, 0, key).memberId
  switch (type) {
    case epoch.type: {
      const body = decodeValue(epoch, value)
      return { of: 'epoch', value: { epoch: body.epoch, inputHash: body.metadataHash } }
    }
    case targetEpoch.type: {
      const body = decodeValue(targetEpoch, value)
      return { of: 'targetEpoch', value: { epoch: body.assignmentEpoch, timestampMs: body.assignmentTimestamp } }
    }
    case member.type: {
      const { subscribedTopicNames, ...body } = decodeValue(member, value)
      const details = { ...body, topicNames: subscribedTopicNames.toSorted(), rebalanceTimeoutMs: -1 }
      return { of: 'member', memberId: memberId(), value: { instanceId: null, details } }
    }
    case target.type: {
      const lists = decodeValue(target, value).topicPartitions.map(each => [each.topicId, each.partitions] as const)
      return { of: 'target', memberId: memberId(), value: assignmentOf(lists) }
    }
    case current.type: {
      const { memberEpoch, previousMemberEpoch, assignedPartitions } = decodeValue(current, value)
      const assigned = new Map<string, Map<number, number>>()
      for (const { topicId, partitions } of assignedPartitions)
        for (const partition of partitions) hold(assigned, topicId, partition, memberEpoch)
      const epochs = { epoch: memberEpoch, previousEpoch: previousMemberEpoch }
      return { of: 'current', memberId: memberId(), value: { ...epochs, state: 'stable', assigned, revoking: nothing } }
    }
    default:
      throw new ProtocolError(`a record of type ${type} is not a share group's`)
  }
}

/** Decodes the partition counts in the value of a group's epoch record. */
export function unreadTopicsIn(value: Buffer): Map<TopicId, number> {
  const { unreadTopics } = decodeValue(shareSchemas.epoch, value)
  return new Map(unreadTopics.map(({ topicId, partitions }) => [topicId as TopicId, partitions]))
}

/** Converts an assignment to the list form that records and responses use. */
export function listOf(assignment: Assignment | HeldAssignment) {
  return [...assignment].map(([key, indexes]) => ({ topicId: key as TopicId, partitions: indexesOf(indexes) }))
}
