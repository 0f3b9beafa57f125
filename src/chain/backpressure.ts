/**
 * Decides whether a writer appends a batch now or makes it wait: for commits, for a lagging replica or for the next
 * segment. Overload is not treated as a failure; the writer slows down to the pace of its live replicas. These
 * functions only decide, and `writer.ts` acts.
 */
import type { NewBatch, SegmentLimits } from './events.ts'
import { type Chain, hasNoRemoteReplicas, isDue, type Progress, type StepContext, type Writer } from './state.ts'

type View = Pick<StepContext, 'chain' | 'storage'>

export function uncommittedBytes(writer: Writer): number {
  const first = writer.entries[writer.committed]
  const before = writer.committed === 0 ? writer.trimmedBytes : writer.entries[writer.committed - 1]!.bytes
  return first === undefined ? 0 : writer.bytes - before
}

/** Whether fewer replicas are responding than a commit needs. */
export function isStuck(chain: Chain, writer: Writer): boolean {
  if (hasNoRemoteReplicas(writer)) return false
  const { replicas, ackQuorum, next } = writer
  let answering = 0
  for (const { state, durableEnd, progressMs } of replicas) {
    const isSilent = durableEnd < next && isDue(chain, progressMs, chain.settings.resendMs)
    if (state === 'live' && !isSilent) answering += 1
  }
  return answering < ackQuorum
}

/**
 * Whether a batch may be appended now, provided that no other batch waits before it. `isShort` means that there are too
 * few nodes for a next segment.
 */
export function mayAppend(view: View, writer: Writer, isShort: boolean, batch: BatchSize): boolean {
  if (!isShort && isFullFor(writer, batch.bytes, batch.limits)) return false
  return mayLeave(view, writer, isShort, batch.bytes) && !waitsForReplica(view.chain, writer)
}

// ── commits

/**
 * Whether the limits on uncommitted bytes allow another batch. These bytes stay in memory if the replicas fail, so one
 * partition may have at most `stuckBytesMax` in flight, and all partitions together twice that. Bytes of partitions
 * whose replicas do not respond do not reduce the allowance of healthy partitions.
 *
 * A batch beyond the limits waits for commits. If no commit can come, this returns true, and the append itself accepts
 * or refuses the batch. A partition may always have one batch in flight.
 */
function mayLeave({ chain, storage }: View, writer: Writer, isShort: boolean, bytes: number): boolean {
  const own = uncommittedBytes(writer)
  if (own === 0) return true
  const { uncommittedBytes: all, stuckBytes, settings } = chain
  const fits = own + bytes <= settings.uncommittedBytesMax
  if (hasNoRemoteReplicas(writer)) return fits
  const { stuckBytesMax } = storage
  const isSilent = isStuck(chain, writer)
  if (isSilent && isShort) return true
  const shared = isSilent ? stuckBytes : all - Math.max(stuckBytes, stuckBytesMax)
  return Math.max(own, shared) + bytes <= stuckBytesMax && fits
}

/**
 * Whether the writer's buffer of waiting batches has space for another. Commits may take arbitrarily long, so the
 * buffers of all partitions also share one limit. A batch larger than that limit may wait if it is the only one.
 */
export function mayHold({ chain, storage }: View, writer: Writer, bytes: number): boolean {
  const { bufferBytesMax, bufferBatchesMax } = chain.settings
  if (writer.buffer.length >= bufferBatchesMax) return false
  const isWriting = writer.phase === 'writing'
  const isAlone = isWriting && writer.buffer.length === 0
  // A partition may always have one batch in flight. It has none now, so it may buffer this one instead.
  if (isAlone && uncommittedBytes(writer) === 0) return true
  if (!isAlone && writer.bufferBytes + bytes > bufferBytesMax) return false
  // During a roll fewer bytes are in flight, so twice as many may be buffered.
  const heldBytesMax = isWriting ? storage.stuckBytesMax : 2 * storage.stuckBytesMax
  return chain.heldBytes + bytes <= Math.max(heldBytesMax, bytes)
}

// ── lagging replicas

/**
 * Whether the writer must wait for a replica that is far behind but making progress. A silent replica does not block
 * the writer for long (L4); `watchReplicas` later marks it as lost.
 */
function waitsForReplica(chain: Chain, writer: Writer): boolean {
  for (const progress of writer.replicas) {
    const setsPace = lags(chain, writer, progress) && progress.creditBytes <= 0
    if (setsPace && !isDue(chain, progress.progressMs, chain.settings.lagWaitMs)) return true
  }
  return false
}

function lags({ settings }: Chain, writer: Writer, { state, durableBytes, durableCount }: Progress): boolean {
  if (state !== 'live' || writer.replicas.length === 1) return false
  return writer.bytes - durableBytes > settings.lagBytesMax || writer.count - durableCount > settings.lagBatchesMax
}

/**
 * For each byte that a lagging replica acknowledges, the writer may append half a byte. The replica thus catches up
 * without stopping producers completely.
 */
export function earnCredit(chain: Chain, writer: Writer, progress: Progress, bytes: number): void {
  const earned = Math.min(progress.creditBytes + bytes / 2, chain.settings.lagBytesMax)
  progress.creditBytes = lags(chain, writer, progress) ? earned : 0
}

export function spendCredit({ replicas }: Writer, bytes: number): void {
  for (const progress of replicas) if (progress.creditBytes > 0) progress.creditBytes -= bytes
}

/**
 * Whether sealing a full segment should still wait for a live replica to receive the whole segment. Otherwise a replica
 * that is slower than the quorum would fall further behind with each segment. A replica that has acknowledged nothing
 * of this segment may be stalled, and gets less time.
 */
export function isCompleting(chain: Chain, { replicas, base, next }: Writer): boolean {
  const { lagWaitMs, drainMs } = chain.settings
  return replicas.some(
    ({ state, durableEnd, progressMs }) =>
      state === 'live' && durableEnd < next && !isDue(chain, progressMs, durableEnd > base ? lagWaitMs : drainMs),
  )
}

// ── segment limits

export type BatchSize = Pick<NewBatch, 'bytes' | 'limits'>

/** Whether a batch of this size belongs in the next segment. An empty segment takes any batch. */
export function isFullFor(writer: Writer, bytes: number, limits: SegmentLimits | undefined): boolean {
  const records = writer.next - writer.base
  if (limits === undefined || records === 0) return false
  return writer.bytes + bytes > limits.segmentBytes || (limits.segmentRecords > 0 && records >= limits.segmentRecords)
}
