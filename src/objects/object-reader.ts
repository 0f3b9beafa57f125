/**
 * Reads records from the object store: from the block cache, or with one GET for all adjacent missing blocks.
 * Everything that it returns is verified to be the acknowledged bytes.
 *
 * A slow store is not an error. A read that has waited long enough returns `late`, the GET continues, and a later read
 * finds the result. A read is also `late` if its fetch may start no further GET (`fetch-budget.ts`).
 */
import { TidelogError } from '../base/errors.ts'
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import { type Rope, ropeFrom, ropeOf } from '../base/rope.ts'
import type { PartitionId, Segment, UploadedRange } from '../chain/segment.ts'
import type { Clock } from '../io/clock.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { noneKnown, type SegmentTransactions } from '../log/producers/transactions.ts'
import { endOf } from '../log/segments/scan.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  readBatchBytes,
  readBatchEnd,
  readBatchHeader,
} from '../wire/record-batch.ts'
import { BlockCache, type HeldBlock } from './block-cache.ts'
import { BlockLoader, type NoBlock, slowMsMax } from './block-loader.ts'
import { directoryName, ObjectDirectoryCache, type RangeInStore } from './directory-cache.ts'
import type { FetchBudget } from './fetch-budget.ts'
import { type ClusterId, parsePartitionRef, partitionObjectKey } from './keys.ts'
import { blockBytesMax, type ObjectPart } from './object-format.ts'
import { blockAt, blockName, needsScan, type PlacedBlock, type TieredPart } from './object-part.ts'
import { ObjectTransactionScanner } from './part-scans.ts'
import { ObjectReadAheadPolicy, type Reader } from './read-ahead.ts'
import { RecentStoreProblems } from './recent-problems.ts'
import { RetryingStoreGets } from './store-gets.ts'

/**
 * Returns the current metadata of the segment that contains an offset, or null if that segment should not be read from
 * the store.
 */
export type TieredSegments = (offset: Offset) => Pick<Segment, 'archive'> | null

export interface ObjectReadRequest {
  readonly from: Offset
  readonly bytesMax: number
  /** Return the first batch however large it is. */
  readonly minOne: boolean
  readonly waitMs: number
  /** Absent if the read is not part of a fetch. It is then never postponed. */
  readonly budget?: FetchBudget | undefined
}

export type ObjectRead =
  /** Whole batches; the first may begin below `from`. `release` must be called once. */
  { readonly kind: 'records'; readonly records: Rope; readonly release: () => void } | ObjectReadMiss

export type ObjectReadMiss =
  /** The records have not arrived yet. A later read may find them. */
  | { readonly kind: 'late' }
  /** The store has not responded for a long time, or the object has a format that this version cannot read. */
  | { readonly kind: 'unavailable' }
  /** The records up to `end` are lost. */
  | { readonly kind: 'damaged'; readonly end: Offset }

export interface ObjectCorruption {
  readonly partition: PartitionId
  readonly from: Offset
  readonly to: Offset
  readonly sentence: string
}

export interface ObjectReaderOptions {
  readonly store: Pick<ObjectStore, 'get'>
  readonly clock: Clock
  readonly clusterId: ClusterId
  /** The memory budget, `tidelog.block.cache.bytes`. An eighth of it caches object directories, and the rest blocks. */
  readonly cacheBytes: number
  /** The rate limit for reads from the store. Absent for no limit. */
  readonly bytesPerSecondMax?: () => number
  readonly onDamage: (damage: ObjectCorruption) => void
  /** Brings the metadata up to date, and resolves to whether that has succeeded. */
  readonly confirmMetadata: () => Promise<boolean>
  /** Overwrites released memory, to expose a use after release. */
  readonly wipesMemory?: boolean
}

/** A batch from a scan of a segment. `bytes` is null if it is corrupt. */
export interface TieredBatch {
  readonly header: BatchHeader
  readonly bytes: Rope | null
  /** Whether its header is known to state the real maximum timestamp of its records. */
  readonly isStated: boolean
}

