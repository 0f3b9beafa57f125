/**
 * Encodes Raft's durable state for the node's journal (docs/formats/raft.md): log entries, and the term with the vote.
 * The format is the same for one voter and for many. Snapshots are separate files, written by the owner of the state
 * machine. Old journal files are freed of Raft entries by taking a snapshot, not by copying the entries to a newer
 * file.
 */
import type { LogIndex, NodeId, Term } from '../base/ids.ts'
import { bytes, int8, int32, int64, message } from '../wire/messages/schema.ts'
import { decodeRecord, encodeRecord, onDisk } from '../wire/on-disk.ts'

/** The kinds of log entries. */
export const entryTypes = { noop: 0, command: 1, membership: 2 } as const

const v0 = { ...onDisk, versions: [0, 0] } as const

const entrySchema = message({
  name: 'RaftEntry',
  ...v0,
  body: { term: int64, index: int64, type: int8, data: bytes },
})

const stateSchema = message({
  name: 'RaftState',
  ...v0,
  /** `votedFor` is -1 if there is no vote. */
  body: { term: int64, votedFor: int32 },
})

export interface RaftEntry {
  readonly term: Term
  readonly index: LogIndex
  readonly type: (typeof entryTypes)[keyof typeof entryTypes]
  readonly data: Buffer
}

export interface HardState {
  readonly term: Term
  readonly votedFor: NodeId | null
}

export function encodeRaftEntry(entry: RaftEntry): Buffer {
  return encodeRecord(entrySchema, entry)
}

export function decodeRaftEntry(body: Buffer): RaftEntry {
  return decodeRecord(entrySchema, body) as unknown as RaftEntry
}

export function encodeHardState(state: HardState): Buffer {
  return encodeRecord(stateSchema, { term: state.term, votedFor: state.votedFor ?? -1 })
}

export function decodeHardState(body: Buffer): HardState {
  const { term, votedFor } = decodeRecord(stateSchema, body)
  return { term: term as Term, votedFor: votedFor < 0 ? null : (votedFor as NodeId) }
}
