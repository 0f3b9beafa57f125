/** The schemas of the routes of schedules, whose handlers are in `writes/schedule-routes.ts`. */
import {
  array,
  boolean,
  either,
  integer,
  map,
  named,
  nullable,
  object,
  type Schema,
  string,
  tuple,
} from '../../../base/json-schema.ts'
import type { ScheduleDescription } from '../../../services/queues/schedules/api.ts'
import { optionalScheduleFields, scheduleFields } from '../../../services/queues/schedules/types.ts'
import { bytes } from '../../../wire/queue-operations.ts'
import type { Operation, WriteRoute } from '../route.ts'
import { scheduleHandlers } from '../writes/schedule-routes.ts'

export const scheduleSchema: Schema<ScheduleDescription> = named(
  'Schedule',
  object(scheduleFields, optionalScheduleFields),
)

type Key = keyof typeof scheduleHandlers

const operations: Record<Key, Operation> = {
  'POST /api/v1/topics/:name/schedule': {
    id: 'setSchedule',
    summary: 'Create or replace a schedule',
    description: 'Needs Write on the topic. Give either `cron` or `everyMs`.',
    body: object(
      {
        name: string(),
        job: object(
          { value: bytes },
          {
            key: bytes,
            headers: nullable(either(map(bytes), array(tuple(string(), bytes)))),
            priority: nullable(integer()),
            attempts: nullable(integer()),
            backoffMs: nullable(integer()),
          },
        ),
      },
      {
        cron: nullable(string('Five fields, or six with the seconds first.')),
        timeZone: nullable(string('The zone of `cron`, such as `Europe/Berlin`. The default is UTC.')),
        everyMs: nullable(integer('At least 1000. The ticks are its multiples since 1970.')),
        skipWhileUnfinishedIn: nullable(optionalScheduleFields.skipWhileUnfinishedIn),
      },
    ),
    response: object({ nextMs: integer('The time of the next tick.') }),
  },
  'POST /api/v1/topics/:name/unschedule': {
    id: 'removeSchedule',
    summary: 'Remove a schedule',
    description: 'Needs Write on the topic.',
    body: object({ name: string() }),
    response: object({ removed: boolean('False if there was no such schedule.') }),
  },
  'POST /api/v1/topics/:name/schedules': {
    id: 'listSchedules',
    summary: "List a topic's schedules",
    description: 'Needs Describe on the topic.',
    body: object({}),
    response: object({ schedules: array(scheduleSchema) }),
  },
}

export const scheduleRoutes: Record<`POST ${string}`, Operation & WriteRoute> = {}
for (const key of Object.keys(operations) as Key[])
  scheduleRoutes[key] = { ...operations[key], ...scheduleHandlers[key] }
