/** The requests of `tidelog queue`, for operations that Kafka's APIs lack. */

import type { Offset } from '../../base/ids.ts'
import { outcome } from '../../engine/api/refusals.ts'
import { toolApi } from '../../wire/internal/peer-api.ts'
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
} from '../../wire/messages/schema.ts'
import { countFields, excerpt } from './leaders/messages.ts'
import type { QueueDescription } from './model/api.ts'

export const groupsPerRequestMax = 20

const counts = struct({ startOffset: int64, ...countFields })
const job = { groupId: string, topic: string, partition: int32, offset: int64 }

export const countQueuesApi = toolApi(
  20_100,
  'CountQueues',
  { groupIds: array(string) },
  {
    groups: array(
      struct({
        groupId: string,
        ...outcome,
        partitions: array(
          struct({ topic: string, partition: int32, problem: nullableString, counts: nullableSince(0, counts) }),
        ),
      }),
    ),
  },
)

export const retryDeadLettersApi = toolApi(
  20_101,
  'RetryDeadLetters',
  { groupId: string },
  { ...outcome, retried: int64, skipped: int64 },
)

export const retryDeadJobApi = toolApi(20_105, 'RetryDeadJob', job, { ...outcome, retried: int64, skipped: int64 })

/** A `topic` names one job, as in ChangeJob. */
export const discardDeadJobsApi = toolApi(
  20_109,
  'DiscardDeadJobs',
  { ...job, topic: nullableString, id: nullableString, olderThanMs: int64 },
  { ...outcome, discarded: int64 },
)

export const cancelJobApi = toolApi(20_104, 'CancelJob', job, { ...outcome, outcome: string })

export const showJobApi = toolApi(
  20_107,
  'ShowJob',
  { groupId: string, topic: string, id: string },
  {
    ...outcome,
    job: nullableSince(
      0,
      struct({
        partition: int32,
        offset: int64,
        state: string,
        deliveries: int32,
        /** -1 if it is not known. */
        timestampMs: int64,
        /** -1 for none. */
        untilMs: int64,
        error: nullableString,
        progress: nullableString,
        result: nullableString,
        key: excerpt,
        value: excerpt,
      }),
    ),
  },
)

/** `change` is cancel, promote or retry. An `id` names the job in place of its partition and offset. */
export const changeJobApi = toolApi(
  20_108,
  'ChangeJob',
  { ...job, id: nullableString, change: string },
  { ...outcome, outcome: string, retried: int64, skipped: int64 },
)

export const pauseQueueApi = toolApi(20_103, 'PauseQueue', { groupId: string, isPaused: bool }, outcome)

/** `state` is locked, delayed or dead. `timeMs` is when the lock ends, when the job is due, or when it died. */
export const listQueueJobsApi = toolApi(
  20_106,
  'ListQueueJobs',
  { groupId: string, topic: string, state: string, limit: int32, after: nullableString },
  {
    ...outcome,
    next: nullableString,
    jobs: array(
      struct({
        partition: int32,
        offset: int64,
        deliveries: int32,
        timeMs: int64,
        error: nullableString,
        key: excerpt,
        value: excerpt,
      }),
    ),
  },
)

type SentPartition = Body<typeof countQueuesApi.response>['groups'][number]['partitions'][number]

export function packDescription({ counts, ...rest }: QueueDescription): SentPartition {
  return {
    ...rest,
    counts: counts && { ...counts, oldestAgeMs: counts.oldestAgeMs ?? -1 },
  }
}

export function unpackDescription({ counts, ...rest }: SentPartition): QueueDescription {
  if (counts === null) return { ...rest, counts }
  const oldestAgeMs = counts.oldestAgeMs < 0 ? null : counts.oldestAgeMs
  return { ...rest, counts: { ...counts, startOffset: counts.startOffset as Offset, oldestAgeMs } }
}
