/**
 * Sends a snapshot to a follower that needs compacted entries. Each chunk is sent after the ack of the previous one. If
 * a chunk or an ack is lost, the next heartbeat ack triggers a resend, and the follower replies with the position that
 * it needs.
 */
import { invariant } from '../base/invariant.ts'
import type { SnapshotAck } from './messages.ts'
import { becomeSnapshot, type Progress } from './progress.ts'
import type { Raft } from './state.ts'
import { type StepContext, send } from './step-context.ts'

export function startTransfer(context: StepContext, progress: Progress): void {
  const { raft } = context
  invariant(raft.snapshot !== null, 'the log is compacted only behind a snapshot')
  becomeSnapshot(progress, raft.snapshot, raft.leading.round)
  sendChunk(raft, context, progress)
}

/**
 * Resends the chunk if the follower has acknowledged a later heartbeat round but not the chunk. Either the chunk or its
 * ack was lost.
 */
export function resendChunk(context: StepContext, progress: Progress, answeredRound: number) {
  const transfer = progress.transfer!
  if (answeredRound <= transfer.sentInRound) return
  // The follower has received nothing yet, perhaps for a long time, so switch to the newest snapshot.
  if (transfer.position === 0 && transfer.snapshot.index < context.raft.snapshot!.index)
    return startTransfer(context, progress)
  transfer.isResent = true
  sendChunk(context.raft, context, progress)
}

export function onSnapshotAck(context: StepContext, progress: Progress, { index, position }: SnapshotAck): void {
  const { transfer } = progress
  if (transfer === null || transfer.snapshot.index !== index || position > transfer.snapshot.data.length) return
  // A restarted follower has lost its chunks and asks for an earlier position. Accept that only after a resend.
  // Otherwise a lower position is a stale, reordered ack.
  const isNew = position > transfer.position || (position < transfer.position && transfer.isResent)
  if (!isNew) return
  transfer.position = position
  transfer.isResent = false
  sendChunk(context.raft, context, progress)
}

function sendChunk(raft: Raft, context: StepContext, { member: to, transfer }: Progress): void {
  const { snapshot, position } = transfer!
  const { index, term: indexTerm, membership, checksum } = snapshot
  const data = snapshot.data.subarray(position, position + raft.settings.snapshotChunkBytes)
  transfer!.sentInRound = raft.leading.round
  const chunk = { index, indexTerm, membership, position, bytesTotal: snapshot.data.length, checksum, data }
  send(context, { type: 'snapshotChunk', from: raft.self, to, term: raft.term, ...chunk })
}
