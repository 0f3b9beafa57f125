/** The requests between nodes about schedules. They need the feature level of schedules. */

import { outcome } from '../../broker/queues/messages.ts'
import { peerApi, peerTable } from '../../engine/api/peer-api.ts'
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
  uuid,
} from '../../wire/messages/schema.ts'
import type { ScheduleDescription } from './api.ts'
import { definitionFields, jobField, lastField, timingFields, timingOf } from './records.ts'
import { noTick } from './timing.ts'

/** To the coordinator of schedules. A null definition removes the schedule. */
export const changeScheduleApi = peerApi(
  'ChangeSchedule',
  message({
    name: 'ChangeScheduleRequest',
    ...peerTable('changeSchedule'),
    body: { topicId: uuid, name: string, definition: nullableSince(0, struct(definitionFields)) },
  }),
  message({
    name: 'ChangeScheduleResponse',
    ...peerTable('changeSchedule'),
    body: { ...outcome, existed: bool, nextMs: int64 },
  }),
)

export const listedFields = {
  ...outcome,
  schedules: array(
    struct({ topic: string, name: string, ...timingFields, nextMs: int64, last: lastField, problem: nullableString }),
  ),
}

/** To the coordinator of schedules. A null topic means all topics. */
export const readSchedulesApi = peerApi(
  'ReadSchedules',
  message({ name: 'ReadSchedulesRequest', ...peerTable('readSchedules'), body: { topic: nullableString } }),
  message({ name: 'ReadSchedulesResponse', ...peerTable('readSchedules'), body: listedFields }),
)

/**
 * To a partition's leader: appends a tick's job, unless the log has it at or after `fromOffset`. Without a tick, it only
 * asks for the high watermark.
 */
export const appendTickApi = peerApi(
  'AppendTick',
  message({
    name: 'AppendTickRequest',
    ...peerTable('appendTick'),
    body: {
      topicId: uuid,
      partition: int32,
      tick: nullableSince(
        0,
        struct({ name: string, tickMs: int64, fromOffset: int64, leaderEpoch: int32, job: jobField }),
      ),
    },
  }),
  message({
    name: 'AppendTickResponse',
    ...peerTable('appendTick'),
    body: {
      ...outcome,
      /** Null if the job is not known to be in the log. */
      added: nullableSince(0, struct({ offset: int64, timestampMs: int64 })),
      /** The job is not before this offset, so the next request can begin there. Also set with some errors. */
      searched: nullableSince(0, struct({ fromOffset: int64, leaderEpoch: int32 })),
    },
  }),
)

export type ChangeRequest = Body<typeof changeScheduleApi.request>
export type ChangeResponse = Body<typeof changeScheduleApi.response>
export type ListResponse = Body<typeof readSchedulesApi.response>
export type TickRequest = Body<typeof appendTickApi.request>
export type TickResponse = Body<typeof appendTickApi.response>
type Listed = ListResponse['schedules'][number]

export function packSchedule(schedule: ScheduleDescription): Listed {
  return { ...schedule, everyMs: schedule.everyMs ?? 0, nextMs: schedule.nextMs ?? noTick }
}

export function unpackSchedule(listed: Listed): ScheduleDescription {
  const { topic, name, nextMs, last, problem } = listed
  return {
    topic,
    name,
    ...timingOf(listed),
    nextMs: nextMs === noTick ? null : nextMs,
    last: last && { ...last },
    problem,
  }
}
