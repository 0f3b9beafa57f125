/** The partitions of one generation: fetched, handled and committed until the member gives them up. */
import { onAbort } from '../../../base/on-abort.ts'
import type { Timer } from '../../../io/clock.ts'
import { KafkaError } from '../api/errors.ts'
import type { PartitionStatus, Position, TopicPartition } from '../api/types.ts'
import { isPassing, retrying } from '../core/failures.ts'
import type { TopicFormat } from '../core/topic-format.ts'
import { pause, unlessAborted, within } from '../core/waits.ts'
import type { Generation } from '../groups/generation.ts'
import { Cursor, type EpochOffset, type Problem } from '../reading/cursor.ts'
import type { Fetcher } from '../reading/fetcher.ts'
import type { Transactor } from '../transactions/transactor.ts'
import { Dispatcher, type DispatcherDeps } from './dispatcher.ts'
import { ExactlyOnce, type WorkCommit } from './exactly-once.ts'
import { PartitionWork } from './partition-work.ts'

export interface AssignmentDeps extends Omit<DispatcherDeps, 'onIdle' | 'onProgress' | 'exactlyOnce'> {
  /** Null unless the consumer is transactional. */
  readonly transactor: Transactor | null
  readonly fetcher: Fetcher
  readonly formats: ReadonlyMap<string, TopicFormat>
}

const commitIntervalMs = 1000
/** The wait before an unreadable batch is fetched again. Another replica may serve it then. */
const unreadableMs = 5000
/** How long the last commit waits for the offset of a seek to an end or a date. */
const seekMs = { step: 20, max: 2000 }
const refreshMsMax = 500

const nameOf = ({ topic, partition }: TopicPartition) => `${topic}/${partition}`

export class Assignment {
  readonly dispatcher: Dispatcher
  readonly #deps: AssignmentDeps
  readonly #generation: Generation
  readonly #exactlyOnce: ExactlyOnce | null
  readonly #works = new Map<Cursor, PartitionWork>()
  readonly #sought = new Set<Cursor>()
  #commitTimer: Timer | null = null
  #committing: Promise<void> | null = null

