/**
 * Chooses the replicas that make up a restored log. The backups are of different times, so they may hold the same
 * offsets in several forms, or not at all:
 *
 *     metadata       |───── 40, compacted ─────|── 41, compacted ──|── 42
 *     older backup   |── 11 ──|── 17 ──|── 23 ─╴
 *     chosen         |── 11 ──|── 17 ──|── 23 ─╴      gap          |── 42
 *
 * Compaction rewrites a log from its start, and each new segment relies on the others in two ways:
 *
 * - It lacks the values that later segments replace. Before a gap, the older form is therefore the better one.
 * - It lacks the tombstones and aborted transactions that only matter to earlier forms of earlier segments. So it never
 *   follows such a form, which would bring deleted keys or aborted records back.
 */

/** One form of a range of offsets, which a node or the object store has. */
export interface Piece {
  readonly id: number
  readonly base: number
  readonly end: number
  /** Whether the current metadata lists it. */
  readonly isListed: boolean
  /** It was still in the chain when the segment ids below this one were given out. */
  readonly currentThrough: number
  /** Whether a transaction is open at its end. Known only for an unlisted piece. */
  readonly endsInTransaction: boolean
  /** Null unless compaction may have made it. */
  readonly compaction: {
    /** Records below this offset may have replaced some of its own. */
    readonly reach: number
    /** False if it is too young to have lost a tombstone. */
    readonly mayLackTombstones: boolean
  } | null
}

export interface CoverInput<P extends Piece> {
  readonly start: number
  readonly end: number
  readonly pieces: readonly P[]
  /** Further offsets at which a gap is split. */
  readonly boundaries: readonly number[]
  /** The records from this offset on were written after the earliest backup. */
  readonly promisedEnd: number
  /** Whether the loss of this offset has been accepted. */
  readonly isGivenUp: (offset: number) => boolean
  /** Whether the log must keep a form of this offset, whatever that costs elsewhere. */
  readonly mustStay: (offset: number) => boolean
}

export interface Gap {
  readonly base: number
  readonly end: number
  /** Whether records from before the earliest backup may be missing here, or through the compaction of a piece. */
  readonly breaksPromise: boolean
}

/** A way to cover the offsets up to some point, with what restricts its continuation. */
interface Path<P> {
  readonly last: P | Gap | null
  readonly before: Path<P> | null
  /**
   * In order of weight: promised offsets in gaps, gaps that an unlisted piece relies on, gaps that any piece relies on,
   * all offsets in gaps, and unlisted pieces. The second keeps a node that knows of fewer backups, and so suspects every
   * piece, from undoing a fallback.
   */
  readonly cost: readonly number[]
  /** The lowest `currentThrough` of all pieces, and of the unlisted ones. */
  readonly oldest: number
  readonly oldestUnlisted: number
  /** Whether a transaction was open at the end of the last unlisted piece, and whether no listed piece has followed. */
  readonly endsInTransaction: boolean
  readonly isCertain: boolean
  /** The highest `reach` of all pieces with promised records, and of the unlisted ones. */
  readonly reach: number
  readonly reachUnlisted: number
}

const never = Number.POSITIVE_INFINITY

export const isGap = (part: Piece | Gap): part is Gap => 'breaksPromise' in part

