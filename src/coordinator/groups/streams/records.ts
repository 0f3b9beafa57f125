/** The records of a streams group in `__consumer_offsets`, in the formats of Kafka 4.3 (`docs/formats/consumer-offsets.md`). */
import {
  array,
  type Body,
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
  withDefault,
} from '../../../wire/messages/schema.ts'
import { endpoint, keyValue, taskIds, topologyFields } from '../../../wire/messages/streams-group-heartbeat.ts'
import { ProtocolError } from '../../../wire/protocol-error.ts'
import { type HeldAssignment, hold } from '../heartbeat/assignment.ts'
import type { CoreRecord, MemberState, Progress } from '../heartbeat/protocol.ts'
import { decodeValue, encodeRecord, groupKey, memberKey, recordSchemas } from '../heartbeat/record-schemas.ts'
import type { KindRecord } from '../model/group-record.ts'
import { decodeRecordPart } from '../model/offsets-format.ts'
import { assignmentFrom, keyOf, taskLists, tasksIn } from './tasks.ts'
import type { Topology } from './topology.ts'

const heldTasks = array(
  struct({
    subtopologyId: string,
    partitions: array(int32),
    assignmentEpochs: tagged(0, 0, nullableArray(int32), null),
  }),
)

export const streamsSchemas = {
  epoch: recordSchemas(17, 'StreamsGroupMetadata', groupKey, {
    epoch: int32,
    metadataHash: int64Saturating,
    validatedTopologyEpoch: tagged(0, 0, int32, -1),
    lastAssignmentConfigs: tagged(1, 0, nullableArray(keyValue), null),
  }),
  member: recordSchemas(19, 'StreamsGroupMemberMetadata', memberKey, {
    instanceId: nullableString,
    rackId: nullableString,
    clientId: string,
    clientHost: string,
    rebalanceTimeoutMs: withDefault(int32, -1),
    topologyEpoch: int32,
    processId: string,
    userEndpoint: withDefault(nullableSince(0, endpoint), null),
    clientTags: array(keyValue),
  }),
  targetEpoch: recordSchemas(20, 'StreamsGroupTargetAssignmentMetadata', groupKey, {
    assignmentEpoch: int32,
    assignmentTimestamp: tagged(0, 0, int64, 0),
  }),
  target: recordSchemas(21, 'StreamsGroupTargetAssignmentMember', memberKey, {
    activeTasks: array(taskIds),
    standbyTasks: array(taskIds),
    warmupTasks: array(taskIds),
  }),
  current: recordSchemas(22, 'StreamsGroupCurrentMemberAssignment', memberKey, {
    memberEpoch: int32,
    previousMemberEpoch: int32,
    state: int8,
    activeTasks: heldTasks,
    standbyTasks: heldTasks,
    warmupTasks: heldTasks,
    activeTasksPendingRevocation: heldTasks,
    standbyTasksPendingRevocation: heldTasks,
    warmupTasksPendingRevocation: heldTasks,
  }),
  topology: recordSchemas(23, 'StreamsGroupTopology', groupKey, topologyFields),
} as const

/**
 * A member's data other than its id, epochs and tasks. Members with the same `processId` are threads of one process.
 */
export type StreamsDetails = Omit<Body<typeof streamsSchemas.member.value>, 'instanceId'>

export type StreamsRecord = CoreRecord<StreamsDetails> | { readonly of: 'topology'; readonly value: Topology }

/**
 * The extra fields that Kafka's format stores with the group epoch. They are written only for Kafka's tools. tidelog
 * detects changes of both through the metadata hash.
 */
export interface AssignorInput {
  /** -1 while the topology is not ready. */
  readonly validatedTopologyEpoch: number
  readonly standbyReplicas: number
}

/** Member states in the order of their codes in a stored record. The codes start at 1. */
const memberStates: readonly MemberState[] = ['stable', 'unrevoked', 'unreleased']

