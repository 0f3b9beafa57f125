/** The partitions of one generation: fetched, handled and committed until the member gives them up. */
import { onAbort } from '../../../base/on-abort.ts'
import { KafkaError } from '../api/errors.ts'
import type { PartitionStatus, Position, TopicPartition } from '../api/types.ts'
import { type Cluster, isNewTopic, type TopicMetadata } from '../connections/cluster.ts'
import { isPassing, retryPassing } from '../core/failures.ts'
import type { TopicFormat } from '../core/topic-format.ts'
import { pause, unlessAborted, withDeadline } from '../core/waits.ts'
import type { Generation } from '../groups/generation.ts'
import { committedOffsets } from '../groups/offsets.ts'
import { Cursor, type EpochOffset, type Problem } from '../reading/cursor.ts'
import type { Fetcher } from '../reading/fetcher.ts'
import type { Transactor } from '../transactions/transactor.ts'
import { CommitSchedule } from './commit-schedule.ts'
import { Dispatcher, type DispatcherDeps } from './dispatcher.ts'
import { ExactlyOnce, type WorkCommit } from './exactly-once.ts'
import { PartitionEnds } from './partition-ends.ts'
import { PartitionWork } from './partition-work.ts'

export interface AssignmentDeps extends Omit<DispatcherDeps, 'onIdle' | 'onProgress' | 'exactlyOnce' | 'mayStart'> {
  readonly cluster: Cluster
  /** Null unless the consumer is transactional. */
  readonly transactor: Transactor | null
  readonly fetcher: Fetcher
  readonly formatOf: (topic: string) => TopicFormat
}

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
  /** They wait for metadata before they go back, because their offsets may only be out of range in another topic. */
  readonly #outOfRange = new Set<PartitionWork>()
  readonly #schedule: CommitSchedule
  readonly #ends: PartitionEnds
  #isRefreshing = false

  constructor(deps: AssignmentDeps, generation: Generation) {
    const { lost } = generation
    this.#deps = deps
    this.#generation = generation
    this.#exactlyOnce = deps.transactor && new ExactlyOnce(deps.transactor, generation)
    this.#schedule = new CommitSchedule(deps.reporter.host.clock, {
      commit: () => this.#commitRegularly(),
      hasUncommitted: () => !generation.over.aborted && this.hasUncommitted,
      isCaughtUp: () => this.#works.values().every(work => work.isCaughtUp),
    })
    this.dispatcher = new Dispatcher({
      ...deps,
      exactlyOnce: this.#exactlyOnce,
      mayStart: () => generation.mayStartHandlers,
      onIdle: work => this.#onIdle(work),
      onProgress: () => this.#schedule.noteProgress(),
    })
    generation.onSessionChange = () => this.dispatcher.dispatch()
    onAbort(lost, () => this.dispatcher.abort([...this.#works.values()], lost.reason))
    this.#ends = new PartitionEnds({
      ...deps,
      isolation: deps.settings.isolation,
      works: () => [...this.#works.values()],
      onFailure: () => this.#refresh(),
    })
  }

  get status(): PartitionStatus[] {
    return Array.from(this.#works, ([{ topic, partition, fetchedAtMs }, work]) => {
      const { position, committed, failingSinceMs } = work
      const offset = position?.offset ?? null
      const end = this.#ends.endOf(work)
      const lag = offset === null || end === null ? null : Math.max(end - offset, 0)
      return { topic, partition, offset, committed, lag, fetchedAtMs, failingSinceMs }
    })
  }

  /** False while a seek to the end or to a date awaits its offset. A record that is sent meanwhile may be passed over. */
  get isPlaced(): boolean {
    return this.#sought.values().every(({ start }) => start === null || start === 'earliest')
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

  /** Adds the partitions at the group's offsets. They can be sought at once, and wait for `start`. */
  async add(partitions: readonly TopicPartition[]): Promise<PartitionWork[]> {
    const { reporter, fetcher, formatOf, settings, ending } = this.#deps
    if (partitions.length === 0) return []
    const loaded = await retryPassing(reporter, ending, () => this.#load(partitions))
    return loaded.map(({ topic, partition, source, offset }) => {
      const cursor = new Cursor(reporter, topic, partition, offset ?? 'earliest')
      const work = new PartitionWork(cursor, formatOf(topic), settings, () => fetcher.take(cursor))
      work.source = source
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
    for (const work of works) {
      this.#works.delete(work.cursor)
      this.#sought.delete(work.cursor)
      this.#outOfRange.delete(work)
    }
    this.#schedule.resume()
  }

  onChange(cursor: Cursor): void {
    const work = this.#works.get(cursor)
    if (work === undefined) return
    if (cursor.problem?.resumeAt === 'new topic') this.#leaveReplaced(cursor.topic)
    this.dispatcher.offer(work)
    this.#ends.watch()
    this.#schedule.noteProgress()
  }

  onMetadata(topic: string, metadata: TopicMetadata): void {
    const works = this.#worksOf(topic)
    if (works.some(({ source }) => source === null || isNewTopic(source, metadata))) this.#leaveReplaced(topic)
    for (const work of works.filter(({ isReplaced }) => !isReplaced)) {
      work.source = metadata
      if (this.#outOfRange.delete(work) && work.cursor.problem !== null && work.isDrained)
        this.#resume(work, work.cursor.problem)
    }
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
    this.#schedule.suspend()
    const { clock } = this.#deps.reporter.host
    const isSeeking = () => !signal.aborted && this.#sought.values().some(({ start }) => start !== null)
    for (let waitedMs = 0; waitedMs < seekMs.max && isSeeking(); waitedMs += seekMs.step)
      await pause(clock, seekMs.step, signal)
    // A commit may have only the topic's name, and a partition with a full buffer has no fetch that would notice a new one.
    const refreshing = this.hasUncommitted ? this.#deps.fetcher.refresh() : null
    await withDeadline(clock, refreshMsMax, [signal], limit => unlessAborted(refreshing, limit)).catch(() => {})
    await unlessAborted(this.#schedule.running, signal)
    await retryPassing(this.#deps.reporter, signal, () =>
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
    this.#schedule.suspend()
    this.#ends.close()
  }

  /** The ids are asked for first, so that a topic which is replaced at any later time is noticed. */
  async #load(partitions: readonly TopicPartition[]) {
    const topics = await this.#deps.cluster.describe([...new Set(partitions.map(({ topic }) => topic))])
    const places = partitions.map(place => {
      const found = topics.get(place.topic)!
      if (found instanceof Error && found.code !== 'NOT_FOUND') throw found
      return { ...place, source: found instanceof Error ? null : found }
    })
    const offsets = await committedOffsets(this.#generation.coordinator, places)
    return places.map((place, at) => ({ ...place, offset: offsets[at] }))
  }

  #worksOf(topic: string): PartitionWork[] {
    return [...this.#works.values()].filter(({ cursor }) => cursor.topic === topic)
  }

  /** Only the group's offsets tell where to go on: a copy has them, and a topic that was created again has none. */
  #leaveReplaced(topic: string): void {
    const works = this.#worksOf(topic).filter(({ isReplaced }) => !isReplaced)
    if (works.length === 0) return
    this.#generation.end()
    for (const work of works) {
      work.isReplaced = true
      work.seek(work.position?.offset ?? 0)
    }
    const problem = `The topic ${topic} was created again, or its address leads to another cluster.`
    const message = `${problem} The consumer joins again, and goes on from the offsets that its group has there.`
    this.#deps.reporter.report(new KafkaError('OUT_OF_RANGE', message, { topic }))
  }

  #refresh(): void {
    const { reporter, fetcher, ending } = this.#deps
    if (this.#isRefreshing) return
    this.#isRefreshing = true
    // The fetcher's own refresh reports an error that does not pass.
    void retryPassing(reporter, ending, () => fetcher.refresh())
      .catch(() => {})
      .finally(() => (this.#isRefreshing = false))
  }

  #move(work: PartitionWork, to: Position | EpochOffset): void {
    work.seek(to)
    work.cursor.activeMs = this.#deps.reporter.host.clock.monotonicMs()
    this.#deps.fetcher.wake()
    this.#schedule.noteProgress()
  }

  /** A cursor's problem waits for the tasks before it, because the position may go back. */
  #onIdle(work: PartitionWork): void {
    const { problem } = work.cursor
    if (!work.isDrained || work.isReplaced) return
    if (problem === null) this.#schedule.noteIdle()
    else if (problem.resumeAt === null) this.#resume(work, problem)
    else if (!this.#outOfRange.has(work)) {
      this.#outOfRange.add(work)
      this.#refresh()
    }
  }

  #resume(work: PartitionWork, { error, resumeAt }: Problem): void {
    const { cursor } = work
    const { reporter } = this.#deps
    this.#move(work, typeof resumeAt === 'string' ? 'earliest' : (resumeAt ?? cursor.taken))
    if (resumeAt === null) {
      cursor.failures.retryAtMs = reporter.host.clock.monotonicMs() + unreadableMs
      reporter.reportSparingly(error)
      return
    }
    const where = typeof resumeAt === 'string' ? 'the earliest record' : `offset ${resumeAt.offset}`
    reporter.report(new KafkaError(error.code, `${error.message} The consumer goes on from ${where}.`, error))
  }

  async #commitRegularly(): Promise<void> {
    if (this.#generation.over.aborted) return
    await this.#commit().catch(error => {
      // With KIP-848, a heartbeat may raise the member's epoch while a commit is on its way.
      if (this.#generation.ending.aborted || error.brokerError === 'STALE_MEMBER_EPOCH') return
      if (error.code === 'NOT_FOUND') this.#refresh()
      if (isPassing(error)) this.#deps.reporter.reportSparingly(error)
      else this.#generation.fail(error)
    })
  }

  #commits(): WorkCommit[] {
    if (this.#exactlyOnce?.isRewinding) return []
    return [...this.#works].flatMap(([{ topic, partition }, work]) => {
      const { position, committed, isCommitUnknown, source } = work
      if (position === null || work.isReplaced || (position.offset === committed && !isCommitUnknown)) return []
      return { topic, partition, offset: position.offset, epoch: position.epoch, source, work }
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
