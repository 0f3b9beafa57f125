/**
 * Reads what lies in the store: block cache, then one get for all missing neighbours. What comes out was checked, and is what was
 * acknowledged.
 *
 * A slow store is not an error: whoever has waited long enough is told that it is late, the get goes on, and who asks again finds it.
 */
import { TidelogError } from '../base/errors.ts'
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import { type Rope, ropeFrom, ropeOf } from '../base/rope.ts'
import type { ArchivedRange, PartitionId, Segment } from '../chain/segment.ts'
import type { Clock } from '../io/clock.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { endOf } from '../log/read.ts'
import { noneKnown, type SegmentTransactions } from '../log/transactions.ts'
import { type BatchHeader, batchHeaderBytes, readBatchHeader } from '../wire/record-batch.ts'
import { BlockCache, type HeldBlock } from './block-cache.ts'
import { BlockLoads, type NoBlock, slowMsMax } from './block-loads.ts'
import { DirectoryCache, directoryName, type RangeInStore } from './directory-cache.ts'
import { type ClusterId, parsePartitionRef, partitionObjectKey } from './keys.ts'
import type { ObjectPart } from './object-format.ts'
import { type ArchivedPart, blockAt, blockName, needsScan, type PlacedBlock } from './object-part.ts'
import { PartScans } from './part-scans.ts'
import { ReadAhead, type Reader } from './read-ahead.ts'
import { RecentFindings } from './recent-findings.ts'
import { StoreGets } from './store-gets.ts'

/** The record of the segment that holds an offset, as it is now; null where it is not to be read from the store. */
export type ArchivedSegments = (offset: Offset) => Pick<Segment, 'archive'> | null

export interface ArchiveRequest {
  readonly from: Offset
  readonly bytesMax: number
  /** The first batch comes however large it is. */
  readonly minOne: boolean
  readonly waitMs: number
}

export type ArchiveRead =
  /** Whole batches; the first may begin below `from`. Released once. */
  { readonly kind: 'records'; readonly records: Rope; readonly release: () => void } | ArchiveMiss

export type ArchiveMiss =
  /** Not yet: asked again, it may be there. */
  | { readonly kind: 'late' }
  /** The store has not answered anything for long, or has something that this program cannot read. */
  | { readonly kind: 'unavailable' }
  /** What should be there is lost, up to `end`. */
  | { readonly kind: 'damaged'; readonly end: Offset }

export interface ArchiveDamage {
  readonly partition: PartitionId
  readonly from: Offset
  readonly to: Offset
  readonly sentence: string
}

export interface ArchiveReaderOptions {
  readonly store: Pick<ObjectStore, 'get'>
  readonly clock: Clock
  readonly clusterId: ClusterId
  /** `tidelog.block.cache.bytes`; directories have an eighth of it. */
  readonly cacheBytes: number
  /** Of what is asked of the store; left out for no limit. */
  readonly bytesPerSecondMax?: () => number
  readonly onDamage: (damage: ArchiveDamage) => void
  /** Overwrites memory that nobody should look at any more. */
  readonly wipesMemory?: boolean
}

/** A batch out of a look through a segment; without bytes where it is damaged. */
export interface ArchivedBatch {
  readonly header: BatchHeader
  readonly bytes: Rope | null
  /** Whether its header states the highest timestamp as its records have it. */
  readonly isStated: boolean
}

/** A missing object may have been replaced meanwhile: so often the metadata is asked. */
const looksMax = 3
const late: ArchiveMiss = { kind: 'late' }
const unavailable: ArchiveMiss = { kind: 'unavailable' }

/** Where a reader is. */
interface Place {
  readonly id: PartitionId
  readonly segments: ArchivedSegments
  readonly part: ArchivedPart
  /** Of the block, among the part's. */
  readonly at: number
  readonly reader: Reader
}

export class ArchiveReader {
  readonly cache: BlockCache
  readonly gets: StoreGets
  readonly counts = { hits: 0, misses: 0 }
  readonly #options: ArchiveReaderOptions
  readonly #directories: DirectoryCache
  readonly #loads: BlockLoads
  readonly #ahead: ReadAhead
  readonly #scans: PartScans
  /** Objects that were looked for in vain. */
  readonly #missing: RecentFindings<'missing'>

