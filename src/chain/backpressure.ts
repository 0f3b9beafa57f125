/**
 * When a writer appends a batch and when the batch waits: for commits, for a replica that lags, or for the next segment. Load is not
 * failure: the writer slows down to what its live replicas take. These functions only decide; `writer.ts` acts.
 */
import type { NewBatch, SegmentLimits } from './events.ts'
import { type Chain, isAlone, isDue, type Progress, type Turn, type Writer } from './state.ts'

type View = Pick<Turn, 'chain' | 'store'>

export function uncommittedBytes(writer: Writer): number {
  const first = writer.entries[writer.committed]
  const before = writer.committed === 0 ? writer.trimmedBytes : writer.entries[writer.committed - 1]!.bytes
  return first === undefined ? 0 : writer.bytes - before
}

/** Fewer replicas answer than have to for a commit. */
export function isStuck(chain: Chain, writer: Writer): boolean {
  if (isAlone(writer)) return false
  const { replicas, ackQuorum, next } = writer
  let answering = 0
  for (const { state, durableEnd, progressMs } of replicas) {
    const isSilent = durableEnd < next && isDue(chain, progressMs, chain.settings.resendMs)
    if (state === 'live' && !isSilent) answering += 1
  }
  return answering < ackQuorum
}

/** Whether a batch may be appended now, if none waits before it. `isShort`: there are no nodes for a next segment. */
export function mayAppend(view: View, writer: Writer, isShort: boolean, batch: Sized): boolean {
  if (!isShort && isFullFor(writer, batch.bytes, batch.limits)) return false
  return mayLeave(view, writer, isShort, batch.bytes) && !waitsForReplica(view.chain, writer)
}

// ── commits

/**
 * On its way to others there is no more of a partition than may be left if they go away, and of all partitions together no more than twice that;
 * what is left already takes nothing from those that go on. The rest waits for commits; where none can come, it is judged where it is appended.
 * One batch of a partition may always go.
 */
function mayLeave({ chain, store }: View, writer: Writer, isShort: boolean, bytes: number): boolean {
  const own = uncommittedBytes(writer)
  if (own === 0) return true
  const { uncommittedBytes: all, stuckBytes, settings } = chain
  const fits = own + bytes <= settings.uncommittedBytesMax
  if (isAlone(writer)) return fits
  const { stuckBytesMax } = store
  const isSilent = isStuck(chain, writer)
  if (isSilent && isShort) return true
  const shared = isSilent ? stuckBytes : all - Math.max(stuckBytes, stuckBytesMax)
  return Math.max(own, shared) + bytes <= stuckBytesMax && fits
}

/**
 * Whether the writer's buffer has room for a batch. Commits may take any time, so what waits for them has a bound for all partitions
 * together. A larger batch may wait alone.
 */
export function mayHold({ chain, store }: View, writer: Writer, bytes: number): boolean {
  const { bufferBytesMax, bufferBatchesMax } = chain.settings
  if (writer.buffer.length >= bufferBatchesMax) return false
  const isWriting = writer.phase === 'writing'
  const isAlone = isWriting && writer.buffer.length === 0
  // It takes the place of the one batch that a partition may always have in flight.
  if (isAlone && uncommittedBytes(writer) === 0) return true
  if (!isAlone && writer.bufferBytes + bytes > bufferBytesMax) return false
  // While segments end, less is on its way.
  const heldBytesMax = isWriting ? store.stuckBytesMax : 2 * store.stuckBytesMax
  return chain.heldBytes + bytes <= Math.max(heldBytesMax, bytes)
}

// ── replicas that lag

/**
 * A replica that is far behind and makes progress sets the pace. One that is silent holds nothing up for long (L4): it is given up
 * later, by `watchReplicas`.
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
 * For each byte that a lagging replica acknowledges, the writer may append half a byte. So the replica catches up, and producers
 * do not stand still until it has.
 */
export function earnCredit(chain: Chain, writer: Writer, progress: Progress, bytes: number): void {
  const earned = Math.min(progress.creditBytes + bytes / 2, chain.settings.lagBytesMax)
  progress.creditBytes = lags(chain, writer, progress) ? earned : 0
}

export function spendCredit({ replicas }: Writer, bytes: number): void {
  for (const progress of replicas) if (progress.creditBytes > 0) progress.creditBytes -= bytes
}

/**
 * A full segment is sealed when its replicas have all of it: else a replica that is slower than the quorum would fall further behind with
 * each segment. One that has acknowledged nothing of this segment may be stalled, and gets less time.
 */
export function isCompleting(chain: Chain, { replicas, base, next }: Writer): boolean {
  const { lagWaitMs, drainMs } = chain.settings
  return replicas.some(
    ({ state, durableEnd, progressMs }) =>
      state === 'live' && durableEnd < next && !isDue(chain, progressMs, durableEnd > base ? lagWaitMs : drainMs),
  )
}

// ── the limits of a segment

export type Sized = Pick<NewBatch, 'bytes' | 'limits'>

/** Whether a batch of this size belongs in the next segment. An empty segment takes any batch. */
export function isFullFor(writer: Writer, bytes: number, limits: SegmentLimits | undefined): boolean {
  const records = writer.next - writer.base
  if (limits === undefined || records === 0) return false
  return writer.bytes + bytes > limits.segmentBytes || (limits.segmentRecords > 0 && records >= limits.segmentRecords)
}
