/**
 * The records of a consumer group in `__consumer_offsets`, in the formats of Kafka 4.3 (`docs/formats/consumer-offsets.md`). All
 * values have version 0.
 */
import type { TopicId } from '../../../base/ids.ts'
import {
  array,
  type Body,
  bytes,
  type Draft,
  int8,
  int32,
  int64,
  int64Saturating,
  nullableArray,
  nullableSince,
  nullableString,
  string,
  struct,
  tagged,
  uuid,
  withDefault,
} from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { assignmentOf, type HeldAssignment, hold, indexesOf } from '../heartbeat/assignment.ts'
import type { CoreRecord, MemberState } from '../heartbeat/protocol.ts'
import { decodeValue, encodeRecord, groupKey, memberKey, recordSchemas } from '../heartbeat/record-schemas.ts'
import type { KindRecord } from '../model/group-record.ts'
import { decodeRecordPart } from '../model/offsets-format.ts'
import type { ConsumerDetails } from './member.ts'

/** The topics that a pattern matched for any of the members that subscribe with it. */
export interface PatternRecord {
  readonly of: 'pattern'
  readonly pattern: string
  readonly value: { readonly topics: readonly string[]; readonly timestampMs: number } | null
}

export type ConsumerRecord = CoreRecord<ConsumerDetails> | PatternRecord

const classicMember = struct({
  sessionTimeoutMs: int32,
  supportedProtocols: array(struct({ name: string, metadata: bytes })),
})
const heldPartitions = array(
  struct({ topicId: uuid, partitions: array(int32), assignmentEpochs: tagged(0, 0, nullableArray(int32), null) }),
)

export const consumerSchemas = {
  // Kafka's metadata hashes have 64 bits, more than a JavaScript number holds exactly. An inexact value is harmless: it
  // only causes a group epoch bump.
  epoch: recordSchemas(3, 'ConsumerGroupMetadata', groupKey, {
    epoch: int32,
    metadataHash: tagged(0, 0, int64Saturating, 0),
  }),
  member: recordSchemas(5, 'ConsumerGroupMemberMetadata', memberKey, {
    instanceId: nullableString,
    rackId: nullableString,
    clientId: string,
    clientHost: string,
    subscribedTopicNames: array(string),
    subscribedTopicRegex: nullableString,
    rebalanceTimeoutMs: withDefault(int32, -1),
    serverAssignor: nullableString,
    classicMemberMetadata: tagged(0, 0, nullableSince(0, classicMember), null),
  }),
  targetEpoch: recordSchemas(6, 'ConsumerGroupTargetAssignmentMetadata', groupKey, {
    assignmentEpoch: int32,
    assignmentTimestamp: tagged(0, 0, int64, 0),
  }),
  target: recordSchemas(7, 'ConsumerGroupTargetAssignmentMember', memberKey, {
    topicPartitions: array(struct({ topicId: uuid, partitions: array(int32) })),
  }),
  current: recordSchemas(8, 'ConsumerGroupCurrentMemberAssignment', memberKey, {
    memberEpoch: int32,
    previousMemberEpoch: int32,
    state: int8,
    assignedPartitions: heldPartitions,
    partitionsPendingRevocation: heldPartitions,
  }),
  pattern: recordSchemas(
    16,
    'ConsumerGroupRegularExpression',
    { groupId: string, regularExpression: string },
    { topics: array(string), version: int64, timestamp: int64 },
  ),
} as const

/** Indexed by the state's number in a record. */
const memberStates: readonly MemberState[] = ['stable', 'unrevoked', 'unreleased']

export function encodeConsumerRecord(groupId: string, record: ConsumerRecord): KindRecord {
  const { epoch, member, targetEpoch, target, current, pattern } = consumerSchemas
  switch (record.of) {
    case 'epoch': {
      const { value } = record
      return encodeRecord(epoch, { groupId }, value && { epoch: value.epoch, metadataHash: value.inputHash })
    }
    case 'targetEpoch': {
      const { value } = record
      const body = value && { assignmentEpoch: value.epoch, assignmentTimestamp: value.timestampMs }
      return encodeRecord(targetEpoch, { groupId }, body)
    }
    case 'member': {
      const { memberId, value } = record
      return encodeRecord(member, { groupId, memberId }, value && memberBody(value.instanceId, value.details))
    }
    case 'target': {
      const { memberId, value } = record
      return encodeRecord(target, { groupId, memberId }, value && { topicPartitions: topicPartitionsOf(value) })
    }
    case 'current': {
      const { memberId, value } = record
      const body = value && {
        memberEpoch: value.epoch,
        previousMemberEpoch: value.previousEpoch,
        state: memberStates.indexOf(value.state),
        assignedPartitions: heldBody(value.assigned),
        partitionsPendingRevocation: heldBody(value.revoking),
      }
      return encodeRecord(current, { groupId, memberId }, body)
    }
    case 'pattern': {
      const { value } = record
      // In Kafka, `version` is an offset of the metadata log, and an outdated one makes Kafka resolve the pattern
      // again.
      const body = value && { topics: value.topics, version: 0, timestamp: value.timestampMs }
      return encodeRecord(pattern, { groupId, regularExpression: record.pattern }, body)
    }
  }
}

