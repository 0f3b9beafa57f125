/**
 * The leader's side of one linked partition: it appends copied batches, ends the copy at a promotion, and remembers
 * when the copier last got through.
 *
 * One request works on the partition at a time, and begins only when everything before it is committed. So the end that
 * a copier learns is never lost, and no copied batch is still on its way when a promotion fixes the end.
 */

import type { Offset } from '../../base/ids.ts'
import { peekRope } from '../../base/rope.ts'
import type { LinkState } from '../../config/topic-link.ts'
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import { markerBatch } from '../../engine/partition/transactions.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { endOf } from '../../log/segments/scan.ts'
import {
  batchHeaderBytes,
  readBatchHeader,
  readBatchHeaderOfRope,
  type StoredBatch,
  stampBatch,
} from '../../wire/record-batch.ts'
import { type Batches, contiguousBatches, fillerOffsetsMax, fillGap, isFiller } from './copied-batches.ts'
import { type CopyRequest, type CopyResult, type FinishResult, failure, type PartitionStatus } from './messages.ts'

type Failure = ReturnType<typeof failure>

/** The batches that are appended at once. With `largeOffsets`, they span at most half of a segment's offsets. */
const batchesAtOnce = 4096
const largeOffsets = 2 ** 18
/** More than the empty batches of the largest gap. */
const fillersReadMax = 1024
const pollMs = 10
const problemCharsMax = 500

const notLeader = failure('NOT_LEADER_OR_FOLLOWER', 'this node does not lead the partition')
const timedOut = failure('REQUEST_TIMED_OUT', 'the partition did not commit its batches in time')
const notLinked = failure('POLICY_VIOLATION', 'the topic is not linked, or has been promoted')
const undecided = (count: number, end: number) =>
  `the source may have deleted the outcome of ${count} open transactions, and only this copy has the records before offset ${end}`

export class LinkedPartition {
  readonly #store: PartitionApi
  readonly #storage: Pick<Storage, 'topicById'>
  readonly #clock: Clock
  #isBusy = false
  /** True once the log is known to have had a batch of the source. */
  #hasRecords = false
  #news = { leaderEpoch: -1, copiedMs: 0, sourceEnd: -1, problem: null as string | null }

  constructor(store: PartitionApi, storage: Pick<Storage, 'topicById'>, clock: Clock) {
    this.#store = store
    this.#storage = storage
    this.#clock = clock
  }

  /** What copiers have reported in this leader epoch. Until one does, the silence counts from the first call. */
  news() {
    const { leaderEpoch } = this.#store
    if (this.#news.leaderEpoch !== leaderEpoch)
      this.#news = { leaderEpoch, copiedMs: this.#clock.monotonicMs(), sourceEnd: -1, problem: null }
    return this.#news
  }

  status(): PartitionStatus {
    const { index: partition, highWatermark: end, lastStableOffset } = this.#store
    const { copiedMs, sourceEnd, problem } = this.news()
    const lag = sourceEnd < 0 ? -1 : Math.max(sourceEnd - end, 0)
    const silentMs = Math.round(this.#clock.monotonicMs() - copiedMs)
    const openProducers = lastStableOffset === end ? [] : this.#open().map(({ producerId }) => producerId)
    return { partition, end, lag, silentMs, problem, openProducers }
  }

  copy(request: CopyRequest, untilMs: number): Promise<CopyResult> {
    return this.#alone('linked', untilMs, async () => {
      const end = this.#store.highWatermark
      if (request.problem !== null) {
        this.news().problem = request.problem.slice(0, problemCharsMax)
        return { end }
      }
      if (request.expectedEnd >= 0) return this.#copy(request, untilMs)
      const last = await this.#lastHeader()
      return typeof last === 'string' ? failure('KAFKA_STORAGE_ERROR', last) : { end, lastHeader: last }
    })
  }

