/**
 * Raft's durable storage (docs/formats/raft.md). Entries, term and vote are in the node's journal, and the newest
 * snapshot is in the file `metadata`. A journal file with a Raft entry stays pinned until a snapshot that covers the
 * entry is durable.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { LogIndex, Term } from '../base/ids.ts'
import { type Rope, ropeOf } from '../base/rope.ts'
import type { Disk } from '../io/disk.ts'
import type { FoundRaft } from '../log/crash-recovery/found-segment.ts'
import { loadWhole, saveWhole } from '../log/disk/whole-file.ts'
import type { Journal } from '../log/journal/journal.ts'
import type { JournalEntry } from '../log/journal/journal-entry.ts'
import type { JournalFile } from '../log/journal/journal-files.ts'
import { entryKinds } from '../log/journal/journal-format.ts'
import { withoutJournalAdvice } from '../log/journal/journal-replay.ts'
import type { Effect, RaftOptions, Snapshot, Write } from '../raft/events.ts'
import { generationOf } from '../raft/generations.ts'
import type { Membership } from '../raft/membership.ts'
import {
  decodeHardState,
  decodeRaftEntry,
  encodeHardState,
  encodeRaftEntry,
  entryTypes,
  type HardState,
  type RaftEntry,
} from '../raft/storage.ts'
import { fromFile, metadataFile, toFile } from './snapshot.ts'

const snapshotPath = 'metadata'

/**
 * Keeps a journal file from being reclaimed while it holds a Raft log entry, or a term and vote, that no snapshot
 * covers. `index` is null for items that any snapshot covers, such as term and vote.
 */
interface Pin {
  readonly index: LogIndex | null
  readonly file: JournalFile
}

type Save = Extract<Effect, { do: 'persist' | 'saveSnapshot' }>

interface Begun {
  readonly write: Write
  isDone: boolean
}

export class RaftStorage {
  readonly #disk: Disk
  readonly #journal: Journal
  /** One pin for each Raft item whose journal file must not be reclaimed yet, in the order of the journal. */
  #pins: Pin[]
  /**
   * The newest term and vote that the Raft state machine asked to persist. Kept here because the node may vote between
   * taking a snapshot and saving it.
   */
  #hardState: HardState
  readonly #untilSaved: (task: () => Promise<void>) => Promise<void>
  readonly #onFailure: (error: unknown) => void
  /** The writes in flight, oldest first. */
  readonly #writes: Begun[] = []
  #onSettled: (() => void)[] = []
  /** The newest locally taken snapshot that is not known to be in the file yet. */
  #unsaved: Extract<Save, { do: 'saveSnapshot' }> | null = null
  #isReplacing = false
  /** Resolves when the queued replacements of the snapshot file have finished. */
  #saving: Promise<void> = Promise.resolve()
  readonly #held: (() => void)[] = []

  /** `untilSaved` retries a task as long as the disk is full. */
  constructor(
    disk: Disk,
    journal: Journal,
    { pins, hardState, replacesThrough }: LoadedRaft['kept'],
    {
      untilSaved = task => task(),
      onFailure = () => {},
    }: {
      readonly untilSaved?: (task: () => Promise<void>) => Promise<void>
      readonly onFailure?: (error: unknown) => void
    } = {},
  ) {
    this.#disk = disk
    this.#journal = journal
    this.#pins = [...pins]
    this.#hardState = hardState
    // Continue the journal's sequence numbers above `replacesThrough`. Otherwise the next start would discard new
    // entries as part of the log that the leader's snapshot replaced.
    journal.numberBehind(replacesThrough)
    this.#untilSaved = untilSaved
    this.#onFailure = onFailure
  }

  /**
   * Persists Raft's entries, term and vote, or a snapshot. `onSaved` is called with the latest write up to which all
   * writes are durable, and never synchronously. A locally taken snapshot holds nothing that the journal lacks, so it
   * counts as saved at once, and `whenSaved` writes it to the file later.
   */
  save(save: Save, onSaved: (write: Write) => void): void {
    if (this.#isReplacing) {
      this.#held.push(() => this.save(save, onSaved))
      return
    }
    if (save.hardState !== null) this.#hardState = save.hardState
    const begun = { write: save.write, isDone: false }
    this.#writes.push(begun)
    const done = () => this.#settle(begun, onSaved)
    if (save.do === 'persist') this.#persist(save, done)
    else if (save.replacesLog) this.#replaceLog(save, begun, done)
    else {
      this.#unsaved = save
      void Promise.resolve().then(done)
    }
  }

