/** Handles the requests of `tidelog queue`. Any node serves them, under the client's ACLs. */
import { listedStates, placeIn } from '../../broker/queues/api.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import { type Handler, handler, internalHandler } from '../../broker/request/handler.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import { coded, ok } from '../../engine/api/refusals.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { deadJobs, retryDeadJob } from '../gateway/admin/dead-jobs.ts'
import type { Gateway } from '../gateway/gateway.ts'
import {
  cancelJobApi,
  countQueuesApi,
  groupsPerRequestMax,
  listQueueJobsApi,
  packDescription,
  pauseQueueApi,
  retryDeadJobApi,
  retryDeadLettersApi,
} from './messages.ts'

const jobsPerPageMax = 500

const failed = (error: KafkaErrorName) => ({ errorCode: kafkaErrors[error], message: 'The request failed.' })
const tooMany: Refused = { error: 'INVALID_REQUEST', message: `A request may name ${groupsPerRequestMax} groups.` }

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
    internalHandler(
      retryDeadLettersApi,
      async ({ groupId }, { connection }) => {
        const done = await gatewayOf(connection).queues.retry(groupId)
        if (done.error !== 'NONE') return { ...coded(done), retried: 0, skipped: 0 }
        return { ...ok, retried: done.retried, skipped: done.skipped }
      },
      failed,
    ),
    internalHandler(
      retryDeadJobApi,
      async ({ groupId, ...address }, { connection }) => {
        const done = await retryDeadJob(gatewayOf(connection), groupId, address)
        return done.error === 'NONE' ? { ...done, ...ok } : { ...coded(done), retried: 0, skipped: 0 }
      },
      failed,
    ),
    internalHandler(
      cancelJobApi,
      async ({ groupId, topic, ...place }, { connection }) => {
        const done = await gatewayOf(connection).queues.cancel(groupId, topic, place)
        return done.error === 'NONE' ? { ...done, ...ok } : { ...coded(done), outcome: '' }
      },
      failed,
    ),
    internalHandler(
      pauseQueueApi,
      async ({ groupId, isPaused }, { connection }) => {
        const done = await gatewayOf(connection).pauseQueue(groupId, isPaused)
        return done.error === 'NONE' ? ok : coded(done)
      },
      failed,
    ),
    internalHandler(listQueueJobsApi, (request, { connection }) => listJobs(gatewayOf(connection), request), failed),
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
