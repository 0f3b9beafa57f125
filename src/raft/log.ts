/**
 * A member's Raft log in memory, and how much of it is durable. Metadata is small, so all uncompacted entries are kept
 * in memory.
 *
 *     beforeIndex       durable        lastIndex
 *          │ first … ────── │ ── being written ── │
 *
 * Entries up to `beforeIndex` have been compacted into the snapshot. An entry that is not durable may be lost in a
 * crash, so it is neither applied nor acknowledged. A leader does not count its own entries towards a commit until they
 * are durable either.
 */
import type { LogIndex, Term } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { ownCopy } from '../base/own-copy.ts'
import type { Write } from './events.ts'
import type { RaftEntry } from './storage.ts'

export interface Log {
  beforeIndex: LogIndex
  beforeTerm: Term
  readonly entries: RaftEntry[]
  /** Every entry up to this index is on disk, and equals the entry in memory. */
  durable: LogIndex
  /** Entry writes in flight, oldest first. */
  readonly writing: WritingEntries[]
}

/**
 * Once `write` is durable, the log is durable up to `proves`. That is the write's last entry, or a lower index if the
 * log was truncated meanwhile.
 */
interface WritingEntries {
  readonly write: Write
  proves: LogIndex
}

/** The size charged for an entry in addition to its data, so that byte limits also bound empty entries. */
const entryOverheadBytes = 32

export function entryBytes(entry: RaftEntry): number {
  return entry.data.length + entryOverheadBytes
}

/** A log whose entries are all durable. */
export function restoredLog(beforeIndex: LogIndex, beforeTerm: Term, entries: readonly RaftEntry[]): Log {
  let index: number = beforeIndex
  let term: number = beforeTerm
  for (const entry of entries) {
    invariant(entry.index === index + 1, 'restored entries are dense and begin behind the snapshot')
    invariant(entry.term >= term, 'terms do not fall along a log')
    index = entry.index
    term = entry.term
  }
  return { beforeIndex, beforeTerm, entries: [...entries], durable: index as LogIndex, writing: [] }
}

export function lastIndex(log: Log): LogIndex {
  return (log.beforeIndex + log.entries.length) as LogIndex
}

export function lastTerm(log: Log): Term {
  return log.entries.at(-1)?.term ?? log.beforeTerm
}

/** The term of the entry at `index`. Null if that entry is compacted or beyond the end of the log. */
export function termAt(log: Log, index: LogIndex): Term | null {
  if (index === log.beforeIndex) return log.beforeTerm
  return entryAt(log, index)?.term ?? null
}

export function entryAt(log: Log, index: LogIndex): RaftEntry | null {
  return log.entries[index - log.beforeIndex - 1] ?? null
}

/** Whether the log has this entry. If so, all earlier entries match too, by Raft's log matching property. */
export function hasEntry(log: Log, index: LogIndex, term: Term): boolean {
  return termAt(log, index) === term
}

/**
 * Raft's election restriction: whether a candidate's log, which ends at `index` and `term`, is at least as up to date
 * as this one.
 */
export function isUpToDate(log: Log, index: LogIndex, term: Term): boolean {
  const ours = lastTerm(log)
  return term > ours || (term === ours && index >= lastIndex(log))
}

/** Returns the entries starting at `from` that fit into `bytesMax`, but at least one. */
export function entriesFrom(log: Log, from: LogIndex, bytesMax: number): RaftEntry[] {
  invariant(from > log.beforeIndex, 'compacted entries are not read')
  const start = from - log.beforeIndex - 1
  let bytes = 0
  let end = start
  while (end < log.entries.length) {
    bytes += entryBytes(log.entries[end]!)
    if (bytes > bytesMax && end > start) break
    end++
  }
  return log.entries.slice(start, end)
}

/** The entries in (after, through]. */
export function entriesBetween(log: Log, after: LogIndex, through: LogIndex): RaftEntry[] {
  invariant(after >= log.beforeIndex && through <= lastIndex(log), 'entries are read where the log has them')
  return log.entries.slice(after - log.beforeIndex, through - log.beforeIndex)
}

/**
 * Removes the entries from `from` on, which the leader does not have.
 *
 * A write in flight now counts only for the remaining entries. It may hold an entry that is truncated here and later
 * appended again with the same index and term. That write must not mark the entry durable, because the following write
 * truncates the entry on disk.
 */
export function truncate(log: Log, from: LogIndex): void {
  invariant(from > log.beforeIndex, 'what a snapshot stands for is never cut off')
  log.entries.length = from - log.beforeIndex - 1
  const left = (from - 1) as LogIndex
  if (log.durable > left) log.durable = left
  for (const writing of log.writing) if (writing.proves > left) writing.proves = left
}

export function append(log: Log, entry: RaftEntry): void {
  invariant(entry.index === lastIndex(log) + 1, 'entries are appended one behind the other')
  invariant(entry.term >= lastTerm(log), 'terms do not fall along a log')
  const { data } = entry
  log.entries.push(data.length === data.buffer.byteLength ? entry : { ...entry, data: ownCopy(data) })
}

/** Records that `write` persists the log up to its current end. */
export function startWrite(log: Log, write: Write): void {
  log.writing.push({ write, proves: lastIndex(log) })
}

/** Records that all writes up to `write` are durable. */
export function finishWrites(log: Log, write: Write): void {
  while (log.writing.length > 0 && log.writing[0]!.write <= write) {
    const { proves } = log.writing.shift()!
    if (proves > log.durable) log.durable = proves
  }
}

/** Discards the entries up to `index`, which must be durable. Leaves `durable` unchanged. */
export function compact(log: Log, index: LogIndex): void {
  if (index <= log.beforeIndex) return
  const term = termAt(log, index)
  invariant(term !== null && index <= log.durable, 'only what is durable is compacted')
  log.entries.splice(0, index - log.beforeIndex)
  log.beforeIndex = index
  log.beforeTerm = term
}

/** Replaces the whole log with a snapshot from the leader. Nothing counts as durable until that snapshot is written. */
export function replace(log: Log, index: LogIndex, term: Term): void {
  log.entries.length = 0
  log.writing.length = 0
  log.durable = 0 as LogIndex
  log.beforeIndex = index
  log.beforeTerm = term
}

/**
 * Returns the highest index at or below `index` where this log could match a log that has `term` at `index`. Terms
 * never decrease along a log, so entries with higher terms cannot match. This lets a leader skip a whole conflicting
 * term at once.
 */
export function lastPossibleMatch(log: Log, index: LogIndex, term: Term): LogIndex {
  let at = Math.min(index, lastIndex(log))
  while (at > log.beforeIndex && termAt(log, at as LogIndex)! > term) at--
  return at as LogIndex
}
