/** Handles the requests of `tidelog queue` about schedules. Any node serves them, under the client's ACLs. */
import type { ConnectionContext } from '../../../broker/request/context.ts'
import { type Handler, internalHandler } from '../../../broker/request/handler.ts'
import { coded, ok } from '../../../engine/api/refusals.ts'
import type { Schedules } from './api.ts'
import { listSchedulesApi, packSchedule, removeScheduleApi, requestFailed } from './messages.ts'

export function scheduleToolHandlers(schedulesOf: (connection: ConnectionContext) => Schedules): Handler[] {
  return [
    internalHandler(
      listSchedulesApi,
      async ({ topic }, { connection }) => {
        const done = await schedulesOf(connection).list(topic ?? undefined)
        if (done.error !== 'NONE') return { ...coded(done), schedules: [] }
        return { ...ok, schedules: done.schedules.map(packSchedule) }
      },
      requestFailed,
    ),
    internalHandler(
      removeScheduleApi,
      async ({ topic, name }, { connection }) => {
        const done = await schedulesOf(connection).remove(topic, name)
        return done.error === 'NONE' ? { ...ok, removed: done.removed } : { ...coded(done), removed: false }
      },
      requestFailed,
    ),
  ]
}
