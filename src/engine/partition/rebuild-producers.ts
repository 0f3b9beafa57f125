/**
 * Rebuilds the producer state, as a new leader's last resort if no replica of the previous segment has that state.
 * Replays the partition's batches, local or remote, from the newest point at which the state is known: the end of an
 * uploaded segment, the end of a range of given-up records, or the log start offset.
 */
import { TidelogError } from '../../base/errors.ts'
import type { Offset, SegmentId } from '../../base/ids.ts'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { asksForProducers } from '../../chain/queries.ts'
import { isGivenUp, isUploaded } from '../../chain/segment.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import { byProducerId, noteBatch, type ProducerState, type ProducerStates } from '../../log/producers/producers.ts'
import { endOf } from '../../log/segments/scan.ts'
import type { Node } from '../../node/node.ts'
import { transactionPart } from '../../wire/control-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { PartitionApi } from '../api/storage.ts'
import type { Tiering } from '../tiering/tiering.ts'

export interface RebuildDeps {
  readonly clock: Clock
  readonly node: Node
  readonly tiering: Tiering | null
}

const readBytesMax = 1 << 20
const retryMs = 200

/**
 * Returns the producer state at the end of `segment`, or null if the leader no longer needs it. Rejects with CORRUPT if
 * batches that must be replayed are lost.
 */
export async function rebuildProducers(
  { clock, node, tiering }: RebuildDeps,
  partition: PartitionApi | undefined,
  segment: SegmentId,
): Promise<readonly ProducerState[] | null> {
  const chain = (partition && node.metadata.partition(partition)?.chain) ?? []
  const upTo = chain.slice(0, chain.findIndex(({ id }) => id === segment) + 1)
  const end = upTo.at(-1)?.end ?? null
  if (partition === undefined || end === null) return null
  const known = upTo.findLast(one => isGivenUp(one) || (tiering !== null && isUploaded(one)))
  const isInStore = tiering !== null && known !== undefined && !isGivenUp(known)
  const states = byProducerId(isInStore ? await tiering.producersAtEnd(partition, known.id) : [])
  for (let from = known?.end ?? (0 as Offset); ; ) {
    from = Math.max(from, partition.logStartOffset) as Offset
    if (from >= end) return [...states.values()]
    if (node.chain === null || !asksForProducers(node.chain, partition)) return null
    const { error, records, release } = await partition.read({ from, to: end, bytesMax: readBytesMax, minOne: true })
    const next = noteBatches(states, flattenRope(records), clock.nowMs())
    release?.()
    if (error === 'CORRUPT_MESSAGE') throw new TidelogError('CORRUPT', `no replica has offset ${from}`)
    from = next ?? from
    // Yield explicitly, because reads from memory never yield to the event loop.
    await sleep(clock, next === null ? retryMs : 0)
  }
}

/** Applies the batches to `table`. Returns the offset after the last batch, or null if there is none. */
function noteBatches(states: ProducerStates, batches: Buffer, nowMs: number): Offset | null {
  let end: Offset | null = null
  for (let at = 0; at < batches.length; ) {
    const header = readBatchHeader(batches, at)
    end = endOf(header)
    const part = transactionPart(header, ropeOf(batches.subarray(at, at + header.bytes)))
    noteBatch(states, header, header.baseOffset, end, nowMs, part)
    at += header.bytes
  }
  return end
}
