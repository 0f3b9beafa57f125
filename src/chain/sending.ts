/**
 * What the writer of an open segment (`writer.ts`) sends to the other replicas: batches as far as each replica's send
 * window allows, the commit offset, and probes.
 */
import type { Offset } from '../base/ids.ts'
import type { Batch, MessageOf } from './messages.ts'
import {
  type Chain,
  halt,
  type LocalSegment,
  ownReplica,
  type Progress,
  type StepContext,
  send,
  type Writer,
} from './state.ts'
import { later } from './storage.ts'

export function sendBatch(context: StepContext, writer: Writer, local: LocalSegment, batch: Batch): void {
  const { chain } = context
  let shared: MessageOf<'append'> | null = null
  for (const progress of writer.replicas) {
    if (progress.nodeId === chain.self.nodeId) {
      progress.sentEnd = batch.end
      if (progress.durableEnd === batch.base) progress.progressMs = chain.pacedMs
      continue
    }
    if (progress.state !== 'live') continue
    if (progress.durableEnd === batch.base) progress.progressMs = chain.pacedMs
    // Skip a replica whose send window is full, or that has not been sent the previous batch. The batch is read back
    // from the storage when the window opens.
    if (progress.sentEnd !== batch.base || isWindowFull(chain, progress)) continue
    if (progress.hasAnswered) shared ??= appendMessage(writer, local, [batch], true)
    const message = progress.hasAnswered ? shared : null
    sendAppend(context, writer, progress, message ?? appendMessage(writer, local, [batch], false))
  }
}

/**
 * Sends the batches that were carried over from the previous segment. The result is the same as sending them one by
 * one, in as few messages as possible.
 */
export function sendCarried(context: StepContext, writer: Writer, batches: readonly Batch[]): void {
  const { chain } = context
  const local = ownReplica(chain, writer)
  for (const progress of writer.replicas) {
    const isSelf = progress.nodeId === chain.self.nodeId
    if (isSelf) progress.sentEnd = writer.next
    let rest = batches
    while (!isSelf && progress.state === 'live' && rest.length > 0 && !isWindowFull(chain, progress)) {
      const count = countBatchesThatFit(rest, chain.settings.appendBytesMax)
      sendAppend(context, writer, progress, appendMessage(writer, local, rest.slice(0, count), progress.hasAnswered))
      rest = rest.slice(count)
    }
  }
}

/** Returns how many leading batches fit in `bytesMax`, but at least one. */
function countBatchesThatFit(batches: readonly Batch[], bytesMax: number): number {
  let bytes = 0
  const first = batches.findIndex(batch => {
    bytes += batch.bytes
    return bytes > bytesMax
  })
  return first < 0 ? batches.length : Math.max(1, first)
}

/**
 * Whether the replica's send window is full. After a lost message the window is one message, so that none can overtake
 * another, until the resent range is acknowledged.
 */
function isWindowFull({ settings }: Chain, progress: Progress): boolean {
  const { durableEnd, resentEnd, sentEnd, sentBytes, durableBytes } = progress
  if (durableEnd < resentEnd) return sentEnd > durableEnd
  return sentBytes - durableBytes >= settings.inflightBytesMax
}

function appendMessage(
  writer: Writer,
  local: LocalSegment,
  batches: readonly Batch[],
  hasAnswered: boolean,
): MessageOf<'append'> {
  // Always send the producer state with the segment's first batch. An earlier ack does not prove that the replica has
  // the state: it may be for an empty append sent before the state was known.
  const hasProducers = hasAnswered && batches[0]?.base !== writer.base
  return {
    type: 'append',
    partition: writer.partition,
    segment: writer.segment,
    epoch: writer.epoch,
    segmentBase: writer.base,
    batches,
    commit: writer.commit,
    producers: hasProducers ? null : local.producersAtBase,
  }
}

function sendAppend(context: StepContext, writer: Writer, progress: Progress, message: MessageOf<'append'>): void {
  for (const batch of message.batches) {
    progress.sentEnd = batch.end
    progress.sentBytes += batch.bytes
  }
  progress.toldCommit = writer.commit
  send(context, progress.nodeId, 'data', message)
}

/** Sends the replica the batches that it has not been sent yet, as far as its window allows. */
export function pump(context: StepContext, writer: Writer, progress: Progress): void {
  const { chain, storage } = context
  if (progress.state !== 'live' || progress.nodeId === chain.self.nodeId) return
  const local = ownReplica(chain, writer)
  while (progress.sentEnd < writer.next && !isWindowFull(chain, progress)) {
    const batches = storage.read(writer.segment, progress.sentEnd, chain.settings.appendBytesMax)
    // Batches appended in this step of the state machine are not in the storage yet. They are sent at the next ack or
    // tick.
    if (batches === later || batches.length === 0) return
    if (batches[0]!.base !== progress.sentEnd) {
      halt(context, `the writer's own copy of segment ${writer.segment} has no batch at ${progress.sentEnd}`)
      return
    }
    sendAppend(context, writer, progress, appendMessage(writer, local, batches, progress.hasAnswered))
  }
}

/** Rewinds the replica's send position to `from`, and resends from there. */
export function sendAgain(context: StepContext, writer: Writer, progress: Progress, from: Offset): void {
  progress.resentMs = context.chain.pacedMs
  progress.resentEnd = Math.max(progress.resentEnd, progress.sentEnd) as Offset
  progress.sentEnd = from
  progress.sentBytes = progress.durableBytes
  pump(context, writer, progress)
}

/** Sends the writer's commit offset to a replica. */
export function tellCommit(context: StepContext, { segment, epoch, commit }: Writer, progress: Progress): void {
  progress.toldCommit = commit
  send(context, progress.nodeId, 'data', { type: 'commits', commits: [{ segment, epoch, commit }] })
}

/** Probes the lost replicas. They get no appends, so a periodic probe is how they can show that they are back. */
export function probeLost(context: StepContext, writer: Writer): void {
  for (const progress of writer.replicas) {
    if (progress.state === 'lost' && progress.nodeId !== context.chain.self.nodeId) probe(context, writer, progress)
  }
}

/** Sends an append with only the commit offset. The response shows whether the replica is reachable and clean. */
export function probe(context: StepContext, writer: Writer, progress: Progress): void {
  const message = appendMessage(writer, ownReplica(context.chain, writer), [], progress.hasAnswered)
  progress.toldCommit = writer.commit
  send(context, progress.nodeId, 'data', message)
}