  constructor(options: ArchiveReaderOptions) {
    const { store, clock, cacheBytes, onDamage, wipesMemory = false } = options
    this.#options = options
    const blockBytes = Math.floor((cacheBytes * 7) / 8)
    this.cache = new BlockCache(blockBytes, wipesMemory)
    this.gets = new StoreGets(store, clock, options.bytesPerSecondMax)
    this.#directories = new DirectoryCache({
      bytesMax: cacheBytes - blockBytes,
      gets: this.gets,
      clock,
      onUnusable: ({ partition, range }, sentence) =>
        onDamage({ partition, from: range.base, to: range.end, sentence }),
    })
    this.#loads = new BlockLoads({
      cache: this.cache,
      gets: this.gets,
      clock,
      onDamage: ({ partition, key }, { offset: from, end: to, position }) =>
        onDamage({ partition, from, to, sentence: `the object ${key} is corrupt at byte ${position}` }),
    })
    this.#ahead = new ReadAhead(clock, blockBytes)
    this.#scans = new PartScans(this.gets, clock)
    this.#missing = new RecentFindings(clock)
  }

  /** Of blocks and directories. */
  get bytes(): number {
    return this.cache.bytes + this.#directories.bytes
  }

  /** What an uploader has read back. */
  noteObject(key: string, parts: readonly ObjectPart[]): void {
    this.#directories.note(key, parts)
  }

  close(): void {
    this.gets.close()
  }

  async read(id: PartitionId, segments: ArchivedSegments, request: ArchiveRequest): Promise<ArchiveRead> {
    const { clock } = this.#options
    const untilMs = clock.monotonicMs() + request.waitMs
    const part = await this.#partAt(id, segments, request.from, untilMs)
    if ('kind' in part) return part
    const at = blockAt(part, request.from)
    const block = part.blocks[at]
    if (block === undefined || block.offset > request.from) return { kind: 'damaged', end: block?.offset ?? part.end }
    const reader = this.#ahead.at(id, request.from) ?? this.#ahead.begin()
    const first = await this.#blockAt({ id, segments, part, at, reader }, untilMs)
    if ('kind' in first) return first
    const { records, release, end } = this.#collect(part, at, first, request)
    if (end > request.from) this.#ahead.moved(id, reader, request.from, end)
    return { kind: 'records', records, release }
  }

  /**
   * In order, the batches from `from` on, up to where the store's part of the log ends or `to`; none out of blocks whose headers state no
   * time as late as `sinceMs`. Rejects with OVERLOADED where the store does not give them in time.
   */
  async *batches(
    id: PartitionId,
    segments: ArchivedSegments,
    wanted: { readonly from: Offset; readonly to: Offset; readonly sinceMs: number; readonly waitMs: number },
  ): AsyncGenerator<ArchivedBatch> {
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
   * Transactions that overlap with the stretch around an offset, up to `end`; null where that is damaged: whoever else has the records has
   * to say it. Rejects with OVERLOADED where the store does not say it in time.
   */
  async transactionsAt(
    id: PartitionId,
    segments: ArchivedSegments,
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
    // Its empty lists are true if the same process uploaded the segment's last part and knew the producers.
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
    return { known: await this.#scans.transactionsOf(part, Math.max(untilMs - clock.monotonicMs(), 0)), end }
  }

  /** What the store has at an offset. A missing object may have been replaced meanwhile, and then the record names another. */
  async #partAt(
    id: PartitionId,
    segments: ArchivedSegments,
    from: Offset,
    untilMs: number,
  ): Promise<ArchivedPart | ArchiveMiss> {
    let lost: RangeInStore | null = null
    for (let look = 1; look <= looksMax; look++) {
      const range = segments(from)?.archive.find(({ base, end }) => base <= from && from < end)
      if (range === undefined) return late
      const { clusterId, clock } = this.#options
      const key = partitionObjectKey({ clusterId, partition: id, base: range.base, object: range.object })
      if (this.#missing.get(key) !== undefined) return { kind: 'damaged', end: range.end }
      lost = { key, partition: id, range }
      const finding = this.#directories.find(lost, untilMs - clock.monotonicMs())
      const part = finding instanceof Promise ? await finding : finding
      if (typeof part !== 'string') return part
      if (part !== 'missing') return this.#miss(part, range.end)
    }
    const { key, range } = lost as RangeInStore
    this.#missing.note(key, 'missing')
    const sentence = `the object ${key} is missing`
    this.#options.onDamage({ partition: id, from: range.base, to: range.end, sentence })
    return { kind: 'damaged', end: range.end }
  }

  async #blockAt(place: Place, untilMs: number): Promise<HeldBlock | ArchiveMiss> {
    const { part, at } = place
    const block = part.blocks[at] as PlacedBlock
    if (this.#loads.isSettled(part, block)) this.counts.hits++
    else this.counts.misses++
    this.#askAhead(place)
    const taking = this.#loads.take(part, block, untilMs - this.#options.clock.monotonicMs())
    const taken = taking instanceof Promise ? await taking : taking
    if (typeof taken !== 'string') return taken
    // Its directory is at hand, and so it was there: whoever asks again looks for that anew.
    if (taken === 'missing') this.#directories.forget(directoryName(part.key, part.blocks[0]?.position))
    return taken === 'missing' ? late : this.#miss(taken, block.end)
  }

  #miss(why: Exclude<NoBlock, 'missing'>, end: Offset): ArchiveMiss {
    if (why === 'damaged') return { kind: 'damaged', end }
    return why === 'unreadable' || this.gets.awayMs >= slowMsMax ? unavailable : late
  }

  /** Begins the get of the block at hand where it is missing, and the next one in time. */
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
    if (next === blocks.length) {
      void this.#lookOn(place)
      return
    }
    const run: PlacedBlock[] = []
    let bytes = 0
    const bytesMax = Math.min(windowBytes, this.cache.spareBytes)
    for (; next < blocks.length; next++) {
      const block = blocks[next] as PlacedBlock
      const isFirst = isNeeded && run.length === 0
      if (!isFirst && (bytes >= bytesMax || this.#loads.isSettled(part, block))) break
      run.push(block)
      bytes += block.length
    }
    if (run.length === 0) return
    this.#loads.begin(part, run, () => {
      reader.windowBytes = 0
    })
    this.#ahead.grow(reader)
  }

  /** The object is read to its end soon: the next one's directory and first blocks. */
  async #lookOn({ id, segments, part: { end }, reader }: Place): Promise<void> {
    if (reader.isLookingOn || reader.windowBytes === 0) return
    reader.isLookingOn = true
    const part = await this.#partAt(id, segments, end, this.#options.clock.monotonicMs() + slowMsMax)
    reader.isLookingOn = false
    if (!('kind' in part) && part.blocks.length > 0) this.#askAhead({ id, segments, part, at: 0, reader })
  }

  /** Out of the first block, and out of those behind it that are at hand. */
  #collect(part: ArchivedPart, at: number, first: HeldBlock, { from, bytesMax, minOne }: ArchiveRequest) {
    const chunks: Buffer[] = []
    const held: HeldBlock[] = []
    let bytes = 0
    let end = from
    for (let next = at, block: HeldBlock | null = first; block !== null; ) {
      const cut = cutBatches(block.bytes, end, bytesMax - bytes, minOne && bytes === 0)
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

function isSameUploader(one: ArchivedRange, other: ArchivedRange | undefined): boolean {
  const [a, b] = [parsePartitionRef(one.object), parsePartitionRef(other?.object ?? '')]
  return a !== null && b !== null && a.nodeId === b.nodeId && a.incarnation === b.incarnation
}

/** Whole batches from the one that holds `from` on. */
function cutBatches(block: Buffer, from: Offset, bytesMax: number, minOne: boolean) {
  let start = 0
  let header = readBatchHeader(block)
  while (endOf(header) <= from) {
    start += header.bytes
    header = readBatchHeader(block, start)
  }
  let to = start
  let end = from
  while (to < block.length) {
    header = readBatchHeader(block, to)
    if (to + header.bytes - start > bytesMax && !(minOne && to === start)) break
    to += header.bytes
    end = endOf(header)
  }
  return { bytes: block.subarray(start, to), end, isToEnd: to === block.length }
}

function* batchesIn(block: Buffer, from: Offset, isStated: boolean): Generator<ArchivedBatch> {
  for (let at = 0; at + batchHeaderBytes <= block.length; ) {
    const header = readBatchHeader(block, at)
    if (endOf(header) > from) yield { header, bytes: ropeOf(block.subarray(at, at + header.bytes)), isStated }
    at += header.bytes
  }
}

/** Stands for all that is lost in a stretch. */
function lostBatch(base: Offset, end: Offset, maxTimestamp = -1, leaderEpoch = -1 as LeaderEpoch): ArchivedBatch {
  const nobody = { producerId: -1, producerEpoch: -1, baseSequence: -1 }
  const about = { baseOffset: base, lastOffsetDelta: end - base - 1, leaderEpoch, maxTimestamp, ...nobody }
  const header = { ...about, bytes: 0, magic: 2, crc: 0, attributes: 0, baseTimestamp: maxTimestamp, recordCount: 0 }
  return { header, bytes: null, isStated: false }
}
