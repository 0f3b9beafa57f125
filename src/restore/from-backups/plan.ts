/**
 * Decides how one partition continues after a restore from backups of different times
 * (docs/internals/decisions/0151-a-restore-rebuilds-each-chain-from-the-backups.md). It is pure, and has no case for
 * any operation that ran between the backups: it only compares the metadata with the replicas that the nodes offer.
 *
 * The promise: whatever was acknowledged before the earliest backup stays, if any node has it. A gap that may break the
 * promise stays lost until an operator gives it up, and any other gap is given up at once.
 */
import type { NodeId, Offset, SegmentId } from '../../base/ids.ts'
import {
  fenceQuorumOf,
  isDiskless,
  isGivenUp,
  isOfEarlierGeneration,
  isReplica,
  isRewritten,
  type Partition,
  type Segment,
  segmentAt,
  unsealed,
  uploadedEnd,
} from '../../chain/segment.ts'
import type { CommandOf } from '../../cluster/commands.ts'
import type { RestoredSegmentRow } from '../../cluster/losses.ts'
import { PartitionBackups } from './backups.ts'
import { type Candidate, type CandidateInput, Candidates, rowOf } from './candidates.ts'
import { cover, type Gap, isGap } from './cover.ts'

export interface PlanInput extends CandidateInput {
  /** Whether a coordinator keeps its state here, so that a trim relies on the rewrite that follows it. */
  readonly isStateLog: boolean
}

export interface Range {
  readonly base: number
  readonly end: number
}

export interface Change {
  readonly kind: 'change'
  readonly command: Pick<CommandOf<'restoreChain'>, 'version' | 'logStartOffset' | 'removed' | 'segments'>
  /** The new gaps. */
  readonly gaps: readonly Gap[]
  /** The offsets that come from segments which the metadata did not list. */
  readonly fallbacks: readonly Range[]
}

/** `wait` means that an absent node may have what the partition needs. */
export type Plan = Change | { readonly kind: 'settled' | 'wait' }

/** The log from `start` on, up to the open segment unless that `isClosed`. */
interface Layout {
  readonly start: Offset
  readonly parts: readonly (Candidate | Gap)[]
  readonly isClosed: boolean
}

export const planRestore = (input: PlanInput): Plan => new Planner(input).plan()

class Planner {
  readonly #input: PlanInput
  readonly #partition: Partition
  readonly #backups: PartitionBackups
  readonly #candidates: Candidates
  /** The segment that was open in the restored metadata. Null once the partition may have taken new records. */
  readonly #open: Segment | null

  constructor(input: PlanInput) {
    const { partition, inventories } = input
    const open = unsealed(partition)
    this.#input = input
    this.#partition = partition
    this.#open = open !== null && isOfEarlierGeneration(partition, open) && !isDiskless(open) ? open : null
    this.#backups = new PartitionBackups(partition, inventories)
    this.#candidates = new Candidates(input, this.#backups)
  }

  plan(): Plan {
    const open = this.#open
    const { absent, isStateLog } = this.#input
    // A partition that runs waits for nobody, and a node that comes later only fills its gaps.
    if (open === null) return this.#planOf(this.#layout(this.#start, true))
    if (!this.#mayClose && open.replicas.some(({ nodeId }) => absent.includes(nodeId))) return { kind: 'wait' }
    const layout = isStateLog ? this.#withWholeState() : this.#layout(this.#start, false)
    if (absent.length === 0) return this.#planOf(layout)
    if (this.#newGaps(layout).some(({ breaksPromise }) => breaksPromise)) return { kind: 'wait' }
    // If only later segments are missing, the partition can run and still get them from the nodes that are listed for
    // them. Any other replica must be recorded now, or it would be lost together with such a node.
    const isAsListed = ({ isListed, base, end }: Candidate) => isListed && end === (this.#segmentAt(base)?.end ?? end)
    const needsFallback = layout.parts.some(part => !isGap(part) && !isAsListed(part))
    return this.#planOf(needsFallback ? layout : this.#layout(layout.start, true))
  }

  /** A coordinator's log has its start only from `#withWholeState`. */
  get #start(): Offset {
    return this.#input.isStateLog ? this.#partition.logStartOffset : this.#backups.newestStart
  }

  /**
   * A coordinator deletes its log up to a rewrite of its state. Begins the log at the latest start whose rewrite is
   * certainly whole, or else at the earliest: a replay gives the same state from any of them.
   */
  #withWholeState(): Layout {
    const layouts = this.#backups.starts.map(start => this.#layout(start, false))
    const isWhole = (layout: Layout) => {
      const gap = layout.parts.find(isGap)
      const end = gap?.base ?? layout.parts.at(-1)?.end ?? layout.start
      return end >= this.#backups.acknowledgedBefore(layout.start)
    }
    return layouts.find(isWhole) ?? (layouts.at(-1) as Layout)
  }

  /** How far each replica of the open segment that has responded has it. */
  get #openEnds(): number[] {
    const open = this.#open
    if (open === null) return []
    return this.#input.inventories
      .filter(({ node, corrupt }) => isReplica(open, node) && !corrupt.includes(open.id))
      .map(({ offers }) => offers.find(({ id }) => id === open.id)?.end ?? open.base)
  }

