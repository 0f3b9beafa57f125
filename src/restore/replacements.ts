/**
 * Finds the batches of a missing object in the objects that replaced it. Metadata from a backup names objects that a
 * merge, a repair or compaction has replaced since, and does not know the new ones.
 *
 * Such an object may reach past the backup, or be the result of an abandoned rewrite. So only its batches are used,
 * never its transactions or producers, and they count as the original ones only if they match the range's checksum.
 */
import { TidelogError } from '../base/errors.ts'
import type { Offset, SegmentId } from '../base/ids.ts'
import type { PartitionId, Segment, UploadedRange } from '../chain/segment.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { emptyBatchesOf } from '../log/compaction/empty-batches.ts'
import { endOf } from '../log/segments/scan.ts'
import { loadDirectory } from '../objects/directory.ts'
import { listFolder } from '../objects/inventory.ts'
import { type ClusterId, type ObjectName, parsePartitionKey, partitionFolder } from '../objects/keys.ts'
import { isLost, orNull } from '../objects/lost.ts'
import { PartitionObjectWriter } from '../objects/object-format.ts'
import { type TieredPart, tieredPart } from '../objects/object-part.ts'
import { piecesOf, readPiece } from '../objects/part-scans.ts'
import { readBatchHeader } from '../wire/record-batch.ts'

type Span = Pick<TieredPart, 'base' | 'end' | 'leaderEpoch'>

interface Candidate extends Span {
  readonly key: string
  /** Records per offset, which is below 1 after compaction. */
  readonly density: number
}

/** Objects that together have all offsets of a span, in order. */
type Cover = readonly Candidate[]

/** A search gives up after this many covers and dead ends. Each abandoned rewrite of the same offsets adds to them. */
const attemptsMax = 256
/** A read is attempted this many times, because a store may corrupt a response. */
const readsMax = 3
/** A placeholder name for an object that is built only to be examined. */
const unnamed = { nodeId: 0, incarnation: 0, number: 0 } as ObjectName

export interface RebuiltRange {
  readonly writer: PartitionObjectWriter
  readonly timesSettled: boolean
}

/** The objects in a partition's folder that `chain` does not name. They are listed once, on first use. */
export class Replacements {
  readonly #store: Pick<ObjectStore, 'get' | 'list'>
  readonly #clusterId: ClusterId
  readonly #partition: PartitionId
  readonly #chain: readonly Segment[]
  #candidates: Promise<readonly Candidate[]> | null = null

  constructor(
    store: Pick<ObjectStore, 'get' | 'list'>,
    clusterId: ClusterId,
    partition: PartitionId,
    chain: readonly Segment[],
  ) {
    this.#store = store
    this.#clusterId = clusterId
    this.#partition = partition
    this.#chain = chain
  }

