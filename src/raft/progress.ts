/**
 * The leader's view of one follower, and the flow control towards it. All state transitions are in this file.
 *
 *     probe      → replicate   an ack: the logs match up to that index
 *     replicate  → probe       a reject, or a broken connection: appends were lost
 *     any        → snapshot    the entry before `next` is compacted
 *     snapshot   → replicate   an ack of the snapshot's index or higher
 *
 * Invariants: `match < next`, and `match` never decreases, because those entries are durable at the follower.
 *
 * - probe: the leader does not know where the logs diverge, and `next` is a guess. After one append it waits for an
 *   append ack or a heartbeat ack.
 * - replicate: the logs match up to `next - 1`, unless appends were lost. `next` runs ahead of the acks. The
 *   unacknowledged appends are in `inflight`, bounded by count and bytes.
 * - snapshot: the entry before `next` is compacted. The leader sends no appends, only snapshot chunks, each after the
 *   ack of the previous one. `transfer` is non-null exactly in this state.
 */
import type { LogIndex } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { RaftSettings, Snapshot } from './events.ts'
import type { Member } from './membership.ts'

export interface Progress {
  readonly member: Member
  state: 'probe' | 'replicate' | 'snapshot'
  /** The follower's log matches the leader's and is durable up to this index. */
  match: LogIndex
  /** The index of the first entry of the next append. */
  next: LogIndex
  /** The highest commit index sent to the follower. An installed snapshot counts, since it is committed. */
  toldCommit: LogIndex
  /**
   * In the probe state: an append is in flight. No other is sent until the follower responds to it or to a heartbeat.
   */
  isProbeSent: boolean
  /** The leader's heartbeat round when it sent that append. */
  probedInRound: number
  /**
   * In the replicate state: the last index and the size of each unacknowledged append, oldest first. Empty in the other
   * states.
   */
  readonly inflight: Inflight[]
  inflightBytes: number
  transfer: Transfer | null
  /**
   * The leader's heartbeat round at the time when a rejected append last moved this follower from `replicate` to
   * `probe`. -1 if that never happened.
   */
  wentBackInRound: number
  /** Whether the follower has responded since the leader's last quorum check. */
  isActive: boolean
  /** The latest heartbeat round that the follower has acknowledged. */
  round: number
}

interface Inflight {
  readonly index: LogIndex
  readonly bytes: number
}

export interface Transfer {
  /**
   * The snapshot being sent. It stays the same even if the leader takes newer ones, or a slow follower would never
   * finish.
   */
  readonly snapshot: Snapshot
  /** The follower has all bytes before this position. */
  position: number
  /**
   * The heartbeat round in which the chunk at `position` was sent. If the follower acknowledges a later round but not
   * the chunk, the chunk was lost.
   */
  sentInRound: number
  /**
   * True if the current chunk was resent. The follower may then have restarted, so the leader accepts its request for
   * an earlier position.
   */
  isResent: boolean
}

/** The progress of a follower whose log is unknown. Probing starts at the end of the leader's log. */
export function freshProgress(member: Member, next: LogIndex): Progress {
  return {
    member,
    state: 'probe',
    match: 0 as LogIndex,
    next,
    toldCommit: 0 as LogIndex,
    isProbeSent: false,
    probedInRound: 0,
    inflight: [],
    inflightBytes: 0,
    transfer: null,
    wentBackInRound: -1,
    isActive: false,
    round: 0,
  }
}

export function becomeProbe(progress: Progress): void {
  progress.next = (progress.match + 1) as LogIndex
  enter(progress, 'probe')
}

function becomeReplicate(progress: Progress): void {
  progress.next = (progress.match + 1) as LogIndex
  enter(progress, 'replicate')
}

export function becomeSnapshot(progress: Progress, snapshot: Snapshot, round: number): void {
  invariant(snapshot.index > progress.match, 'a follower is not sent a snapshot of what it has')
  enter(progress, 'snapshot')
  progress.transfer = { snapshot, position: 0, sentInRound: round, isResent: false }
}

function enter(progress: Progress, state: Progress['state']): void {
  progress.state = state
  progress.isProbeSent = false
  progress.inflight.length = 0
  progress.inflightBytes = 0
  progress.transfer = null
}

/** Whether flow control currently forbids sending entries to the follower. */
export function isPaused(progress: Progress, settings: RaftSettings): boolean {
  switch (progress.state) {
    case 'probe':
      return progress.isProbeSent
    case 'replicate':
      return (
        progress.inflight.length >= settings.inflightMessagesMax || progress.inflightBytes >= settings.inflightBytesMax
      )
    case 'snapshot':
      return true
  }
}

/** Records a sent append that ends at `last`. `count` is 0 for an append that only carries the commit index. */
export function appendSent(progress: Progress, last: LogIndex, count: number, bytes: number, round: number): void {
  if (progress.state === 'probe') {
    progress.isProbeSent = true
    progress.probedInRound = round
  } else if (count > 0) {
    invariant(progress.state === 'replicate', 'nothing is appended while a snapshot is sent')
    progress.next = (last + 1) as LogIndex
    progress.inflight.push({ index: last, bytes })
    progress.inflightBytes += bytes
  }
}

/** Records that the follower's log matches the leader's up to `index`. Returns false if `match` did not advance. */
export function acknowledged(progress: Progress, index: LogIndex): boolean {
  while (progress.inflight.length > 0 && progress.inflight[0]!.index <= index) {
    progress.inflightBytes -= progress.inflight.shift()!.bytes
  }
  const isNew = index > progress.match
  if (isNew) progress.match = index
  if (progress.next <= progress.match) progress.next = (progress.match + 1) as LogIndex
  if (progress.state === 'probe') becomeReplicate(progress)
  if (progress.state === 'snapshot' && progress.match >= progress.transfer!.snapshot.index) {
    progress.toldCommit = progress.transfer!.snapshot.index
    becomeReplicate(progress)
  }
  return isNew
}

/**
 * Handles a rejected append: the follower lacks the entry at `previous`. `agreed` is the highest index at which the
 * logs may still match. Returns false for a stale rejection: one at or below `match`, or one for an earlier probe than
 * the latest.
 *
 * The leader falls back from `replicate` to `probe` once, and again only after the follower has acknowledged a later
 * heartbeat round. The follower rejects every append that arrives out of order. If each rejection made the leader
 * resend all appends in flight, the messages would multiply.
 */
export function rejected(progress: Progress, previous: LogIndex, agreed: LogIndex, round: number): boolean {
  if (previous <= progress.match) return false
  if (progress.state === 'replicate') {
    if (progress.round <= progress.wentBackInRound) return false
    progress.wentBackInRound = round
    becomeProbe(progress)
    return true
  }
  if (progress.state === 'snapshot' || previous !== progress.next - 1) return false
  progress.next = Math.max(Math.min(previous, agreed + 1), progress.match + 1) as LogIndex
  progress.isProbeSent = false
  return true
}

/**
 * Records a heartbeat ack. A probe that was sent before that heartbeat may have been lost, and can be resent. Earlier
 * heartbeats do not count: on a slow link many queue behind a large probe, and each would cause another copy of it.
 */
export function heartbeatAcknowledged(progress: Progress, round: number): void {
  if (round > progress.round) progress.round = round
  if (round > progress.probedInRound) progress.isProbeSent = false
}

/**
 * Handles a broken connection: appends in flight are presumed lost. A snapshot transfer keeps its position, and resumes
 * when the follower responds again.
 */
export function disconnected(progress: Progress): void {
  if (progress.state === 'replicate') becomeProbe(progress)
}