  /**
   * Writes the newest locally taken snapshot to its file, so that the journal may reclaim the Raft entries that it
   * covers. Rejects with the disk's error.
   */
  async whenSaved(): Promise<void> {
    await this.#inTurn(async () => {
      const saving = this.#unsaved
      if (saving === null) return
      await this.#saveSnapshot(saving.snapshot)
      if (this.#unsaved === saving) this.#unsaved = null
    })
  }

  /** Serializes replacements of the snapshot file, because they all use the same temporary file. */
  #inTurn(save: () => Promise<void>): Promise<void> {
    const saving = this.#saving.then(save)
    this.#saving = saving.catch(nothing)
    return saving
  }

  /** Appends the term, vote and entries to the journal. `durable` runs after the last of them is synced. */
  #persist({ hardState, entries }: Extract<Save, { do: 'persist' }>, durable: () => void): void {
    if (hardState === null && entries.length === 0) void Promise.resolve().then(durable)
    if (hardState !== null) {
      this.#append(entryKinds.raftState, null, encodeHardState(hardState), entries.length === 0 ? durable : nothing)
    }
    entries.forEach((entry, i) => {
      const isLast = i === entries.length - 1
      this.#append(entryKinds.raftEntry, entry.index, encodeRaftEntry(entry), isLast ? durable : nothing)
    })
  }

  #settle(begun: { isDone: boolean }, onSaved: (write: Write) => void): void {
    begun.isDone = true
    let count = 0
    while (this.#writes[count]?.isDone === true) count++
    const last = this.#writes.splice(0, count).at(-1)
    if (last !== undefined) onSaved(last.write)
    for (const settled of this.#onSettled.splice(0)) settled()
  }

  /**
   * Installs a snapshot from the leader. The snapshot replaces everything written before it, even entries with higher
   * indexes, which were never committed. So the installation waits for all earlier writes, and later writes wait for
   * the installation.
   */
  #replaceLog({ snapshot }: Extract<Save, { do: 'saveSnapshot' }>, begun: Begun, done: () => void): void {
    this.#isReplacing = true
    this.#unsaved = null
    const replace = async () => {
      while (this.#writes[0] !== begun) await new Promise<void>(resolve => this.#onSettled.push(resolve))
      await this.#untilSaved(() => this.#inTurn(() => this.#saveSnapshot(snapshot, this.#journal.lastSequence)))
      this.#isReplacing = false
      done()
      for (const held of this.#held.splice(0)) held()
    }
    replace().catch(this.#onFailure)
  }

  /** Replaces the snapshot file, and then lets the journal reclaim the Raft entries that the snapshot covers. */
  async #saveSnapshot(snapshot: Snapshot, replacesThrough = -1): Promise<void> {
    const covered = replacesThrough >= 0 ? new Set(this.#pins) : coveredBy(snapshot, this.#pins)
    await saveWhole(this.#disk, snapshotPath, metadataFile, { ...toFile(snapshot, this.#hardState), replacesThrough })
    for (const { file } of covered) file.pins--
    this.#pins = this.#pins.filter(pin => !covered.has(pin))
  }

  #append(kind: JournalEntry['kind'], index: LogIndex | null, body: Buffer, durable: () => void): void {
    const placed = (file: JournalFile) => {
      file.pins++
      this.#pins.push({ index, file })
    }
    this.#journal.append(new RaftJournalEntry(kind, body, placed, durable))
  }
}

function nothing(): void {}

/**
 * The pins of the journal entries that a snapshot makes unnecessary. They include Raft entries that were truncated and
 * overwritten by an entry in the snapshot, even if their indexes are higher than the snapshot's.
 */
function coveredBy(snapshot: Snapshot, pins: readonly Pin[]): Set<Pin> {
  const last = pins.findLastIndex(({ index }) => index !== null && index <= snapshot.index)
  return new Set(pins.filter(({ index }, at) => index === null || at <= last))
}

/** The Raft state loaded at startup: `restored` for the Raft state machine, and `kept` for the `RaftStorage`. */
export interface LoadedRaft {
  readonly restored: RaftOptions['restored']
  readonly kept: {
    readonly hardState: HardState
    readonly pins: readonly Pin[]
    /**
     * Journal entries up to this sequence number belong to a log that a leader's snapshot replaced. -1 if there are
     * none.
     */
    readonly replacesThrough: number
  }
}

/** `initialMembership` is used for a standalone broker whose snapshot file predates clusters and lists no members. */
export async function loadRaft(
  disk: Disk,
  found: readonly FoundRaft[],
  initialMembership: Membership,
  hasCorruption = false,
): Promise<LoadedRaft> {
  const snapshot = await loadSnapshot(disk, initialMembership)
  const before = snapshot?.index ?? (0 as LogIndex)
  const replacesThrough = snapshot?.replacesThrough ?? -1
  const entries: RaftEntry[] = []
  const pins: Pin[] = []
  let hardState = snapshot?.hardState ?? { term: 0 as Term, votedFor: null }
  for (const { kind, body, file, sequence } of found) {
    const isReplaced = sequence <= replacesThrough
    if (isReplaced || kind === entryKinds.raftState) pins.push({ index: null, file })
    if (isReplaced) continue
    if (kind === entryKinds.raftState) {
      const state = decodeHardState(body)
      if (state.term >= hardState.term) hardState = state
      continue
    }
    const entry = decodeRaftEntry(body)
    pins.push({ index: entry.index, file })
    // An entry replaces the earlier entries at and above its index, even if the snapshot covers the entry itself.
    while (entries.length > 0 && entries.at(-1)!.index >= entry.index) entries.pop()
    if (entry.index > before) entries.push(entry)
  }
  refuseGap(before, entries)
  if (hasCorruption) refuseMix(entries)
  hardState = atLeast(hardState, entries, initialMembership)
  return { restored: { hardState, snapshot, entries }, kept: { hardState, pins, replacesThrough } }
}

/** The journal has only the entries after the snapshot, so it is useless without it. */
const corruptAdvice =
  'restore a standalone broker from a backup into another directory, as it would lose all topics without this file; in a cluster, move this file and those in journal/ elsewhere and start with --accept-data-loss, which takes the metadata from the other nodes and gives up the records that only this journal has'

export const loadSnapshotFile = (disk: Disk) => loadWhole(disk, snapshotPath, metadataFile, corruptAdvice)

async function loadSnapshot(
  disk: Disk,
  initialMembership: Membership,
): Promise<(Snapshot & { readonly hardState: HardState; readonly replacesThrough: number }) | null> {
  const file = await loadSnapshotFile(disk)
  if (file === null) return null
  const { lastIndex: index, lastTerm: term, hardState, membership, state: data } = fromFile(file)
  const { replacesThrough } = file
  return {
    index,
    term,
    hardState,
    membership: membership ?? initialMembership,
    data,
    checksum: crc32c(data),
    replacesThrough,
  }
}

/**
 * Throws if the Raft entries have a gap. This is checked only after all truncations are replayed, because the journal
 * may have reclaimed only part of a range of entries that was truncated later.
 */
function refuseGap(before: LogIndex, entries: readonly RaftEntry[]): void {
  let last = before
  for (const { index } of entries) {
    if (index > last + 1) {
      throw new TidelogError(
        'CORRUPT',
        `metadata entries ${last + 1} to ${index - 1} are missing from the journal; ${withoutJournalAdvice}`,
      )
    }
    last = index
  }
}

/**
 * Throws if corruption has destroyed entries that replaced others, whose reappearance hides the gap. Every term begins
 * with a no-op, except that of a disaster recovery.
 */
function refuseMix(entries: readonly RaftEntry[]): void {
  entries.forEach(({ term, type, index }, at) => {
    const before = entries[at - 1]?.term ?? term
    if (term === before || type === entryTypes.noop || generationOf(term) > generationOf(before)) return
    throw new TidelogError(
      'CORRUPT',
      `the metadata entry ${index - 1} is missing from the journal; ${withoutJournalAdvice}`,
    )
  })
}

/**
 * Raises the stored term to that of the last log entry, in case corruption destroyed the journal entry with that term
 * and vote. The node then counts as having voted for itself, so it cannot vote twice in that term.
 */
function atLeast(hardState: HardState, entries: readonly RaftEntry[], [self]: Membership): HardState {
  const term = entries.at(-1)?.term ?? hardState.term
  return term <= hardState.term ? hardState : { term, votedFor: self?.nodeId ?? null }
}

/** A Raft log entry, or a term and vote, that is being appended to the journal. */
class RaftJournalEntry implements JournalEntry {
  readonly kind: JournalEntry['kind']
  readonly segmentId = 0
  readonly base = 0
  readonly end = 0
  readonly body: Rope
  readonly placed: (file: JournalFile) => void
  readonly durable: () => void

  constructor(kind: JournalEntry['kind'], body: Buffer, placed: (file: JournalFile) => void, durable: () => void) {
    this.kind = kind
    this.body = ropeOf(body)
    this.placed = placed
    this.durable = durable
  }

  written(): void {}
}
