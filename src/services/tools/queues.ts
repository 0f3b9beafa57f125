/**
 * The requests of `tidelog queue`, for operations that Kafka's APIs lack. Any node serves them, under the client's
 * ACLs.
 */
import type { Offset } from '../../base/ids.ts'
import { type Failure, listedStates, placeIn, type QueueDescription } from '../../broker/queues/api.ts'
import { coded, countFields, excerpt, ok, outcome } from '../../broker/queues/messages.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import { type Handler, handler } from '../../broker/request/handler.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  bool,
  int32,
  int64,
  message,
  nullableSince,
  nullableString,
  string,
  struct,
} from '../../wire/messages/schema.ts'
import { deadJobs, retryDeadJob } from '../gateway/admin/dead-jobs.ts'
import type { Gateway } from '../gateway/gateway.ts'

export const groupsPerRequestMax = 20

const counts = struct({ startOffset: int64, ...countFields })

export const countQueuesApi = peerApi(
  'CountQueues',
  message({ name: 'CountQueuesRequest', ...peerTable('countQueues'), body: { groupIds: array(string) } }),
  message({
    name: 'CountQueuesResponse',
    ...peerTable('countQueues'),
    body: {
      groups: array(
        struct({
          groupId: string,
          ...outcome,
          partitions: array(
            struct({ topic: string, partition: int32, problem: nullableString, counts: nullableSince(0, counts) }),
          ),
        }),
      ),
    },
  }),
)

export const retryDeadLettersApi = peerApi(
  'RetryDeadLetters',
  message({ name: 'RetryDeadLettersRequest', ...peerTable('retryDeadLetters'), body: { groupId: string } }),
  message({
    name: 'RetryDeadLettersResponse',
    ...peerTable('retryDeadLetters'),
    body: { ...outcome, retried: int64, skipped: int64 },
  }),
)

const job = { groupId: string, topic: string, partition: int32, offset: int64 }

export const retryDeadJobApi = peerApi(
  'RetryDeadJob',
  message({ name: 'RetryDeadJobRequest', ...peerTable('retryDeadJob'), body: job }),
  message({
    name: 'RetryDeadJobResponse',
    ...peerTable('retryDeadJob'),
    body: { ...outcome, retried: int64, skipped: int64 },
  }),
)

export const cancelJobApi = peerApi(
  'CancelJob',
  message({ name: 'CancelJobRequest', ...peerTable('cancelJob'), body: job }),
  message({ name: 'CancelJobResponse', ...peerTable('cancelJob'), body: { ...outcome, outcome: string } }),
)

export const pauseQueueApi = peerApi(
  'PauseQueue',
  message({ name: 'PauseQueueRequest', ...peerTable('pauseQueue'), body: { groupId: string, isPaused: bool } }),
  message({ name: 'PauseQueueResponse', ...peerTable('pauseQueue'), body: outcome }),
)

const jobsPerPageMax = 500

/** `state` is locked, delayed or dead. `timeMs` is when the lock ends, when the job is due, or when it died. */
export const listQueueJobsApi = peerApi(
  'ListQueueJobs',
  message({
    name: 'ListQueueJobsRequest',
    ...peerTable('listQueueJobs'),
    body: { groupId: string, topic: string, state: string, limit: int32, after: nullableString },
  }),
  message({
    name: 'ListQueueJobsResponse',
    ...peerTable('listQueueJobs'),
    body: {
      ...outcome,
      next: nullableString,
      jobs: array(
        struct({
          partition: int32,
          offset: int64,
          deliveries: int32,
          timeMs: int64,
          error: nullableString,
          key: excerpt,
          value: excerpt,
        }),
      ),
    },
  }),
)

type SentPartition = Body<typeof countQueuesApi.response>['groups'][number]['partitions'][number]

const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], message: 'The request failed.' })
const tooMany: Failure = { error: 'INVALID_REQUEST', message: `A request may name ${groupsPerRequestMax} groups.` }

