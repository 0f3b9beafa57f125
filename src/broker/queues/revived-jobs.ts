/**
 * Delivers retried jobs from their dead letters, after retention has deleted the original (decision 81). Such a job
 * keeps its offset, and nothing is appended to its topic, so other groups do not see it again.
 */

import type { TopicId } from '../../base/ids.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import { failure } from '../../engine/api/refusals.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { SharePartitionQueue } from '../../queues/queue.ts'
import { revivedMax } from '../../queues/revived.ts'
import type { RevivedRecord } from '../../queues/types.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import type { Body } from '../../wire/messages/schema.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import type { ReadMiss } from './batch-cache.ts'
import { addressOf, ownHeaders } from './dead-letters.ts'
import type { readLetterApi } from './messages.ts'
import { IndexedRecordBatch } from './queue-batch.ts'

export interface NamedLetter {
  readonly offset: number
  /** The hash of the job's key, or -1. */
  readonly key: number
  readonly letterTopicId: TopicId
  readonly letterPartition: number
  readonly letterOffset: number
}

const revivedOf = ({ key, ...rest }: NamedLetter): RevivedRecord => ({ ...rest, key: key < 0 ? null : key })

export interface RevivedJobsDeps {
  /** Null if the letter's leader does not respond. */
  readLetter(groupId: string, job: RevivedRecord): Promise<Body<typeof readLetterApi.response> | null>
}

const tooMany = failure(
  'POLICY_VIOLATION',
  `At most ${revivedMax} retried jobs of a partition can wait after retention has deleted them. Retry the others when workers have finished these.`,
)

export class RevivedJobs {
  readonly #deps: RevivedJobsDeps
  readonly #groupId: string
  readonly #partition: PartitionApi
  readonly #core: SharePartitionQueue
  /** The letters of the newest retried jobs whose originals still exist, by offset. Retention may be about to delete them. */
  readonly #spare = new Map<number, RevivedRecord>()
  #logStart = 0

  constructor(deps: RevivedJobsDeps, groupId: string, partition: PartitionApi, core: SharePartitionQueue) {
    this.#deps = deps
    this.#groupId = groupId
    this.#partition = partition
    this.#core = core
  }

  /** Why the jobs of these letters cannot be retried now. The letters then stay for the next retry. */
  refusal(letters: readonly NamedLetter[]): Refused | null {
    const { length } = letters.filter(({ offset }) => offset < this.#partition.logStartOffset)
    if (length === 0) return null
    return this.#core.revived.offsets.size + length > revivedMax ? tooMany : null
  }

  /** Requeues finished jobs, and returns how many. */
  retry(offsets: Iterable<number>, letters: readonly NamedLetter[]): number {
    const copies = letters.map(revivedOf)
    const retried = this.#core.retry(offsets, copies)
    for (const copy of copies) if (copy.offset >= this.#logStart) this.#spare.set(copy.offset, copy)
    for (const offset of this.#spare.keys())
      if (this.#spare.size > revivedMax || !this.#core.isUnfinished(offset)) this.#spare.delete(offset)
    return retried
  }

  /** Tells the core which records retention has deleted. */
  followLogStart(): void {
    const { logStartOffset } = this.#partition
    if (logStartOffset <= this.#logStart) return
    this.#logStart = logStartOffset
    const deleted = [...this.#spare.values()].filter(({ offset }) => offset < logStartOffset)
    for (const { offset } of deleted) this.#spare.delete(offset)
    const room = revivedMax - this.#core.revived.offsets.size
    this.#core.revive(deleted.sort((a, b) => a.offset - b.offset).slice(0, room))
    this.#core.expireBelow(logStartOffset)
  }

  /** Returns a batch with the job alone. Null if it is not revived, or if its letter is gone, which expires it. */
  async batch(offset: number): Promise<IndexedRecordBatch | null | ReadMiss> {
    const job = this.#core.revived.at(offset)
    if (job === undefined) return null
    const response = await this.#deps.readLetter(this.#groupId, job)
    if (response?.errorCode !== 0) return 'KAFKA_STORAGE_ERROR'
    if (response.batch !== null)
      return new IndexedRecordBatch(readBatchHeader(response.batch), Buffer.from(response.batch))
    if (this.#core.revived.at(offset) === job) this.#core.deadLetterDeleted(offset)
    return null
  }
}

/** Rebuilds a job from its letter. Null for another record, which can have the offset of a letter that was lost. */
export function batchOfLetter(letter: KafkaRecord, groupId: string, jobOffset: number): Buffer | null {
  const address = addressOf(letter)
  if (address?.groupId !== groupId || address.offset !== jobOffset) return null
  const headers = ownHeaders(letter).map(({ key, value }) => [key, value] as const)
  const { key, value, timestampMs } = letter
  return buildBatch([{ key, value, timestampMs, headers }], { baseOffset: jobOffset })
}
