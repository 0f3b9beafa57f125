import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { DiskId, LogIndex, NodeId, Term } from '../base/ids.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import type { FoundRaft } from '../log/crash-recovery/found-segment.ts'
import { saveWhole } from '../log/disk/whole-file.ts'
import type { JournalFile } from '../log/journal/journal-files.ts'
import { entryKinds } from '../log/journal/journal-format.ts'
import { batchOfBytes, Gate, openJournal, TestEntry, until } from '../log/testing/journal.ts'
import type { Effect, Snapshot } from '../raft/events.ts'
import type { Membership } from '../raft/membership.ts'
import { encodeHardState, encodeRaftEntry, entryTypes, type HardState, type RaftEntry } from '../raft/storage.ts'
import { Metadata } from './metadata.ts'
import { loadRaft, RaftStorage } from './raft-storage.ts'
import { encodeMetadata, metadataFile, toFile } from './snapshot.ts'

const file = { pins: 0 } as JournalFile
const alone: Membership = [{ nodeId: 1 as NodeId, diskId: '1'.repeat(32) as DiskId, role: 'voter' }]

const entry = (index: number, term: number, text: string): FoundRaft => ({
  kind: entryKinds.raftEntry,
  body: encodeRaftEntry({
    index: index as LogIndex,
    term: term as Term,
    type: entryTypes.command,
    data: Buffer.from(text),
  }),
  file,
  sequence: 0,
})
const state = (term: number, votedFor: number | null): FoundRaft => ({
  kind: entryKinds.raftState,
  body: encodeHardState({ term: term as Term, votedFor: votedFor as NodeId | null }),
  file,
  sequence: 0,
})

async function load(found: readonly FoundRaft[], disk = new MemoryDisk()) {
  const { restored, kept } = await loadRaft(disk, found, alone)
  return {
    ...restored,
    pins: kept.pins,
    log: restored.entries.map(({ index, term, data }) => `${index}.${term} ${data}`),
  }
}

/** A disk with a snapshot at entry 5 of term 3, saved in term 4. */
async function withSnapshot(membership: Membership = alone): Promise<MemoryDisk> {
  const disk = new MemoryDisk()
  await saveWhole(disk, 'metadata', metadataFile, toFile(snapshotAt(5, 3, membership), vote(4, 1)))
  return disk
}

const vote = (term: number, votedFor: number): HardState => ({ term: term as Term, votedFor: votedFor as NodeId })

function snapshotAt(index: number, term: number, membership = alone): Snapshot {
  const data = encodeMetadata(new Metadata())
  return { index: index as LogIndex, term: term as Term, membership, data, checksum: 0 }
}

type Save = Extract<Effect, { do: 'persist' | 'saveSnapshot' }>

/** A member's journal on this disk, and what Raft keeps in it, as a start finds it. */
async function start(disk: MemoryDisk) {
  const { journal, files, entries } = await openJournal(disk)
  const found: FoundRaft[] = []
  for (const { kind, body, sequence, file: name } of entries) {
    if (kind !== entryKinds.raftEntry && kind !== entryKinds.raftState) continue
    const file = files.live.find(live => live.name === name) as JournalFile
    file.pins++
    found.push({ kind, body, sequence, file })
  }
  const { restored, kept } = await loadRaft(disk, found, alone)
  const storage = new RaftStorage(disk, journal, kept)
  let write = 0
  const save = (what: Save) => new Promise(resolve => storage.save(what, resolve))
  return {
    log: restored.entries.map(({ index, term }) => `${index}.${term}`),
    hardState: restored.hardState,
    pins: () => files.live.reduce((sum, live) => sum + live.pins, 0),
    /** Entries of one term, which stand for what was there from the first on. */
    write: (term: number, from: number, through: number) => {
      const entries: RaftEntry[] = []
      for (let index = from; index <= through; index++) {
        entries.push({ index: index as LogIndex, term: term as Term, type: entryTypes.noop, data: Buffer.alloc(0) })
      }
      return save({ do: 'persist', write: ++write, hardState: vote(term, 1), truncateFrom: null, entries })
    },
    vote: (term: number, votedFor: number) =>
      save({ do: 'persist', write: ++write, hardState: vote(term, votedFor), truncateFrom: null, entries: [] }),
    /** Taken of the state right after an entry; `whenSaved` brings it to the file. */
    snapshot: (index: number, term: number, replacesLog = false) =>
      save({
        do: 'saveSnapshot',
        write: ++write,
        snapshot: snapshotAt(index, term),
        hardState: vote(term, 1),
        replacesLog,
      }),
    whenSaved: () => storage.whenSaved(),
    writeBatch: () => journal.append(new TestEntry({ name: 'batch', body: batchOfBytes(200) })),
    stop: () => journal.close(),
  }
}

