/** Handles the requests of `tidelog queue`. Any node serves them, under the client's ACLs. */

import type { ConnectionContext } from '../../broker/request/context.ts'
import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import { coded, ok } from '../../engine/api/refusals.ts'
import type { Api } from '../../wire/api-keys.ts'
import { failureOf } from '../../wire/internal/peer-api.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { listedStates } from '../../wire/queue-operations.ts'
import type { Gateway } from '../gateway/gateway.ts'
import {
  cancelJobApi,
  changeJobApi,
  countQueuesApi,
  discardDeadJobsApi,
  groupsPerRequestMax,
  listQueueJobsApi,
  packDescription,
  pauseQueueApi,
  retryDeadJobApi,
  retryDeadLettersApi,
  showJobApi,
} from './messages.ts'
import { parsePageCursor } from './model/api.ts'
import { type QueueService, queuesOf } from './service.ts'
import { shownJob } from './shown-job.ts'

const jobsPerPageMax = 500

const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], message: 'The request failed.' })
const tooMany: Refused = { error: 'INVALID_REQUEST', message: `A request may name ${groupsPerRequestMax} groups.` }

export function queueToolHandlers(gatewayOf: (connection: ConnectionContext) => Gateway): Handler[] {
  const serve = <A extends Api>(
    api: A,
    run: (
      queues: QueueService,
      request: Body<A['request']>,
    ) => Promise<Done<Omit<Draft<A['response']>, keyof typeof ok>>>,
  ) =>
    internalHandler<Api>(
      api,
      async (request, { connection }) => {
        const done = await run(queuesOf(gatewayOf(connection)), request as Body<A['request']>)
        return done.error === 'NONE' ? { ...done, ...ok } : failureOf(api, done.error, (done as Refused).message)
      },
      failed,
    )
  return [
    internalHandler(
      countQueuesApi,
      ({ groupIds }, { connection }) => countQueues(queuesOf(gatewayOf(connection)), groupIds),
      (error, { groupIds }) => ({ groups: groupIds.map(groupId => ({ groupId, ...failed(error), partitions: [] })) }),
    ),
    serve(retryDeadLettersApi, (queues, { groupId }) => queues.retry(groupId)),
    serve(retryDeadJobApi, (queues, { groupId, ...job }) => queues.retry(groupId, { job })),
    serve(discardDeadJobsApi, (queues, { groupId, topic, id, olderThanMs, ...position }) =>
      queues.discard(
        groupId,
        topic === null ? { olderThanMs } : { job: { topic, ...(id === null ? position : { id }) } },
      ),
    ),
    serve(cancelJobApi, (queues, { groupId, topic, ...position }) => queues.cancelJob(groupId, topic, position)),
    serve(pauseQueueApi, (queues, { groupId, isPaused }) =>
      isPaused ? queues.pause(groupId) : queues.resume(groupId),
    ),
    serve(listQueueJobsApi, listJobs),
    serve(showJobApi, showJob),
    serve(changeJobApi, changeJob),
  ]
}

async function countQueues(queues: QueueService, groupIds: readonly string[]) {
  const counting = groupIds.map(async groupId => {
    const described = groupIds.length > groupsPerRequestMax ? tooMany : await queues.describe(groupId)
    if (described.error !== 'NONE') return { groupId, ...coded(described), partitions: [] }
    return { groupId, ...ok, partitions: described.partitions.map(packDescription) }
  })
  return { groups: await Promise.all(counting) }
}

async function listJobs(queues: QueueService, request: Body<typeof listQueueJobsApi.request>) {
  const { groupId, topic, limit, after } = request
  const page = { limit: Math.min(Math.max(limit, 1), jobsPerPageMax), resumeAt: parsePageCursor(after ?? '') }
  const state = listedStates.find(known => known === request.state)
  const only = (dead: { readonly topic: string }) => dead.topic === topic
  const listed = await (state === undefined
    ? queues.deadJobs(groupId, { ...page, only })
    : queues.list(groupId, topic, { ...page, state }))
  if (listed.error !== 'NONE') return listed
  const jobs = listed.jobs.map(one => ({
    ...one,
    deliveries: one.deliveries ?? -1,
    timeMs: Math.round('untilMs' in one ? one.untilMs || (one.timestampMs ?? 0) : one.diedAtMs),
  }))
  return { ...listed, jobs }
}

async function showJob(queues: QueueService, { groupId, topic, id }: Body<typeof showJobApi.request>) {
  const shown = await shownJob(queues, groupId, { topic, id })
  if (shown.error !== 'NONE') return shown
  const { job } = shown
  return {
    ...shown,
    job: job && { ...job, timestampMs: job.timestampMs ?? -1, untilMs: Math.round(job.untilMs ?? -1) },
  }
}

async function changeJob(queues: QueueService, request: Body<typeof changeJobApi.request>) {
  const { groupId, topic, partition, offset, id, change } = request
  const job = id === null ? { topic, partition, offset } : { topic, id }
  if (change === 'retry') return { outcome: '', ...(await queues.retry(groupId, { job })) }
  if (change === 'cancel' || change === 'promote')
    return { retried: 0, skipped: 0, ...(await queues[change](groupId, job)) }
  return { error: 'INVALID_REQUEST', message: 'A change is cancel, promote or retry.' } satisfies Refused
}