  /** Aborts the open transactions, and returns the end. A later leader returns the same offset. */
  finish(untilMs: number): Promise<FinishResult> {
    return this.#alone('promoting', untilMs, async () => {
      const { highWatermark: end, leaderEpoch } = this.#store
      const markers = this.#aborts(end)
      const refusal = await this.#append(markers, 'promoting', untilMs)
      return refusal ?? { offset: end + markers.length, leaderEpoch }
    })
  }

  /** The partition stays busy until `work` has ended, even if the response was sent at `untilMs`. */
  async #alone<T extends object>(state: LinkState, untilMs: number, work: () => Promise<T>): Promise<T | Failure> {
    const store = this.#store
    for (;;) {
      if (this.#state !== state) return notLinked
      if (!store.isReady) return notLeader
      // A new leader has no last stable offset until it knows the open transactions.
      if (!this.#isBusy && store.highWatermark === store.logEndOffset && store.lastStableOffset !== null) break
      if (this.#clock.monotonicMs() >= untilMs) return timedOut
      await sleep(this.#clock, pollMs)
    }
    this.#isBusy = true
    const working = work().finally(() => {
      this.#isBusy = false
    })
    return (await within(this.#clock, Math.max(untilMs - this.#clock.monotonicMs(), 0), working)) ?? timedOut
  }

  async #copy(request: CopyRequest, untilMs: number): Promise<CopyResult> {
    const { expectedEnd, sourceStart, sourceEnd } = request
    const store = this.#store
    const end = store.highWatermark
    if (expectedEnd !== end)
      return { ...failure('OUT_OF_ORDER_SEQUENCE_NUMBER', `the partition ends at offset ${end}`), end }
    const news = this.news()
    news.sourceEnd = sourceEnd
    const found = batchesOf(request, end)
    // Deleted offsets may have had the outcome of an open transaction. Its producer's next marker must not decide it.
    const resumed = (request.records && readBatchHeaderOfRope(request.records))?.baseOffset ?? sourceStart
    const deleted = found.batches.length === 0 ? 0 : Math.min(sourceStart, resumed) - end
    const open = deleted > 0 ? this.#aborts(end) : []
    const aborts = open.slice(0, deleted)
    const isTrimmed = aborts.length < open.length
    // Without an offset for each marker, the undecided records must go before anything follows them.
    if (isTrimmed && store.logStartOffset < end) {
      // Kafka Streams trims only what it has processed. Any other copy may be the last one of records that matter.
      if (!this.#storage.topicById(store.topicId)?.name.endsWith('-repartition'))
        return failure('INVALID_RECORD', undecided(open.length, end))
      if ((await store.deleteRecords(end)).logStartOffset < end) return timedOut
    }
    const rest = aborts.length === 0 ? found : batchesOf(request, end + aborts.length)
    const batches = [...aborts, ...rest.batches]
    const problem = rest.problem
    // Offsets before the first record ever copied are not part of the log.
    const startsLater = sourceStart >= end && sourceStart > store.logStartOffset && (await this.#isEmpty())
    const refusal = await this.#append(batches, 'linked', untilMs)
    if (refusal !== null) return refusal
    const start = Math.min(sourceStart, store.highWatermark) as Offset
    if (startsLater) await store.deleteRecords(start)
    if (problem !== null) return failure('INVALID_RECORD', problem)
    if (batches.length > 0 || end >= sourceEnd)
      Object.assign(news, { copiedMs: this.#clock.monotonicMs(), problem: null })
    const transactions = `${open.length} open ${open.length === 1 ? 'transaction' : 'transactions'}`
    const remark = `the copy has ${isTrimmed ? 'deleted its earlier records, because of' : 'aborted'} ${transactions}`
    return {
      end: batches.length === 0 ? end : endOf((batches.at(-1) as StoredBatch).header),
      remark: open.length > 0 ? remark : '',
    }
  }

  /** An abort marker for each open transaction, from offset `end` on. */
  #aborts(end: Offset): StoredBatch[] {
    return this.#open().map(({ producerId, producerEpoch, coordinatorEpoch }, i) => {
      const marker = { producerId, producerEpoch, coordinatorEpoch: Math.max(coordinatorEpoch, 0), isCommit: false }
      const { header, bytes } = markerBatch(marker, this.#clock.nowMs())
      const baseOffset = (end + i) as Offset
      stampBatch(bytes, baseOffset, this.#store.leaderEpoch)
      return { header: { ...header, baseOffset }, bytes }
    })
  }

  /** Returns null when all batches are committed. Otherwise some of the first may be. */
  async #append(batches: readonly StoredBatch[], state: LinkState, untilMs: number): Promise<Failure | null> {
    const isLarge = ({ header }: StoredBatch) => header.lastOffsetDelta >= largeOffsets
    for (let at = 0; at < batches.length; ) {
      const next = batches.slice(at, at + batchesAtOnce)
      const large = next.findIndex(isLarge)
      const some = large < 0 ? next : next.slice(0, Math.max(large, 1))
      if (large === 0 && !(await this.#makeSpace(some[0] as StoredBatch, untilMs))) return timedOut
      if (this.#state !== state) return notLinked
      if (this.#clock.monotonicMs() >= untilMs) return timedOut
      const appends = some.map(({ header, bytes }) => this.#store.append({ header, bytes, untilMs, isCopy: true }, -1))
      for (const outcome of await Promise.all(appends)) {
        if (outcome.error !== 'NONE') return failure(outcome.error, outcome.message)
      }
      at += some.length
    }
    return null
  }

  /** Rolls the segment if the batch would make it span too many offsets. Returns whether the batch fits. */
  async #makeSpace({ header }: StoredBatch, untilMs: number): Promise<boolean> {
    const fits = () => {
      const base = this.#store.segments(1)[0]?.base ?? 0
      return base === header.baseOffset || endOf(header) - base <= fillerOffsetsMax
    }
    if (fits()) return true
    const sealing = this.#store.seal().then(() => 'sealed')
    await within(this.#clock, Math.max(untilMs - this.#clock.monotonicMs(), 0), sealing)
    return fits()
  }

  async #isEmpty(): Promise<boolean> {
    if (this.#hasRecords) return false
    const last = await this.#lastHeader()
    this.#hasRecords = Buffer.isBuffer(last)
    return last === null
  }

  /** Null if the log has no batch of the source. A string says why the batch cannot be read now. */
  async #lastHeader(): Promise<Buffer | null | string> {
    let end = this.#store.highWatermark
    for (let left = fillersReadMax; left > 0; left--) {
      if (end <= this.#store.logStartOffset) return null
      const from = (end - 1) as Offset
      const read = await this.#store.read({ from, bytesMax: 1, minOne: true, isLookup: true, keepsEmpty: true })
      const bytes = read.records.length === 0 ? null : Buffer.from(peekRope(read.records, 0, batchHeaderBytes))
      read.release?.()
      if (bytes === null) return `offset ${from} of the copy cannot be read now (${read.error})`
      const header = readBatchHeader(bytes)
      if (!isFiller(header)) return bytes
      end = Math.min(header.baseOffset, from) as Offset
    }
    return 'the end of the copy has no records to compare with the source'
  }

  get #state(): LinkState | undefined {
    return this.#storage.topicById(this.#store.topicId)?.settings.link?.state
  }

  #open() {
    return this.#store.producers().filter(({ transactionStart }) => transactionStart >= 0)
  }
}

function batchesOf({ records, sourceStart, sourceEnd }: CopyRequest, end: number): Batches {
  if (records !== null && records.length > 0) return contiguousBatches(records, end)
  // Without a batch, only an empty source shows where its next batch will begin.
  return fillGap(end, sourceStart === sourceEnd ? sourceStart : end)
}