describe('the Raft state that a node loads at its start', () => {
  it('is empty at the first start', async () => {
    const { hardState, snapshot, log } = await load([])
    assert.deepEqual({ hardState, snapshot, log }, { hardState: { term: 0, votedFor: null }, snapshot: null, log: [] })
  })

  it('has the newest term and its last vote, from the journal or the snapshot', async () => {
    assert.deepEqual((await load([state(1, 1), state(3, null), state(3, 2)])).hardState, { term: 3, votedFor: 2 })
    const disk = await withSnapshot()
    assert.deepEqual((await load([state(3, 2)], disk)).hardState, { term: 4, votedFor: 1 }, 'the file’s is newer')
    assert.deepEqual((await load([state(5, 2)], disk)).hardState, { term: 5, votedFor: 2 })
  })

  it('has the entries after the snapshot, each in its last written version', async () => {
    const found = [entry(4, 2, 'd'), entry(5, 3, 'e'), entry(6, 3, 'f'), entry(7, 3, 'g'), entry(8, 3, 'h')]
    const disk = await withSnapshot()
    assert.deepEqual((await load([...found, state(4, 2)], disk)).log, ['6.3 f', '7.3 g', '8.3 h'])
    const cut = [...found, state(5, 2), entry(7, 5, 'G'), entry(8, 5, 'H')]
    assert.deepEqual((await load(cut, disk)).log, ['6.3 f', '7.5 G', '8.5 H'])
    const shorter = [...found, state(5, 2), entry(6, 5, 'F')]
    assert.deepEqual((await load(shorter, disk)).log, ['6.5 F'], 'what was behind it is cut off')
  })

  it('is rejected as corrupt if entries are missing', async () => {
    const gap = { code: 'CORRUPT', message: /metadata entries 7 to 8 are missing/ }
    await assert.rejects(load([entry(6, 3, 'f'), entry(9, 3, 'i')], await withSnapshot()), gap)
    await assert.rejects(load([entry(2, 1, 'b')]), /metadata entries 1 to 1 are missing/)
  })

  it('is rejected as corrupt if a replaced entry stands in for a lost one', async () => {
    const found = [entry(1, 1, 'a'), entry(2, 1, 'replaced by a lost entry of term 2'), entry(3, 2, 'c')]
    await assert.rejects(loadRaft(new MemoryDisk(), found, alone, true), /metadata entry 2 is missing/)
  })

  it('recovers a lost term from the newest entry, and assumes that the node has voted in that term', async () => {
    const { hardState } = await load([state(1, 1), entry(1, 1, 'a'), entry(2, 6, 'b')])
    assert.deepEqual(hardState, { term: 6, votedFor: 1 })
    assert.deepEqual((await load([state(6, 3), entry(1, 6, 'a')])).hardState, { term: 6, votedFor: 3 })
  })

  it('keeps the journal files that contain its records from being freed', async () => {
    const { pins } = await load([state(4, 1), entry(5, 3, 'e'), entry(6, 4, 'f')], await withSnapshot())
    assert.deepEqual(
      pins.map(({ index }) => index),
      [null, 5, 6],
    )
  })

  it('has the members from the snapshot', async () => {
    const two: Membership = [...alone, { nodeId: 2 as NodeId, diskId: '2'.repeat(32) as DiskId, role: 'learner' }]
    assert.deepEqual((await load([], await withSnapshot(two))).snapshot?.membership, two)
  })
})

