/**
 * Translates StreamsGroupHeartbeat into a heartbeat for the group's core. The request has passed `request-checks.ts`.
 */
import { waitingIntervalMs } from '../../../wire/groups/heartbeat-interval.ts'
import type {
  StreamsGroupHeartbeatRequest,
  StreamsGroupHeartbeatResponse,
} from '../../../wire/messages/streams-group-heartbeat.ts'
import { type Assignment, eachPartition, has } from '../heartbeat/assignment.ts'
import { joinEpoch, type Member, type Outcome, staticLeaveEpoch } from '../heartbeat/protocol.ts'
import { type Pending, type Refused, refusal, type Step } from '../model/membership.ts'
import type { StreamsGroup } from './protocol.ts'
import type { StreamsDetails } from './records.ts'
import { assignmentFrom, subtopologyOf, taskLists } from './tasks.ts'
import { type InternalTopic, isSameTopology } from './topology.ts'
import type { Status } from './topology-layout.ts'

export interface Sender {
  readonly clientId: string
  readonly clientHost: string
}

/**
 * The group's result for a heartbeat. The request handler creates `missingTopics`, subject to the member's ACLs, and
 * then completes the response.
 */
export interface HeartbeatResult {
  readonly response: Omit<StreamsGroupHeartbeatResponse, 'errorCode' | 'status'>
  readonly statuses: readonly Status[]
  readonly missingTopics: readonly InternalTopic[]
}

export function heartbeat(
  group: StreamsGroup,
  step: Step,
  pending: Pending<HeartbeatResult>,
  request: StreamsGroupHeartbeatRequest,
  sender: Sender,
): void {
  const { protocol } = group
  const { memberId, memberEpoch, topology, activeTasks, standbyTasks } = request
  const owned = activeTasks && assignmentFrom(activeTasks, standbyTasks ?? [])
  const refused =
    memberEpoch < joinEpoch ? null : (topologyRefusal(group, request) ?? taskRefusal(group, memberId, owned))
  if (refused !== null) {
    step.respond(pending, refused)
    return
  }
  const wasEmpty = !group.hasMembers
  // Static members stay in the group when they stop, and must not be told to shut down again when they return.
  const hasShutDown =
    protocol.shutdownBy !== null && group.members.values().every(({ current }) => current.epoch === staticLeaveEpoch)
  const nowMs = step.at.monotonicMs
  group.heartbeat(step, pending, {
    memberId,
    epoch: memberEpoch,
    instanceId: request.instanceId,
    owned,
    // After an error or a lost response, a client resends only its task lists, so their presence marks a full request.
    isFull: owned !== null,
    details: former => detailsOf(former, request, sender),
    accepted() {
      if (topology !== null && protocol.topology === null) {
        protocol.setTopology(topology)
        group.store(protocol.encode({ of: 'topology', value: topology }))
      }
      if (hasShutDown) protocol.shutdownBy = null
      if (wasEmpty) protocol.delayedUntilMs = nowMs + protocol.settings().initialRebalanceDelayMs
      if (request.shutdownApplication) protocol.shutdownBy ??= memberId
    },
    response: outcome => resultOf(group, request, outcome, nowMs),
  })
}

function topologyRefusal({ protocol }: StreamsGroup, { topology }: StreamsGroupHeartbeatRequest): Refused | null {
  const stored = protocol.topology
  if (topology === null) {
    return stored === null
      ? refusal('FENCED_MEMBER_EPOCH', 'The group has no topology. The member must join again.')
      : null
  }
  // A member with an older topology epoch may stay in the group. Every response to it has the status STALE_TOPOLOGY.
  if (stored === null || topology.epoch < stored.epoch || isSameTopology(topology, stored)) return null
  const message =
    'The topology differs from that of the group, and a streams group cannot change its topology. Use another application.id, or delete the group, which deletes its committed offsets.'
  return refusal('INVALID_REQUEST', message)
}

/**
 * Refuses a heartbeat that reports a task which the topology does not have. Tasks that the member was assigned are
 * exempt, because a topic may have been recreated with fewer partitions since.
 */
function taskRefusal({ protocol, members }: StreamsGroup, memberId: string, owned: Assignment | null): Refused | null {
  const current = members.get(memberId)?.current
  if (owned === null || current === undefined || !protocol.isReady()) return null
  for (const [key, partition] of eachPartition(owned)) {
    const exists = partition >= 0 && partition < (protocol.layout.tasks.get(subtopologyOf(key))?.count ?? 0)
    if (exists || has(current.assigned, key, partition) || has(current.revoking, key, partition)) continue
    return refusal('INVALID_REQUEST', `The topology has no task ${subtopologyOf(key).slice(0, 100)}_${partition}.`)
  }
  return null
}

