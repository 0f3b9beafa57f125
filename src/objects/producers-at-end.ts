/**
 * What the store knows of a partition's idempotent producers where its records end there: what a restored partition goes on with, so that
 * a batch that is sent once more is not stored once more.
 *
 * The last object of a segment has all of them, each before it those that wrote in it; so it is read from the end backwards. Later batches may
 * be lost with the disk, and so every producer may go on with a gap.
 */
import type { Offset } from '../base/ids.ts'
import type { ArchivedRange } from '../chain/segment.ts'
import { toProducers } from '../log/producer-table.ts'
import { mergeProducer, type ProducerState, type ProducerTable, withLoss } from '../log/producers.ts'
import { isOfObject } from './directory.ts'
import type { ObjectPart } from './object-format.ts'

/** A segment of a GiB has sixteen. What lies further back is too old for a retry, and read only for a transaction that began there. */
const objectsMax = 32

/** `archive`: the newest first. `isComplete`: nothing was lost behind it, as in a stored partition; then no producer may leave a gap. */
export async function producersAtEnd(
  archive: Iterable<ArchivedRange>,
  end: Offset,
  partsOf: (range: ArchivedRange) => Promise<readonly ObjectPart[]>,
  isComplete = false,
): Promise<ProducerState[]> {
  const found: ObjectPart[] = []
  let looks = 0
  let isExact = isComplete
  for (const range of archive) {
    if (!isExact && ++looks > objectsMax && !found[0]?.open.some(({ firstOffset }) => firstOffset < range.end)) break
    const part = (await partsOrNone(range, partsOf)).find(({ base }) => base === range.base)
    if (part !== undefined) found.push(part)
    else isExact = false
    if (part?.knowsProducers === true) break
  }
  const table: ProducerTable = new Map()
  for (const { producers } of found.reverse()) {
    for (const one of toProducers(producers)) mergeProducer(table, goingOn(table.get(one.producerId), one))
  }
  if (isExact && found[0]?.knowsProducers === true) return [...table.values()]
  return Array.from(table.values(), state => withLoss(state, end))
}

/**
 * An object within a segment knows a producer by its own batches only: for it a transaction begins with the first of those. Where it has no marker of
 * his, that is the one that was open before; an abort must reach back to its beginning.
 */
function goingOn(before: ProducerState | undefined, later: ProducerState): ProducerState {
  // A marker may state no coordinator. It has no sequence either, and lies before the transaction.
  const isBehindMarker = later.unsequencedEnd > 0 && later.unsequencedEnd <= later.transactionStart
  const hasNoMarker = later.coordinatorEpoch < 0 && !isBehindMarker
  const isSame = hasNoMarker && later.transactionStart >= 0 && before !== undefined && before.transactionStart >= 0
  return isSame ? { ...later, transactionStart: before.transactionStart } : later
}

/** A damaged object, or one that is gone, is told of when it is read. */
async function partsOrNone(range: ArchivedRange, partsOf: (range: ArchivedRange) => Promise<readonly ObjectPart[]>) {
  try {
    return await partsOf(range)
  } catch (error) {
    if (isOfObject(error)) return []
    throw error
  }
}
