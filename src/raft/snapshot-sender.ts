/**
 * Sends a snapshot to a follower that needs compacted entries. Each chunk is sent after the ack of the previous one. If
 * a chunk or an ack is lost, the next heartbeat ack triggers a resend, and the follower replies with the position that
 * it needs.
 */
import { invariant } from '../base/invariant.ts'
import type { SnapshotAck } from './messages.ts'
import { becomeSnapshot, type Progress } from './progress.ts'
import type { Raft } from './state.ts'
import { type StepContext, send } from './turn.ts'

export function startTransfer(turn: StepContext, progress: Progress): void {
  const { raft } = turn
  invariant(raft.snapshot !== null, 'the log is compacted only behind a snapshot')
  becomeSnapshot(progress, raft.snapshot, raft.leading.round)
  sendChunk(raft, turn, progress)
}

/**
 * Resends the chunk if the follower has acknowledged a later heartbeat round but not the chunk. Either the chunk or its
 * ack was lost.
 */
export function resendChunk(turn: StepContext, progress: Progress, answeredRound: number) {
  const transfer = progress.transfer!
  if (answeredRound <= transfer.sentInRound) return
  // The follower has received nothing yet, perhaps for a long time, so switch to the newest snapshot.
  if (transfer.position === 0 && transfer.snapshot.index < turn.raft.snapshot!.index)
    return startTransfer(turn, progress)
  transfer.isResent = true
  sendChunk(turn.raft, turn, progress)
}

export function onSnapshotAck(turn: StepContext, progress: Progress, { index, position }: SnapshotAck): void {
  const { transfer } = progress
  if (transfer === null || transfer.snapshot.index !== index || position > transfer.snapshot.data.length) return
  // A restarted follower has lost its chunks and asks for an earlier position. Accept that only after a resend.
  // Otherwise a lower position is a stale, reordered ack.
  const isNews = position > transfer.position || (position < transfer.position && transfer.isResent)
  if (!isNews) return
  transfer.position = position
  transfer.isResent = false
  sendChunk(turn.raft, turn, progress)
}

function sendChunk(raft: Raft, turn: StepContext, { member: to, transfer }: Progress): void {
  const { snapshot, position } = transfer!
  const { index, term: indexTerm, membership, checksum } = snapshot
  const data = snapshot.data.subarray(position, position + raft.settings.snapshotChunkBytes)
  transfer!.sentInRound = raft.leading.round
  const chunk = { index, indexTerm, membership, position, bytesTotal: snapshot.data.length, checksum, data }
  send(turn, { type: 'snapshotChunk', from: raft.self, to, term: raft.term, ...chunk })
}
