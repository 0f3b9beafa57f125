/** What an add with `ifUnfinished` needs of the group's queue. `services/queues/handles/` supplies it. */
import type { TopicId } from '../../../base/ids.ts'
import type { Done } from '../../../engine/api/refusals.ts'
import type { PartitionApi } from '../../../engine/api/storage.ts'
import type { JobState } from '../../../queues/types.ts'
import type { RecordPlace } from '../../gateway/add-records.ts'
import type { JobHandles } from '../node/job-handles.ts'

export type OlderJob = RecordPlace & { readonly isSuperseded?: boolean }

export interface UnfinishedJobs extends Pick<JobHandles, 'find'> {
  /** Durably cancels those jobs that are waiting. Resolves to the previous states of all the jobs, in any order. */
  cancel(
    groupId: string,
    topicId: TopicId,
    jobs: readonly OlderJob[],
  ): Promise<Done<{ readonly states: readonly JobState[] }>>
  readonly indexes: {
    hasCapacityFor(ids: number): boolean
    noteAppend(partition: PartitionApi, base: number, count: number, idKeys: readonly (string | null)[]): void
  }
}