  constructor(deps: AssignmentDeps, generation: Generation) {
    const { lost } = generation
    this.#deps = deps
    this.#generation = generation
    this.#exactlyOnce = deps.transactor && new ExactlyOnce(deps.transactor, generation)
    const events = { onIdle: (work: PartitionWork) => this.#onIdle(work), onProgress: () => this.#commitSoon() }
    this.dispatcher = new Dispatcher({ ...deps, ...events, exactlyOnce: this.#exactlyOnce })
    onAbort(lost, () => this.dispatcher.abort([...this.#works.values()], lost.reason))
  }

  get status(): PartitionStatus[] {
    return Array.from(
      this.#works,
      ([{ topic, partition, endOffset, fetchedAtMs }, { position, committed, failingSinceMs }]) => {
        const offset = position?.offset ?? null
        const lag = offset === null || endOffset === null ? null : Math.max(endOffset - offset, 0)
        return { topic, partition, offset, committed, lag, fetchedAtMs, failingSinceMs }
      },
    )
  }

  /** The partitions that it has beside these. */
  except(partitions: readonly TopicPartition[]): PartitionWork[] {
    const names = new Set(partitions.map(nameOf))
    return [...this.#works.values()].filter(({ cursor }) => !names.has(nameOf(cursor)))
  }

  /** Those of the partitions that it lacks. */
  lacking(partitions: readonly TopicPartition[]): TopicPartition[] {
    const names = new Set(this.#works.keys().map(nameOf))
    return partitions.filter(one => !names.has(nameOf(one)))
  }

  /** `offsets` has the committed offset of each partition. They can be sought at once, and wait for `start`. */
  add(partitions: readonly TopicPartition[], offsets: readonly (EpochOffset | null)[]): PartitionWork[] {
    const { reporter, fetcher, formats, settings } = this.#deps
    return partitions.map(({ topic, partition }, at) => {
      const cursor = new Cursor(reporter, topic, partition, offsets[at] ?? 'earliest')
      const work = new PartitionWork(cursor, formats.get(topic) as TopicFormat, settings, () => fetcher.take(cursor))
      this.#works.set(cursor, work)
      return work
    })
  }

  start(works: readonly PartitionWork[]): void {
    for (const { cursor } of works) this.#deps.fetcher.add(cursor)
    this.dispatcher.start(works)
  }

  /** Call after `commitLast`. The regular commits of the other partitions then go on. */
  remove(works: readonly PartitionWork[]): void {
    this.#deps.fetcher.remove(works.map(({ cursor }) => cursor))
    for (const { cursor } of works) {
      this.#works.delete(cursor)
      this.#sought.delete(cursor)
    }
    this.close()
    this.#commitTimer = null
    if (this.hasUncommitted) this.#commitSoon()
  }

  onChange(cursor: Cursor): void {
    const work = this.#works.get(cursor)
    if (work === undefined) return
    // The offsets of the deleted topic must not be committed for its successor, so this waits for no task.
    if (cursor.problem?.resumeAt === 'new topic') this.#resume(work, cursor.problem)
    this.dispatcher.offer(work)
    this.#commitSoon()
  }

  /** Returns whether a partition matches. */
  seek(to: Position, topic: string | undefined, partition: number | undefined): boolean {
    const isWanted = (cursor: Cursor) =>
      (topic ?? cursor.topic) === cursor.topic && (partition ?? cursor.partition) === cursor.partition
    const works = [...this.#works.values()].filter(({ cursor }) => isWanted(cursor))
    for (const work of works) {
      this.#move(work, to)
      this.#sought.add(work.cursor)
    }
    return works.length > 0
  }

  /** Commits all positions, once the partitions to be given up have drained. Retries until the signal aborts. */
  async commitLast(signal: AbortSignal): Promise<void> {
    this.close()
    const { clock } = this.#deps.reporter.host
    const isSeeking = () => !signal.aborted && this.#sought.values().some(({ start }) => start !== null)
    for (let waitedMs = 0; waitedMs < seekMs.max && isSeeking(); waitedMs += seekMs.step)
      await pause(clock, seekMs.step, signal)
    // Commits name the topic, and a partition with a full buffer has no fetch that would notice a new one.
    const refreshing = this.hasUncommitted ? this.#deps.fetcher.refresh() : null
    await within(clock, refreshMsMax, [signal], limit => unlessAborted(refreshing, limit)).catch(() => {})
    await unlessAborted(this.#committing, signal)
    await retrying(this.#deps.reporter, signal, () =>
      // The offsets of a deleted topic are not worth a wait.
      this.#commit().catch(error => (error.code === 'NOT_FOUND' ? undefined : Promise.reject(error))),
    )
  }

  /** Whether a failed transaction has ended the assignment before any had committed. */
  get wasInVain(): boolean {
    return this.#exactlyOnce?.isRewinding === true && !this.#exactlyOnce.hasCommitted
  }

  get hasUncommitted(): boolean {
    return this.#commits().length > 0
  }

  close(): void {
    this.#commitTimer?.cancel()
    this.#commitTimer = { cancel() {} }
  }

  #move(work: PartitionWork, to: Position | EpochOffset): void {
    work.seek(to)
    work.cursor.activeMs = this.#deps.reporter.host.clock.monotonicMs()
    this.#deps.fetcher.wake()
    this.#commitSoon()
  }

  /** A cursor's problem waits for the tasks before it, because the position may go back. */
  #onIdle(work: PartitionWork): void {
    if (work.cursor.problem !== null && work.isDrained) this.#resume(work, work.cursor.problem)
  }

  #resume(work: PartitionWork, { error, resumeAt }: Problem): void {
    const { cursor } = work
    const { reporter } = this.#deps
    // Until the earliest offset is known, commits name the position from before.
    if (resumeAt === 'new topic') {
      work.seek(0)
      work.committed = null
    }
    this.#move(work, typeof resumeAt === 'string' ? 'earliest' : (resumeAt ?? cursor.taken))
    if (resumeAt === null) {
      cursor.failures.retryAtMs = reporter.host.clock.monotonicMs() + unreadableMs
      reporter.reportSparingly(error)
      return
    }
    const where = typeof resumeAt === 'string' ? 'the earliest record' : `offset ${resumeAt.offset}`
    reporter.report(new KafkaError(error.code, `${error.message} The consumer goes on from ${where}.`, error))
  }

  #commitSoon(): void {
    this.#commitTimer ??= this.#deps.reporter.host.clock.setTimer(commitIntervalMs, () => void this.#commitRegularly())
  }

  async #commitRegularly(): Promise<void> {
    const timer = this.#commitTimer
    if (this.#generation.over.aborted) return
    this.#committing = this.#commit().catch(error => {
      // With KIP-848, a heartbeat may raise the member's epoch while a commit is on its way.
      if (this.#generation.ending.aborted || error.brokerError === 'STALE_MEMBER_EPOCH') return
      if (error.code === 'NOT_FOUND') this.#deps.fetcher.refresh().catch(() => {})
      if (isPassing(error)) this.#deps.reporter.reportSparingly(error)
      else this.#generation.fail(error)
    })
    await this.#committing
    if (this.#commitTimer !== timer) return
    this.#commitTimer = null
    if (this.hasUncommitted) this.#commitSoon()
  }

  #commits(): WorkCommit[] {
    if (this.#exactlyOnce?.isRewinding) return []
    return [...this.#works].flatMap(([{ topic, partition }, work]) => {
      const { position, committed, isCommitUnknown } = work
      if (position === null || (position.offset === committed && !isCommitUnknown)) return []
      return { topic, partition, offset: position.offset, epoch: position.epoch, work }
    })
  }

  async #commit(): Promise<void> {
    const commits = this.#commits()
    if (commits.length === 0) return
    if (this.#exactlyOnce !== null) return this.#exactlyOnce.commitPositions(() => this.#commits())
    for (const { work } of commits) work.isCommitUnknown = true
    await this.#generation.commit(commits, ({ work, offset }) => {
      work.committed = offset
      work.isCommitUnknown = false
    })
  }
}
