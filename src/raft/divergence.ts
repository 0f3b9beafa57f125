/**
 * Detects diverged state machines. Members that applied the same entries must have the same state. The leader sends a
 * checksum of its state in heartbeats, and a follower compares it once it has applied the same index. A mismatch means
 * a bug or a memory fault, and the follower stops.
 */
import type { LogIndex } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { AppliedChecksum } from './messages.ts'
import type { Raft } from './state.ts'
import type { StepContext } from './step-context.ts'

/** How many recent checksums a member keeps for comparison. */
const checksumsMax = 16

export function newestChecksum(raft: Raft): AppliedChecksum | null {
  return raft.checksums.at(-1) ?? null
}

export function onApplied(context: StepContext, index: LogIndex, checksum: number | null): void {
  const { raft } = context
  invariant(index <= raft.handedOut, 'only what was handed out can be applied')
  if (index <= raft.applied) return
  raft.applied = index
  if (checksum !== null) {
    raft.checksums.push({ index, checksum })
    if (raft.checksums.length > checksumsMax) raft.checksums.shift()
  }
  if (raft.expected !== null && raft.expected.index <= index) {
    compare(context, raft.expected)
    raft.expected = null
  }
}

/**
 * Compares the leader's state checksum with the local one, or defers that until this member has applied the same index.
 * A newer checksum does not replace a deferred one.
 */
export function onLeadersChecksum(context: StepContext, theirs: AppliedChecksum): void {
  const { raft } = context
  if (theirs.index <= raft.applied) compare(context, theirs)
  else raft.expected ??= theirs
}

function compare(context: StepContext, theirs: AppliedChecksum): void {
  const ours = context.raft.checksums.find(({ index }) => index === theirs.index)
  if (ours === undefined || ours.checksum === theirs.checksum) return
  context.effects.push({ do: 'diverged', index: theirs.index, expected: theirs.checksum, actual: ours.checksum })
}
