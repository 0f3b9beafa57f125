/**
 * What a leader keeps beside a loaded queue once a client has asked about a single job: the index of ids, the progress
 * of running jobs, and the calls that wait for a job's end. None of it is stored, and it ends with the queue's driver.
 */

import { addressOf } from '../../../broker/queues/dead-letters.ts'
import type { QueueDriver } from '../../../broker/queues/queue-driver.ts'
import { untilCalled } from '../../../broker/queues/waits.ts'
import { retryGroupPrefix } from '../../../coordinator/groups/model/internal-groups.ts'
import type { Refused } from '../../../engine/api/refusals.ts'
import { none, OffsetSet } from '../../../queues/offset-set.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import { hasOwnIds } from '../dedup/add-cache.ts'
import { idIn, idKeyIn, idKeyOf } from '../dedup/marks.ts'
import type { JobAddress } from '../model/api.ts'
import type { JobHandle } from '../model/found-job.ts'
import { type IdIndex, type IdIndexes, type IdSource, stillReading, unreadable } from './id-index.ts'

const progressNodeBytesMax = 32 << 20
const rereadMsMax = 2_000

export class QueueHandles {
  readonly queue: QueueDriver
  readonly #indexes: IdIndexes
  readonly #node: { progressBytes: number }
  #index: IdIndex | null = null
  /** Unfinished jobs that a read of the log may have missed: retried ones, and those that live in their dead letters. */
  readonly #unindexed = new OffsetSet()
  readonly #progress = new Map<number, { readonly deliveries: number; readonly text: string }>()
  readonly #waiting = new Map<number, Set<() => void>>()

  constructor(queue: QueueDriver, indexes: IdIndexes, node: { progressBytes: number }) {
    this.queue = queue
    this.#indexes = indexes
    this.#node = node
  }

  get keepMs(): number {
    return this.#indexes.deps.storage.topicById(this.queue.partition.topicId)?.settings.keepResultsMs ?? 0
  }

  /** A job whose dead letter is still to be written is over too. */
  isOver(offset: number): boolean {
    return this.queue.core.stateOf(offset) === 'finished'
  }

  /** Resolves when the index has every job that was committed or retried before the call. */
  async index(): Promise<IdIndex | Refused> {
    const { partition, reader } = this.queue
    const { clock } = this.#indexes.deps
    const index = this.#indexes.of(partition, this, () => this.#newSource())
    this.#index = index
    const refusal = await index.catchUp()
    if (refusal !== null) return refusal
    const untilMs = clock.monotonicMs() + rereadMsMax
    for (let at = this.#unindexed.next(0); at !== none; at = this.#unindexed.next(0)) {
      if (clock.monotonicMs() >= untilMs) return stillReading
      if (index.isWanted(at)) {
        const record = await reader.record(at)
        if (typeof record === 'string') return unreadable
        this.#index.add(idKeyIn(partition.topicId, record), at)
      }
      this.#unindexed.delete(at, at + 1)
    }
    return index
  }

  progressOf(offset: number): string | null {
    const progress = this.#progress.get(offset)
    const { state, deliveries } = this.queue.core.jobAt(offset)
    return state === 'locked' && deliveries === progress?.deliveries ? progress.text : null
  }

  /** Returns false if the node has no memory for it. */
  setProgress(offset: number, text: string): boolean {
    this.#forgetProgress(offset)
    if (this.#node.progressBytes + bytesOf(text) > progressNodeBytesMax) return false
    this.#progress.set(offset, { deliveries: this.queue.core.jobAt(offset).deliveries, text })
    this.#node.progressBytes += bytesOf(text)
    return true
  }

  async untilOver(offset: number, waitMs: number): Promise<void> {
    if (waitMs <= 0 || this.isOver(offset) || this.queue.isRetired) return
    const calls = this.#waiting.get(offset) ?? new Set()
    this.#waiting.set(offset, calls)
    await untilCalled([calls], this.#indexes.deps.clock, waitMs)
    if (this.#waiting.get(offset)?.size === 0) this.#waiting.delete(offset)
  }

  requeued(offsets: Iterable<number>): void {
    if (this.#index?.isCurrent() === true) for (const offset of offsets) this.#unindexed.add(offset, offset + 1)
  }

  written(): void {
    const { isRetired, core } = this.queue
    for (const [offset, calls] of this.#waiting) if (isRetired || this.isOver(offset)) for (const call of calls) call()
    for (const offset of this.#progress.keys())
      if (isRetired || core.stateOf(offset) !== 'locked') this.#forgetProgress(offset)
  }

  retired(): void {
    this.#index?.retire()
    this.written()
  }

  #forgetProgress(offset: number): void {
    const known = this.#progress.get(offset)
    if (known !== undefined) this.#node.progressBytes -= bytesOf(known.text)
    this.#progress.delete(offset)
  }

  #newSource(): IdSource {
    const { queue, keepMs } = this
    const { core, partition } = queue
    const topic = () => this.#indexes.deps.storage.topicById(partition.topicId)
    const linkState = topic()?.settings.link?.state
    for (const { offset } of core.revived.all()) this.#unindexed.add(offset, offset + 1)
    const source: IdSource = {
      partition,
      keepMs,
      // The ids that a link has copied count only after its promotion.
      isCurrent: () => !queue.isRetired && keepMs === this.keepMs && linkState === topic()?.settings.link?.state,
      nextUnfinished: from => core.nextUnfinished(from),
      countUnfinished: () => core.summary(partition.highWatermark).lag,
      mayHaveIds: ({ producerId }) => producerId < 0,
      keysIn: batch =>
        hasOwnIds(partition, topic()?.settings.link, batch)
          ? offset => [idKeyIn(partition.topicId, batch.record(offset, true))]
          : null,
    }
    if (!queue.groupId.startsWith(retryGroupPrefix)) return source
    // Dead letters do not count as unfinished jobs, so that they do not use up the capacity for those.
    return {
      ...source,
      countUnfinished: () => 0,
      mayHaveIds: () => true,
      keysIn: batch => offset => letterKeys(queue, batch.record(offset, true)),
    }
  }
}

/** The id under which the group that retries dead letters finds a job's letter. */
export const letterIdOf = (job: JobAddress | JobHandle): string =>
  'id' in job ? `${job.topic}:${job.id}` : `${job.topic}/${job.partition}/${job.offset}`

function letterKeys({ groupId, partition }: QueueDriver, letter: KafkaRecord | null): string[] {
  const address = letter && addressOf(letter)
  const id = idIn(letter)?.toString()
  if (address === null || retryGroupPrefix + address.groupId !== groupId) return []
  const names = id === undefined ? [address] : [address, { topic: address.topic, id }]
  return names.map(name => idKeyOf(partition.topicId, Buffer.from(letterIdOf(name))))
}

const bytesOf = (text: string) => 128 + 2 * text.length
