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

type ChangeRequest = Body<typeof changeJobApi.request>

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
    serve(discardDeadJobsApi, (queues, { groupId, topic, olderThanMs, ...job }) =>
      queues.discard(groupId, topic === null ? { olderThanMs } : { job: jobOf({ ...job, topic }) }),
    ),
    serve(pauseQueueApi, (queues, { groupId, isPaused }) =>
      isPaused ? queues.pause(groupId) : queues.resume(groupId),
    ),
    serve(listQueueJobsApi, listJobs),
    serve(showJobApi, showJob),
    serve(changeJobApi, changeJob),
    // Only the command line of 0.9.0 sends these two.
    serve(cancelJobApi, (queues, job) => changeJob(queues, { ...job, id: null, change: 'cancel' })),
    serve(retryDeadJobApi, (queues, job) => changeJob(queues, { ...job, id: null, change: 'retry' })),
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

async function changeJob(queues: QueueService, request: ChangeRequest) {
  const { groupId, change } = request
  const job = jobOf(request)
  const none = { outcome: '', retried: 0, skipped: 0 }
  if (change === 'retry') return { ...none, ...(await queues.retry(groupId, { job })) }
  if (change === 'cancel' || change === 'promote') return { ...none, ...(await queues[change](groupId, job)) }
  return { error: 'INVALID_REQUEST', message: 'A change is cancel, promote or retry.' } satisfies Refused
}

function jobOf({ topic, partition, offset, id }: Omit<ChangeRequest, 'groupId' | 'change'>) {
  return id === null ? { topic, partition, offset } : { topic, id }
}
