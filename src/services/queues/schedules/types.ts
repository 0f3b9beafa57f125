/** How `/api/v1` describes schedules. The console imports these types, so this file imports nothing of Node. */
import { array, boolean, integer, nullable, object, string, type TypeOf } from '../../../base/json-schema.ts'

export const scheduleFields = {
  topic: string(),
  name: string(),
  cron: nullable(string()),
  timeZone: nullable(string()),
  everyMs: nullable(integer()),
  nextMs: nullable(integer('The next tick. It is in the past while its job cannot be written.')),
  last: nullable(object({ tickMs: integer(), partition: integer(), offset: integer() })),
  problem: nullable(string('Why the tick that is due has not added its job.')),
}

export const optionalScheduleFields = {
  skipWhileUnfinishedIn: string('A tick adds no job while this group has not finished the last one.'),
}

export type ScheduleList = TypeOf<typeof scheduleList>
export type Schedule = ScheduleList['schedules'][number]
export const scheduleList = object({
  schedules: array(
    object(
      { ...scheduleFields, mayRemove: boolean('Whether the client has Write on the topic.') },
      optionalScheduleFields,
    ),
  ),
  total: integer('How many entries match, on all pages.'),
})
