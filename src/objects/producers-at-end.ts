/**
 * Reconstructs a partition's producer state at the end of its records in the object store. A restored partition
 * continues from that state, so that a retried batch is not stored twice.
 *
 * The last object of a segment lists all producers, and each earlier one only those that wrote in it, so objects are
 * read from the end backwards. Later batches may have been lost with the disk, so every producer may continue with a
 * sequence gap.
 */
import type { Offset } from '../base/ids.ts'
import type { UploadedRange } from '../chain/segment.ts'
import { toProducers } from '../log/producers/producer-schema.ts'
import { mergeProducer, type ProducerState, type ProducerStates, withLoss } from '../log/producers/producers.ts'
import { isOfObject } from './directory.ts'
import type { ObjectPart } from './object-format.ts'

/**
 * The most objects that are read for producer state; a segment of 1 GiB has sixteen. Batches in older objects are too
 * old for a retry, so those are read only for a transaction that began there.
 */
const objectsMax = 32

/**
 * Returns the producer state at `end`. `archive` lists the uploaded ranges, newest first. `isComplete` means that no
 * later records were lost, as in a diskless partition; no producer may then leave a sequence gap.
 */
export async function producersAtEnd(
  archive: Iterable<UploadedRange>,
  end: Offset,
  partsOf: (range: UploadedRange) => Promise<readonly ObjectPart[]>,
  isComplete = false,
): Promise<ProducerState[]> {
  const found: ObjectPart[] = []
  let checks = 0
  let isExact = isComplete
  for (const range of archive) {
    if (!isExact && ++checks > objectsMax && !found[0]?.open.some(({ firstOffset }) => firstOffset < range.end)) break
    const part = (await partsOrNone(range, partsOf)).find(({ base }) => base === range.base)
    if (part !== undefined) found.push(part)
    else isExact = false
    if (part?.knowsProducers === true) break
  }
  const states: ProducerStates = new Map()
  for (const { producers } of found.reverse()) {
    for (const one of toProducers(producers)) mergeProducer(states, goingOn(states.get(one.producerId), one))
  }
  if (isExact && found[0]?.knowsProducers === true) return [...states.values()]
  // An earlier object may be missing too, so no older batch is known to be stored.
  return Array.from(states.values(), state => withLoss({ ...state, fingerprinted: [] }, end))
}

/**
 * Carries a producer's open transaction over from one object to the next. An object in the middle of a segment knows a
 * producer only from its own batches, so a transaction seems to begin at the first of them. If the object has no marker
 * of that producer, the earlier transaction is still open. Its start is kept, because an abort must cover the whole
 * transaction.
 */
function goingOn(before: ProducerState | undefined, later: ProducerState): ProducerState {
  // A marker may have no coordinator epoch. It is then recognized as a batch without a sequence number before the
  // transaction's start.
  const isBehindMarker = later.unsequencedEnd > 0 && later.unsequencedEnd <= later.transactionStart
  const hasNoMarker = later.coordinatorEpoch < 0 && !isBehindMarker
  const isSame = hasNoMarker && later.transactionStart >= 0 && before !== undefined && before.transactionStart >= 0
  return isSame ? { ...later, transactionStart: before.transactionStart } : later
}

/** A corrupt or missing object is skipped here. It is reported when its records are read. */
async function partsOrNone(range: UploadedRange, partsOf: (range: UploadedRange) => Promise<readonly ObjectPart[]>) {
  try {
    return await partsOf(range)
  } catch (error) {
    if (isOfObject(error)) return []
    throw error
  }
}
