/** The offset that a target names in one partition. The HTTP API and the command line both use it. */
import type { Target } from './types.ts'

export interface OffsetRange {
  readonly start: number
  readonly end: number
}

interface PartitionOffsets extends OffsetRange {
  /** The first offset at or after the target time, or -1 if no record is that recent. */
  readonly timed: number | undefined
  /** The offset that a shift counts from. */
  readonly position: number | undefined
}

/** An offset or a shift is clamped to the range. Returns null for a shift without a position. */
export function targetOffset(target: Target, offsets: PartitionOffsets): number | null {
  const { start, end, timed = -1, position } = offsets
  switch (target.to) {
    case 'earliest':
      return start
    case 'latest':
      return end
    case 'time':
      return timed < 0 ? end : timed
    case 'offset':
      return clamped(target.value, offsets)
    case 'shift':
      return position === undefined ? null : clamped(position + target.value, offsets)
  }
}

export function clamped(offset: number, { start, end }: OffsetRange): number {
  return Math.min(Math.max(offset, start), end)
}