/** A start finds no entry, and what it found holds the journal no longer than the next snapshot. */
async function goesOnFromNothing(disk: MemoryDisk): Promise<void> {
  const again = await start(disk)
  assert.deepEqual(again.log, [])
  await again.write(2, 4, 4)
  await again.snapshot(4, 2)
  await again.whenSaved()
  assert.equal(again.pins(), 0, 'what the start found holds the journal no longer either')
  await again.stop()
}

describe('Raft entries that a new leader has truncated', () => {
  it('neither reappear at a restart nor keep journal files once a snapshot covers their replacements', async () => {
    const disk = new MemoryDisk()
    const member = await start(disk)
    await member.write(1, 1, 5)
    await member.write(2, 3, 3)
    await member.snapshot(3, 2)
    await member.whenSaved()
    assert.equal(member.pins(), 0)
    await member.stop()
    await goesOnFromNothing(disk)
  })

  it('do not reappear when a data directory of an earlier release is loaded', async () => {
    const old = [entry(4, 2, 'd'), entry(5, 2, 'e'), entry(6, 2, 'f'), entry(7, 2, 'g')]
    const found = [...old, state(3, 2), entry(4, 3, 'D'), entry(5, 3, 'E')]
    const disk = await withSnapshot()
    assert.deepEqual((await load(found, disk)).log, [])
    assert.deepEqual((await load([...found, entry(6, 3, 'F')], disk)).log, ['6.3 F'])
  })

  it('are ignored even if the journal has already freed the entries before them', async () => {
    const found = [entry(8, 2, 'h'), entry(9, 2, 'i'), entry(6, 3, 'F'), entry(7, 3, 'G')]
    assert.deepEqual((await load(found, await withSnapshot())).log, ['6.3 F', '7.3 G'])
  })

  it('do not reappear at a restart after a snapshot from the leader has replaced the log', async () => {
    const disk = new MemoryDisk()
    const member = await start(disk)
    await member.write(1, 1, 5)
    await member.snapshot(3, 2, true)
    await member.stop()
    await goesOnFromNothing(disk)
    const last = await start(disk)
    assert.deepEqual(last.log, [])
    await last.stop()
  })
})

describe('a Raft entry that is written after a snapshot from the leader', () => {
  it('survives a restart, even if an earlier crash lost batches that were being written', async () => {
    const gate = new Gate()
    const disk = new MemoryDisk({ schedule: gate.schedule })
    const member = await start(disk)
    await member.write(1, 1, 5)
    gate.hold('writeSynced', 'journal')
    for (let i = 0; i < 5; i++) member.writeBatch()
    await until(() => gate.held.length > 0)
    await member.snapshot(7, 2, true)
    const left = disk.kill({})
    const again = await start(left)
    await again.write(2, 8, 8)
    await again.stop()
    const last = await start(left)
    assert.deepEqual(last.log, ['8.2'])
    await last.stop()
  })
})

describe('a Raft snapshot that is written to disk some time after it was taken', () => {
  it('includes a vote that was cast in the meantime', async () => {
    const disk = new MemoryDisk()
    const member = await start(disk)
    await member.write(5, 1, 1)
    await member.snapshot(1, 5)
    await member.vote(6, 2)
    await member.whenSaved()
    await member.stop()
    assert.equal(member.pins(), 0, 'the journal may forget it')
    assert.deepEqual((await load([], disk)).hardState, vote(6, 2))
  })
})
