/**
 * Keeps the cursors of one reader or consumer filled. Each broker has at most one of its fetches in flight. A cursor is
 * fetched again when its reader has taken enough, so memory levels off behind a slow reader.
 */
import type { TidelogError } from '../../../base/errors.ts'
import { ropeOf } from '../../../base/rope.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Draft } from '../../../wire/messages/schema.ts'
import type { KafkaRecord } from '../../../wire/records.ts'
import type { KafkaError } from '../api/errors.ts'
import { brokerError, noLeader } from '../connections/broker-errors.ts'
import {
  type Broker,
  type Cluster,
  ConnectionPool,
  isNewTopic,
  metadataAgeMsMax,
  type TopicMetadata,
} from '../connections/cluster.ts'
import { MetadataRefresher } from '../connections/metadata-refresher.ts'
import { indexed, requests } from '../connections/requests.ts'
import { Failures, isPassing, type Reporter } from '../core/failures.ts'
import { Alarm, coalesced } from '../core/waits.ts'
import type { Cursor } from './cursor.ts'
import { splitBatches } from './fetched-batches.ts'
import {
  type Apply,
  type Asked,
  checkEpochs,
  listOffsets,
  needsCheck,
  needsLookup,
  readError,
} from './offset-lookups.ts'

export interface FetcherOwner {
  /** The cursor has batches, a problem, or a new position. */
  onChange(cursor: Cursor): void
  /** The fetcher retries this error if it is a passing one. It has been failing for `lastedMs`. */
  onError(error: TidelogError, lastedMs: number): void
  onMetadata?(topic: string, metadata: TopicMetadata): void
}

interface FetchedTopic {
  metadata: TopicMetadata | null
  askedMs: number
  readonly failures: Failures
}

/** What one broker is asked in one step. */
interface Plan {
  readonly broker: Broker
  readonly lookups: Asked[]
  readonly checks: Asked[]
  readonly fetches: Asked[]
  /** When the last of its cursors moved that cannot be fetched now. */
  leftOutMs: number
}

type FetchPartition = Draft<typeof requests.fetch.api.request>['topics'][number]['partitions'][number]

const responseBytesMax = 8 << 20
/** All cursors together are filled up to this, and each within `cursorBytes`. One more response may come on top. */
const bufferBytes = 32 << 20
const cursorBytes = { min: 64 << 10, max: 1 << 20 }
const waitMs = { min: 5, max: 500 }
/** A leader with an older epoch than the cursor's is deposed, unless the cluster keeps naming it for this long. */
const oldEpochMsMax = 30_000

export class Fetcher {
  /** Call after a cursor was moved. */
  readonly wake: () => void
  readonly #cluster: Cluster
  readonly #reporter: Reporter
  readonly #owner: FetcherOwner
  readonly #isolationLevel: number
  readonly #pool: ConnectionPool
  readonly #refresher: MetadataRefresher
  readonly #alarm: Alarm
  readonly #topics = new Map<string, FetchedTopic>()
  /** In the order of the next fetch. */
  readonly #cursors = new Set<Cursor>()
  /** The keys of the brokers that have a fetch in flight. */
  readonly #fetching = new Set<string>()
  #isClosed = false

  constructor(cluster: Cluster, reporter: Reporter, isolation: 'committed' | 'uncommitted', owner: FetcherOwner) {
    this.#cluster = cluster
    this.#reporter = reporter
    this.#owner = owner
    this.#isolationLevel = Number(isolation === 'committed')
    this.#pool = new ConnectionPool(cluster)
    this.#refresher = new MetadataRefresher(cluster, (...update) => this.#onMetadata(...update))
    this.wake = coalesced(cluster.host, () => this.#step())
    this.#alarm = new Alarm(cluster.host.clock, this.wake)
  }

  /** Keeps the topic's metadata current, also while it has no cursor. */
  watch(topic: string): void {
    if (!this.#topics.has(topic)) {
      this.#topics.set(topic, {
        metadata: null,
        askedMs: Number.NEGATIVE_INFINITY,
        failures: new Failures(this.#reporter),
      })
    }
    this.wake()
  }

  add(cursor: Cursor): void {
    cursor.activeMs = this.#cluster.host.clock.monotonicMs()
    this.#cursors.add(cursor)
    this.watch(cursor.topic)
  }

