/** The requests by which any node asks a partition's leader about single jobs (docs/formats/job-handles.md). */

import { outcome } from '../../../engine/api/refusals.ts'
import { nodeApi } from '../../../wire/internal/peer-api.ts'
import {
  array,
  type Body,
  bool,
  bytes,
  int8,
  int32,
  int64,
  nullableBytes,
  nullableString,
  string,
  struct,
  uuid,
} from '../../../wire/messages/schema.ts'

export type Request<A extends { readonly request: unknown }> = Body<A['request']>
export type Response<A extends { readonly response: unknown }> = Body<A['response']>

const queue = { groupId: string, topicId: uuid }
const place = { partition: int32, offset: int64 }

/** A response may leave out the jobs of an id beyond this many. */
export const foundPerIdMin = 16

/** Finds the unfinished jobs with these ids. `at` is the position of a job's key in `idKeys`. */
export const findUnfinishedApi = nodeApi(
  20_142,
  'FindUnfinishedJobs',
  { ...queue, partitions: array(int32), idKeys: bytes },
  { ...outcome, jobs: array(struct({ at: int32, ...place })) },
)

/** Describes the job that an id names in each partition. `state` is an index in `foundStates`, and `batch` has the job alone. */
export const describeJobApi = nodeApi(
  20_143,
  'DescribeJob',
  { ...queue, partitions: array(int32), id: string },
  {
    ...outcome,
    jobs: array(
      struct({
        ...place,
        timestampMs: int64,
        state: int8,
        deliveries: int32,
        untilMs: int64,
        error: nullableString,
        progress: nullableString,
        batch: nullableBytes,
      }),
    ),
  },
)

/** Responds when the job's end is durable, or after `waitMs`. */
export const watchJobApi = nodeApi(
  20_144,
  'WatchJob',
  { ...queue, ...place, waitMs: int32 },
  { ...outcome, isOver: bool },
)

/** Precedes acknowledgements: keeps their progress, and stores the ends of their jobs. */
export const reportJobsApi = nodeApi(
  20_146,
  'ReportJobs',
  {
    ...queue,
    receipts: array(
      struct({
        ...place,
        ownerEpoch: int64,
        lockId: int64,
        action: int8,
        error: nullableString,
        /** The progress of a renewal, or the result of an accept. */
        text: nullableString,
      }),
    ),
  },
  { ...outcome, notStored: array(nullableString) },
)

/** To the leader of a results topic: returns the end of the job at this place, or else that of the newest job with the id. */
export const readEndApi = nodeApi(
  20_147,
  'ReadJobEnd',
  { ...queue, id: string, ...place },
  { ...outcome, end: nullableBytes },
)

/** To the same leader: lists the ends below the offset `before`, newest first. `next` is 0 after the oldest. */
export const listEndsApi = nodeApi(
  20_148,
  'ListJobEnds',
  { ...queue, before: int64, limit: int32, state: nullableString, name: nullableString },
  { ...outcome, next: int64, ends: array(struct({ at: int64, end: bytes })) },
)
