/**
 * Remembers which ranges of segment files were read and passed their checksums, so that they can be sent to clients
 * straight from the file without another check. It stores batch boundaries (borders): everything between the borders of
 * one stretch was verified. Each range that is sent begins and ends at a border.
 *
 * Limits: a replica may have `bordersMax` borders, enough for the longest segment; beyond that, all its stretches are
 * forgotten. Beyond `allBordersMax` borders or `copiesMax` replicas in total, the least recently used replica is
 * forgotten. Forgotten ranges are read and verified again.
 */

import { countWhere } from '../../base/binary-search.ts'
import type { Offset, Position } from '../../base/ids.ts'
import type { BatchBoundary } from '../segments/segment-index.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'

/**
 * The most batch boundaries remembered for one replica. Those from one read are 64 KiB apart, and each takes 16 bytes.
 */
export const bordersMax = 1 << 16
export const allBordersMax = 1 << 20
export const copiesMax = 4096
/** For a smaller range, an ordinary read is as fast as sending from the file. */
const bytesMinDefault = 16 * 1024

export class VerifiedRanges {
  /** Least recently used first. */
  readonly #ofReplicas = new Map<SegmentReplica, ReplicaRanges>()
  #count = 0
  readonly #bytesMin: number

  constructor(bytesMin = bytesMinDefault) {
    this.#bytesMin = bytesMin
  }

  /** Records that the file was read and verified from the first to the last of these batch boundaries. */
  note(replica: SegmentReplica, borders: readonly BatchBoundary[]): void {
    if (borders.length === 0 || replica.isDropped || replica.holes.length > 0) return
    const known = this.#ofReplicas.get(replica) ?? { stretches: [], count: 0 }
    const added = join(known.stretches, borders)
    known.count += added
    this.#count += added
    this.#use(replica, known)
    if (known.count > bordersMax) this.forget(replica)
    for (const oldest of this.#ofReplicas.keys()) {
      if (this.#count <= allBordersMax && this.#ofReplicas.size <= copiesMax) return
      this.forget(oldest)
    }
  }

  /**
   * Returns the verified range that starts with the batch at offset `from` and extends as far as `bytesMax` and `limit`
   * allow. Returns null if no such range is known, if it is too small, or if it is less than half of what an ordinary
   * read would return.
   */
  find(
    replica: SegmentReplica,
    { from, bytesMax, limit }: { readonly from: Offset; readonly bytesMax: number; readonly limit: Offset },
  ): { readonly from: BatchBoundary; readonly to: BatchBoundary } | null {
    const known = this.#ofReplicas.get(replica)
    if (known === undefined || replica.isDropped || replica.holes.length > 0) return null
    const { stretches } = known
    const stretch = stretches[countWhere(stretches.length, i => (stretches[i]?.offsets[0] as number) <= from) - 1]
    if (stretch === undefined) return null
    const { offsets, positions } = stretch
    const place = countWhere(offsets.length, i => (offsets[i] as number) <= from) - 1
    if (offsets[place] !== from) return null
    this.#use(replica, known)
    const start = positions[place] as number
    // Send only bytes that a checkpoint covers. A client may still read the sent pages after this process has ended,
    // and the next start truncates the file to its checkpoint.
    const end = Math.min(start + bytesMax, replica.isFlushed ? replica.progress.flushedBytes : replica.vouchedBytes)
    const fits = (i: number) => (positions[i] as number) <= end && (offsets[i] as number) <= limit
    const to = stretch.border(Math.max(countWhere(offsets.length, fits) - 1, place))
    const bytesThere = Math.min(bytesMax, replica.progress.flushedBytes - start)
    const bytes = to.position - start
    const isWorthIt = bytes >= this.#bytesMin && bytes * 2 >= bytesThere
    return isWorthIt ? { from: stretch.border(place), to } : null
  }

  forget(replica: SegmentReplica): void {
    this.#count -= this.#ofReplicas.get(replica)?.count ?? 0
    this.#ofReplicas.delete(replica)
  }

  #use(replica: SegmentReplica, known: ReplicaRanges): void {
    this.#ofReplicas.delete(replica)
    this.#ofReplicas.set(replica, known)
  }
}

interface ReplicaRanges {
  /** Sorted by position; no two touch or overlap. */
  readonly stretches: VerifiedRange[]
  /** The number of batch boundaries in all of the replica's verified ranges. */
  count: number
}

/** A verified range of a file, as one or more batch boundaries in ascending order. */
class VerifiedRange {
  readonly offsets: number[] = []
  readonly positions: number[] = []

  border(place: number): BatchBoundary {
    return { offset: this.offsets[place] as Offset, position: this.positions[place] as Position }
  }

  get start(): number {
    return this.positions[0] as number
  }

  get end(): number {
    return this.positions.at(-1) as number
  }

  /** Inserts a batch boundary in sorted order. Most are appended at the end. */
  add(offset: number, position: number): void {
    const { offsets, positions } = this
    const place = positions.length === 0 || position > this.end ? positions.length : this.#placeOf(position)
    if (positions[place] === position) return
    offsets.splice(place, 0, offset)
    positions.splice(place, 0, position)
  }

  #placeOf(position: number): number {
    return countWhere(this.positions.length, i => (this.positions[i] as number) < position)
  }
}

/**
 * Merges the newly verified range `borders` with all known ranges that it touches. Returns by how much the number of
 * batch boundaries grew.
 */
function join(stretches: VerifiedRange[], borders: readonly BatchBoundary[]): number {
  const first = borders[0] as BatchBoundary
  const last = borders.at(-1) as BatchBoundary
  const from = countWhere(stretches.length, i => (stretches[i] as VerifiedRange).end < first.position)
  const to = countWhere(stretches.length, i => (stretches[i] as VerifiedRange).start <= last.position)
  const [one = new VerifiedRange(), ...others] = stretches.slice(from, to)
  const before = one.offsets.length + others.reduce((sum, { offsets }) => sum + offsets.length, 0)
  for (const { offset, position } of borders) one.add(offset, position)
  for (const { offsets, positions } of others) {
    for (const [i, offset] of offsets.entries()) one.add(offset, positions[i] as number)
  }
  if (to - from !== 1) stretches.splice(from, to - from, one)
  return one.offsets.length - before
}
