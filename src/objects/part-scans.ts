/**
 * Handles objects whose directory may lack transactions and producers. Release 0.2.0 could upload a segment from a
 * replica without producer state. Such an object has the markers, but its directory lists no aborted and no open
 * transaction, and the segment's last part lists no producer either. The missing state is derived from the object's
 * batches.
 */

import { BoundedMap } from '../base/bounded-map.ts'
import { TidelogError } from '../base/errors.ts'
import type { Offset } from '../base/ids.ts'
import { flattenRope, ropeOf } from '../base/rope.ts'
import type { Segment } from '../chain/segment.ts'
import type { Clock } from '../io/clock.ts'
import type { ObjectRange, ObjectStore } from '../io/object-store.ts'
import { within } from '../io/waits.ts'
import { noteBatch, type ProducerStates } from '../log/producers/producers.ts'
import { TransactionScan } from '../log/producers/transaction-scan.ts'
import type { SegmentTransactions } from '../log/producers/transactions.ts'
import { endOf } from '../log/segments/scan.ts'
import { type TransactionPart, transactionPart } from '../wire/control-batch.ts'
import { type BatchHeader, readBatchHeader } from '../wire/record-batch.ts'
import { isOfObject } from './directory.ts'
import type { ObjectPart } from './object-format.ts'
import { isValidBlock, needsScan, type PlacedBlock, type TieredPart, tieredPart } from './object-part.ts'
import type { RetryingStoreGets } from './store-gets.ts'

type Store = Pick<ObjectStore, 'get'>
/** Null if corruption hides the outcome of a transaction. */
type Scanned = SegmentTransactions | null | 'missing'

/** The size of one GET, which is then scanned without yielding to the event loop. */
const pieceBytesMax = 2 << 20
const scansMax = 64

/**
 * Scans objects for the transactions that their directories may lack. Each scan runs once however many fetches wait for
 * it, and continues after they time out.
 */
export class ObjectTransactionScanner {
  readonly #gets: RetryingStoreGets
  readonly #clock: Clock
  readonly #scans = new BoundedMap<string, Promise<Scanned>>(scansMax)

  constructor(gets: RetryingStoreGets, clock: Clock) {
    this.#gets = gets
    this.#clock = clock
  }

  /** Rejects with OVERLOADED after `waitMs`. */
  async transactionsOf(part: TieredPart, waitMs: number): Promise<Scanned> {
    const scan = this.#scans.get(part.key) ?? this.#begin(part)
    this.#scans.set(part.key, scan)
    const timedOut = () => new TidelogError('OVERLOADED', 'the read from the object store timed out')
    return await within(this.#clock, waitMs, scan, timedOut)
  }

  async #begin(part: TieredPart): Promise<Scanned> {
    const get = (key: string, range: ObjectRange) => {
      const askedMs = this.#clock.monotonicMs()
      return this.#gets.get({ key, range, askedMs: () => askedMs })
    }
    try {
      const found = await scanPart({ get }, part)
      // Do not cache a result that shows corruption, because only that one response may have been corrupt.
      if (found === null || (found.hasGap === true && !part.hasHoles)) this.#scans.delete(part.key)
      return found
    } catch (error) {
      this.#scans.delete(part.key)
      if (isOfObject(error)) return (error as TidelogError).code === 'STORE_MISSING' ? 'missing' : null
      throw error
    }
  }
}

/**
 * Completes an object's directory entry with the producers and transactions that an old release may have omitted.
 * `endedMs` is the time at which the segment ended if this is its last object, and null otherwise.
 */
export async function completePart(
  store: Store,
  key: string,
  part: ObjectPart,
  endedMs: number | null,
): Promise<ObjectPart> {
  const placed = tieredPart(key, part)
  // Only a segment's last object can lack its list of producers.
  if (endedMs === null || !needsScan(placed, true)) return part
  const states: ProducerStates = new Map()
  const found = await scanPart(store, placed, (header, transaction) =>
    noteBatch(states, header, header.baseOffset, endOf(header), endedMs, transaction),
  )
  const aborted = (found?.aborted ?? []).map(range => ({ ...range, lastStableOffset: -1 as Offset }))
  const producers = part.producers.length > 0 ? part.producers : [...states.values()]
  return { ...part, producers, aborted, open: found?.open ?? [] }
}

/** Maps each segment's end offset to the time at which the next segment was opened. */
export const endTimesOf = (chain: readonly Pick<Segment, 'base' | 'createdAtMs'>[]): ReadonlyMap<Offset, number> =>
  new Map(chain.map(({ base, createdAtMs }) => [base, createdAtMs]))

async function scanPart(
  store: Store,
  part: TieredPart,
  onBatch: (header: BatchHeader, transaction: TransactionPart) => void = () => {},
): Promise<SegmentTransactions | null> {
  const scan = new TransactionScan(part.base)
  let next = part.base
  for (const piece of piecesOf(part.blocks)) {
    const from = piece[0]!.position
    const length = piece.at(-1)!.position + piece.at(-1)!.length - from
    const bytes = flattenRope((await store.get(part.key, { from, length })).bytes)
    for (const block of piece) {
      const batches = bytes.subarray(block.position - from, block.position - from + block.length)
      if (!isValidBlock(batches, part, block)) continue
      if (block.offset !== next) scan.gap()
      next = block.end
      for (let at = 0; at < batches.length; ) {
        const header = readBatchHeader(batches, at)
        const transaction = transactionPart(header, ropeOf(batches.subarray(at, at + header.bytes)))
        scan.note(header.producerId, header.baseOffset, transaction)
        onBatch(header, transaction)
        at += header.bytes
      }
    }
  }
  if (next !== part.end) scan.gap()
  return scan.found
}

/** Groups adjacent blocks so that each group is fetched with one GET. */
export function piecesOf(blocks: readonly PlacedBlock[]): PlacedBlock[][] {
  const pieces: PlacedBlock[][] = []
  for (const block of blocks) {
    const piece = pieces.at(-1)
    if (piece !== undefined && block.position + block.length - piece[0]!.position <= pieceBytesMax) piece.push(block)
    else pieces.push([block])
  }
  return pieces
}

/** Fetches adjacent blocks. Rejects with CORRUPT unless all are valid. */
export async function readPiece(store: Store, part: TieredPart, blocks: TieredPart['blocks']): Promise<Buffer> {
  const from = blocks[0]!.position
  const length = blocks.at(-1)!.position + blocks.at(-1)!.length - from
  const bytes = flattenRope((await store.get(part.key, { from, length })).bytes)
  const isSound = blocks.every(block =>
    isValidBlock(bytes.subarray(block.position - from, block.position - from + block.length), part, block),
  )
  if (!isSound) throw new TidelogError('CORRUPT', `the object ${part.key} is corrupt behind byte ${from}`)
  return bytes
}
