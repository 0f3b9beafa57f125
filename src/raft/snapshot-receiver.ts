/**
 * Handles incoming snapshots: the chunks that the leader sends, and the snapshots that the local state machine takes.
 */

import { crc32c } from '../base/crc32c.ts'
import type { LogIndex } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Snapshot } from './events.ts'
import { acknowledge, advanceTo, dropProposals } from './follower.ts'
import { compact, entriesBetween, hasEntry, replace, termAt } from './log.ts'
import { compactMemberships, membershipAfter, restartMemberships } from './membership-history.ts'
import type { SnapshotChunk } from './messages.ts'
import type { IncomingSnapshot, Raft } from './state.ts'
import { type StepContext, saveSnapshot, sendAfterTerm } from './step-context.ts'

export function onSnapshotChunk(context: StepContext, chunk: SnapshotChunk) {
  const { raft } = context
  // If the log already has the snapshot's last entry, the snapshot is not needed and the later entries are kept.
  if (hasEntry(raft.log, chunk.index, chunk.indexTerm)) advanceTo(raft, chunk.index)
  if (chunk.index <= raft.commit) return acknowledge(context, chunk, raft.commit)
  const incoming = take(raft, chunk)
  if (incoming.position < chunk.bytesTotal) return acknowledgeChunk(context, chunk, incoming.position)
  raft.incoming = null
  const data = Buffer.concat(incoming.chunks)
  if (crc32c(data) !== chunk.checksum) return acknowledgeChunk(context, chunk, 0)
  install(context, { ...chunkless(chunk), data })
  acknowledge(context, chunk, chunk.index)
}

/**
 * Adds the chunk if it is the next one of the incoming snapshot. A chunk of a different snapshot restarts the transfer.
 */
function take(raft: Raft, chunk: SnapshotChunk): IncomingSnapshot {
  if (raft.incoming === null || !isSameSnapshot(raft.incoming, chunk)) {
    const { index, indexTerm, membership, bytesTotal, checksum } = chunk
    raft.incoming = { index, indexTerm, membership, bytesTotal, checksum, chunks: [], position: 0 }
  }
  const { incoming } = raft
  if (chunk.position === incoming.position && chunk.data.length > 0) {
    incoming.chunks.push(chunk.data)
    incoming.position += chunk.data.length
  }
  return incoming
}

/**
 * Whether the chunk belongs to the snapshot being received, even if a new leader sent it. The same applied entries
 * produce the same bytes, and the checksum of the whole snapshot is verified at the end.
 */
function isSameSnapshot(incoming: IncomingSnapshot, chunk: SnapshotChunk): boolean {
  return (
    incoming.index === chunk.index &&
    incoming.indexTerm === chunk.indexTerm &&
    incoming.bytesTotal === chunk.bytesTotal &&
    incoming.checksum === chunk.checksum
  )
}

function acknowledgeChunk(context: StepContext, { from: to, term, index }: SnapshotChunk, position: number): void {
  sendAfterTerm(context, { type: 'snapshotAck', from: context.raft.self, to, term, index, position })
}

function chunkless({ index, indexTerm: term, membership, checksum }: SnapshotChunk): Omit<Snapshot, 'data'> {
  return { index, term, membership, checksum }
}

/**
 * Replaces the log and the membership with the snapshot's. The state machine is restored once the snapshot is durable.
 */
function install(context: StepContext, snapshot: Snapshot): void {
  const { raft } = context
  invariant(snapshot.index > raft.commit, 'a snapshot is installed only to go forward')
  replace(raft.log, snapshot.index, snapshot.term)
  restartMemberships(raft, snapshot.index, snapshot.membership)
  dropProposals(context, 0 as LogIndex)
  raft.commit = snapshot.index
  saveSnapshot(context, snapshot, true)
}

const trailingBytesMax = 4 << 20

/**
 * Saves a snapshot of the local state machine and compacts the log up to it. A few trailing entries are kept for
 * slightly lagging followers.
 */
export function onSnapshotTaken(context: StepContext, index: LogIndex, data: Buffer): void {
  const { raft } = context
  if (index <= (raft.snapshot?.index ?? 0)) return
  invariant(index <= raft.handedOut, 'a snapshot is of what was handed out')
  const term = termAt(raft.log, index)
  invariant(term !== null, 'what is behind the snapshot is in the log')
  const membership = membershipAfter(raft, index)
  saveSnapshot(context, { index, term, membership, data, checksum: crc32c(data) }, false)
  const oldest = Math.max(raft.log.beforeIndex, index - raft.settings.trailingEntries) as LogIndex
  let bytes = 0
  const excess = entriesBetween(raft.log, oldest, index).findLast(entry => {
    bytes += entry.data.length
    return bytes > trailingBytesMax
  })
  compact(raft.log, excess?.index ?? oldest)
  compactMemberships(raft, index)
}