export function encodeStreamsRecord(groupId: string, record: StreamsRecord, input: () => AssignorInput): KindRecord {
  const { epoch, member, targetEpoch, target, current, topology } = streamsSchemas
  switch (record.of) {
    case 'epoch':
      return encodeRecord(epoch, { groupId }, record.value && epochBody(record.value, input()))
    case 'targetEpoch': {
      const { value } = record
      const body = value && { assignmentEpoch: value.epoch, assignmentTimestamp: value.timestampMs }
      return encodeRecord(targetEpoch, { groupId }, body)
    }
    case 'member': {
      const { memberId, value } = record
      return encodeRecord(member, { groupId, memberId }, value && { instanceId: value.instanceId, ...value.details })
    }
    case 'target':
      return encodeRecord(target, { groupId, memberId: record.memberId }, record.value && taskLists(record.value))
    case 'current':
      return encodeRecord(current, { groupId, memberId: record.memberId }, record.value && currentBody(record.value))
    case 'topology':
      return encodeRecord(topology, { groupId }, record.value)
  }
}

/** Decodes a streams group's record. Throws a `ProtocolError` if it is malformed or of another type. */
export function decodeStreamsRecord({ type, key, value }: KindRecord & { readonly value: Buffer }): StreamsRecord {
  const { epoch, member, targetEpoch, target, current, topology } = streamsSchemas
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
      const { instanceId, ...details } = decodeValue(member, value)
      return { of: 'member', memberId: memberId(), value: { instanceId, details } }
    }
    case target.type: {
      const { activeTasks, standbyTasks } = decodeValue(target, value)
      return { of: 'target', memberId: memberId(), value: assignmentFrom(activeTasks, standbyTasks) }
    }
    case current.type:
      return { of: 'current', memberId: memberId(), value: progressOf(decodeValue(current, value)) }
    case topology.type:
      return { of: 'topology', value: decodeValue(topology, value) }
    default:
      throw new ProtocolError(`a record of type ${type} is not a streams group's`)
  }
}

export function topologyBytes(topology: Topology): number {
  return encodeRecord(streamsSchemas.topology, { groupId: '' }, topology).value?.length ?? 0
}

function epochBody({ epoch, inputHash }: { epoch: number; inputHash: number }, input: AssignorInput) {
  return {
    epoch,
    metadataHash: inputHash,
    validatedTopologyEpoch: input.validatedTopologyEpoch,
    lastAssignmentConfigs: [{ key: 'num.standby.replicas', value: String(input.standbyReplicas) }],
  }
}

function currentBody({ epoch, previousEpoch, state, assigned, revoking }: Progress) {
  // Only active tasks commit offsets, so only they need the epoch of their assignment.
  const active = (held: HeldAssignment) =>
    tasksIn(held, 'active').map(tasks => {
      const epochs = held.get(keyOf('active', tasks.subtopologyId))
      return { ...tasks, assignmentEpochs: tasks.partitions.map(partition => epochs?.get(partition) ?? epoch) }
    })
  return {
    memberEpoch: epoch,
    previousMemberEpoch: previousEpoch,
    state: memberStates.indexOf(state) + 1,
    activeTasks: active(assigned),
    standbyTasks: tasksIn(assigned, 'standby'),
    warmupTasks: [],
    activeTasksPendingRevocation: active(revoking),
    standbyTasksPendingRevocation: tasksIn(revoking, 'standby'),
    warmupTasksPendingRevocation: [],
  }
}

function progressOf(body: Body<typeof streamsSchemas.current.value>): Progress {
  const heldOf = (active: typeof body.activeTasks, standby: typeof body.standbyTasks) => {
    const held = new Map<string, Map<number, number>>()
    for (const [role, lists] of [
      ['active', active],
      ['standby', standby],
    ] as const) {
      for (const { subtopologyId, partitions, assignmentEpochs } of lists) {
        for (const [i, partition] of partitions.entries()) {
          hold(held, keyOf(role, subtopologyId), partition, assignmentEpochs?.[i] ?? body.memberEpoch)
        }
      }
    }
    return held
  }
  return {
    epoch: body.memberEpoch,
    previousEpoch: body.previousMemberEpoch,
    // An unknown state from a later release becomes `unreleased`, so the member's next heartbeat reconciles it.
    state: memberStates[body.state - 1] ?? 'unreleased',
    assigned: heldOf(body.activeTasks, body.standbyTasks),
    revoking: heldOf(body.activeTasksPendingRevocation, body.standbyTasksPendingRevocation),
  }
}
