/**
 * Timestamp lookups in one partition, whether its segments are on this disk, on other nodes or in the object store. If
 * a replica turns out to be corrupt during the search, the lookup restarts.
 */
import { TidelogError } from '../../base/errors.ts'
import { canWait } from '../../base/faults.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { isGivenUp, type PartitionId, type Partition as PartitionRecord, uploadedEnd } from '../../chain/segment.ts'
import { Turns } from '../../io/turns.ts'
import type { Node } from '../../node/node.ts'
import { otherReplicas } from '../api/segment-place.ts'
import type { FoundRecord, RemoteReplicas } from '../api/storage.ts'
import type { TieredReads } from '../tiering/tiered-reads.ts'
import type { LegacySegmentTimestamps } from './legacy-timestamps.ts'
import type { PartitionState } from './state.ts'
import {
  findAmong,
  findByTime,
  findMaxTimestamp,
  findNearTime,
  inOrder,
  type RemoteSegment,
  ReplicaDeleted,
  type TimeLookup,
} from './time-lookup.ts'

/** The maximum number of attempts for a lookup whose replicas are deleted or found corrupt meanwhile. */
const checksMax = 10

export class PartitionLookups {
  readonly #state: PartitionState
  readonly #times: LegacySegmentTimestamps

  constructor(state: PartitionState, times: LegacySegmentTimestamps) {
    this.#state = state
    this.#times = times
  }

  async findByTime(timestampMs: number, within?: Offset): Promise<FoundRecord | null> {
    return this.#withLookup(within, lookup => findByTime(lookup, timestampMs))
  }

  async offsetNearTime(timestampMs: number): Promise<Offset | null> {
    return (await this.#withLookup(undefined, lookup => findNearTime(lookup, timestampMs)))?.offset ?? null
  }

  async findMaxTimestamp(within?: Offset): Promise<FoundRecord | null> {
    return this.#withLookup(within, findMaxTimestamp)
  }

  async #withLookup<T>(within: Offset | undefined, find: (lookup: TimeLookup) => Promise<T>) {
    // A lookup visits every segment, and a request may ask for many partitions.
    const turns = new Turns(this.#state.deps.clock)
    if (turns.isOver(this.#state.record?.chain.length)) await turns.next()
    for (let check = 0; check < checksMax; check++) {
      const segments = this.#segments(within)
      const searched = [...segments]
      const inPlaceOf: TimeLookup['inPlaceOf'] = gone => {
        const now = this.#segments(within).filter(
          ({ base, end }) => (gone.end === null || base < gone.end) && (end === null || end > gone.base),
        )
        searched.push(...now)
        return now
      }
      const { log, deps } = this.#state
      const lookup = { log, compute: deps.compute, times: this.#times, segments, inPlaceOf }
      const metCorruption = () => searched.some(segment => 'id' in segment && this.#isAvoided(segment.id))
      try {
        const found = await find(lookup)
        if (!metCorruption()) return found
      } catch (error) {
        if (!(error instanceof ReplicaDeleted || (canWait(error) && metCorruption()))) throw error
      }
    }
    throw new TidelogError('OVERLOADED', 'segments are deleted from the disk faster than they can be searched')
  }

  #isAvoided(id: SegmentId): boolean {
    return this.#state.deps.replicas.checks?.isAvoided(id) === true
  }

  #segments(within?: Offset): TimeLookup['segments'] {
    if (within !== undefined && this.#state.node.partitions.readLimit(this.#state.id, within).kind !== 'here') {
      throw new TidelogError('OVERLOADED', 'this node does not have the segment')
    }
    const here = this.#state.log.replicas.filter(({ base, end }) => {
      return within === undefined || (base <= within && (end === null || within < end))
    })
    if (within !== undefined && here.some(({ id }) => this.#isAvoided(id)))
      throw new TidelogError('OVERLOADED', "this node's replica of the segment is being repaired")
    const elsewhere = within === undefined ? this.#remoteSegments() : []
    return elsewhere.length === 0 ? here : inOrder(here, elsewhere)
  }

  #remoteSegments(): RemoteSegment[] {
    const record = this.#state.record
    if (record === null) return []
    const { id, node, others, tieredReads, log } = this.#state
    const lookup = { log, compute: this.#state.deps.compute }
    return remoteSegments(id, record, {
      node,
      others: others(),
      tieredReads,
      lookup,
      isAvoided: id => this.#isAvoided(id),
    })
  }
}

export interface RemoteLookupDeps {
  readonly node: Node
  readonly others: RemoteReplicas | null
  readonly tieredReads: TieredReads | null
  readonly lookup: Pick<TimeLookup, 'log' | 'compute'>
  /** Whether this node's replica may be corrupt. */
  readonly isAvoided: (segment: SegmentId) => boolean
}

/**
 * The segments of which this node has no complete and valid replica. They are searched in the object store or on other
 * nodes.
 */
function remoteSegments(id: PartitionId, record: PartitionRecord, asked: RemoteLookupDeps): RemoteSegment[] {
  const { node, others, tieredReads, lookup, isAvoided } = asked
  return record.chain.flatMap((segment, i) => {
    const { base, maxTimestamp } = segment
    const end = isGivenUp(segment) ? uploadedEnd(segment) : segment.end
    const from = Math.max(base, record.logStartOffset) as Offset
    const limit = end !== null && end <= from ? null : node.partitions.readLimit(id, from)
    if (limit?.kind !== 'elsewhere' && limit?.kind !== 'archived' && !isAvoided(segment.id)) return []
    const sealedAtMs = record.chain[i + 1]?.createdAtMs ?? null
    const about = { base, end, maxTimestamp, sealedAtMs }
    if (tieredReads !== null && end !== null && tieredReads.covers((end - 1) as Offset)) {
      const batches = (sinceMs: number) => tieredReads.batches(from, end, sinceMs)
      return [{ ...about, find: timestampMs => findAmong(lookup, batches, timestampMs) }]
    }
    const find = async (timestampMs: number | null) => {
      const found = (await others?.find(id, otherReplicas(node, segment), from, timestampMs)) ?? null
      if (found === null) throw new TidelogError('OVERLOADED', 'a segment on other nodes is unavailable at the moment')
      return found === 'nothing' ? null : found
    }
    return [{ ...about, find }]
  })
}
