/**
 * The index of one segment in memory, with points at batch boundaries. A point gives an offset, its file position, and
 * the highest timestamp before it, so one table serves lookups by offset and by time.
 *
 * Points are `index.interval.bytes` apart, unless an earlier process wrote the batches or the indexes of all segments
 * have outgrown their budget. A lookup always ends with a scan from the point found, so a sparse index only means a
 * longer scan.
 */
import { countWhere } from '../../base/binary-search.ts'
import type { Offset, Position } from '../../base/ids.ts'

export interface IndexPoint {
  readonly offset: Offset
  readonly position: Position
  /** No batch before this point has a higher timestamp; -1 when there is none. */
  readonly maxTimestampBefore: number
}

/** A batch boundary in a segment file: the batch at `position` begins with `offset`. */
export interface BatchBoundary {
  readonly offset: Offset
  readonly position: Position
  /** As in an index point. Absent if it is not known. */
  readonly maxTimestampBefore?: number
}

/** A point is three numbers in an array, in this order. An object for each would take three times the memory. */
const offsetAt = 0
const positionAt = 1
const timestampAt = 2
const fields = 3
/** The budget does not count an index's first and last point, which thinning cannot remove. */
const pointsMin = 2
const spacingBytesMin = 256
const readEndsMax = 8

export class SegmentIndex {
  readonly intervalBytes: number
  /** Below this file position, points may be further apart than `intervalBytes`. */
  sparseTo = 0
  #numbers: number[]
  #budget: IndexBudget | null
  /** Where the latest reads of the sparse part ended, oldest first. The next fetches begin there. */
  #readEnds: readonly IndexPoint[] = []

