/**
 * Keeps the last verified reads of the replicas that several consumers are reading, so that only the first of them
 * reads and verifies the file (decision 28). Flushed bytes never change, so a result stays valid as long as its
 * replica exists. The reads of a lone consumer, or of consumers that are far apart, are not kept: their few buffers
 * stay in the processor's cache.
 *
 * Limit: `bytesMax` of buffers, oldest out first. A read is also dropped by the second `sweep` after it.
 */
import { holdMemory } from '../../base/buffer-pool.ts'
import type { Offset, Position } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import { endOf } from '../segments/scan.ts'
import type { BatchBoundary } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import type { SegmentRead, SegmentReadRequest } from './read.ts'

export interface BoundedRead extends SegmentRead {
  /** The batch boundaries, as `readFile` reports them. The last follows the records. Empty without records. */
  readonly borders: readonly BatchBoundary[]
}

interface Readers {
  /** The last reads of the file. A read that begins inside one is assumed to come from another consumer. */
  readonly loaded: { readonly from: Offset; readonly end: Offset; readonly bytesBefore: number }[]
  /** The sweep count when a second consumer was last seen. */
  sharedAt: number
  readonly underWay: Map<Offset, Promise<unknown>>
  readonly kept: Set<Kept>
}

interface Kept {
  readonly readers: Readers
  readonly start: BatchBoundary
  readonly end: Offset
  readonly bytes: Buffer
  readonly sweeps: number
  readonly release: () => void
}

const loadedMax = 64

export class RecentReads {
  /** The memory of the kept reads. */
  bytes = 0
  readonly #bytesMax: number
  readonly #readers = new WeakMap<SegmentReplica, Readers>()
  readonly #kept = new Set<Kept>()
  #sweeps = 0
  /** The bytes of all reads so far. Keeping a read does not pay if `bytesMax` more are read before it is used again. */
  #loadedBytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  /** Serves the request from a kept read if there is one, and otherwise with `load`. */
  async read(
    replica: SegmentReplica,
    request: SegmentReadRequest,
    load: () => Promise<BoundedRead>,
  ): Promise<BoundedRead> {
    if (this.#bytesMax === 0) return load()
    const { from } = request
    const readers = this.#readersOf(replica, from)
    const earlier = readers.underWay.get(from)
    if (earlier !== undefined) await earlier
    // Records that are known to be lost are never served.
    for (const kept of replica.holes.length === 0 ? readers.kept : []) {
      const part = kept.start.offset <= from && from < kept.end ? partOf(kept, request) : null
      if (part !== null) return part
    }
    const loading = load().then(read => {
      const end = read.borders.at(-1)?.offset ?? from
      if (readers.loaded.push({ from, end, bytesBefore: this.#loadedBytes }) > loadedMax) readers.loaded.shift()
      this.#loadedBytes += read.records.length
      return this.#sweeps - readers.sharedAt < 2 ? this.#keep(readers, read) : read
    })
    const forget = () => readers.underWay.delete(from)
    readers.underWay.set(from, loading.then(forget, forget))
    return loading
  }

  sweep(): void {
    for (const kept of this.#kept) if (kept.sweeps < this.#sweeps) this.#drop(kept)
    this.#sweeps++
  }

  /** Drops all kept reads. Reads that are in flight will not be kept either. */
  clear(): void {
    this.sweep()
    this.sweep()
  }

  #readersOf(replica: SegmentReplica, from: Offset): Readers {
    let readers = this.#readers.get(replica)
    if (readers === undefined) {
      readers = { loaded: [], sharedAt: Number.NEGATIVE_INFINITY, underWay: new Map(), kept: new Set() }
      this.#readers.set(replica, readers)
    }
    const since = this.#loadedBytes - this.#bytesMax
    const isRepeated = readers.loaded.some(one => one.from <= from && from < one.end && one.bytesBefore >= since)
    if (isRepeated || readers.underWay.has(from)) readers.sharedAt = this.#sweeps
    return readers
  }

  #keep(readers: Readers, read: BoundedRead): BoundedRead {
    const [bytes] = read.records.chunks
    const start = read.borders[0]
    const end = read.borders.at(-1)?.offset
    if (bytes === undefined || start === undefined || end === undefined) return read
    const kept = { readers, start, end, bytes, sweeps: this.#sweeps, release: holdMemory([bytes]) }
    this.#kept.add(kept)
    readers.kept.add(kept)
    this.bytes += bytes.buffer.byteLength
    for (const oldest of this.#kept) {
      if (this.bytes <= this.#bytesMax) break
      this.#drop(oldest)
    }
    return read
  }

  #drop(kept: Kept): void {
    this.#kept.delete(kept)
    kept.readers.kept.delete(kept)
    this.bytes -= kept.bytes.buffer.byteLength
    kept.release()
  }
}

/**
 * The part of a kept read that serves the request, or null. A consumer that begins inside a kept read gets the rest of
 * it, so its next requests match those of the consumer ahead.
 */
function partOf({ bytes, start }: Kept, { from, limit, bytesMax }: SegmentReadRequest): BoundedRead | null {
  let first = 0
  let at = 0
  let firstOffset = start.offset
  let offset = start.offset
  while (at < bytes.length) {
    const header = readBatchHeader(bytes, at)
    const end = endOf(header)
    if (end > from && (end > limit || at + header.bytes - first > bytesMax)) break
    at += header.bytes
    offset = end
    if (end <= from) {
      first = at
      firstOffset = end
    }
  }
  if (first === at) return null
  const borders = [
    { offset: firstOffset, position: (start.position + first) as Position },
    { offset, position: (start.position + at) as Position },
  ]
  return { error: 'NONE', records: ropeOf(bytes.subarray(first, at)), borders, release: holdMemory([bytes]) }
}
