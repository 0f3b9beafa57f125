/**
 * Translates ConsumerGroupHeartbeat and ConsumerGroupDescribe requests to calls of the group's state machine
 * (`HeartbeatGroup`).
 */
import type { ConsumerGroupConfig } from '../../../config/group-configs.ts'
import { type ConsumerGroupDescribeResponse, memberTypes } from '../../../wire/messages/consumer-group-describe.ts'
import type {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../../wire/messages/consumer-group-heartbeat.ts'
import { topicPattern } from '../assignors/topic-patterns.ts'
import { assignmentOf, unionOf } from '../heartbeat/assignment.ts'
import { joinEpoch, staticLeaveEpoch } from '../heartbeat/protocol.ts'
import { type Pending, type Refused, refusal, type Step } from '../model/membership.ts'
import { type ConsumerDetails, isSameList } from './member.ts'
import type { ConsumerGroup } from './protocol.ts'
import { topicPartitionsOf } from './records.ts'

export interface Sender {
  readonly clientId: string
  readonly clientHost: string
  readonly principal: string
  readonly mayDescribe: (topic: string) => boolean
}

/** Validates a heartbeat independently of the group's state. Returns null if it is valid. */
export function heartbeatRefusal(request: ConsumerGroupHeartbeatRequest, config: ConsumerGroupConfig): Refused | null {
  const problem = problemOf(request)
  if (problem !== null) return refusal('INVALID_REQUEST', problem)
  const { serverAssignor, subscribedTopicRegex } = request
  if (serverAssignor !== null && !config.assignors.some(name => name === serverAssignor)) {
    const message = `The assignor ${serverAssignor.slice(0, 100)} is not supported. The broker has: ${config.assignors.join(', ')}.`
    return refusal('UNSUPPORTED_ASSIGNOR', message)
  }
  const pattern = subscribedTopicRegex ? topicPattern(subscribedTopicRegex) : null
  return pattern === null || pattern.ok ? null : refusal('INVALID_REGULAR_EXPRESSION', pattern.message)
}

function problemOf(request: ConsumerGroupHeartbeatRequest): string | null {
  const { groupId, memberId, memberEpoch, instanceId, rackId, rebalanceTimeoutMs } = request
  for (const [field, text] of Object.entries({
    MemberId: memberId,
    GroupId: groupId,
    InstanceId: instanceId,
    RackId: rackId,
  }))
    if (text?.trim() === '') return `${field} must not be empty.`
  if (memberEpoch < staticLeaveEpoch) return `MemberEpoch must be at least ${staticLeaveEpoch}.`
  if (memberEpoch === staticLeaveEpoch && instanceId === null)
    return 'Only a member with an InstanceId can leave temporarily.'
  if (rebalanceTimeoutMs < -1) return 'RebalanceTimeoutMs must not be negative.'
  if (memberEpoch !== joinEpoch) return null
  if (rebalanceTimeoutMs === -1) return 'A member that joins must send RebalanceTimeoutMs.'
  if (request.topicPartitions?.length !== 0) return 'A member that joins must send an empty list of TopicPartitions.'
  const hasSubscription = request.subscribedTopicNames !== null || request.subscribedTopicRegex !== null
  return hasSubscription ? null : 'A member that joins must send SubscribedTopicNames or SubscribedTopicRegex.'
}

export function heartbeat(
  group: ConsumerGroup,
  step: Step,
  pending: Pending<ConsumerGroupHeartbeatResponse>,
  request: ConsumerGroupHeartbeatRequest,
  sender: Sender,
): void {
  const { memberId, memberEpoch, instanceId, topicPartitions } = request
  const hasSubscription = request.subscribedTopicNames !== null || request.subscribedTopicRegex !== null
  group.heartbeat(step, pending, {
    memberId,
    epoch: memberEpoch,
    instanceId,
    owned: topicPartitions && assignmentOf(topicPartitions.map(({ topicId, partitions }) => [topicId, partitions])),
    isFull: request.rebalanceTimeoutMs !== -1 && hasSubscription && topicPartitions !== null,
    details: former => detailsOf(former, request, sender),
    accepted({ details }) {
      if (memberEpoch < joinEpoch) return
      if (group.protocol.subscriptions.refresh(details, step.at.monotonicMs, sender.mayDescribe)) group.raiseEpoch()
    },
    response: ({ epoch, heartbeatIntervalMs, assignment }) => ({
      memberId,
      memberEpoch: epoch,
      heartbeatIntervalMs,
      assignment: assignment && { topicPartitions: topicPartitionsOf(assignment) },
    }),
  })
}

function detailsOf(
  former: ConsumerDetails | null,
  request: ConsumerGroupHeartbeatRequest,
  sender: Sender,
): ConsumerDetails {
  const { subscribedTopicNames: names, rebalanceTimeoutMs } = request
  const pattern = (request.subscribedTopicRegex ?? former?.pattern) || null
  const topicNames = names === null ? (former?.topicNames ?? []) : [...new Set(names)].sort()
  const next: ConsumerDetails = {
    clientId: sender.clientId,
    clientHost: sender.clientHost,
    rebalanceTimeoutMs: rebalanceTimeoutMs === -1 ? (former?.rebalanceTimeoutMs ?? -1) : rebalanceTimeoutMs,
    rackId: request.rackId ?? former?.rackId ?? null,
    topicNames: former !== null && isSameList(former.topicNames, topicNames) ? former.topicNames : topicNames,
    pattern,
    principal: pattern === null ? null : sender.principal,
    assignor: request.serverAssignor ?? former?.assignor ?? null,
    classic: null,
  }
  const fields = Object.keys(next) as (keyof ConsumerDetails)[]
  return former !== null && fields.every(field => former[field] === next[field]) ? former : next
}

export type DescribedConsumerGroup = ConsumerGroupDescribeResponse['groups'][number]

export function describe(group: ConsumerGroup): DescribedConsumerGroup {
  const { protocol } = group
  return {
    groupId: group.groupId,
    groupState: group.state,
    groupEpoch: group.epoch,
    assignmentEpoch: group.targetEpoch,
    assignorName: protocol.assignorOf(group),
    members: Array.from(group.members.values(), ({ memberId, instanceId, details, current, target }) => ({
      memberId,
      instanceId,
      rackId: details.rackId,
      memberEpoch: current.epoch,
      clientId: details.clientId,
      clientHost: details.clientHost,
      subscribedTopicNames: details.topicNames,
      subscribedTopicRegex: details.pattern ?? '',
      // A member still has the partitions that it is giving up.
      assignment: { topicPartitions: protocol.named(unionOf(current.assigned, current.revoking)) },
      targetAssignment: { topicPartitions: protocol.named(target) },
      memberType: details.classic === null ? memberTypes.consumer : memberTypes.classic,
    })),
  }
}