/** Throws a `ProtocolError` if the record is malformed or of another type. */
export function decodeConsumerRecord({ type, key, value }: KindRecord & { readonly value: Buffer }): ConsumerRecord {
  const { epoch, member, targetEpoch, target, current, pattern } = consumerSchemas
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
      const body = decodeValue(member, value)
      return { of: 'member', memberId: memberId(), value: { instanceId: body.instanceId, details: detailsOf(body) } }
    }
    case target.type: {
      const lists = decodeValue(target, value).topicPartitions.map(
        ({ topicId, partitions }) => [topicId, partitions] as const,
      )
      return { of: 'target', memberId: memberId(), value: assignmentOf(lists) }
    }
    case current.type: {
      const body = decodeValue(current, value)
      const progress = {
        epoch: body.memberEpoch,
        previousEpoch: body.previousMemberEpoch,
        // An unknown state from a later release is read as `unreleased`, which makes the member's next heartbeat
        // reconcile it.
        state: memberStates[body.state] ?? 'unreleased',
        assigned: heldOf(body.assignedPartitions, body.memberEpoch),
        revoking: heldOf(body.partitionsPendingRevocation, body.memberEpoch),
      }
      return { of: 'current', memberId: memberId(), value: progress }
    }
    case pattern.type: {
      const { topics, timestamp } = decodeValue(pattern, value)
      const { regularExpression } = decodeRecordPart(pattern.key, 0, key)
      return { of: 'pattern', pattern: regularExpression, value: { topics, timestampMs: timestamp } }
    }
    default:
      throw new ProtocolError(`a record of type ${type} is not a consumer group's`)
  }
}

/** Converts an assignment to the list form that records and responses use. */
export function topicPartitionsOf(assignment: Iterable<readonly [string, Parameters<typeof indexesOf>[0]]>) {
  return Array.from(assignment, ([key, indexes]) => ({ topicId: key as TopicId, partitions: indexesOf(indexes) }))
}

type MemberValue = typeof consumerSchemas.member.value

function memberBody(instanceId: string | null, details: ConsumerDetails): Draft<MemberValue> {
  const { rackId, clientId, clientHost, rebalanceTimeoutMs, classic } = details
  return {
    instanceId,
    rackId,
    clientId,
    clientHost,
    subscribedTopicNames: details.topicNames,
    subscribedTopicRegex: details.pattern ?? '',
    rebalanceTimeoutMs,
    serverAssignor: details.assignor,
    classicMemberMetadata: classic && {
      sessionTimeoutMs: classic.sessionTimeoutMs,
      supportedProtocols: classic.protocols,
    },
  }
}

function detailsOf(body: Body<MemberValue>): ConsumerDetails {
  const { rackId, clientId, clientHost, rebalanceTimeoutMs, classicMemberMetadata: classic } = body
  return {
    rackId,
    clientId,
    clientHost,
    rebalanceTimeoutMs,
    topicNames: body.subscribedTopicNames.toSorted(),
    pattern: body.subscribedTopicRegex || null,
    principal: null,
    assignor: body.serverAssignor,
    classic: classic && { sessionTimeoutMs: classic.sessionTimeoutMs, protocols: classic.supportedProtocols },
  }
}

function heldBody(held: HeldAssignment) {
  return topicPartitionsOf(held).map(({ topicId, partitions }) => ({
    topicId,
    partitions,
    assignmentEpochs: partitions.map(partition => held.get(topicId)?.get(partition) ?? 0),
  }))
}

function heldOf(lists: Body<typeof consumerSchemas.current.value>['assignedPartitions'], memberEpoch: number) {
  const held = new Map<string, Map<number, number>>()
  for (const { topicId, partitions, assignmentEpochs } of lists)
    for (const [i, partition] of partitions.entries())
      hold(held, topicId, partition, assignmentEpochs?.[i] ?? Math.max(memberEpoch, 0))
  return held
}
