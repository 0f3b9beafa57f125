/** The requests about schedules. */

import { outcome } from '../../../engine/api/refusals.ts'
import { nodeApi, toolApi } from '../../../wire/internal/peer-api.ts'
import type { KafkaErrorName } from '../../../wire/kafka-errors.ts'
import {
  array,
  type Body,
  bool,
  int32,
  int64,
  nullableSince,
  nullableString,
  string,
  struct,
  uuid,
} from '../../../wire/messages/schema.ts'
import type { ScheduleDescription } from './api.ts'
import { definitionFields, jobField, lastField, timingFields, timingOf } from './records.ts'
import { noTick } from './timing.ts'

/** To the coordinator of schedules. A null definition removes the schedule. */
export const changeScheduleApi = nodeApi(
  20_160,
  'ChangeSchedule',
  { topicId: uuid, name: string, definition: nullableSince(0, struct(definitionFields)) },
  { ...outcome, existed: bool, nextMs: int64 },
)

const listedFields = {
  ...outcome,
  schedules: array(
    struct({ topic: string, name: string, ...timingFields, nextMs: int64, last: lastField, problem: nullableString }),
  ),
}

/** To the coordinator of schedules. A null topic means all topics. */
export const readSchedulesApi = nodeApi(20_161, 'ReadSchedules', { topic: nullableString }, listedFields)

/**
 * To a partition's leader: appends a tick's job, unless the log has it at or after `fromOffset`. Without a tick, it only
 * asks for the high watermark.
 */
export const appendTickApi = nodeApi(
  20_162,
  'AppendTick',
  {
    topicId: uuid,
    partition: int32,
    tick: nullableSince(
      0,
      struct({ name: string, tickMs: int64, fromOffset: int64, leaderEpoch: int32, job: jobField }),
    ),
  },
  {
    ...outcome,
    /** Null if the job is not known to be in the log. */
    added: nullableSince(0, struct({ offset: int64, timestampMs: int64 })),
    /** The job is not before this offset, so the next request can begin there. Also set with some errors. */
    searched: nullableSince(0, struct({ fromOffset: int64, leaderEpoch: int32 })),
  },
)

export const listSchedulesApi = toolApi(20_163, 'ListSchedules', { topic: nullableString }, listedFields)

export const removeScheduleApi = toolApi(
  20_164,
  'RemoveSchedule',
  { topic: string, name: string },
  { ...outcome, removed: bool },
)

export const requestFailed = (error: KafkaErrorName) => ({ message: `The request failed: ${error}.` })

export type ChangeRequest = Body<typeof changeScheduleApi.request>
export type ChangeResponse = Body<typeof changeScheduleApi.response>
export type ListResponse = Body<typeof readSchedulesApi.response>
export type TickRequest = Body<typeof appendTickApi.request>
export type TickResponse = Body<typeof appendTickApi.response>
type Listed = ListResponse['schedules'][number]

export function packSchedule(schedule: ScheduleDescription): Listed {
  return {
    ...schedule,
    everyMs: schedule.everyMs ?? 0,
    nextMs: schedule.nextMs ?? noTick,
    skipWhileUnfinishedIn: schedule.skipWhileUnfinishedIn ?? null,
  }
}

export function unpackSchedule(listed: Listed): ScheduleDescription {
  const { topic, name, nextMs, last, problem, skipWhileUnfinishedIn } = listed
  return {
    topic,
    name,
    ...timingOf(listed),
    ...(skipWhileUnfinishedIn !== null && { skipWhileUnfinishedIn }),
    nextMs: nextMs === noTick ? null : nextMs,
    last: last && { ...last },
    problem,
  }
}
