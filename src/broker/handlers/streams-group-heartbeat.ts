/**
 * StreamsGroupHeartbeat: the single membership request of a Kafka Streams thread (KIP-1071). It needs READ on the
 * group, and a join also needs DESCRIBE on the topology's topics. Missing internal topics are created as if the member
 * had sent CreateTopics.
 */

import { isInternalTopic, topicNameProblem } from '../../config/topic-names.ts'
import { joinEpoch } from '../../coordinator/groups/heartbeat/protocol.ts'
import { isInternalGroup } from '../../coordinator/groups/model/internal-groups.ts'
import { isRefused, type Refused, refusal } from '../../coordinator/groups/model/membership.ts'
import { type HeartbeatResult, heartbeat } from '../../coordinator/groups/streams/heartbeat.ts'
import { streamsKind } from '../../coordinator/groups/streams/kind.ts'
import type { StreamsGroup } from '../../coordinator/groups/streams/protocol.ts'
import { topologyBytes } from '../../coordinator/groups/streams/records.ts'
import { heartbeatRefusal } from '../../coordinator/groups/streams/request-checks.ts'
import { type InternalTopic, topicsOf } from '../../coordinator/groups/streams/topology.ts'
import { listed } from '../../coordinator/groups/streams/topology-layout.ts'
import { apis } from '../../wire/api-keys.ts'
import { waitingIntervalMs } from '../../wire/groups/heartbeat-interval.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  type StreamsGroupHeartbeatRequest,
  type StreamsGroupHeartbeatResponse,
  streamsStatusCodes,
} from '../../wire/messages/streams-group-heartbeat.ts'
import { accessRules, topicRules } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { createRequestedTopics } from './create-topics.ts'

export const streamsGroupHeartbeat = handler({
  api: apis.streamsGroupHeartbeat,

  topicsOf: ({ topology }: StreamsGroupHeartbeatRequest) =>
    (topology?.subtopologies ?? []).flatMap(({ sourceTopics }) => sourceTopics.map(name => ({ name }))),

  async handle(request: StreamsGroupHeartbeatRequest, context): Promise<StreamsGroupHeartbeatResponse> {
    const result = refusalOf(request, context) ?? (await ask(request, context))
    if (isRefused(result)) return refused(result)
    const { response, statuses, missingTopics } = result
    const failures = missingTopics.length === 0 ? [] : await create(missingTopics, context)
    const failed = failures.length === 0 ? '' : `; creation failed: ${listed(failures)}`
    return {
      ...response,
      ...(missingTopics.length > 0 && failures.length === 0 ? { heartbeatIntervalMs: waitingIntervalMs } : {}),
      errorCode: kafkaErrors.NONE,
      status: statuses.map(({ code, detail }) => ({
        statusCode: streamsStatusCodes[code],
        statusDetail: code === 'MISSING_INTERNAL_TOPICS' ? detail + failed : detail,
      })),
    }
  },

  failed: (_request, error): StreamsGroupHeartbeatResponse => refused(refusal(error)),
})

function refusalOf(request: StreamsGroupHeartbeatRequest, { principal, deps }: RequestContext): Refused | null {
  const { groupId, topology } = request
  const rule = accessRules.streamsGroupHeartbeat
  if (!deps.access.check(principal, rule, groupId)) return refusal(rule.refusal)
  if (isInternalGroup(groupId)) return refusal('INVALID_REQUEST', 'The group belongs to the broker.')
  const invalid = heartbeatRefusal(request)
  if (invalid !== null) return invalid
  const topics = topicsOf(topology?.subtopologies ?? [])
  for (const topic of topics) {
    const problem = isInternalTopic(topic) ? `A topology must not use the topic ${topic}.` : topicNameProblem(topic)
    if (problem !== null) return refusal('STREAMS_INVALID_TOPOLOGY', problem)
  }
  const mayDescribe = topics.every(topic => deps.access.check(principal, topicRules.describe, topic))
  return mayDescribe ? null : refusal(topicRules.describe.refusal)
}

async function ask(
  request: StreamsGroupHeartbeatRequest,
  { deps, clientId, connection }: RequestContext,
): Promise<HeartbeatResult | Refused> {
  const { groupId, memberEpoch } = request
  const joins = memberEpoch === joinEpoch
  const sender = { clientId: clientId ?? '', clientHost: connection.clientHost }
  return deps.groups.ask<StreamsGroup, HeartbeatResult>(streamsKind, {
    groupId,
    creates: joins,
    bytes: addedBytes(request),
    run: (group, step, pending) => heartbeat(group, step, pending, request, sender),
  })
}

/**
 * Returns the coordinator memory that the heartbeat adds. It is 0 for a routine heartbeat, so that members stay in the
 * group when memory is full.
 */
function addedBytes(request: StreamsGroupHeartbeatRequest): number {
  const { topology, processId, rackId, userEndpoint, clientTags } = request
  const instanceId = request.memberEpoch === joinEpoch ? request.instanceId : null
  const texts = [
    instanceId,
    processId,
    rackId,
    userEndpoint?.host,
    ...(clientTags ?? []).flatMap(({ key, value }) => [key, value]),
  ]
  return texts.reduce((sum, text) => sum + (text?.length ?? 0), topology === null ? 0 : topologyBytes(topology))
}

/**
 * Creates the topology's missing internal topics. Returns those that failed, with the reason; the next heartbeat
 * retries them.
 */
async function create(missing: readonly InternalTopic[], context: RequestContext): Promise<string[]> {
  const topics = missing.map(({ name, partitions, replicationFactor, topicConfigs }) => ({
    name,
    numPartitions: partitions,
    replicationFactor: replicationFactor === 0 ? -1 : replicationFactor,
    assignments: [],
    configs: topicConfigs.map(({ key, value }) => ({ name: key, value })),
  }))
  // Use the latest CreateTopics version, in which a request over the `controller_mutation_rate` quota is refused.
  const asked = { ...context, version: apis.createTopics.versions[1] }
  const outcomes = await createRequestedTopics({ topics, timeoutMs: 0, validateOnly: false }, asked)
  return outcomes
    .filter(({ errorCode }) => errorCode !== kafkaErrors.NONE && errorCode !== kafkaErrors.TOPIC_ALREADY_EXISTS)
    .map(({ name, errorMessage }) => `${name} (${errorMessage?.slice(0, 500)})`)
}

function refused({ error, message }: Refused): StreamsGroupHeartbeatResponse {
  return { errorCode: kafkaErrors[error], errorMessage: message }
}