/** How often the metadata is consulted for a missing object, which may have been replaced meanwhile. */
const checksMax = 3
const late: ObjectReadMiss = { kind: 'late' }
const unavailable: ObjectReadMiss = { kind: 'unavailable' }

/** A reader's current position. */
interface Place {
  readonly id: PartitionId
  readonly segments: TieredSegments
  readonly part: TieredPart
  /** The index of the current block in `part.blocks`. */
  readonly at: number
  readonly reader: Reader
  readonly budget?: FetchBudget | undefined
}

export class ObjectReader {
  readonly cache: BlockCache
  readonly gets: RetryingStoreGets
  readonly counts = { hits: 0, misses: 0 }
  readonly #options: ObjectReaderOptions
  readonly #directories: ObjectDirectoryCache
  readonly #loads: BlockLoader
  readonly #ahead: ObjectReadAheadPolicy
  readonly #scans: ObjectTransactionScanner
  /** Objects that were recently found missing. */
  readonly #missing: RecentStoreProblems<'missing'>

  constructor(options: ObjectReaderOptions) {
    const { store, clock, cacheBytes, onDamage, wipesMemory = false } = options
    this.#options = options
    const blockBytes = Math.floor((cacheBytes * 7) / 8)
    this.cache = new BlockCache(clock, blockBytes, wipesMemory)
    this.gets = new RetryingStoreGets(store, clock, options.bytesPerSecondMax)
    this.#directories = new ObjectDirectoryCache({
      bytesMax: cacheBytes - blockBytes,
      gets: this.gets,
      clock,
      onUnusable: ({ partition, range }, sentence) =>
        onDamage({ partition, from: range.base, to: range.end, sentence }),
      onBlocks: (part, bytes) => this.#loads.offer(part, bytes),
    })
    this.#loads = new BlockLoader({
      cache: this.cache,
      gets: this.gets,
      clock,
      onDamage: ({ partition, key }, { offset: from, end: to, position }) =>
        onDamage({ partition, from, to, sentence: `the object ${key} is corrupt at byte ${position}` }),
    })
    this.#ahead = new ObjectReadAheadPolicy(clock, blockBytes)
    this.#scans = new ObjectTransactionScanner(this.gets, clock)
    this.#missing = new RecentStoreProblems(clock)
  }

  /** The memory used by cached blocks and directories. */
  get bytes(): number {
    return this.cache.bytes + this.#directories.bytes
  }

  /** Caches the directory of an object that the uploader has just read back. */
  noteObject(key: string, parts: readonly ObjectPart[]): void {
    this.#directories.note(key, parts)
  }

  close(): void {
    this.gets.close()
  }

  async read(id: PartitionId, segments: TieredSegments, request: ObjectReadRequest): Promise<ObjectRead> {
    const { clock } = this.#options
    const untilMs = clock.monotonicMs() + request.waitMs
    const { budget } = request
    const part = await this.#partAt(id, segments, request.from, untilMs, budget)
    if ('kind' in part) return part
    const at = blockAt(part, request.from)
    const block = part.blocks[at]
    if (block === undefined || block.offset > request.from) return { kind: 'damaged', end: block?.offset ?? part.end }
    const reader = this.#ahead.at(id, request.from) ?? this.#ahead.begin()
    const first = await this.#blockAt({ id, segments, part, at, reader, budget }, untilMs)
    if ('kind' in first) return first
    const { records, release, end } = this.#collect(part, at, first, request)
    if (end > request.from) this.#ahead.moved(id, reader, request.from, end)
    return { kind: 'records', records, release }
  }

  /**
   * Yields the batches from `from` on, in order, up to `to` or the end of the uploaded log. Skips blocks that have no
   * timestamp of `sinceMs` or later. Rejects with OVERLOADED if the store does not deliver in time.
   */
  async *batches(
    id: PartitionId,
    segments: TieredSegments,
    wanted: { readonly from: Offset; readonly to: Offset; readonly sinceMs: number; readonly waitMs: number },
  ): AsyncGenerator<TieredBatch> {
    const untilMs = () => this.#options.clock.monotonicMs() + wanted.waitMs
    const reader = this.#ahead.begin()
    for (let from = wanted.from; from < wanted.to; ) {
      const part = await this.#partAt(id, segments, from, untilMs())
      if ('kind' in part) {
        if (part.kind !== 'damaged') throw new TidelogError('OVERLOADED', 'the read from the object store timed out')
        yield lostBatch(from, part.end)
        from = part.end
        continue
      }
      for (let at = blockAt(part, from); at < part.blocks.length; at++) {
        const block = part.blocks[at] as PlacedBlock
        if (block.offset >= wanted.to) return
        if (part.timesSettled && block.maxTimestamp < wanted.sinceMs) continue
        const held = await this.#blockAt({ id, segments, part, at, reader }, untilMs())
        if ('kind' in held) {
          if (held.kind !== 'damaged') throw new TidelogError('OVERLOADED', 'the read from the object store timed out')
          yield lostBatch(block.offset, block.end, block.maxTimestamp, part.leaderEpoch)
          continue
        }
        try {
          yield* batchesIn(held.bytes, from, part.timesSettled)
        } finally {
          held.release()
        }
      }
      from = part.end
    }
  }

  /**
   * Returns the transactions that overlap the uploaded range containing `offset`, and that range's `end`. `known` is
   * null if the object is corrupt; a replica must then supply the transactions. Rejects with OVERLOADED if the store
   * does not respond in time.
   */
  async transactionsAt(
    id: PartitionId,
    segments: TieredSegments,
    offset: Offset,
    waitMs: number,
  ): Promise<{ readonly known: SegmentTransactions | null; readonly end: Offset }> {
    const { clock } = this.#options
    const untilMs = clock.monotonicMs() + waitMs
    const part = await this.#partAt(id, segments, offset, untilMs)
    if ('kind' in part) {
      if (part.kind === 'damaged') return { known: null, end: part.end }
      throw new TidelogError('OVERLOADED', 'the read from the object store timed out')
    }
    const { end } = part
    const archive = segments(offset)?.archive ?? []
    if (!needsScan(part, archive.at(-1)?.end === end)) return { known: part.transactions, end }
    // The object's empty transaction lists are correct if the same process uploaded the segment's last object and had
    // the producer state.
    const last = archive.at(-1)
    if (
      last !== undefined &&
      isSameUploader(
        last,
        archive.find(({ base }) => base === part.base),
      )
    ) {
      const lastPart = await this.#partAt(id, segments, last.base, untilMs)
      if (!('kind' in lastPart) && lastPart.knowsProducers) return { known: noneKnown, end }
    }
    const known = await this.#scans.transactionsOf(part, Math.max(untilMs - clock.monotonicMs(), 0))
    if (known !== 'missing') return { known, end }
    this.#forget(part)
    throw new TidelogError('OVERLOADED', 'the object may have been replaced')
  }

  /**
   * Finds the directory entry of the uploaded range that contains an offset. If its object is missing, the metadata is
   * consulted again, because the object may have been replaced.
   */
  async #partAt(
    id: PartitionId,
    segments: TieredSegments,
    from: Offset,
    untilMs: number,
    budget?: FetchBudget,
  ): Promise<TieredPart | ObjectReadMiss> {
    const currentRange = () => segments(from)?.archive.find(({ base, end }) => base <= from && from < end)
    let lost: RangeInStore | null = null
    for (let check = 1; check <= checksMax; check++) {
      const range = currentRange()
      if (range === undefined) return late
      const { clusterId, clock } = this.#options
      const key = partitionObjectKey({ clusterId, partition: id, base: range.base, object: range.object })
      if (this.#missing.get(key) !== undefined) return { kind: 'damaged', end: range.end }
      lost = { key, partition: id, range }
      if (!this.#directories.isSettled(lost) && !this.#takeGet(budget, 'directory', blockBytesMax))
        return this.#miss('late', range.end)
      const finding = this.#directories.find(lost, untilMs - clock.monotonicMs())
      const part = finding instanceof Promise ? await finding : finding
      if (typeof part !== 'string') return part
      if (part !== 'missing') return this.#miss(part, range.end)
    }
    const { key, range } = lost as RangeInStore
    // While this node was paused or cut off, the cluster may have replaced the object and deleted it.
    if (!(await this.#options.confirmMetadata()) || currentRange()?.object !== range.object) return late
    this.#missing.note(key, 'missing')
    const sentence = `the object ${key} is missing`
    this.#options.onDamage({ partition: id, from: range.base, to: range.end, sentence })
    return { kind: 'damaged', end: range.end }
  }

  async #blockAt(place: Place, untilMs: number): Promise<HeldBlock | ObjectReadMiss> {
    const { part, at } = place
    const block = part.blocks[at] as PlacedBlock
    if (this.#loads.isSettled(part, block)) this.counts.hits++
    else if (this.#takeGet(place.budget, 'block', block.length)) this.counts.misses++
    else return this.#miss('late', block.end)
    this.#askAhead(place)
    const taking = this.#loads.take(part, block, untilMs - this.#options.clock.monotonicMs())
    const taken = taking instanceof Promise ? await taking : taking
    if (typeof taken !== 'string') return taken
    if (taken !== 'missing') return this.#miss(taken, block.end)
    this.#forget(part)
    return late
  }

  /** For an object that has gone since its directory was cached: `#partAt` decides at the next read whether it is lost. */
  #forget(part: TieredPart): void {
    this.#directories.forget(directoryName(part.key, part.blocks[0]?.position))
  }

  /** Whether a read may start a GET that leads to a block of `bytes`. */
  #takeGet(budget: FetchBudget | undefined, of: 'directory' | 'block', bytes: number): boolean {
    const hasSpace = budget?.isShared !== true || bytes <= this.cache.spareWantedBytes
    return budget?.takeGet(of, hasSpace, this.#options.clock.monotonicMs()) ?? true
  }

  #miss(why: Exclude<NoBlock, 'missing'>, end: Offset): ObjectReadMiss {
    if (why === 'damaged') return { kind: 'damaged', end }
    return why === 'unreadable' || this.gets.awayMs >= slowMsMax ? unavailable : late
  }

  /** Starts a GET for the current block if it is missing, or the next read-ahead if that is due. */
  #askAhead(place: Place): void {
    const { part, at, reader } = place
    const { blocks } = part
    let next = at
    let aheadBytes = 0
    for (; next < blocks.length; next++) {
      const block = blocks[next] as PlacedBlock
      if (!this.#loads.isSettled(part, block)) break
      aheadBytes += block.length
    }
    const isNeeded = next === at
    const windowBytes = this.#ahead.windowOf(reader)
    if (!isNeeded && (!this.#ahead.isDue(reader, aheadBytes) || this.gets.isBusy)) return
    const isShared = place.budget?.isShared === true
    const spareBytes = isShared ? this.cache.spareWantedBytes : this.cache.spareBytes
    if (!isNeeded && isShared && spareBytes < blockBytesMax) return
    if (next === blocks.length) {
      void this.#readOn(place)
      return
    }
    const run: PlacedBlock[] = []
    let bytes = 0
    const bytesMax = Math.min(windowBytes, spareBytes)
    for (; next < blocks.length; next++) {
      const block = blocks[next] as PlacedBlock
      const isFirst = isNeeded && run.length === 0
      if (!isFirst && (bytes >= bytesMax || this.#loads.isSettled(part, block))) break
      run.push(block)
      bytes += block.length
    }
    if (run.length === 0) return
    this.#loads.begin(part, run, isShared, () => {
      reader.windowBytes = 0
    })
    this.#ahead.grow(reader)
  }

  /** Near the end of an object, prefetches the next object's directory and first blocks. */
  async #readOn({ id, segments, part: { end }, reader, budget }: Place): Promise<void> {
    if (reader.isReadingOn || reader.windowBytes === 0) return
    reader.isReadingOn = true
    const part = await this.#partAt(id, segments, end, this.#options.clock.monotonicMs() + slowMsMax)
    reader.isReadingOn = false
    if (!('kind' in part) && part.blocks.length > 0) this.#askAhead({ id, segments, part, at: 0, reader, budget })
  }

  /** Collects batches from the first block, and from the following blocks that are already cached. */
  #collect(part: TieredPart, at: number, first: HeldBlock, { from, bytesMax, minOne, budget }: ObjectReadRequest) {
    const chunks: Buffer[] = []
    const held: HeldBlock[] = []
    let bytes = 0
    let end = from
    for (let next = at, block: HeldBlock | null = first; block !== null; ) {
      const cut = cutBatches(block.bytes, end, bytesMax - bytes, minOne && bytes === 0)
      if (cut.isToEnd || budget?.isShared === true)
        this.cache.setWanted(blockName(part, part.blocks[next] as PlacedBlock), !cut.isToEnd)
      if (cut.bytes.length === 0) {
        block.release()
        break
      }
      held.push(block)
      chunks.push(cut.bytes)
      bytes += cut.bytes.length
      end = cut.end
      const following: PlacedBlock | undefined = part.blocks[++next]
      const goesOn: boolean = cut.isToEnd && bytes < bytesMax && following?.offset === end
      block = goesOn && following !== undefined ? this.cache.hold(blockName(part, following)) : null
    }
    const release = () => {
      for (const block of held) block.release()
    }
    return { records: ropeFrom(chunks), release, end }
  }
}

function isSameUploader(one: UploadedRange, other: UploadedRange | undefined): boolean {
  const a = parsePartitionRef(one.object)
  const b = parsePartitionRef(other?.object ?? '')
  return a !== null && b !== null && a.nodeId === b.nodeId && a.incarnation === b.incarnation
}

/** Returns whole batches of a block, starting with the one that contains `from`. */
function cutBatches(block: Buffer, from: Offset, bytesMax: number, minOne: boolean) {
  let start = 0
  while (readBatchEnd(block, start) <= from) start += readBatchBytes(block, start)
  let to = start
  let end = from
  while (to < block.length) {
    const next = to + readBatchBytes(block, to)
    if (next - start > bytesMax && !(minOne && to === start)) break
    end = readBatchEnd(block, to)
    to = next
  }
  return { bytes: block.subarray(start, to), end, isToEnd: to === block.length }
}

function* batchesIn(block: Buffer, from: Offset, isStated: boolean): Generator<TieredBatch> {
  for (let at = 0; at + batchHeaderBytes <= block.length; ) {
    const header = readBatchHeader(block, at)
    if (endOf(header) > from) yield { header, bytes: ropeOf(block.subarray(at, at + header.bytes)), isStated }
    at += header.bytes
  }
}

/** A placeholder batch that stands for a whole range of lost offsets. */
function lostBatch(base: Offset, end: Offset, maxTimestamp = -1, leaderEpoch = -1 as LeaderEpoch): TieredBatch {
  const none = { producerId: -1, producerEpoch: -1, baseSequence: -1 }
  const about = { baseOffset: base, lastOffsetDelta: end - base - 1, leaderEpoch, maxTimestamp, ...none }
  const header = { ...about, bytes: 0, magic: 2, crc: 0, attributes: 0, baseTimestamp: maxTimestamp, recordCount: 0 }
  return { header, bytes: null, isStated: false }
}