export function queueToolHandlers(gatewayOf: (connection: ConnectionContext) => Gateway): Handler[] {
  return [
    handler({
      api: countQueuesApi,
      async handle({ groupIds }, { connection }) {
        const { queues } = gatewayOf(connection)
        const counting = groupIds.map(async groupId => {
          const described = groupIds.length > groupsPerRequestMax ? tooMany : await queues.describe(groupId)
          if (described.error !== 'NONE') return { groupId, ...coded(described), partitions: [] }
          return { groupId, ...ok, partitions: described.partitions.map(packDescription) }
        })
        return { groups: await Promise.all(counting) }
      },
      failed: ({ groupIds }, error) => ({
        groups: groupIds.map(groupId => ({ groupId, ...failed(error), partitions: [] })),
      }),
    }),
    handler({
      api: retryDeadLettersApi,
      async handle({ groupId }, { connection }) {
        const done = await gatewayOf(connection).queues.retry(groupId)
        if (done.error !== 'NONE') return { ...coded(done), retried: 0, skipped: 0 }
        return { ...ok, retried: done.retried, skipped: done.skipped }
      },
      failed: (_, error) => ({ ...failed(error), retried: 0, skipped: 0 }),
    }),
    handler({
      api: retryDeadJobApi,
      async handle({ groupId, ...address }, { connection }) {
        const done = await retryDeadJob(gatewayOf(connection), groupId, address)
        return done.error === 'NONE' ? { ...done, ...ok } : { ...coded(done), retried: 0, skipped: 0 }
      },
      failed: (_, error) => ({ ...failed(error), retried: 0, skipped: 0 }),
    }),
    handler({
      api: cancelJobApi,
      async handle({ groupId, topic, ...place }, { connection }) {
        const done = await gatewayOf(connection).queues.cancel(groupId, topic, place)
        return done.error === 'NONE' ? { ...done, ...ok } : { ...coded(done), outcome: '' }
      },
      failed: (_, error) => ({ ...failed(error), outcome: '' }),
    }),
    handler({
      api: pauseQueueApi,
      async handle({ groupId, isPaused }, { connection }) {
        const done = await gatewayOf(connection).pauseQueue(groupId, isPaused)
        return done.error === 'NONE' ? ok : coded(done)
      },
      failed: (_, error) => failed(error),
    }),
    handler({
      api: listQueueJobsApi,
      handle: (request, { connection }) => listJobs(gatewayOf(connection), request),
      failed: (_, error) => ({ ...failed(error), next: null, jobs: [] }),
    }),
  ]
}

async function listJobs(gateway: Gateway, request: Body<typeof listQueueJobsApi.request>) {
  const { groupId, topic, limit, after } = request
  const page = { limit: Math.min(Math.max(limit, 1), jobsPerPageMax), resumeAt: placeIn(after ?? '') }
  const state = listedStates.find(known => known === request.state)
  const only = (dead: { readonly topic: string }) => dead.topic === topic
  const listed = await (state === undefined
    ? gateway.withContext('listJobs', context => deadJobs(context, gateway, groupId, { ...page, only }))
    : gateway.queues.list(groupId, topic, { ...page, state }))
  if (listed.error !== 'NONE') return { ...coded(listed), next: null, jobs: [] }
  const jobs = listed.jobs.map(one => ({
    ...one,
    deliveries: one.deliveries ?? -1,
    timeMs: Math.round('untilMs' in one ? one.untilMs : one.diedAtMs),
  }))
  return { ...ok, next: listed.next, jobs }
}

function packDescription({ counts, ...rest }: QueueDescription): SentPartition {
  return { ...rest, counts: counts && { ...counts, oldestAgeMs: counts.oldestAgeMs ?? -1 } }
}

export function unpackDescription({ counts, ...rest }: SentPartition): QueueDescription {
  if (counts === null) return { ...rest, counts }
  const oldestAgeMs = counts.oldestAgeMs < 0 ? null : counts.oldestAgeMs
  return { ...rest, counts: { ...counts, startOffset: counts.startOffset as Offset, oldestAgeMs } }
}
