/** Lists and clears the jobs of a queue across its partitions. The caller has checked the ACLs. */

import { type Done, failure, failureIn, type Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { listedStates } from '../../wire/queue-operations.ts'
import { pageBytesMax } from './leaders/job-lists.ts'
import type { QueueLeaderRouter } from './leaders/leader-router.ts'
import { clearApi, listApi } from './leaders/messages.ts'
import type { JobPage, ListedJob, QueueDescription } from './model/api.ts'

interface Target {
  readonly leaders: QueueLeaderRouter
  readonly groupId: string
  readonly topic: Topic
}

type Row = Omit<Body<typeof listApi.response>['jobs'][number], 'timestampMs'> &
  Pick<ListedJob, 'partition' | 'timestampMs'>

const partitionsAtOnce = 100
const stuck = failure('REQUEST_TIMED_OUT', 'The queue cannot read further jobs at the moment.')

export async function pageOfJobs(
  { leaders, groupId, topic }: Target,
  partitions: readonly QueueDescription[],
  asked: JobPage,
  isWhole: boolean,
): Promise<Done<{ readonly jobs: readonly Row[]; readonly next: string | null }>> {
  const { state, limit, resumeAt } = asked
  const kind = { isLocked: state === 'locked', state: listedStates.indexOf(state), isWhole, ended: [] }
  const jobs: Row[] = []
  const page = (next: string | null) => ({ error: 'NONE', jobs, next }) as const
  let bytes = 0
  for (const { partition, counts, problem } of partitions.slice(resumeAt?.partition ?? 0)) {
    if (counts === null) return failure('LEADER_NOT_AVAILABLE', `${topic.name}-${partition} has no counts: ${problem}`)
    // Jobs that the leader has not read yet are counted as ready.
    if (counts[state] === 0 && (kind.isLocked || counts.ready === 0)) continue
    const from = partition === resumeAt?.partition ? resumeAt.offset : 0
    if (jobs.length >= limit || bytes >= pageBytesMax) return page(`${partition}-${from}`)
    const wanted = { ...kind, partition, from, limit: limit - jobs.length }
    const response = await leaders.ask(listApi, { groupId, topicId: topic.id, ...wanted })
    if (response === null || response.errorCode !== 0) return failureIn(response) as Refused
    for (const job of response.jobs) {
      jobs.push({ partition, ...job, timestampMs: job.timestampMs < 0 ? null : job.timestampMs })
      for (const part of Object.values(job.whole ?? {})) bytes += part?.length ?? 0
    }
    if (response.next >= 0) return page(`${partition}-${response.next}`)
  }
  return page(null)
}

/** A partition's first response fixes where its clearing ends, so that producers cannot keep it going. */
export async function clearQueue(
  { leaders, groupId, topic }: Target,
  keepsDelayed: boolean,
): Promise<Done<{ readonly cancelled: number }>> {
  let cancelled = 0
  const pending = topic.partitions.values()
  const clearNext = async () => {
    for (const { index: partition } of pending) {
      for (let range = { from: 0, to: -1 }; range.to < 0 || range.from < range.to; ) {
        const response = await leaders.change(clearApi, {
          groupId,
          topicId: topic.id,
          partition,
          keepsDelayed,
          ...range,
        })
        if (response?.errorCode !== 0) return failureIn(response)
        cancelled += response.cancelled
        if (response.next === range.from && response.next < response.to) return stuck
        range = { from: response.next, to: response.to }
      }
    }
    return null
  }
  const refusal = (await Promise.all(Array.from({ length: partitionsAtOnce }, clearNext))).find(one => one !== null)
  if (refusal === undefined) return { error: 'NONE', cancelled }
  return failure(
    refusal.error,
    `${refusal.message} At least ${cancelled} jobs are cancelled. A repeat also cancels those added since.`,
  )
}