  /** Fetches the metadata of all topics now. A topic that was created anew then shows in its cursors. */
  async refresh(): Promise<void> {
    const askedMs = this.#cluster.host.clock.monotonicMs()
    for (const [name, result] of await this.#cluster.describe([...this.#topics.keys()]))
      this.#onMetadata(name, result, askedMs)
  }

  /** Also forgets the topics that then have no cursor. The connections stay. */
  remove(cursors: readonly Cursor[]): void {
    for (const cursor of cursors) this.#cursors.delete(cursor)
    const used = new Set(this.#cursors.values().map(({ topic }) => topic))
    for (const name of this.#topics.keys()) if (!used.has(name)) this.#topics.delete(name)
  }

  take(cursor: Cursor): KafkaRecord[] | null {
    const wasFull = cursor.bufferedBytes >= this.#cursorBytes
    const records = cursor.take(this.#cluster.host.codecs)
    if (wasFull && cursor.bufferedBytes < this.#cursorBytes) this.wake()
    return records
  }

  close(): void {
    this.#isClosed = true
    this.#cursors.clear()
    this.#topics.clear()
    this.#alarm.clear()
    this.#refresher.close()
    this.#pool.close()
  }

  get #cursorBytes(): number {
    return Math.min(Math.max(Math.floor(bufferBytes / this.#cursors.size), cursorBytes.min), cursorBytes.max)
  }

  #step(): void {
    if (this.#isClosed) return
    const nowMs = this.#cluster.host.clock.monotonicMs()
    for (const [name, { askedMs, failures }] of this.#topics) {
      const dueMs = failures.last === null ? askedMs + metadataAgeMsMax : failures.retryAtMs
      if (dueMs <= nowMs) this.#refresher.refresh(name)
      else this.#alarm.setBy(dueMs)
    }
    const plans = new Map<string, Plan>()
    for (const cursor of this.#cursors) this.#plan(cursor, plans, nowMs)
    if (this.#isClosed) return
    const { pool } = this.#cluster
    for (const plan of plans.values()) {
      const { broker, lookups, checks, fetches } = plan
      if (lookups.length > 0)
        void this.#run(lookups, async () => listOffsets(pool.to(broker), lookups, this.#isolationLevel))
      if (checks.length > 0) void this.#run(checks, async () => checkEpochs(pool.to(broker), checks))
      if (fetches.length === 0) continue
      this.#fetching.add(broker.key)
      void this.#run(fetches, () => this.#fetch(plan, nowMs)).then(() => this.#fetching.delete(broker.key))
    }
  }

  #plan(cursor: Cursor, plans: Map<string, Plan>, nowMs: number): void {
    const { topic, partition, failures } = cursor
    const known = this.#topics.get(topic)
    // A topic that was missing may be a new one when it is back, and only metadata can tell.
    if (known?.metadata == null || known.failures.last?.code === 'NOT_FOUND' || cursor.isFinished) return
    const leader = known.metadata.leaders[partition]
    const mayAsk = !cursor.isBusy && cursor.problem === null && failures.retryAtMs <= nowMs
    const isDeposed = leader != null && leader.epoch >= 0 && leader.epoch < cursor.fetched.epoch
    if (isDeposed && failures.lastedMs >= oldEpochMsMax) cursor.fetched = { offset: cursor.fetched.offset, epoch: -1 }
    if (mayAsk && (leader == null || isDeposed)) this.#fail(cursor, noLeader(topic, partition), nowMs)
    if (failures.retryAtMs > nowMs) this.#alarm.setBy(failures.retryAtMs)
    if (leader == null || isDeposed) return
    const { broker, epoch: leaderEpoch } = leader
    const plan = plans.get(broker.key) ?? {
      broker,
      lookups: [],
      checks: [],
      fetches: [],
      leftOutMs: Number.NEGATIVE_INFINITY,
    }
    plans.set(broker.key, plan)
    const asked = { topic, cursor, leaderEpoch }
    if (mayAsk && needsLookup(cursor)) plan.lookups.push(asked)
    else if (mayAsk && needsCheck(cursor, leaderEpoch)) plan.checks.push(asked)
    else if (mayAsk && cursor.bufferedBytes < this.#cursorBytes && !this.#fetching.has(broker.key)) {
      plan.fetches.push(asked)
      return
    }
    plan.leftOutMs = Math.max(plan.leftOutMs, cursor.activeMs)
  }

  async #run(all: readonly Asked[], request: () => Promise<Apply>): Promise<void> {
    const beganMs = this.#cluster.host.clock.monotonicMs()
    const versions = all.map(({ cursor }) => cursor.version)
    for (const { cursor } of all) cursor.isBusy = true
    const apply = await request().catch(
      (error: KafkaError): Apply =>
        () =>
          error,
    )
    all.forEach((asked, at) => {
      const { cursor } = asked
      cursor.isBusy = false
      if (cursor.version !== versions[at] || !this.#cursors.has(cursor)) return
      const error = apply(asked)
      if (error !== null) this.#fail(cursor, error, beganMs)
      else if (cursor.failures.last !== null) cursor.failures.reset()
      if (cursor.hasBatches || cursor.problem !== null || cursor.version !== versions[at] || cursor.isFinished) {
        this.#owner.onChange(cursor)
      }
    })
    this.wake()
  }

  async #fetch({ broker, fetches, leftOutMs }: Plan, nowMs: number): Promise<Apply> {
    const { host, settings } = this.#cluster
    // A cursor that was left out cannot be fetched before this fetch ends. The more recently it moved, the sooner that is.
    const maxWaitMs = Math.round(Math.min(Math.max((nowMs - leftOutMs) / 2, waitMs.min), waitMs.max))
    const partitionMaxBytes = this.#cursorBytes
    // Only neighbors share an entry, because a broker fills its response in the order of the request.
    const topics: { topic: string; partitions: FetchPartition[] }[] = []
    for (const { topic, cursor, leaderEpoch: currentLeaderEpoch } of fetches) {
      if (topics.at(-1)?.topic !== topic) topics.push({ topic, partitions: [] })
      const { partition, fetched } = cursor
      topics.at(-1)?.partitions.push({ partition, currentLeaderEpoch, fetchOffset: fetched.offset, partitionMaxBytes })
    }
    const body = { maxWaitMs, minBytes: 1, maxBytes: responseBytesMax, isolationLevel: this.#isolationLevel, topics }
    const response = await this.#pool.to(broker).request(requests.fetch, body, settings.requestTimeoutMs + maxWaitMs)
    if (response.errorCode !== 0) throw brokerError('fetch', response)
    const partOf = indexed(
      response.responses,
      one => [one.topic, one.partitions],
      one => one.partitionIndex,
    )
    const [monotonicMs, wallMs] = [host.clock.monotonicMs(), host.clock.nowMs()]
    // A broker sends the first batch of a response whole, whatever its size.
    const parts = response.responses.flatMap(one => one.partitions)
    const first = parts.find(one => one.records?.length)
    const responseBytes = parts.reduce((sum, one) => sum + (one.records?.length ?? 0), 0)

    return ({ cursor }) => {
      const part = partOf(cursor)
      if (part?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE) return this.#onOutOfRange(cursor)
      if (part?.errorCode !== 0) return readError(cursor, part)
      const { records, highWatermark, lastStableOffset, abortedTransactions } = part
      cursor.endOffset = this.#isolationLevel === 1 && lastStableOffset >= 0 ? lastStableOffset : highWatermark
      cursor.fetchedAtMs = wallMs
      cursor.isAtEarliest = false
      // A broker that does not wait must not make the client spin.
      if (first === undefined && monotonicMs - nowMs < waitMs.min) cursor.failures.retryAtMs = nowMs + 2 * waitMs.min
      if (!records?.length) return null
      // A small part is copied, or a partition that is not read would hold on to the whole response.
      const bytes = 8 * records.length >= responseBytes ? records : ropeOf(Buffer.concat(records.chunks))
      const aborted = (this.#isolationLevel === 1 && abortedTransactions) || []
      const { batches, problem } = splitBatches(bytes, cursor.fetched.offset, aborted, host.codecs)
      cursor.push(batches)
      if (problem !== null) cursor.setUnreadable(problem)
      else if (batches.length === 0 && part === first) cursor.setUnreadable('the response has no whole batch for it')
      if (batches.length === 0) return null
      cursor.activeMs = monotonicMs
      // It goes last in the next fetch, so that each partition is the first at some time.
      this.#cursors.delete(cursor)
      this.#cursors.add(cursor)
      return null
    }
  }

  #onOutOfRange(cursor: Cursor): KafkaError | null {
    if (!cursor.isAtEarliest) {
      cursor.setOutOfRange('the records there were deleted, or the partition ends before it', 'earliest')
      return null
    }
    cursor.seek('earliest')
    return readError(cursor, { errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE })
  }

  #fail(cursor: Cursor, error: TidelogError, beganMs: number): void {
    if (cursor.failures.last === null) cursor.activeMs = this.#cluster.host.clock.monotonicMs()
    if (isPassing(error)) cursor.failures.note(error, beganMs)
    this.#refresher.refresh(cursor.topic)
    const topic = this.#topics.get(cursor.topic)
    // One broker may just not know the topic yet. The next metadata then ends this failure.
    if (error.code === 'NOT_FOUND' && topic?.failures.last === null) topic.failures.note(error)
    this.#owner.onError(error, error.code === 'NOT_FOUND' ? 0 : cursor.failures.lastedMs)
  }

  #onMetadata(name: string, result: TopicMetadata | TidelogError, askedMs: number): void {
    const topic = this.#topics.get(name)
    if (topic === undefined) return
    this.wake()
    if (result instanceof Error) {
      if (result.code !== topic.failures.last?.code) topic.failures.reset()
      topic.failures.note(result, askedMs)
      this.#owner.onError(result, topic.failures.lastedMs)
      return
    }
    const former = topic.metadata
    topic.metadata = result
    topic.askedMs = askedMs
    topic.failures.reset()
    for (const cursor of this.#cursors) {
      if (cursor.topic !== name || former === null) continue
      const [before, now] = [former.leaders[cursor.partition], result.leaders[cursor.partition]]
      if (now != null && before?.epoch !== now.epoch) cursor.failures.retryAtMs = 0
      if (!isNewTopic(former, result) || cursor.start !== null) continue
      cursor.version++
      cursor.setOutOfRange('the topic was deleted and created again', 'new topic')
      this.#owner.onChange(cursor)
    }
    this.#owner.onMetadata?.(name, result)
  }
}
