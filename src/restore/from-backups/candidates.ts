/** The pieces of which a restored log can be made: the metadata's segments that exist, and the replicas on offer. */
import type { NodeId, Offset, SegmentId } from '../../base/ids.ts'
import {
  isDiskless,
  isGivenUp,
  isReplica,
  isUploaded,
  type Partition,
  type Replica,
  type Segment,
  segmentAt,
  uploadedBytes,
  uploadedEnd,
} from '../../chain/segment.ts'
import { type ChangeContext, isLost } from '../../cluster/chain-changes.ts'
import type { RestoredSegmentRow } from '../../cluster/losses.ts'
import type { Inventory, Offer, PartitionBackups } from './backups.ts'
import type { Piece } from './cover.ts'

export interface CandidateInput extends Pick<ChangeContext, 'nodes' | 'nowMs'> {
  readonly partition: Partition
  readonly inventories: readonly Inventory[]
  /** The nodes of the cluster that have sent no inventory. */
  readonly absent: readonly NodeId[]
  /** Null unless the topic is or was compacted. */
  readonly deleteRetentionMs: number | null
}

export interface Candidate extends Piece {
  /** The metadata's own object, if that needs no change. */
  readonly segment: Segment | RestoredSegmentRow
}

/** Equal replicas on several nodes. */
interface Held {
  readonly offer: Offer
  readonly holders: Inventory[]
}

export class Candidates {
  readonly #input: CandidateInput
  readonly #backups: PartitionBackups
  readonly #listed: ReadonlyMap<SegmentId, Segment>
  readonly #held = new Map<string, Held>()

