/**
 * The context of one step: the writes and effects collected so far. Each send declares which state must be durable
 * before it goes out. The matching write number is filled in at the end of the step, when it is known whether the step
 * writes. A step issues at most one write, as its first effect.
 */
import type { LogIndex } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Effect, RefusalReason, Snapshot, Token, Write } from './events.ts'
import { append, entriesBetween, finishWrites, lastIndex, startWrite, truncate } from './log.ts'
import type { Message } from './messages.ts'
import type { Raft } from './state.ts'
import type { RaftEntry } from './storage.ts'

export interface StepContext {
  readonly raft: Raft
  readonly effects: Effect[]
  readonly held: HeldSend[]
  /** The log entries appended in this step. */
  readonly appended: RaftEntry[]
  truncateFrom: LogIndex | null
  saving: { readonly snapshot: Snapshot; readonly replacesLog: boolean } | null
}

/**
 * An outgoing message that waits for a disk write. The write's number (`after`) is filled in at the end of the step.
 */
interface HeldSend {
  readonly effect: { after: Write | null }
  readonly promises: 'term' | 'log'
}

export function startStep(raft: Raft): StepContext {
  return { raft, effects: [], held: [], appended: [], truncateFrom: null, saving: null }
}

/** Sends a message that depends on no durable state. It goes out at once, in parallel with this step's write. */
export function send(context: StepContext, message: Message): void {
  context.effects.push({ do: 'send', message, after: null })
}

/** Sends a message that reveals this member's term or vote. It goes out once the hard state is durable. */
export function sendAfterTerm(context: StepContext, message: Message): void {
  hold(context, message, 'term')
}

/** Sends a message that acknowledges log entries. It goes out once all writes so far are durable. */
export function sendAfterLog(context: StepContext, message: Message): void {
  hold(context, message, 'log')
}

function hold(context: StepContext, message: Message, promises: HeldSend['promises']): void {
  const effect = { do: 'send' as const, message, after: null as Write | null }
  context.effects.push(effect)
  context.held.push({ effect, promises })
}

export function refuse(context: StepContext, token: Token, reason: RefusalReason): void {
  context.effects.push({ do: 'refused', token, reason, leader: context.raft.leader })
}

export function refuseRead(context: StepContext, token: Token, reason: RefusalReason): void {
  context.effects.push({ do: 'readRefused', token, reason, leader: context.raft.leader })
}

/** Appends an entry to the log in memory. It is written at the end of the step. */
export function appendEntry(context: StepContext, entry: RaftEntry): void {
  append(context.raft.log, entry)
  context.appended.push(entry)
}

/** Truncates the log in memory. The write at the end of the step truncates it on disk. */
export function truncateLog(context: StepContext, from: LogIndex): void {
  invariant(from > context.raft.commit, 'what is committed is never cut off')
  invariant(context.appended.length === 0, 'a step cuts before it appends')
  truncate(context.raft.log, from)
  context.truncateFrom = from
}

export function saveSnapshot(context: StepContext, snapshot: Snapshot, replacesLog: boolean): void {
  invariant(context.appended.length === 0 && context.saving === null, 'a step saves a snapshot or appends, not both')
  context.raft.snapshot = snapshot
  context.saving = { snapshot, replacesLog }
}

/**
 * Returns the step's effects: its write first, then the others in order, and last the entries that can be applied now.
 */
export function finishStep(context: StepContext): Effect[] {
  const { raft, effects } = context
  const write = takeWrite(context)
  if (write !== null) effects.unshift(write)
  for (const { effect, promises } of context.held) effect.after = writeHeldFor(raft, promises)
  const entries = takeApplicable(raft)
  if (entries !== null) effects.push({ do: 'apply', entries })
  return effects
}

/**
 * Builds the step's write from the hard state, if it changed, and the step's entries or snapshot. Returns null if there
 * is nothing to write.
 */
function takeWrite(context: StepContext): Effect | null {
  const { raft, saving, appended, truncateFrom } = context
  const { writes } = raft
  const isStateNew = raft.term !== writes.hardState.term || raft.votedFor !== writes.hardState.votedFor
  if (!isStateNew && saving === null && appended.length === 0) return null
  const write = ++writes.last
  if (isStateNew) {
    writes.hardState = { term: raft.term, votedFor: raft.votedFor }
    writes.hardStateWrite = write
  }
  if (saving !== null) {
    if (saving.replacesLog) {
      raft.restoring = { snapshot: saving.snapshot, write }
      startWrite(raft.log, write)
    }
    return { do: 'saveSnapshot', write, ...saving, hardState: writes.hardState }
  }
  if (appended.length > 0) startWrite(raft.log, write)
  invariant(
    truncateFrom === null || truncateFrom === appended[0]?.index,
    'what is cut off is replaced by the same write',
  )
  return { do: 'persist', write, hardState: isStateNew ? writes.hardState : null, truncateFrom, entries: appended }
}

function writeHeldFor(raft: Raft, promises: HeldSend['promises']): Write | null {
  const { last, durable, hardStateWrite } = raft.writes
  const needed = promises === 'log' ? last : hardStateWrite
  return needed > durable ? needed : null
}

/**
 * Entries go to the state machine only when they are committed and locally durable, because a crash must not undo
 * applied entries.
 */
function takeApplicable(raft: Raft): RaftEntry[] | null {
  if (raft.restoring !== null) return null
  const through = Math.min(raft.commit, raft.log.durable) as LogIndex
  if (through <= raft.handedOut) return null
  const entries = entriesBetween(raft.log, raft.handedOut, through)
  if (raft.proposals.size > 0) for (const { index } of entries) raft.proposals.delete(index)
  raft.handedOut = through
  return entries
}

/** Records that all writes up to `write` are durable. A stale write number is ignored. */
export function settleWrites(context: StepContext, write: Write): void {
  const { raft } = context
  invariant(write <= raft.writes.last, 'only a write that was given out can become durable')
  if (write <= raft.writes.durable) return
  raft.writes.durable = write
  finishWrites(raft.log, write)
  if (raft.restoring !== null && raft.restoring.write <= write) {
    context.effects.push({ do: 'restore', snapshot: raft.restoring.snapshot })
    raft.handedOut = raft.restoring.snapshot.index
    raft.restoring = null
  }
  invariant(raft.log.durable <= lastIndex(raft.log), 'no more is durable than there is')
}
