/**
 * The environment of the chain search: the partition's metadata record in the register, the guarantees given to
 * clients, and the remaining fault budgets. The register stands in for Raft and decides atomically. A command's way to
 * it, the outcome and each node's metadata update may be delayed arbitrarily or never arrive.
 */
import type { Offset, SegmentId } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import type { ChainCommand } from '../../src/chain/events.ts'
import type { Peer } from '../../src/chain/messages.ts'
import type { Partition, Segment } from '../../src/chain/segment.ts'

/** How often each kind of event may still happen in a run. */
export interface Budgets {
  readonly batches: number
  readonly rolls: number
  readonly recoveries: number
  /** Proposals whose outcome is reported as unknown. */
  readonly unknowns: number
  readonly crashes: number
  readonly wipes: number
  /** Cache evictions, after which a node must load its data from disk. */
  readonly coolings: number
}

/** A record that was acknowledged by a quorum or shown to a consumer. It must never be lost. */
export interface Promised {
  readonly crc: number
  /** The segment in which the record was acknowledged, or null if it was only read. */
  readonly acknowledgedIn: SegmentId | null
}

export interface Promises {
  /** Every version of the metadata record, oldest first. Nodes learn them in this order. */
  readonly records: readonly Partition[]
  readonly nextSegment: SegmentId
  /** The latest registered incarnation of each node. */
  readonly boots: readonly Peer[]
  /** Indexed by offset (every batch has one record). Null where no record was acknowledged or read. */
  readonly promised: readonly (Promised | null)[]
  /** The highest commit offset that any writer has computed, by segment. */
  readonly commits: readonly { readonly segment: SegmentId; readonly commit: Offset }[]
  /** The end offsets of sealed segments. Tracked here because an empty segment is removed from the chain. */
  readonly ends: readonly { readonly segment: SegmentId; readonly end: Offset }[]
  /** The highest high watermark that any node has exposed to clients. */
  readonly highWatermark: Offset
  readonly left: Budgets
  /** The segment that was unsealed when the faults stopped, or null while they go on. */
  readonly toSeal: SegmentId | null
}

/** What a step reports to the environment. */
export type Note =
  | { readonly note: 'spend'; readonly of: keyof Budgets }
  | { readonly note: 'faults stop' }
  /** A node has registered. The registration may have let it resume writing its open segment. */
  | { readonly note: 'boot'; readonly peer: Peer; readonly record: Partition }
  /** The register applied a command. */
  | {
      readonly note: 'record'
      readonly command: ChainCommand
      readonly record: Partition
      readonly nextSegment: SegmentId
    }
  /** A producer was told that a quorum has its record. */
  | { readonly note: 'acknowledged'; readonly segment: SegmentId; readonly base: Offset; readonly crc: number }
  | { readonly note: 'commit'; readonly segment: SegmentId; readonly commit: Offset }
  /**
   * The checksums of the records that a node lets clients read, by offset. Null for records that it would fetch from
   * another node.
   */
  | { readonly note: 'readable'; readonly end: Offset; readonly crcs: readonly (number | null)[] }

export const noBudgets: Budgets = {
  batches: 0,
  rolls: 0,
  recoveries: 0,
  unknowns: 0,
  crashes: 0,
  wipes: 0,
  coolings: 0,
}

/** The controller's orders after the faults have stopped. It may have to replace one that the faults have outdated. */
const afterFaults: Budgets = { ...noBudgets, rolls: 2, recoveries: 2 }

export const recordOf = (promises: Promises): Partition => promises.records.at(-1) as Partition

/** Returns the environment after a step. Throws if a new guarantee contradicts an earlier one. */
export function observed(promises: Promises, notes: readonly Note[]): Promises {
  return notes.reduce(withNote, promises)
}

function withNote(before: Promises, note: Note): Promises {
  switch (note.note) {
    case 'spend':
      return { ...before, left: { ...before.left, [note.of]: before.left[note.of] - 1 } }
    case 'faults stop':
      return { ...before, left: afterFaults, toSeal: (recordOf(before).chain.at(-1) as Segment).id }
    case 'boot':
      return {
        ...before,
        boots: before.boots.map(peer => (peer.nodeId === note.peer.nodeId ? note.peer : peer)),
        records: note.record === recordOf(before) ? before.records : [...before.records, note.record],
      }
    case 'record':
      return withRecord(before, note)
    case 'acknowledged':
      return { ...before, promised: withPromise(before.promised, note.base, note.crc, note.segment) }
    case 'commit':
      return withCommit(before, note.segment, note.commit)
    case 'readable':
      return withReadable(before, note.end, note.crcs)
  }
}