  constructor(input: CandidateInput, backups: PartitionBackups) {
    this.#input = input
    this.#backups = backups
    this.#listed = new Map(input.partition.chain.map(segment => [segment.id, segment]))
    for (const inventory of input.inventories) {
      for (const offer of inventory.offers) {
        const key = `${offer.id} ${offer.end}`
        if (!this.#held.get(key)?.holders.push(inventory)) this.#held.set(key, { offer, holders: [inventory] })
      }
    }
  }

  /** The pieces for a log that begins at `start`. With `trustsAbsent`, absent nodes have what the metadata says. */
  from(start: Offset, trustsAbsent: boolean): Candidate[] {
    const segments: Candidate['segment'][] = []
    const whole = new Set<string>()
    for (const segment of this.#input.partition.chain) {
      if (segment.state === 'deleting') continue
      const corrected = segment.end === null ? null : this.corrected(segment, trustsAbsent)
      if (corrected !== null) whole.add(`${segment.id} ${segment.end}`)
      if (corrected !== null) segments.push(corrected)
      else if (segment.archive.length > 0 && !isGivenUp(segment)) segments.push(uploadedPart(segment))
    }
    const pieces = segments.map(segment => this.#pieceOf(segment, false))
    for (const [key, held] of this.#held)
      if (!whole.has(key) && this.#fits(held, start))
        pieces.push(this.#pieceOf(this.#rowOf(held), held.offer.endsInTransaction))
    return pieces
  }

  /** Whether the metadata already shows the segment's records as lost or given up. */
  isGap(segment: Segment | null): boolean {
    return segment?.state === 'sealed' && (isGivenUp(segment) || isLost(segment, this.#input))
  }

  isWhole(segment: Segment, trustsAbsent: boolean): boolean {
    return segment.end !== null && this.corrected(segment, trustsAbsent) !== null
  }

  /** A sealed segment of the metadata, with the complete replicas that it really has. Null if nothing has all of it. */
  corrected(segment: Segment, trustsAbsent: boolean): Candidate['segment'] | null {
    // What the object store had of a given-up segment is still served, so no replica replaces it.
    if (isDiskless(segment) || (isGivenUp(segment) && segment.archive.length > 0)) return segment
    if (isGivenUp(segment)) return null
    const { inventories, absent, nodes } = this.#input
    const holders = this.#held.get(`${segment.id} ${segment.end}`)?.holders ?? []
    const isShort = (one: Inventory) =>
      one.isUnsettled && isReplica(segment, one.node) && !holders.includes(one) && !one.corrupt.includes(segment.id)
    const short = inventories.filter(isShort).map(({ node }) => node.nodeId)
    const listed = (segment.complete ?? []).filter(nodeId => !short.includes(nodeId))
    const exists = ({ nodeId, diskId }: Replica) => listed.includes(nodeId) && nodes.get(nodeId)?.diskId === diskId
    const existing = segment.replicas.filter(exists)
    const isPresent = existing.some(({ nodeId }) => !absent.includes(nodeId))
    const added = isPresent || isUploaded(segment) ? [] : holders.map(({ node }) => node)
    if (!isPresent && added.length === 0 && !isUploaded(segment) && !(trustsAbsent && existing.length > 0)) return null
    if (added.length === 0 && listed.length === segment.complete?.length) return segment
    const complete = [...new Set([...listed, ...added.map(({ nodeId }) => nodeId)])]
    // No repair can complete a replica from the object store.
    const replicas = complete.length === 0 ? [] : withReplicas(segment.replicas, added)
    return { ...rowOf(segment, segment.end as Offset), replicas, complete }
  }

  /** Whether a replica has the partition's own history at its offsets, and no record that the log needs was erased. */
  #fits({ offer, holders }: Held, start: Offset): boolean {
    const { partition } = this.#input
    const known = this.#listed.get(offer.id)
    if (known !== undefined && offer.end <= uploadedEnd(known)) return false
    const wasTrimmed = ({ backup }: Inventory) =>
      backup.some(({ logStartOffset }) => logStartOffset > Math.max(start, offer.base))
    if (offer.sealReason === 'compaction' && holders.every(wasTrimmed)) return false
    for (let at = Math.max(offer.base, partition.chain[0]?.base ?? 0) as Offset; at < offer.end; ) {
      const segment = segmentAt(partition, at)
      if (segment === null) break
      // A later leader may have given these offsets to other records.
      if (segment.leaderEpoch > offer.leaderEpoch || isDiskless(segment)) return false
      if (segment.id !== offer.id && segment.archive.length > 0 && segment.state !== 'deleting') return false
      at = segment.end ?? offer.end
    }
    return true
  }

  #rowOf({ offer: { endsInTransaction: _, ...offer }, holders }: Held): RestoredSegmentRow {
    const known = this.#listed.get(offer.id)
    const nodes = holders.map(({ node }) => node)
    // This reason lets a node drop its replica of the segment, if that has another end.
    const endsElsewhere = known !== undefined && (known.end !== offer.end || isGivenUp(known))
    return {
      ...offer,
      sealReason: endsElsewhere && offer.sealReason !== 'compaction' ? 'forced recovery' : offer.sealReason,
      replicas: withReplicas(known?.state === 'deleting' ? [] : (known?.replicas ?? []), nodes),
      complete: nodes.map(({ nodeId }) => nodeId),
    }
  }

  #pieceOf(segment: Candidate['segment'], endsInTransaction: boolean): Candidate {
    const { partition, deleteRetentionMs, nowMs } = this.#input
    const { id, base, sealReason, createdAtMs } = segment
    const known = this.#listed.get(id)
    const isListed = known !== undefined && known.state !== 'deleting' && !isGivenUp(known)
    const compaction =
      sealReason !== 'compaction' || deleteRetentionMs === null
        ? null
        : {
            reach: Math.min(this.#backups.sealedBefore(id), isListed ? (partition.chain.at(-1)?.base ?? 0) : Infinity),
            mayLackTombstones: nowMs >= createdAtMs + deleteRetentionMs,
          }
    const currentThrough = this.#backups.currentThrough(id)
    return { segment, id, base, end: segment.end as Offset, isListed, currentThrough, endsInTransaction, compaction }
  }
}

/** The fields of a segment that an offer and a command share. */
export function rowOf(segment: Segment, end: Offset): Omit<Offer, 'endsInTransaction'> {
  const { id, base, writer, writerIncarnation, writeEpoch, leaderEpoch, ackQuorum } = segment
  const { bytes, maxTimestamp, checksum, createdAtMs, sealReason, originId = 0 as SegmentId } = segment
  const placement = { writer, writerIncarnation, writeEpoch, leaderEpoch, ackQuorum }
  return { id, base, end, ...placement, bytes, maxTimestamp, checksum, createdAtMs, sealReason, originId }
}

function uploadedPart(segment: Segment): RestoredSegmentRow {
  const facts = { bytes: uploadedBytes(segment), checksum: 0, sealReason: 'forced recovery' } as const
  // An open segment has no timestamp yet. Retention would take it for ancient.
  const maxTimestamp = Math.max(segment.maxTimestamp, segment.createdAtMs)
  return { ...rowOf(segment, uploadedEnd(segment)), ...facts, maxTimestamp, replicas: [], complete: [] }
}

function withReplicas(replicas: readonly Replica[], added: readonly Replica[]): Replica[] {
  return [...replicas.filter(({ nodeId }) => !added.some(one => one.nodeId === nodeId)), ...added]
}