  /** Returns an unfinished object with exactly the batches of a range of the chain, or null if the store lacks some. */
  async rebuild(range: UploadedRange, name = unnamed): Promise<RebuiltRange | null> {
    const at = this.#chain.findLastIndex(({ base }) => base <= range.base)
    const { leaderEpoch, createdAtMs } = this.#chain[at] as Segment
    const seenAtMs = this.#chain[at + 1]?.createdAtMs ?? createdAtMs
    const span = { base: range.base, end: range.end, leaderEpoch }
    // Without a segment id, a restore from the store uses the object only if the metadata names it.
    const about = { ...span, partition: this.#partition, id: 0 as SegmentId }
    const build = async (cover: Cover) => {
      const rebuilt = { writer: new PartitionObjectWriter(this.#clusterId, name, about), timesSettled: true }
      for await (const { batches, timesSettled } of this.batchesOf(span, cover)) {
        rebuilt.writer.add(batches, seenAtMs)
        rebuilt.timesSettled &&= timesSettled
        if (rebuilt.writer.bytes > range.length) return null
      }
      return rebuilt.writer.bytes === range.length && rebuilt.writer.crc === range.crc ? rebuilt : null
    }
    // A range that compaction had emptied needs no object.
    for (const cover of [[], ...(await this.coversOf(span))]) {
      const rebuilt = await orNull(build(cover))
      if (rebuilt !== null) return rebuilt
    }
    return null
  }

  /**
   * The ways to read a span, the least compacted first. No cluster generation reuses a leader epoch, so these objects
   * have no records but the span's own.
   */
  async coversOf({ base, end, leaderEpoch }: Span): Promise<Cover[]> {
    this.#candidates ??= this.#list()
    const all = (await this.#candidates).filter(one => one.leaderEpoch === leaderEpoch)
    const covers: Cover[] = []
    let attempts = 0
    const extend = (cover: Cover, from: Offset) => {
      if (from >= end) covers.push(cover)
      const next = from >= end ? [] : all.filter(one => one.base <= from && from < one.end)
      if (next.length === 0) attempts++
      for (const one of next) if (attempts < attemptsMax) extend([...cover, one], one.end)
    }
    extend([], base)
    return covers
  }

  /** Yields verified batches for exactly the span's offsets. An empty batch that reaches beyond them is shortened. */
  async *batchesOf(span: Span, cover: Cover): AsyncGenerator<{ batches: Buffer; timesSettled: boolean }> {
    let next = span.base
    const fill = (end: Offset) =>
      Array.from(emptyBatchesOf({ ...span, base: next, end }), batches => ({ batches, timesSettled: true }))
    for (const { key } of cover) {
      const part = tieredPart(key, await this.#partOf(key))
      for (const blocks of piecesOf(part.blocks.filter(({ offset, end }) => offset < span.end && end > next))) {
        const found = batchesWithin(await again(() => readPiece(this.#store, part, blocks)), next, span.end, key)
        if (found === null) continue
        yield* fill(found.base)
        yield { batches: found.batches, timesSettled: part.timesSettled }
        next = found.end
      }
    }
    yield* fill(span.end)
  }

  async #list(): Promise<Candidate[]> {
    const ranges = this.#chain.flatMap(({ archive }) => archive)
    const named = new Set(ranges.map(({ object }) => object))
    const found: Candidate[] = []
    for (const key of (await listFolder(this.#store, partitionFolder(this.#clusterId, this.#partition))).keys()) {
      const listed = parsePartitionKey(key)
      if (listed === null || named.has(listed.object) || listed.base >= (ranges.at(-1)?.end ?? 0)) continue
      const part = await orNull(this.#partOf(key))
      if (part === null || part.holes.length > 0) continue
      const { base, end, leaderEpoch, records } = part
      found.push({ key, base, end, leaderEpoch, density: records / (end - base) })
    }
    return found.sort((a, b) => b.density - a.density)
  }

  async #partOf(key: string) {
    const [part] = (await again(() => loadDirectory(this.#store, key))).parts
    if (part?.topicId === this.#partition.topicId && part.partition === this.#partition.index) return part
    throw new TidelogError('CORRUPT', `${key} belongs to another partition`)
  }
}

/** The batches that lie wholly in `[from, to)`, or null if there are none. */
function batchesWithin(bytes: Buffer, from: Offset, to: Offset, key: string) {
  let first = -1
  let last = 0
  let end = from
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    if (header.baseOffset >= from && endOf(header) <= to) {
      if (first < 0) first = at
      last = at + header.bytes
      end = endOf(header)
    } else if (header.baseOffset < to && endOf(header) > from && header.recordCount > 0)
      throw new TidelogError('CORRUPT', `a batch of ${key} crosses the boundary of a segment`)
    at += header.bytes
  }
  return first < 0
    ? null
    : { batches: bytes.subarray(first, last), base: readBatchHeader(bytes, first).baseOffset, end }
}

async function again<T>(read: () => Promise<T>): Promise<T> {
  for (let reads = 1; ; reads++) {
    try {
      return await read()
    } catch (error) {
      if (!isLost(error) || reads === readsMax) throw error
    }
  }
}
