/**
 * Reads whole segments of one partition from the object store, for a rewrite. It bypasses the block cache, which is
 * reserved for consumers.
 */

import { BoundedMap } from '../../base/bounded-map.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { sliceRope } from '../../base/rope.ts'
import {
  isDiskless,
  isUploaded,
  type PartitionId,
  type Segment,
  type UploadedRange,
  uploadedBytes,
} from '../../chain/segment.ts'
import type { ObjectRange, ObjectStore } from '../../io/object-store.ts'
import { SegmentDeleted } from '../../log/compaction/round.ts'
import type { ProducerState } from '../../log/producers/producers.ts'
import type { AbortedRange, SegmentTransactions } from '../../log/producers/transactions.ts'
import { isOfObject, loadParts } from '../../objects/directory.ts'
import { partitionObjectKey } from '../../objects/keys.ts'
import type { ObjectPart } from '../../objects/object-format.ts'
import { tieredPart, transactionsOf } from '../../objects/object-part.ts'
import { completePart, endTimesOf, piecesOf, readPiece } from '../../objects/part-scans.ts'
import { producersAtEnd } from '../../objects/producers-at-end.ts'
import { confirmMetadata, type TieringDeps } from '../tiering/deps.ts'

type GetResult = Awaited<ReturnType<ObjectStore['get']>>

/**
 * The number of objects whose directory (index of contents) is cached. After a journal takeover, one segment can be
 * spread over about 65 object ranges.
 */
const directoriesMax = 128
/** A read is attempted this many times, because a store may corrupt a response. */
const readsMax = 3

export class UploadedSegmentReader {
  readonly #deps: Pick<TieringDeps, 'clusterId' | 'node'>
  readonly #store: Pick<ObjectStore, 'get'>
  readonly #id: PartitionId
  readonly #directories = new BoundedMap<string, ObjectPart>(directoriesMax)
  readonly #unsettled = new Set<SegmentId>()
  /**
   * The tail of the object whose directory was fetched last. For a small object that is the whole object, which saves a
   * request.
   */
  #tail: (GetResult & { readonly key: string }) | null = null

  constructor(deps: Pick<TieringDeps, 'clusterId' | 'node'>, store: Pick<ObjectStore, 'get'>, id: PartitionId) {
    this.#deps = deps
    this.#store = store
    this.#id = id
  }

  /**
   * Yields the segment's verified batches in order. Rejects with CORRUPT if any are lost, and with `SegmentDeleted` if the
   * segment no longer exists.
   */
  async *batchesOf(id: SegmentId): AsyncGenerator<Buffer> {
    const segment = this.#segment(id)
    if (uploadedBytes(segment) !== segment.bytes) throw lacking(segment)
    for (const range of segment.archive) {
      const part = tieredPart(this.#keyOf(range), await this.#again(range, () => this.#partOf(range)))
      if (part.hasHoles) throw lacking(segment)
      if (!part.timesSettled) this.#unsettled.add(id)
      for (const blocks of piecesOf(part.blocks)) {
        yield await this.#again(range, () => readPiece({ get: (key, piece) => this.#get(key, piece) }, part, blocks))
      }
    }
  }

  /** Whether all batches of these already read segments state their true maximum timestamps. */
  areTimesSettled(ids: readonly SegmentId[]): boolean {
    return !ids.some(id => this.#unsettled.has(id))
  }

  /**
   * The transactions of adjacent segments as their uploads state them, with first offsets that may lie before the
   * segments. Null if an upload knew only its own batches.
   */
  async statedTransactions(ids: readonly SegmentId[]): Promise<SegmentTransactions | null> {
    const byMarker = new Map<Offset, AbortedRange>()
    let open: SegmentTransactions['open'] = []
    for (const range of ids.flatMap(id => this.#segment(id).archive)) {
      const stated = transactionsOf(await this.#again(range, () => this.#partOf(range)))
      if (stated.ended !== undefined) return null
      for (const one of stated.aborted) byMarker.set(one.lastOffset, one)
      open = stated.open
    }
    return { aborted: [...byMarker.values()].sort((a, b) => a.lastOffset - b.lastOffset), open }
  }

  /**
   * The complete producer state at the segment's end. The new segment must store the same state, because the next
   * leader may continue from it.
   */
  async producersAtEnd(id: SegmentId): Promise<ProducerState[]> {
    const segment = this.#segment(id)
    const chain = this.#deps.node().metadata.partition(this.#id)?.chain ?? []
    const archive = chain.slice(0, chain.indexOf(segment) + 1).flatMap(one => one.archive)
    const endedMs = endTimesOf(chain)
    const partsOf = (range: UploadedRange) =>
      this.#again(range, async () => {
        const part = await this.#partOf(range)
        return [await completePart(this.#store, this.#keyOf(range), part, endedMs.get(range.end) ?? null)]
      })
    const isComplete = isDiskless(segment) && segment.sealReason !== 'forced recovery'
    return producersAtEnd(archive.reverse(), segment.end as Offset, partsOf, isComplete)
  }

  #segment(id: SegmentId): Segment {
    const chain = this.#deps.node().metadata.partition(this.#id)?.chain
    const segment = chain?.find(one => one.id === id)
    // Tiered storage may have been disabled for the topic meanwhile.
    if (segment?.state !== 'sealed' || !isUploaded(segment)) throw new SegmentDeleted()
    return segment
  }

  #keyOf({ base, object }: UploadedRange): string {
    return partitionObjectKey({ clusterId: this.#deps.clusterId, partition: this.#id, base, object })
  }

  async #partOf(range: UploadedRange): Promise<ObjectPart> {
    const key = this.#keyOf(range)
    const name = `${key}@${range.position}`
    const known = this.#directories.get(name)
    if (known !== undefined) return known
    const parts = await loadParts({ get: (key, range) => this.#get(key, range) }, key, range)
    const part = parts.find(({ base, end, crc }) => base === range.base && end === range.end && crc === range.crc)
    if (part === undefined) throw new TidelogError('CORRUPT', `the offsets of ${key} do not match the metadata`)
    this.#directories.set(name, part)
    return part
  }

  async #get(key: string, range: ObjectRange): Promise<GetResult> {
    const tail = this.#tail
    if ('from' in range && tail?.key === key) {
      const at = range.from - (tail.size - tail.bytes.length)
      const isInTail = at >= 0 && at + range.length <= tail.bytes.length
      if (isInTail) return { ...tail, bytes: sliceRope(tail.bytes, at, at + range.length) }
    }
    const answer = await this.#store.get(key, range)
    if ('last' in range) this.#tail = { ...answer, key }
    return answer
  }

  async #again<T>({ object }: UploadedRange, read: () => Promise<T>): Promise<T> {
    for (let reads = 1; ; reads++) {
      try {
        return await read()
      } catch (error) {
        if (!isOfObject(error)) throw error
        this.#tail = null
        // An object that the metadata no longer refers to may be deleted at any time, which is not corruption. Only
        // current metadata can rule that out.
        if (reads === readsMax && !(await confirmMetadata(this.#deps))) throw new SegmentDeleted()
        const chain = this.#deps.node().metadata.partition(this.#id)?.chain ?? []
        const isNamed = chain.some(one => one.state === 'sealed' && one.archive.some(range => range.object === object))
        if (!isNamed) throw new SegmentDeleted()
        if (reads === readsMax) throw new TidelogError('CORRUPT', (error as Error).message, error)
      }
    }
  }
}

const lacking = ({ base, end }: Segment) =>
  new TidelogError('CORRUPT', `the object store lacks some of the offsets ${base} to ${(end ?? 0) - 1}`)
