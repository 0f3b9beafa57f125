/**
 * Jobs with `ifUnfinished` ask for one unfinished job for each id, and an outage can leave many dead ones. A retry of all
 * dead jobs therefore puts back only the newest of an id. Each job that it leaves out has another that stands for it.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import { idKeyIn, ruleIn } from './dedup/marks.ts'
import type { JobPosition } from './model/api.ts'
import { asksQueue } from './model/found-job.ts'
import type { JobHandles } from './node/job-handles.ts'

interface DeadJob {
  readonly offset: number
  readonly letter: Pick<KafkaRecord, 'headers'>
}

/** Returns those dead jobs of one partition for which a newer one among them stands, or an unfinished one. */
export async function replacedAmong<Job extends DeadJob>(
  handles: Pick<JobHandles, 'find'>,
  { groupId, topicId, partition }: { readonly groupId: string; readonly topicId: TopicId; readonly partition: number },
  jobs: readonly Job[],
): Promise<Done<{ readonly replaced: ReadonlySet<Job> }>> {
  const byKey = Map.groupBy(jobs, ({ letter }) => (asksQueue(ruleIn(letter)) ? idKeyIn(topicId, letter) : null))
  const keys = [...byKey.keys()].filter(key => key !== null)
  const replaced = new Set<Job>()
  if (keys.length === 0) return { error: 'NONE', replaced }
  const found = await handles.find(groupId, topicId, keys)
  // Without a queue, the retry skips all letters anyway.
  if (found.error !== 'NONE') return found.error === 'GROUP_ID_NOT_FOUND' ? { error: 'NONE', replaced } : found
  const unfinished = Map.groupBy(found.jobs, ({ at }) => at)
  for (const [at, key] of keys.entries()) {
    const dead = byKey.get(key) as Job[]
    const newest = Math.max(...dead.map(({ offset }) => offset))
    for (const job of dead) {
      // Offsets give no order across partitions, and an older job cannot stand for its replacement.
      const standsFor = (other: JobPosition) =>
        ruleIn(job.letter) === 'skip' || (other.partition === partition && other.offset > job.offset)
      if (job.offset < newest || unfinished.get(at)?.some(standsFor)) replaced.add(job)
    }
  }
  return { error: 'NONE', replaced }
}
