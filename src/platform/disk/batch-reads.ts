/**
 * Reads of batches that a thread verifies (decision 115). The first reader of a range that is not in the page cache
 * reads past it. If another reader follows, it fills the cache for all later ones.
 */
import type { BatchesRead } from '../../io/disk.ts'

/** See `platform/native/read-batches.c`. */
export type ReadBatches = (
  fd: number,
  target: Buffer,
  position: number,
  pieceBytes: number,
  mayBypass: boolean,
) => Promise<[count: number, verifiedBytes: number, hasBypassed: 0 | 1]>

/** Shorter reads rely on the kernel's read-ahead, which only the page cache has. */
const readBytesMin = 256 * 1024
/** The journal's writes may need the other threads of the pool. */
const atOnceMax = 2

let readBatches: ReadBatches | null = null
let underWay = 0
const waiting: (() => void)[] = []

export function setBatchReads(routine: ReadBatches | null): void {
  readBatches = routine
}

export const readsBatches = (target: Buffer): boolean => readBatches !== null && target.length >= readBytesMin

/** The reads of one file. */
export class BatchReader {
  /** The range that spans the starts of the reads that bypassed the page cache. */
  #first = Number.POSITIVE_INFINITY
  #last = -1

  async read(...[fd, target, position, pieceBytes, mayBypass]: Parameters<ReadBatches>): Promise<BatchesRead> {
    if (underWay < atOnceMax) underWay++
    else await new Promise<void>(resolve => waiting.push(resolve))
    try {
      const isFirst = position < this.#first || position > this.#last
      const read = readBatches as ReadBatches
      const [count, verifiedBytes, hasBypassed] = await read(fd, target, position, pieceBytes, mayBypass && isFirst)
      if (hasBypassed) [this.#first, this.#last] = [Math.min(this.#first, position), Math.max(this.#last, position)]
      return { count, verifiedBytes }
    } finally {
      const next = waiting.shift()
      if (next === undefined) underWay--
      else next()
    }
  }
}
