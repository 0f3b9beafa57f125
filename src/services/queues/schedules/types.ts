/** How `/api/v1` describes schedules. The console imports these types, so this file imports nothing of Node. */
import { array, boolean, integer, object, type TypeOf } from '../../../base/json-schema.ts'
import { optionalScheduleFields, scheduleFields } from '../../../wire/queue-operations.ts'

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