  /** The positions of `points` must not descend. */
  constructor(base: Offset, intervalBytes: number, points: Iterable<IndexPoint> = [], budget?: IndexBudget) {
    this.intervalBytes = Math.max(intervalBytes, 1)
    this.#numbers = numbersOf(points)
    if (this.#numbers[positionAt] !== 0) this.#numbers.unshift(base, 0, -1)
    this.#budget = budget ?? null
    this.#charge()
  }

  get points(): IteratorObject<IndexPoint> {
    return pointsOf(this.#numbers)
  }

  /** Appends a point if it is far enough from the last one. */
  note(point: IndexPoint): void {
    const bytes = point.position - this.#positionOf(this.#count - 1)
    if (bytes < this.intervalBytes) return
    if (bytes < this.#spacingBytes) this.sparseTo = Math.max(this.sparseTo, point.position + 1)
    else {
      this.#numbers.push(point.offset, point.position, point.maxTimestampBefore)
      this.#charge()
    }
  }

  /** Removes the points at or after `offset`, when the segment is truncated. */
  cut(offset: Offset): void {
    this.#numbers.length = fields * Math.max(this.#countBelow(offsetAt, offset), 1)
    this.#readEnds = []
    this.#charge()
  }

  /** Adds those points of a scan that lie in the same gap as its first, and are far enough from each other. */
  insert(points: readonly IndexPoint[]): void {
    if (points[0] === undefined) return
    const place = this.#countBelow(positionAt, points[0].position + 1)
    const next = place < this.#count ? pointAt(this.#numbers, place) : null
    const added: number[] = []
    let last = pointAt(this.#numbers, place - 1)
    for (const { offset, position, maxTimestampBefore } of points) {
      const room = Math.min(position - last.position, (next?.position ?? Number.POSITIVE_INFINITY) - position)
      if (room < this.#spacingBytes) continue
      // Behind a corrupt batch, a scan knows only an upper bound. The timestamps must still never descend.
      const bounded = Math.min(maxTimestampBefore, next?.maxTimestampBefore ?? maxTimestampBefore)
      last = { offset, position, maxTimestampBefore: Math.max(bounded, last.maxTimestampBefore) }
      added.push(offset, position, last.maxTimestampBefore)
    }
    if (added.length === 0) return
    this.#numbers = this.#numbers.slice(0, fields * place).concat(added, this.#numbers.slice(fields * place))
    this.#charge()
  }

  /** Remembers where a read ended, in place of where it began, so that its consumer's next fetch needs no scan. */
  noteRead(from: Offset, end: IndexPoint): void {
    if (end.position >= this.sparseTo) return
    const others = this.#readEnds.filter(({ offset }) => offset !== from && offset !== end.offset)
    this.#readEnds = [...others.slice(1 - readEndsMax), end]
  }

  /** The last point at or before an offset. */
  atOffset(offset: Offset): IndexPoint {
    let found = pointAt(this.#numbers, Math.max(this.#countBelow(offsetAt, offset + 1) - 1, 0))
    for (const end of this.#readEnds) if (end.offset <= offset && end.position > found.position) found = end
    return found
  }

  /** The last point before which every timestamp is lower than `timestampMs`. */
  beforeTime(timestampMs: number): IndexPoint {
    return pointAt(this.#numbers, Math.max(this.#countBelow(timestampAt, timestampMs) - 1, 0))
  }

  /** The first point after a file position. */
  behind(position: Position): IndexPoint | null {
    const place = this.#countBelow(positionAt, position + 1)
    return place < this.#count ? pointAt(this.#numbers, place) : null
  }

  /** At most `count` points (three or more), evenly spaced in the file. A checkpoint stores them. */
  thinned(count: number): IndexPoint[] {
    const gapBytes = (2 * this.#positionOf(this.#count - 1)) / (count - 2)
    return this.#placesWithin(this.#count <= count ? -1 : gapBytes).map(place => pointAt(this.#numbers, place))
  }

  /** Removes points, but widens no gap beyond `gapBytes`. */
  thin(gapBytes: number): void {
    const places = this.#placesWithin(gapBytes)
    const lastWidened = places.findLast((place, i) => place > (places[i - 1] ?? 0) + 1)
    if (lastWidened === undefined) return
    this.sparseTo = Math.max(this.sparseTo, this.#positionOf(lastWidened))
    this.#numbers = numbersOf(places.values().map(place => pointAt(this.#numbers, place)))
    this.#budget?.count(this, this.#count - pointsMin)
  }

  /** Leaves the budget. Reads that are in flight may still use the index. */
  release(): void {
    this.#budget?.count(this, 0)
    this.#budget = null
  }

  /** The first point, the last one, and those without which a gap would be wider than `gapBytes`. */
  #placesWithin(gapBytes: number): number[] {
    const places = [0]
    for (let place = 0; place < this.#count - 1; places.push(place))
      place = Math.max(this.#countBelow(positionAt, this.#positionOf(place) + gapBytes + 1) - 1, place + 1)
    return places
  }

  get #count(): number {
    return this.#numbers.length / fields
  }

  get #spacingBytes(): number {
    return Math.max(this.intervalBytes, this.#budget?.spacingBytes ?? 0)
  }

  #positionOf(place: number): number {
    return this.#numbers[fields * place + positionAt] as number
  }

  #countBelow(field: number, value: number): number {
    return countWhere(this.#count, place => (this.#numbers[fields * place + field] as number) < value)
  }

  #charge(): void {
    this.#budget?.count(this, this.#count - pointsMin)
    this.#budget?.enforce()
  }
}

/**
 * One budget for the indexes of all segments of a disk that are in memory. When they exceed it, all are thinned to the
 * same spacing, which makes the longest scan as short as the memory allows.
 */
export class IndexBudget {
  /** The least distance between new points. 0 while the indexes fit. */
  spacingBytes = 0
  readonly #pointsMax: number
  readonly #counts = new Map<SegmentIndex, number>()
  #points = 0

  constructor(bytesMax: number) {
    this.#pointsMax = bytesMax / (fields * Float64Array.BYTES_PER_ELEMENT)
  }

  get bytes(): number {
    return this.#points * fields * Float64Array.BYTES_PER_ELEMENT
  }

  count(index: SegmentIndex, points: number): void {
    this.#points += Math.max(points, 0) - (this.#counts.get(index) ?? 0)
    if (points > 0) this.#counts.set(index, points)
    else this.#counts.delete(index)
  }

  enforce(): void {
    // Once most segments are sealed or deleted, new points are dense again.
    if (this.#points <= this.#pointsMax / 8) this.spacingBytes = 0
    if (this.#points <= this.#pointsMax) return
    // Free a quarter, so that the work of thinning is spread over many new points. Begin with the present spacing,
    // because older points may be closer than that.
    for (let bytes = Math.max(this.spacingBytes, spacingBytesMin); this.#points > this.#pointsMax * 0.75; bytes *= 2) {
      for (const index of this.#counts.keys()) if (bytes > index.intervalBytes) index.thin(2 * bytes)
      this.spacingBytes = bytes
    }
  }
}

function pointAt(numbers: readonly number[], place: number): IndexPoint {
  return {
    offset: numbers[fields * place + offsetAt] as Offset,
    position: numbers[fields * place + positionAt] as Position,
    maxTimestampBefore: numbers[fields * place + timestampAt] as number,
  }
}

function* pointsOf(numbers: readonly number[]): Generator<IndexPoint> {
  for (let place = 0; fields * place < numbers.length; place++) yield pointAt(numbers, place)
}

function numbersOf(points: Iterable<IndexPoint>): number[] {
  const numbers: number[] = []
  for (const { offset, position, maxTimestampBefore } of points) numbers.push(offset, position, maxTimestampBefore)
  return numbers
}