  get #mayClose(): boolean {
    return this.#open !== null && this.#openEnds.length >= fenceQuorumOf(this.#open)
  }

  /**
   * Whether the plan must end the open segment. A failover could not, if the log starts or is uploaded beyond its
   * replicas. It would end it too early if they have since replaced it, or if a rewrite is only on the longest.
   */
  #mustClose(start: Offset): boolean {
    const open = this.#open
    const backups = this.#backups
    if (open === null || !this.#mayClose) return false
    if (Math.max(start, uploadedEnd(open)) > Math.max(...this.#openEnds)) return true
    return (
      backups.all.some(({ openBase }) => openBase > open.base) || (this.#input.isStateLog && backups.starts.length > 1)
    )
  }

  #layout(wanted: Offset, trustsAbsent: boolean): Layout {
    const partition = this.#partition
    const backups = this.#backups
    const isClosed = this.#mustClose(wanted)
    const last = partition.chain.at(-1)
    const sealedEnd = last === undefined ? partition.logStartOffset : (last.end ?? last.base)
    // Only a closed log can start beyond the segments that the metadata has.
    const start = isClosed ? wanted : (Math.min(wanted, Math.max(sealedEnd, partition.logStartOffset)) as Offset)
    const pieces = this.#candidates.from(start, trustsAbsent)
    const ends = isClosed ? [...pieces.map(({ end }) => end), ...backups.all.map(({ openBase }) => openBase)] : []
    const parts = cover({
      start,
      end: ends.reduce((most, end) => Math.max(most, end), sealedEnd),
      pieces,
      boundaries: partition.chain.map(({ base }) => base),
      promisedEnd: backups.promisedEnd,
      isGivenUp: offset => isGivenUp(this.#segmentAt(offset) ?? { sealReason: 'none' }),
      mustStay: offset => {
        const segment = this.#segmentAt(offset)
        if (segment === null || segment.state === 'deleting') return false
        if (offset < uploadedEnd(segment) || isDiskless(segment)) return true
        return this.#open === null && this.#candidates.isWhole(segment, trustsAbsent)
      },
    })
    return { start, parts: this.#withGapsJoined(parts), isClosed }
  }

  /** Joins the gaps within each segment of the metadata, whose leader epoch they get. */
  #withGapsJoined(parts: Layout['parts']): Layout['parts'] {
    const joined: (Candidate | Gap)[] = []
    for (const part of parts) {
      const last = joined.at(-1)
      const isSame = last !== undefined && this.#segmentAt(last.base) === this.#segmentAt(part.base)
      if (isSame && isGap(last) && isGap(part))
        joined[joined.length - 1] = { ...last, end: part.end, breaksPromise: last.breaksPromise || part.breaksPromise }
      else joined.push(part)
    }
    return joined
  }

  #newGaps({ parts }: Layout): Gap[] {
    return parts.filter(isGap).filter(({ base }) => !this.#candidates.isGap(this.#segmentAt(base)))
  }

  #planOf(layout: Layout): Plan {
    const { start, parts, isClosed } = layout
    const { chain, version, logStartOffset } = this.#partition
    const open = isClosed ? null : unsealed(this.#partition)
    const rows: (RestoredSegmentRow | Segment)[] = []
    for (const part of parts) rows.push(isGap(part) ? this.#gapOf(part, start, rows) : part.segment)
    const all = [...this.#below(rows[0]?.base ?? open?.base), ...rows, ...(open === null ? [] : [open])]
    const kept = new Set(all.map(({ id }) => id))
    const segments = all.filter(one => !('state' in one)) as RestoredSegmentRow[]
    // Without an open segment, the chain may be empty or lie wholly below the start.
    const isUntouched = open === null && !isClosed && rows.length === 0
    const removed = isUntouched ? [] : chain.flatMap(({ id }) => (kept.has(id) ? [] : [id]))
    if (segments.length + removed.length === 0 && start === logStartOffset) return { kind: 'settled' }
    const fallbacks = parts.filter(part => !isGap(part) && !part.isListed)
    const command = { version, logStartOffset: start, removed, segments }
    return { kind: 'change', command, gaps: this.#newGaps(layout), fallbacks }
  }

  /** The trimmed segments that lead up to `base`. They go if one that stays for its producer state is missing. */
  #below(base: number | undefined): (RestoredSegmentRow | Segment)[] {
    const { chain } = this.#partition
    const below = chain.slice(0, chain.findIndex(({ end }) => end === base) + 1)
    const isKept = (one: Segment) => one.state === 'deleting' || this.#candidates.isGap(one)
    const corrected = below.map(one => (isKept(one) ? one : this.#candidates.corrected(one, true)))
    return corrected.includes(null) ? [] : (corrected as (RestoredSegmentRow | Segment)[])
  }

  /** A gap that the metadata already has stays lost or given up, also if a part of it is filled. */
  #gapOf(gap: Gap, start: Offset, before: readonly (RestoredSegmentRow | Segment)[]): RestoredSegmentRow | Segment {
    const around = this.#segmentAt(gap.base)
    const isKnown = this.#candidates.isGap(around)
    const isWhole = around?.state === 'sealed' && around.end === gap.end && Math.max(around.base, start) === gap.base
    if (isWhole && isKnown) return around
    const model = around ?? (this.#partition.chain[0] as Segment)
    const previous = before.at(-1)?.leaderEpoch
    const isAccepted = isKnown ? isGivenUp(model) : !gap.breaksPromise
    const keepsId = isWhole && model.archive.length === 0 && !isRewritten(model)
    return {
      ...rowOf(model, gap.end as Offset),
      // With its id, a disk that rejoins can still restore the segment.
      ...(keepsId ? null : { id: 0 as SegmentId, base: gap.base as Offset }),
      leaderEpoch: Math.max(previous ?? 0, around?.leaderEpoch ?? 0) as Segment['leaderEpoch'],
      bytes: 0,
      checksum: 0,
      originId: 0 as SegmentId,
      replicas: [],
      complete: [] as NodeId[],
      sealReason: isAccepted ? 'given up' : 'forced recovery',
    }
  }

  #segmentAt(offset: number): Segment | null {
    return segmentAt(this.#partition, offset as Offset)
  }
}
