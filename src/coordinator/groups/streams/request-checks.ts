/**
 * Validation of a StreamsGroupHeartbeat that does not depend on the group's state. Task offsets are accepted and
 * ignored, because only an assignor of warm-up tasks would need them.
 */
import type { StreamsGroupHeartbeatRequest } from '../../../wire/messages/streams-group-heartbeat.ts'
import { staticLeaveEpoch } from '../heartbeat/protocol.ts'
import { type Refused, refusal } from '../model/membership.ts'
import { topologyBytes } from './records.ts'
import { type Topology, topologyProblem } from './topology.ts'

export function heartbeatRefusal(request: StreamsGroupHeartbeatRequest): Refused | null {
  const invalid = unsupportedFeature(request) ?? malformation(request)
  if (invalid !== null) return refusal('INVALID_REQUEST', invalid)
  const { topology } = request
  const problem = topology === null ? null : (sizeProblem(topology) ?? topologyProblem(topology))
  return problem === null ? null : refusal('STREAMS_INVALID_TOPOLOGY', problem.slice(0, messageLengthMax))
}

const messageLengthMax = 1000
/**
 * The size limit of a topology. It is well below the maximum batch size, because a record that `__consumer_offsets`
 * refuses would block the whole group.
 */
const topologyBytesMax = 512 * 1024

function sizeProblem(topology: Topology): string | null {
  const bytes = topologyBytes(topology)
  return bytes > topologyBytesMax ? `The topology takes ${bytes} bytes, and the limit is ${topologyBytesMax}.` : null
}

function unsupportedFeature(request: StreamsGroupHeartbeatRequest): string | null {
  if ((request.warmupTasks?.length ?? 0) > 0) return 'Warm-up tasks are not supported.'
  if (request.topology?.subtopologies.some(({ sourceTopicRegex }) => sourceTopicRegex.length > 0)) {
    return 'Streams groups do not support patterns for source topics; use group.protocol=classic.'
  }
  return null
}

/** Strings in record keys have an int16 length. */
const idBytesMax = 0x7fff

function malformation(request: StreamsGroupHeartbeatRequest): string | null {
  const { groupId, memberId, memberEpoch, topology } = request
  for (const [name, id] of [
    ['GroupId', groupId],
    ['MemberId', memberId],
    ['InstanceId', request.instanceId],
    ['RackId', request.rackId],
  ] as const) {
    if (id?.trim() === '') return `${name} must not be empty.`
    if (Buffer.byteLength(id ?? '') > idBytesMax) return `${name} is longer than ${idBytesMax} bytes.`
  }
  if (memberEpoch < staticLeaveEpoch) return `MemberEpoch is ${memberEpoch}, but must be -2 or more.`
  if (memberEpoch === staticLeaveEpoch && request.instanceId === null) return 'MemberEpoch -2 needs an InstanceId.'
  const owned = [request.activeTasks, request.standbyTasks, request.warmupTasks]
  if (memberEpoch === 0) {
    if (request.rebalanceTimeoutMs < 0) return 'A joining member must send RebalanceTimeoutMs.'
    if (owned.some(tasks => tasks?.length !== 0)) return 'A joining member must send empty lists of tasks.'
    return topology === null ? 'A joining member must send its topology.' : null
  }
  if (new Set(owned.map(tasks => tasks === null)).size > 1) return 'A member must send all lists of tasks or none.'
  return topology === null ? null : 'Only a joining member may send a topology.'
}
