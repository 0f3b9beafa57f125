/**
 * Where Raft keeps what it must not forget (docs/formats/raft.md): entries, term and vote in the node's journal, the newest
 * snapshot in the file `metadata`. A snapshot is what lets the journal forget: until it is durable, every file with an entry
 * that it covers is held.
 */
import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import type { LogIndex, Term } from '../base/ids.ts'
import { type Rope, ropeOf } from '../base/rope.ts'
import type { Disk } from '../io/disk.ts'
import type { Journal, JournalEntry } from '../log/journal.ts'
import type { JournalFile } from '../log/journal-files.ts'
import { entryKinds } from '../log/journal-format.ts'
import { withoutJournalAdvice } from '../log/journal-replay.ts'
import type { FoundRaft } from '../log/log-store.ts'
import { loadWhole, saveWhole } from '../log/whole-file.ts'
import type { Effect, RaftOptions, Snapshot, Write } from '../raft/events.ts'
import type { Membership } from '../raft/membership.ts'
import {
  decodeHardState,
  decodeRaftEntry,
  encodeHardState,
  encodeRaftEntry,
  type HardState,
  type RaftEntry,
} from '../raft/storage.ts'
import { fromFile, metadataFile, toFile } from './snapshot.ts'

const snapshotPath = 'metadata'

/** A journal file that a record of Raft's needs; `index` is null for what every snapshot stands for, as for term and vote. */
interface Pin {
  readonly index: LogIndex | null
  readonly file: JournalFile
}

type Save = Extract<Effect, { do: 'persist' | 'saveSnapshot' }>

interface Begun {
  readonly write: Write
  isDone: boolean
}

export class RaftStore {
  readonly #disk: Disk
  readonly #journal: Journal
  /** In the order of the journal. */
  #pins: Pin[]
  /** The newest that was to be kept: the core may have voted since it took a snapshot. */
  #hardState: HardState
  readonly #untilSaved: (task: () => Promise<void>) => Promise<void>
  readonly #onFailure: (error: unknown) => void
  /** Writes under way, the oldest first. */
  readonly #writes: Begun[] = []
  #onSettled: (() => void)[] = []
  /** The newest own snapshot that is not known to be in its file. */
  #unsaved: Extract<Save, { do: 'saveSnapshot' }> | null = null
  #isReplacing = false
  /** Until the file is not being replaced any more. */
  #saving: Promise<void> = Promise.resolve()
  readonly #held: (() => void)[] = []

  /** `untilSaved` repeats a task as long as the disk is full. */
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
    // Or what is written now would count as replaced.
    journal.numberBehind(replacesThrough)
    this.#untilSaved = untilSaved
    this.#onFailure = onFailure
  }

  /**
   * Keeps what the core must not forget; `onSaved` is told of the last write of which all before it are durable, never from within
   * this call. An own snapshot promises nothing that the journal does not hold: it counts at once, and `whenSaved` makes it a file.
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

  /** The newest own snapshot is in its file, and the journal need not hold what it stands for. Rejects with what the disk says. */
  async whenSaved(): Promise<void> {
    await this.#inTurn(async () => {
      const saving = this.#unsaved
      if (saving === null) return
      await this.#saveSnapshot(saving.snapshot)
      if (this.#unsaved === saving) this.#unsaved = null
    })
  }

  /** Several ask for the file to be replaced, and it is done by way of one temporary file. */
  #inTurn(save: () => Promise<void>): Promise<void> {
    const saving = this.#saving.then(save)
    this.#saving = saving.catch(nothing)
    return saving
  }

  /** `durable` runs after the sync of the last of it. */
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
   * A leader's snapshot stands for all that was written before it, also for entries above it: those are of a log that the group did
   * not agree on. So it waits until that is written, and what comes meanwhile waits for it.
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

  /** Replaces the file, and lets go of the records that it stands for. */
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
    this.#journal.append(new RaftNote(kind, body, placed, durable))
  }
}

function nothing(): void {}

/** With an entry goes what it cut off: that was written before, and may have higher indexes than the snapshot. */
function coveredBy(snapshot: Snapshot, pins: readonly Pin[]): Set<Pin> {
  const last = pins.findLastIndex(({ index }) => index !== null && index <= snapshot.index)
  return new Set(pins.filter(({ index }, at) => index === null || at <= last))
}

/** What a node finds when it starts: for the core, and for who goes on keeping it. */
export interface LoadedRaft {
  readonly restored: RaftOptions['restored']
  readonly kept: {
    readonly hardState: HardState
    readonly pins: readonly Pin[]
    /** The journal's entries up to this number are of a log that a leader's snapshot replaced; -1 for none. */
    readonly replacesThrough: number
  }
}

/** `initialMembership` is that of a node by itself, whose file of the time before clusters names no members. */
export async function loadRaft(
  disk: Disk,
  found: readonly FoundRaft[],
  initialMembership: Membership,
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
    // It stands for what was there from its place on, also where the snapshot stands for itself.
    while (entries.length > 0 && entries.at(-1)!.index >= entry.index) entries.pop()
    if (entry.index > before) entries.push(entry)
  }
  refuseGap(before, entries)
  hardState = atLeast(hardState, entries, initialMembership)
  return { restored: { hardState, snapshot, entries }, kept: { hardState, pins, replacesThrough } }
}

async function loadSnapshot(
  disk: Disk,
  initialMembership: Membership,
): Promise<(Snapshot & { readonly hardState: HardState; readonly replacesThrough: number }) | null> {
  const file = await loadWhole(disk, snapshotPath, metadataFile)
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

/** Looked for in the end: of entries that were cut off the journal may have let go of the first ones. */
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

/** A term's first record may be lost to damage; its entries tell of it. Nobody else gets this node's vote in it. */
function atLeast(hardState: HardState, entries: readonly RaftEntry[], [self]: Membership): HardState {
  const term = entries.at(-1)?.term ?? hardState.term
  return term <= hardState.term ? hardState : { term, votedFor: self?.nodeId ?? null }
}

/** One of Raft's records on its way into the journal. */
class RaftNote implements JournalEntry {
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
