/**
 * The segment numbers of the text protocol, in which a position is a number and an offset from that number's base. A
 * number keeps its base when segments are deleted, merged or split. A partition stores its numbers only from its first
 * `FETCH` or `STATE` on, so other topics pay nothing for them.
 */
import type { Offset } from '../base/ids.ts'
import type { Numbering, Partition } from './segment.ts'

/** At this many numbers, new segments continue the newest one until retention frees the oldest. */
export const numbersMax = 10_000

/** The stored numbers, or else those that the partition would begin with now. */
export function numberingOf({ numbering, chain, logStartOffset }: Partition): Numbering {
  if (numbering !== undefined) return numbering
  const bases = chain.filter(({ state }) => state !== 'deleting').map(({ base }) => base)
  return withoutDeleted({ first: 1, bases: bases.length > 0 ? bases : [logStartOffset] }, logStartOffset)
}

/** Returns `after` with the numbers that follow from a change of the partition. */
export function withNumbersUpdated(before: Partition, after: Partition): Partition {
  const { numbering } = before
  const last = after.chain.at(-1)
  if (numbering === undefined || last === undefined) return after
  const lastBefore = before.chain.at(-1)?.base ?? -1
  if (last.base === lastBefore && after.logStartOffset === before.logStartOffset) return after
  // A partition that has lost its tail gives those offsets to new records, and their numbers too.
  const kept = numbering.bases.filter(base => base <= (last.end ?? last.base))
  // Only a new segment gets a number. Clients may have positions in any other.
  const newest = kept.length === 0 ? -1 : Math.max(lastBefore, kept.at(-1) as Offset)
  const added = after.chain.filter(({ base }) => base > newest).map(({ base }) => base)
  const { first, bases } = withoutDeleted({ first: numbering.first, bases: [...kept, ...added] }, after.logStartOffset)
  return { ...after, numbering: { first, bases: bases.slice(0, Math.max(numbersMax, kept.length)) } }
}

/** The number that has `offset`. Below the oldest base, it is one less than the first. */
export const numberAt = ({ first, bases }: Numbering, offset: Offset): number =>
  first + bases.findLastIndex(base => base <= offset)

function withoutDeleted(numbering: Numbering, logStartOffset: Offset): Numbering {
  const first = Math.max(numberAt(numbering, logStartOffset), numbering.first)
  return { first, bases: numbering.bases.slice(first - numbering.first) }
}
