/**
 * A reader's view of one part of a segment, meaning the offset range that one object holds: where its blocks are, and
 * how to verify them.
 */
import { crc32c } from '../base/crc32c.ts'
import type { LeaderEpoch, Offset } from '../base/ids.ts'
import type { PartitionId } from '../chain/segment.ts'
import type { SegmentTransactions } from '../log/producers/transactions.ts'
import { verifyBatches } from '../wire/verify-batches.ts'
import type { ObjectPart } from './object-format.ts'

/** A block of whole, consecutive batches, and its position in the object. */
export interface PlacedBlock {
  readonly offset: Offset
  readonly end: Offset
  readonly position: number
  readonly length: number
  /** The highest timestamp that its batch headers state; -1 for none. */
  readonly maxTimestamp: number
  readonly crc: number
}

export interface TieredPart {
  readonly partition: PartitionId
  readonly key: string
  readonly leaderEpoch: LeaderEpoch
  readonly base: Offset
  readonly end: Offset
  /** True if the blocks' `maxTimestamp` is verified against the records, and not only taken from the batch headers. */
  readonly timesSettled: boolean
  /** In offset order. Offsets between blocks are lost. */
  readonly blocks: readonly PlacedBlock[]
  /** The transactions that overlap this part. */
  readonly transactions: SegmentTransactions
  readonly hasHoles: boolean
  /**
   * True if the object's directory has the full producer state: the object holds the segment's end, and its uploader
   * had that state.
   */
  readonly knowsProducers: boolean
  readonly doubt: Doubt
}

/**
 * Whether an object's directory, which lists no transaction, may be incomplete because an old release wrote it without
 * producer state (`part-scans.ts`). The directory's list of producers shows whether the object has transactional
 * batches. In a segment's last object, however, an empty list proves nothing.
 */
type Doubt = 'none' | 'no transactional batches' | 'transactional batches' | 'no producers'

export function needsScan({ doubt }: Pick<TieredPart, 'doubt'>, endsSegment: boolean): boolean {
  return doubt === 'transactional batches' || (doubt === 'no producers' && endsSegment)
}

export function doubtOf({ isChecked, knowsProducers, blocks, aborted, open, producers }: ObjectPart): Doubt {
  if (isChecked || knowsProducers || blocks.length === 0 || aborted.length + open.length > 0) return 'none'
  if (producers.length === 0) return 'no producers'
  const isTransactional = producers.some(one => one.transactionStart >= 0 || one.unsequencedEnd > 0)
  return isTransactional ? 'transactional batches' : 'no transactional batches'
}

export function transactionsOf(part: ObjectPart): SegmentTransactions {
  const { aborted, open, holes } = part
  // If the directory's transaction lists may be incomplete, transactions that were open before this object are assumed
  // to stay open, unless a scan finds their marker.
  const ended = doubtOf(part) === 'none' ? part.ended : []
  return ended === null ? { aborted, open } : { aborted, open, ended: new Set(ended), hasGap: holes.length > 0 }
}

export const blockName = ({ key }: Pick<TieredPart, 'key'>, { position }: Pick<PlacedBlock, 'position'>): string =>
  `${key}@${position}`

export function tieredPart(key: string, part: ObjectPart): TieredPart {
  const { leaderEpoch, base, end, timesSettled, holes } = part
  const blocks = part.blocks.map(({ offset, position, length, maxTimestamp, crc }, i) => {
    const next = part.blocks[i + 1]?.offset ?? end
    // A block ends early where lost offsets (a hole) begin, because no block spans them.
    const hole = holes.find(({ from }) => from > offset && from <= next)
    return { offset, end: hole?.from ?? next, position, length, maxTimestamp, crc }
  })
  const partition = { topicId: part.topicId, index: part.partition }
  const known = { transactions: transactionsOf(part), knowsProducers: part.knowsProducers, doubt: doubtOf(part) }
  return { partition, key, leaderEpoch, base, end, timesSettled, blocks, hasHoles: holes.length > 0, ...known }
}

/** The index of the first block that ends after `offset`. */
export function blockAt({ blocks }: Pick<TieredPart, 'blocks'>, offset: Offset): number {
  let low = 0
  let high = blocks.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((blocks[middle] as PlacedBlock).end <= offset) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * Whether these are the bytes that were acknowledged. Verifies the block's checksum, and the offsets and leader epoch,
 * which the batches' own checksums do not cover.
 */
export function isValidBlock(
  bytes: Buffer,
  { leaderEpoch }: Pick<TieredPart, 'leaderEpoch'>,
  block: PlacedBlock,
): boolean {
  if (bytes.length !== block.length || crc32c(bytes) !== block.crc) return false
  const verified = verifyBatches(bytes, { base: block.offset, leaderEpoch })
  return verified.bytes === bytes.length && verified.end === block.end
}
