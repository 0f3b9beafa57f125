/**
 * Handles the requests about schedules: those of other nodes (`services/schedules/messages.ts`), and those of `tidelog
 * queue`, which any node serves under the client's ACLs.
 */

import { failure } from '../../broker/queues/api.ts'
import { coded, ok, outcome } from '../../broker/queues/messages.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import { type Handler, handler } from '../../broker/request/handler.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { bool, message, nullableString, string } from '../../wire/messages/schema.ts'
import type { Schedules } from './api.ts'
import { appendTickApi, changeScheduleApi, listedFields, packSchedule, readSchedulesApi } from './messages.ts'
import type { ScheduleSubsystem } from './node-schedules.ts'

export const listSchedulesApi = peerApi(
  'ListSchedules',
  message({ name: 'ListSchedulesRequest', ...peerTable('listSchedules'), body: { topic: nullableString } }),
  message({ name: 'ListSchedulesResponse', ...peerTable('listSchedules'), body: listedFields }),
)

export const removeScheduleApi = peerApi(
  'RemoveSchedule',
  message({ name: 'RemoveScheduleRequest', ...peerTable('removeSchedule'), body: { topic: string, name: string } }),
  message({ name: 'RemoveScheduleResponse', ...peerTable('removeSchedule'), body: { ...outcome, removed: bool } }),
)

const failed = (error: KafkaErrorName) => coded(failure(error, `The request failed: ${error}.`))

export function scheduleHandlers({ coordinator, appender }: ScheduleSubsystem): Handler[] {
  return [
    handler({
      api: changeScheduleApi,
      handle: request => coordinator.change(request),
      failed: (_, error) => ({ ...failed(error), existed: false, nextMs: -1 }),
    }),
    handler({
      api: readSchedulesApi,
      handle: ({ topic }) => coordinator.list(topic),
      failed: (_, error) => ({ ...failed(error), schedules: [] }),
    }),
    handler({
      api: appendTickApi,
      handle: request => appender.append(request),
      failed: (_, error) => ({ ...failed(error), added: null, searched: null }),
    }),
  ]
}

export function scheduleToolHandlers(schedulesOf: (connection: ConnectionContext) => Schedules): Handler[] {
  return [
    handler({
      api: listSchedulesApi,
      async handle({ topic }, { connection }) {
        const done = await schedulesOf(connection).list(topic ?? undefined)
        if (done.error !== 'NONE') return { ...coded(done), schedules: [] }
        return { ...ok, schedules: done.schedules.map(packSchedule) }
      },
      failed: (_, error) => ({ ...failed(error), schedules: [] }),
    }),
    handler({
      api: removeScheduleApi,
      async handle({ topic, name }, { connection }) {
        const done = await schedulesOf(connection).remove(topic, name)
        return done.error === 'NONE' ? { ...ok, removed: done.removed } : { ...coded(done), removed: false }
      },
      failed: (_, error) => ({ ...failed(error), removed: false }),
    }),
  ]
}
