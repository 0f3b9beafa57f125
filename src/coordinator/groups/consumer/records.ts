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
  type Message,
  message,
  nullableArray,
  nullableSince,
  nullableString,
  string,
  struct,
  type Table,
  tagged,
  uuid,
  withDefault,
} from '../../../wire/messages/schema.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { assignmentOf, type HeldAssignment, hold, indexesOf } from '../heartbeat/assignment.ts'
import type { CoreRecord, MemberState } from '../heartbeat/protocol.ts'
import type { KindRecord } from '../model/group-record.ts'
import { decodeRecordPart, encodeRecordPart } from '../model/offsets-format.ts'
import type { ConsumerDetails } from './member.ts'

/** The topics that a pattern matched for any of the members that have it. */
export interface PatternRecord {
  readonly of: 'pattern'
  readonly pattern: string
  readonly value: { readonly topics: readonly string[]; readonly timestampMs: number } | null
}

export type ConsumerRecord = CoreRecord<ConsumerDetails> | PatternRecord

function tables<const K extends Table, const V extends Table>(type: number, name: string, key: K, value: V) {
  const common = { apiKey: type, versions: [0, 0] } as const
  return {
    type,
    key: message({ ...common, name: `ConsumerGroup${name}Key`, flexibleSince: Number.POSITIVE_INFINITY, body: key }),
    value: message({ ...common, name: `ConsumerGroup${name}Value`, flexibleSince: 0, body: value }),
  }
}

const groupKey = { groupId: string }
const memberKey = { groupId: string, memberId: string }
const classicMember = struct({
  sessionTimeoutMs: int32,
  supportedProtocols: array(struct({ name: string, metadata: bytes })),
})
const heldPartitions = array(
  struct({ topicId: uuid, partitions: array(int32), assignmentEpochs: tagged(0, 0, nullableArray(int32), null) }),
)

export const consumerTables = {
  // Kafka's own hashes have 64 bits. One that is read inexactly only raises the group epoch.
  epoch: tables(3, 'Metadata', groupKey, { epoch: int32, metadataHash: tagged(0, 0, int64Saturating, 0) }),
  member: tables(5, 'MemberMetadata', memberKey, {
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
  targetEpoch: tables(6, 'TargetAssignmentMetadata', groupKey, {
    assignmentEpoch: int32,
    assignmentTimestamp: tagged(0, 0, int64, 0),
  }),
  target: tables(7, 'TargetAssignmentMember', memberKey, {
    topicPartitions: array(struct({ topicId: uuid, partitions: array(int32) })),
  }),
  current: tables(8, 'CurrentMemberAssignment', memberKey, {
    memberEpoch: int32,
    previousMemberEpoch: int32,
    state: int8,
    assignedPartitions: heldPartitions,
    partitionsPendingRevocation: heldPartitions,
  }),
  pattern: tables(
    16,
    'RegularExpression',
    { groupId: string, regularExpression: string },
    { topics: array(string), version: int64, timestamp: int64 },
  ),
} as const

/** By their numbers in a record. */
const memberStates: readonly MemberState[] = ['stable', 'unrevoked', 'unreleased']

export function encodeConsumerRecord(groupId: string, record: ConsumerRecord): KindRecord {
  const { epoch, member, targetEpoch, target, current, pattern } = consumerTables
  const encode = <K extends Message, V extends Message>(
    table: { readonly type: number; readonly key: K; readonly value: V },
    key: Draft<K>,
    value: Draft<V> | null,
  ): KindRecord => ({
    of: 'kind',
    groupId,
    type: table.type,
    key: encodeRecordPart(table.key, 0, table.type, key),
    value: value === null ? null : encodeRecordPart(table.value, 0, 0, value),
  })
  switch (record.of) {
    case 'epoch': {
      const { value } = record
      return encode(epoch, { groupId }, value && { epoch: value.epoch, metadataHash: value.inputHash })
    }
    case 'targetEpoch': {
      const { value } = record
      const body = value && { assignmentEpoch: value.epoch, assignmentTimestamp: value.timestampMs }
      return encode(targetEpoch, { groupId }, body)
    }
    case 'member': {
      const { memberId, value } = record
      return encode(member, { groupId, memberId }, value && memberBody(value.instanceId, value.details))
    }
    case 'target': {
      const { memberId, value } = record
      return encode(target, { groupId, memberId }, value && { topicPartitions: topicPartitionsOf(value) })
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
      return encode(current, { groupId, memberId }, body)
    }
    case 'pattern': {
      const { value } = record
      // Kafka's version is an offset of its metadata log, and it matches the pattern again if that is behind.
      const body = value && { topics: value.topics, version: 0, timestamp: value.timestampMs }
      return encode(pattern, { groupId, regularExpression: record.pattern }, body)
    }
  }
}

/** Throws a `ProtocolError`. */
export function decodeConsumerRecord({ type, key, value }: KindRecord & { readonly value: Buffer }): ConsumerRecord {
  const { epoch, member, targetEpoch, target, current, pattern } = consumerTables
  if (value.length < 2) throw new ProtocolError('a value is too short for its version')
  const read = <V extends Message>(table: { readonly value: V }) =>
    decodeRecordPart(table.value, value.readInt16BE(0), value)
  const memberId = () => decodeRecordPart(member.key, 0, key).memberId
  switch (type) {
    case epoch.type: {
      const body = read(epoch)
      return { of: 'epoch', value: { epoch: body.epoch, inputHash: body.metadataHash } }
    }
    case targetEpoch.type: {
      const body = read(targetEpoch)
      return { of: 'targetEpoch', value: { epoch: body.assignmentEpoch, timestampMs: body.assignmentTimestamp } }
    }
    case member.type: {
      const body = read(member)
      return { of: 'member', memberId: memberId(), value: { instanceId: body.instanceId, details: detailsOf(body) } }
    }
    case target.type: {
      const lists = read(target).topicPartitions.map(({ topicId, partitions }) => [topicId, partitions] as const)
      return { of: 'target', memberId: memberId(), value: assignmentOf(lists) }
    }
    case current.type: {
      const body = read(current)
      const progress = {
        epoch: body.memberEpoch,
        previousEpoch: body.previousMemberEpoch,
        // A state of a later release: this one makes the member's next heartbeat reconcile it.
        state: memberStates[body.state] ?? 'unreleased',
        assigned: heldOf(body.assignedPartitions, body.memberEpoch),
        revoking: heldOf(body.partitionsPendingRevocation, body.memberEpoch),
      }
      return { of: 'current', memberId: memberId(), value: progress }
    }
    case pattern.type: {
      const { topics, timestamp } = read(pattern)
      const { regularExpression } = decodeRecordPart(pattern.key, 0, key)
      return { of: 'pattern', pattern: regularExpression, value: { topics, timestampMs: timestamp } }
    }
    default:
      throw new ProtocolError(`a record of type ${type} is not a consumer group's`)
  }
}

/** As records and responses list them. */
export function topicPartitionsOf(assignment: Iterable<readonly [string, Parameters<typeof indexesOf>[0]]>) {
  return Array.from(assignment, ([key, indexes]) => ({ topicId: key as TopicId, partitions: indexesOf(indexes) }))
}

type MemberValue = typeof consumerTables.member.value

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

function heldOf(lists: Body<typeof consumerTables.current.value>['assignedPartitions'], memberEpoch: number) {
  const held = new Map<string, Map<number, number>>()
  for (const { topicId, partitions, assignmentEpochs } of lists)
    for (const [i, partition] of partitions.entries())
      hold(held, topicId, partition, assignmentEpochs?.[i] ?? Math.max(memberEpoch, 0))
  return held
}