/** Returns the pieces and gaps that cover the offsets at the lowest cost, in order. */
export function cover<P extends Piece>(input: CoverInput<P>): (P | Gap)[] {
  const { start, end } = input
  const pieces = input.pieces.filter(piece => piece.end > start && piece.end <= end)
  const inside = [...input.boundaries, ...pieces.flatMap(piece => [piece.base, piece.end])]
  const points = [...new Set([start, ...inside.filter(at => start < at && at < end), end])].filter(at => at >= start)
  points.sort((a, b) => a - b)
  const beginning = Map.groupBy(pieces, ({ base }) => Math.max(base, start))
  const paths = new Map(points.map(at => [at, new Map<string, Path<P>>()]))
  // Only a compacted piece depends on the ages of those before it. Without one, each age would be a path of its own.
  const hasCompacted = pieces.some(piece => piece.compaction !== null)
  const offer = (at: number, path: Path<P>) => {
    const known = paths.get(at) as Map<string, Path<P>>
    const ages = hasCompacted ? `${path.oldest} ${path.oldestUnlisted}` : path.oldestUnlisted < never
    const key = `${ages} ${path.endsInTransaction} ${path.isCertain} ${path.reach} ${path.reachUnlisted}`
    const rival = known.get(key)
    if (rival === undefined || compare(path, rival) < 0) known.set(key, path)
  }
  const unrestricted = {
    oldest: never,
    oldestUnlisted: never,
    endsInTransaction: false,
    isCertain: true,
    reach: 0,
    reachUnlisted: 0,
  }
  offer(start, { last: null, before: null, cost: [0, 0, 0, 0, 0], ...unrestricted })
  let heldEnd = start
  for (const [i, at] of points.slice(0, -1).entries()) {
    const here = beginning.get(at) ?? []
    const next = points[i + 1] as number
    for (const piece of here) heldEnd = Math.max(heldEnd, piece.end)
    for (const path of paths.get(at)?.values() ?? []) {
      for (const piece of here) if (mayFollow(path, piece)) offer(piece.end, withPiece(path, piece, input))
      // An older form must not be kept at the price of a piece with promised records, which may be its tombstones.
      const hidesPromised = at < heldEnd && at < input.promisedEnd && path.oldestUnlisted < never
      if (!input.mustStay(at) && !hidesPromised) offer(next, withGap(path, at, next, input))
    }
  }
  const parts: (P | Gap)[] = []
  const [best] = [...(paths.get(points.at(-1) as number)?.values() ?? [])].sort(compare)
  for (let path = best ?? null; path?.last != null; path = path.before) parts.push(path.last)
  return parts.reverse()
}

function mayFollow(path: Path<Piece>, { id, isListed, compaction }: Piece): boolean {
  if (compaction === null || id < (isListed ? path.oldestUnlisted : path.oldest)) return true
  return (isListed || path.isCertain) && !compaction.mayLackTombstones && !path.endsInTransaction
}

function withPiece<P extends Piece>(path: Path<P>, piece: P, { promisedEnd }: CoverInput<P>): Path<P> {
  const { base, isListed, currentThrough, compaction } = piece
  const reach = base < promisedEnd ? (compaction?.reach ?? 0) : 0
  return {
    last: piece,
    before: path,
    cost: sum(path.cost, [0, 0, 0, 0, Number(!isListed)]),
    oldest: Math.min(path.oldest, currentThrough),
    oldestUnlisted: Math.min(path.oldestUnlisted, isListed ? never : currentThrough),
    endsInTransaction: isListed ? path.endsInTransaction : piece.endsInTransaction,
    isCertain: !isListed,
    reach: Math.max(path.reach, reach),
    reachUnlisted: Math.max(path.reachUnlisted, isListed ? 0 : reach),
  }
}

function withGap<P extends Piece>(path: Path<P>, base: number, end: number, input: CoverInput<P>): Path<P> {
  const more = input.isGivenUp(base) ? 0 : Math.max(Math.min(end, input.promisedEnd) - base, 0)
  const isReliedOn = base < path.reach
  return {
    ...path,
    last: { base, end, breaksPromise: more > 0 || isReliedOn },
    before: path,
    cost: sum(path.cost, [more, Number(base < path.reachUnlisted), Number(isReliedOn), end - base, 0]),
  }
}

function compare({ cost: a }: Path<Piece>, { cost: b }: Path<Piece>): number {
  return a.map((part, i) => part - (b[i] as number)).find(difference => difference !== 0) ?? 0
}

const sum = (a: readonly number[], b: readonly number[]) => a.map((part, i) => part + (b[i] as number))