function detailsOf(
  former: StreamsDetails | null,
  request: StreamsGroupHeartbeatRequest,
  sender: Sender,
): StreamsDetails {
  const { rebalanceTimeoutMs } = request
  const next: StreamsDetails = {
    rackId: request.rackId ?? former?.rackId ?? null,
    clientId: sender.clientId,
    clientHost: sender.clientHost,
    rebalanceTimeoutMs: rebalanceTimeoutMs < 0 ? (former?.rebalanceTimeoutMs ?? 0) : rebalanceTimeoutMs,
    topologyEpoch: request.topology?.epoch ?? former?.topologyEpoch ?? 0,
    // A member that sends no process id counts as a separate process.
    processId: request.processId ?? former?.processId ?? request.memberId,
    userEndpoint: request.userEndpoint ?? former?.userEndpoint ?? null,
    clientTags: request.clientTags ?? former?.clientTags ?? [],
  }
  const fields = Object.keys(next) as (keyof StreamsDetails)[]
  const isSame = (field: keyof StreamsDetails) =>
    former?.[field] === next[field] || JSON.stringify(former?.[field]) === JSON.stringify(next[field])
  return former !== null && fields.every(isSame) ? former : next
}

function resultOf(
  group: StreamsGroup,
  request: StreamsGroupHeartbeatRequest,
  outcome: Outcome<StreamsDetails>,
  nowMs: number,
): HeartbeatResult {
  const { protocol } = group
  const { member, assignment } = outcome
  const named = { memberId: request.memberId, memberEpoch: outcome.epoch }
  if (member === null) return { response: named, statuses: [], missingTopics: [] }
  if (assignment !== null) protocol.onTasks(member.details)
  const endpoints = protocol.endpoints(group)
  const delayMs = protocol.delayedUntilMs - nowMs
  const response = {
    ...named,
    ...(assignment && taskLists(assignment)),
    heartbeatIntervalMs: intervalOf(group, member, outcome.heartbeatIntervalMs, delayMs),
    endpointInformationEpoch: endpoints.epoch,
    partitionsByUserEndpoint: endpoints.epoch === request.endpointInformationEpoch ? null : endpoints.list,
  }
  return { response, statuses: statusesOf(group, member, delayMs), missingTopics: protocol.layout.missing }
}

/**
 * Chooses the heartbeat interval. Kafka Streams logs a warning for each response with a status, and gives up when
 * source topics are missing for two intervals. So the interval is not shortened while the group waits for topics or for
 * the initial delay.
 */
function intervalOf(
  { protocol }: StreamsGroup,
  member: Member<StreamsDetails>,
  coreMs: number,
  delayMs: number,
): number {
  const { heartbeatIntervalMs } = protocol.settings()
  const { problem } = protocol.layout
  if (problem?.code === 'MISSING_SOURCE_TOPICS') return heartbeatIntervalMs
  if (problem !== null && member.current.state === 'stable') return heartbeatIntervalMs
  return delayMs > 0 ? Math.min(heartbeatIntervalMs, Math.max(Math.ceil(delayMs), waitingIntervalMs)) : coreMs
}

function statusesOf(group: StreamsGroup, { details, target }: Member<StreamsDetails>, delayMs: number): Status[] {
  const { topology, layout, shutdownBy } = group.protocol
  const statuses: Status[] = []
  if (topology !== null && details.topologyEpoch < topology.epoch) {
    const detail = `The member has topology epoch ${details.topologyEpoch}, and the group has ${topology.epoch}.`
    statuses.push({ code: 'STALE_TOPOLOGY', detail })
  }
  // Without this status, a thread that has yet to get its tasks would report itself as running.
  if (group.epoch > group.targetEpoch && target.size === 0) {
    const reason = delayMs > 0 ? 'the initial rebalance delay' : 'the assignment interval'
    statuses.push({ code: 'ASSIGNMENT_DELAYED', detail: `Tasks will be assigned after ${reason}.` })
  }
  if (layout.problem !== null) statuses.push(layout.problem)
  if (shutdownBy !== null) {
    const detail = `Member ${shutdownBy.slice(0, 100)} had a fatal error and asked all instances of the application to shut down.`
    statuses.push({ code: 'SHUTDOWN_APPLICATION', detail })
  }
  return statuses
}