function withRecord(before: Promises, { command, record, nextSegment }: Extract<Note, { note: 'record' }>): Promises {
  const old = recordOf(before)
  checkChange(old, record, command)
  const after = { ...before, records: [...before.records, record], nextSegment }
  if (nextSegment === before.nextSegment) return after
  const { base: end } = record.chain.at(-1) as Segment
  const sealed = { ...after, ends: [...before.ends, { segment: command.segment, end }] }
  checkCommit(sealed, command.segment)
  invariant(
    end >= before.highWatermark,
    `I10 HWMonotonic: segment ${command.segment} ends at ${end}, below what was readable (${before.highWatermark})`,
  )
  return sealed
}

function checkCommit({ commits, ends }: Promises, id: SegmentId): void {
  const commit = commits.find(({ segment }) => segment === id)?.commit
  const end = ends.find(({ segment }) => segment === id)?.end
  invariant(
    commit === undefined || end === undefined || commit <= end,
    `I5 SealCoversCommit: segment ${id} ends at ${end}, below a commit at ${commit}`,
  )
}

function withCommit(before: Promises, id: SegmentId, commit: Offset): Promises {
  const known = before.commits.find(({ segment }) => segment === id)
  if (known !== undefined && known.commit >= commit) return before
  const others = before.commits.filter(each => each !== known)
  const commits = [...others, { segment: id, commit }].sort((a, b) => a.segment - b.segment)
  const after = { ...before, commits }
  checkCommit(after, id)
  return after
}

function withPromise(
  promised: Promises['promised'],
  offset: Offset,
  crc: number,
  segment: SegmentId | null,
): Promises['promised'] {
  const known = promised[offset] ?? null
  invariant(
    known === null || known.crc === crc,
    `I9 ReadCommitted: offset ${offset} was promised with another record (${known?.crc}, now ${crc})`,
  )
  const next = Array.from({ length: Math.max(promised.length, offset + 1) }, (_, at) => promised[at] ?? null)
  next[offset] = { crc, acknowledgedIn: known?.acknowledgedIn ?? segment }
  return next
}

function withReadable(before: Promises, end: Offset, crcs: readonly (number | null)[]): Promises {
  invariant(
    end <= committedEnd(before),
    `I9 ReadCommitted: a node lets clients read up to ${end}, beyond what is committed (${committedEnd(before)})`,
  )
  const promised = crcs.reduce<Promises['promised']>(
    (sum, crc, at) => (crc === null ? sum : withPromise(sum, at as Offset, crc, null)),
    before.promised,
  )
  return { ...before, promised, highWatermark: Math.max(before.highWatermark, end) as Offset }
}

/** The offset below which everything is sealed or was committed by a writer. */
function committedEnd(promises: Promises): number {
  return recordOf(promises).chain.reduce((highest, { id, base, end }) => {
    const commit = promises.commits.find(({ segment }) => segment === id)?.commit ?? base
    return Math.max(highest, end ?? commit)
  }, 0)
}

/**
 * Checks a change of the metadata record against the rules for the chain's epochs and states. It is written
 * independently of the state machine's code.
 */
function checkChange(before: Partition, after: Partition, command: ChainCommand): void {
  const target = before.chain.find(({ id }) => id === command.segment)
  invariant(after.version === before.version + 1, 'I12 MetaCAS: every change is one version')
  invariant(target !== undefined, 'I12 MetaCAS: a change is of a segment that exists')
  if (command.do === 'sealAndOpen') {
    invariant(
      target.state === 'open' && target.writeEpoch === command.epoch,
      'I12 MetaCAS: only the writer of an open segment seals it',
    )
  }
  if (command.do === 'completeRecovery') {
    invariant(
      target.state === 'sealing',
      'I12 MetaCAS: only a segment that is being recovered is sealed by a recoverer',
    )
  }
  for (const old of before.chain) {
    if (old.end === null) continue
    const now = after.chain.find(({ id }) => id === old.id)
    invariant(
      now !== undefined && now.end === old.end && now.checksum === old.checksum,
      'I7 Immutable: a sealed segment keeps its end and checksum',
    )
  }
  checkChain(after)
}

function checkChain({ chain }: Partition): void {
  for (const [at, segment] of chain.entries()) {
    const next = chain[at + 1]
    if (next === undefined) continue
    invariant(segment.end !== null, 'I2 OneOpen: only the last segment of a chain is unsealed')
    invariant(segment.end === next.base, 'I3 Dense: a segment begins where the one before it ends')
    invariant(segment.writeEpoch < next.writeEpoch, 'I2 OneOpen: epochs along a chain strictly increase')
  }
}
