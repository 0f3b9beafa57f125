/**
 * Seals a local replica of a sealed segment: truncates it at the segment's end, verifies it against the metadata and
 * marks it immutable. Also serves other nodes' requests for a replica's batches, its summary and the producer state at
 * its end.
 */
import type { Offset } from '../base/ids.ts'
import { noteBatch, type ProducerState, putProducer } from '../log/producers/producers.ts'
import type { Batch, MessageOf, Peer } from './messages.ts'
import { byProducerId, isSealedInEarlierGeneration, noteCommit, stateOf } from './replica.ts'
import { hasChecksum, mayLackCommitted, type Segment } from './segment.ts'
import { type LocalSegment, postpone, type StepContext, send, write } from './state.ts'
import { type Later, later } from './storage.ts'

/** Seals the replica if its checksum matches the segment's metadata, and marks it as damaged otherwise. */
export function verifyAndSeal(
  context: StepContext,
  local: LocalSegment,
  segment: Segment,
): 'sealed' | 'damaged' | Later {
  const end = segment.end as Offset
  const facts = checksumAt(context, local, end)
  if (facts === later) return later
  // Release 0.1.0 sealed segments without a checksum. Such a replica cannot be verified, and is trusted.
  const isTrusted = end > local.base && !hasChecksum(segment)
  local.found = null
  if (facts === null || (facts.checksum !== segment.checksum && !isTrusted)) {
    local.standing = 'damaged'
    return 'damaged'
  }
  noteDiscarded(context, local, segment)
  if (local.end > end) truncate(context, local, end)
  local.standing = 'clean'
  local.isClosed = true
  local.sealedEnd = end
  const number = write(context, { kind: 'seal', segment: local.id, end, checksum: facts.checksum })
  context.chain.pending.push({ write: number, kind: 'seal', segment: local.id })
  noteCommit(context.chain, local, end)
  return 'sealed'
}

function checksumAt({ storage }: StepContext, { id, base, proposed }: LocalSegment, end: Offset) {
  if (end === base) return { checksum: 0 }
  return proposed?.end === end ? proposed : storage.summary(id, end)
}

/**
 * Call before a replica is truncated to its segment's end, or dropped. Records beyond that end were never acknowledged,
 * unless the replica knows that they were committed, or the end was set without it.
 */
export function noteDiscarded({ chain, storage }: StepContext, local: LocalSegment, segment: Segment): void {
  const end = segment.end as Offset
  if (local.end <= end) return
  const { record } = stateOf(chain, local.partition)
  const isUnsure = record !== null && mayLackCommitted(record, segment)
  const to = isUnsure ? local.end : (local.sealedEnd ?? (Math.min(local.commit, local.end) as Offset))
  if (to > end) storage.noteDiscarded?.(local.partition, end, to)
}

export function truncate(context: StepContext, local: LocalSegment, end: Offset): void {
  write(context, { kind: 'truncate', segment: local.id, end })
  local.end = end
  local.durableEnd = Math.min(local.durableEnd, end) as Offset
  local.syncedEnd = Math.min(local.syncedEnd, end) as Offset
  while (local.undo.length > 0 && local.undo.at(-1)!.end > end) takeBack(local)
}

function takeBack(local: LocalSegment): void {
  const undo = local.undo.pop()
  if (undo === undefined || local.producers === null) return
  if (undo.before === null) local.producers.delete(undo.producerId)
  else putProducer(local.producers, undo.before)
}

// ── requests from other nodes

/**
 * Returns the producer state after `batches`, which start at a segment's base. For stores that do not keep that state
 * themselves.
 */
export function producersAfter(
  atBase: readonly ProducerState[] | null,
  batches: readonly Batch[],
  nowMs: number,
): readonly ProducerState[] | null {
  if (atBase === null) return null
  const states = byProducerId(atBase)
  for (const batch of batches) noteBatch(states, batch, batch.base, batch.end, nowMs, batch.transaction ?? null)
  return [...states.values()]
}

/** Returns the producer state at the end of a sealed replica, or null if this node does not have it. */
export function producersAtEnd(
  { chain, storage }: StepContext,
  local: LocalSegment,
): readonly ProducerState[] | null | Later {
  if (local.sealedEnd === null) return null
  if (local.producers === null) {
    const producers = storage.producersAtEnd(local.id, local.sealedEnd, chain.wallMs)
    if (producers === null || producers === later) return producers
    local.producers = byProducerId(producers)
  }
  return [...local.producers.values()]
}

export function onProducers(context: StepContext, from: Peer, message: MessageOf<'producers'>): void {
  const { segment } = message
  const local = context.chain.segments.get(segment)
  if (local === undefined) return
  const end = local.sealedEnd ?? local.base
  const producers = producersAtEnd(context, local)
  if (producers === later) {
    postpone(context, from, message)
    return
  }
  send(context, from.nodeId, 'control', { type: 'producersReply', segment, end, producers })
}

/**
 * Serves batches of a sealed replica or, to the recoverer whose fence it holds, the synced batches of an unsealed one.
 */
export function onRead(context: StepContext, asker: Peer, message: MessageOf<'read'>): void {
  const { segment, epoch, from, bytesMax } = message
  const local = context.chain.segments.get(segment)
  const end = local === undefined ? null : givableEnd(context, local, epoch)
  // Get the producer state before the batches. The storage keeps a result from disk only until it is returned once, so
  // the first of the two must be loaded again if the second is not ready. The producer state is the cheaper one to
  // reload.
  const producers = end !== null && from === local?.base ? producersAtBase(context, local) : null
  if (producers === later) {
    postpone(context, asker, message)
    return
  }
  let batches: readonly Batch[] = []
  if (local !== undefined && end !== null && from >= local.base && from < end) {
    const read = context.storage.read(segment, from, Math.min(bytesMax, context.chain.settings.appendBytesMax))
    if (read === later) {
      postpone(context, asker, message)
      return
    }
    batches = read[0]?.base === from ? read.filter(batch => batch.end <= end) : []
  }
  send(context, asker.nodeId, 'data', { type: 'readReply', segment, epoch, from, batches, producers })
}

function producersAtBase({ storage }: StepContext, local: LocalSegment): readonly ProducerState[] | null | Later {
  if (local.producersAtBase !== null || local.sealedEnd === null) return local.producersAtBase
  return storage.producersAtBase(local.id)
}

function givableEnd({ chain }: StepContext, local: LocalSegment, epoch: number | null): Offset | null {
  if (epoch === null || isSealedInEarlierGeneration(chain, local)) return local.sealedEnd
  const isFencedSo = local.fenceEpoch === epoch && local.durableFence === epoch
  return isFencedSo && local.standing !== 'damaged' ? local.syncedEnd : null
}

export function onSummary(context: StepContext, asker: Peer, message: MessageOf<'summary'>): void {
  const { segment, epoch, end } = message
  const local = context.chain.segments.get(segment)
  const held = local === undefined ? null : givableEnd(context, local, epoch)
  if (held === null || end > held) return
  const facts = context.storage.summary(segment, end)
  if (facts === later) postpone(context, asker, message)
  else if (facts !== null)
    send(context, asker.nodeId, 'control', { type: 'summaryReply', segment, epoch, end, ...facts })
}
