/** What the queue service needs of `services/queues/handles/`. The caller has checked the ACLs. */
import type { TopicId } from '../../../base/ids.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { JobState } from '../../../queues/types.ts'
import type { FoundJob } from '../../../wire/queue-operations.ts'
import type { Receipt } from '../leaders/messages.ts'
import type { Acknowledgement, JobPosition } from '../model/api.ts'

export type Found = Done<{ readonly job: FoundJob | null }>
export type ReportedReceipt = Receipt & { readonly action: number; readonly error: string | null }

export interface JobHandles {
  /** Finds the group's newest unfinished job with the id, or else the newest that has ended within `keepResultsMs`. */
  job(groupId: string, topicId: TopicId, id: string): Promise<Found>
  /**
   * Finds the unfinished jobs with these ids in all partitions. `at` is the position of a job's key in `idKeys`. A
   * partition's newest job comes first.
   */
  find(
    groupId: string,
    topicId: TopicId,
    idKeys: readonly string[],
  ): Promise<Done<{ readonly jobs: readonly (JobPosition & { readonly at: number })[] }>>
  /** Cancels every waiting job with the id, or with `running` all. Returns the states that its unfinished jobs had. */
  cancelAll(
    groupId: string,
    topicId: TopicId,
    id: string,
    running: boolean,
  ): Promise<Done<{ readonly states: ReadonlySet<JobState> }>>
  /** Resolves when the job's end is durable, or after `waitMs`. */
  watch(
    groupId: string,
    topicId: TopicId,
    job: JobPosition,
    waitMs: number,
  ): Promise<Done<{ readonly isOver: boolean }>>
  /**
   * Must precede the acknowledgements of one leader's jobs, if one `needsReport`. Returns for each why its result or
   * progress was not kept, which is no reason to hold the acknowledgement back.
   */
  report(
    groupId: string,
    topicId: TopicId,
    receipts: readonly ReportedReceipt[],
    given: readonly Acknowledgement[],
  ): Promise<Done<{ readonly notStored: readonly (string | null)[] }>>
}
