/** What the readers of `inspect` say of files that are whole, cut short, damaged, or Kafka's. */
import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { TopicId } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { identitySchema } from '../../cluster/identity.ts'
import { encodeWhole } from '../../log/disk/whole-file.ts'
import {
  addEntryChecksum,
  type EntryKind,
  encodeEntryHeader,
  encodeFileHeader,
  encodeGroupHeader,
  entryHeaderBytes,
  entryKinds,
  groupHeaderBytes,
  noEntriesChecksum,
  sectorBytes,
  toSector,
} from '../../log/journal/journal-format.ts'
import { checkpointTable } from '../../log/segments/checkpoint.ts'
import { dropEntry, replicaEntry } from '../../log/segments/replica-facts.ts'
import { encodeHardState } from '../../raft/storage.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { encodeRecord } from '../../wire/on-disk.ts'
import { stampBatch } from '../../wire/record-batch.ts'
import { detect } from './detect.ts'
import type { Finding } from './finding.ts'
import { InspectedFile } from './source.ts'

let folder: string
before(() => {
  folder = mkdtempSync(join(tmpdir(), 'tidelog-inspect-'))
})
after(() => rmSync(folder, { recursive: true }))

function findingsIn(name: string, bytes: Buffer): Finding[] {
  const path = join(folder, name)
  writeFileSync(path, bytes)
  using source = InspectedFile.open(path)
  return [...detect(source, { records: true, showRecords: false }).read(source)]
}

const problemsIn = (name: string, bytes: Buffer) =>
  findingsIn(name, bytes).flatMap(finding =>
    finding.is === 'problem' ? [`${finding.position}: ${finding.message}`] : [],
  )
const notesIn = (name: string, bytes: Buffer) =>
  findingsIn(name, bytes).flatMap(finding => (finding.is === 'note' ? [finding.message] : []))

/** The name of a file in its place in a data directory. */
function inDataDir(name: string, bytes: Buffer = Buffer.alloc(0)): string {
  const place = join('data', 'topics', 'a-0')
  mkdirSync(join(folder, place), { recursive: true })
  writeFileSync(join(folder, 'data', 'identity'), '')
  const path = name.startsWith('data') ? name : join(place, name)
  writeFileSync(join(folder, path), bytes)
  return path
}

const progressOf = (segmentId: number, flushedBytes: number) => ({
  segmentId,
  flushedEnd: 8,
  flushedBytes,
  checksum: 0,
  maxTimestamp: -1,
  maxTimestampBase: -1,
  records: 3,
  durableEnd: 8,
  suspect: false,
  holes: [],
})

function changed(bytes: Buffer, position: number): Buffer {
  const copy = Buffer.from(bytes)
  copy[position]! ^= 1
  return copy
}

describe('inspecting a segment file', () => {
  const batchAt = (base: number, ...values: string[]) => {
    const batch = buildBatch(
      values.map(value => ({ value })),
      { baseTimestamp: 1_700_000_000_000 },
    )
    stampBatch(ropeOf(batch), base as never, 0 as never)
    return batch
  }
  const ours = '00000000000000000005.7.log'
  const kafkas = '00000000000000000005.log'
  const sound = Buffer.concat([batchAt(5, 'a', 'b'), batchAt(7, 'c')])

  it('finds no problem in an intact file', () => {
    assert.deepEqual(problemsIn(ours, sound), [])
    assert.deepEqual(notesIn(ours, sound), [])
    const entries = findingsIn(kafkas, sound).filter(finding => finding.is === 'entry')
    assert.deepEqual(
      entries.map(({ values: { base, last, records } }) => [base, last, records]),
      [
        [5, 6, 2],
        [7, 7, 1],
      ],
    )
  })

  it('notes a gap between offsets in a file that tidelog wrote, but not in one that Kafka wrote', () => {
    const gap = Buffer.concat([batchAt(5, 'a'), batchAt(9, 'b')])
    assert.deepEqual(notesIn(kafkas, gap), [])
    assert.match(notesIn(ours, gap)[0]!, /^offsets 6 to 8 are not here/)
  })

  it('reports offsets that go backwards', () => {
    const back = Buffer.concat([batchAt(5, 'a', 'b', 'c'), batchAt(6, 'd')])
    for (const name of [ours, kafkas]) assert.match(problemsIn(name, back)[0]!, /^\d+: offset 6 comes after offset 7$/)
    assert.match(problemsIn(ours, batchAt(4, 'a'))[0]!, /^0: offset 4 comes after offset 4$/)
  })

  const cut = sound.subarray(0, sound.length - 5)

  it('reports a truncated last batch, in a Kafka file or in a tidelog file outside its data directory', () => {
    for (const name of [ours, kafkas]) {
      for (const length of [cut.length, sound.length / 2, 5]) {
        const told = problemsIn(name, sound.subarray(0, length)).join()
        assert.match(told, /^\d+: the last batch is truncated: \d+ (?:of \d+ )?bytes of it are here/)
      }
    }
  })

  it('uses the index or the checkpoint to detect that whole batches are missing at the end', () => {
    const first = batchAt(5, 'a', 'b')
    const index = Buffer.alloc(64)
    index.writeUInt32BE(2, 0)
    index.writeUInt32BE(first.length, 4)
    const indexed = '00000000000000000005.index'
    writeFileSync(join(folder, indexed), index)
    assert.deepEqual(problemsIn(kafkas, sound), [])
    assert.deepEqual(problemsIn(kafkas, first), [
      `${first.length}: its index has a batch at position ${first.length}, and there are ${first.length} bytes`,
    ])
    rmSync(join(folder, indexed))
    const known = { ...progressOf(7, sound.length), producers: [], points: [] }
    const table = { fromFileSeq: 1, durableThrough: 1, segments: [known] }
    inDataDir(join('data', 'checkpoint.3'), Buffer.concat(encodeWhole(checkpointTable, table)))
    assert.deepEqual(problemsIn(inDataDir(ours), sound), [])
    assert.deepEqual(problemsIn(inDataDir(ours), first), [
      `${first.length}: the checkpoint says that ${sound.length} bytes were synced, and there are ${first.length}`,
    ])
  })

  it('accepts a truncated last batch in an open segment, and trailing zeros', () => {
    const open = inDataDir('00000000000000000005.8.log')
    assert.deepEqual(problemsIn(open, cut), [])
    assert.match(notesIn(open, cut)[0]!, /truncated: \d+ of \d+ bytes of it are here at position/)
    assert.match(notesIn(kafkas, Buffer.concat([sound, Buffer.alloc(9000)]))[0]!, /^zeros from position/)
  })

  it('reports a message format older than magic 2', () => {
    const old = Buffer.from(sound)
    old[16] = 1
    assert.match(problemsIn(kafkas, old)[0]!, /message of format 1, which Kafka wrote before/)
  })

  it('reports a corrupt checksum or batch length', () => {
    for (const position of [21, 40, 61, sound.length - 1]) {
      assert.match(problemsIn(ours, changed(sound, position))[0]!, /does not match its checksum$/)
    }
    const endless = Buffer.from(sound)
    endless[8] = 0x7f
    assert.match(problemsIn(ours, endless)[0]!, /^0: no record batch begins here/)
    assert.match(problemsIn(ours, changed(sound, 8))[0]!, /or its length is corrupt$/)
  })
})

describe('inspecting a journal file', () => {
  const salt = 77
  const topicId = 'a'.repeat(32) as TopicId
  const fileBytes = 16 * sectorBytes

  const term = (number: number) => ({
    kind: entryKinds.raftState as EntryKind,
    body: encodeHardState({ term: number as never, votedFor: null }),
  })

  /** A file of groups with one entry each, the first of number 3. */
  function journal(groups: number, entryOf = term): Buffer {
    const file = Buffer.alloc(fileBytes)
    encodeFileHeader({
      version: 1,
      clusterId: Buffer.alloc(16, 1),
      diskId: Buffer.alloc(16, 2),
      fileSeq: 4,
      fileBytes,
      salt,
    }).copy(file)
    let position = sectorBytes
    for (let i = 0; i < groups; i++) {
      const { kind, body } = entryOf(i + 1)
      const bytes = groupHeaderBytes + entryHeaderBytes + body.length
      const group = { fileSeq: 4, groupSeq: 3 + i, durableThrough: 2 + i, position, bytes, entries: 1 }
      const entry = { kind, segmentId: 0, base: 0, end: 0, sequence: i, length: body.length }
      encodeEntryHeader(file, position + groupHeaderBytes, entry, ropeOf(body))
      const entriesChecksum = addEntryChecksum(noEntriesChecksum, file, position + groupHeaderBytes)
      encodeGroupHeader(file, position, { ...group, entriesChecksum }, salt)
      body.copy(file, position + groupHeaderBytes + entryHeaderBytes)
      position += toSector(bytes)
    }
    return file
  }

  it('lists the entries of an intact file, and says where the journal ends', () => {
    const whole = journal(3)
    assert.deepEqual(problemsIn('1.journal', whole), [])
    assert.deepEqual(notesIn('1.journal', whole), [`the journal ends at position ${4 * sectorBytes}, before group 6`])
    const entries = findingsIn('1.journal', whole).filter(finding => finding.is === 'entry')
    assert.deepEqual(
      entries.map(({ values: { group, kind, what } }) => [group, kind, what]),
      [1, 2, 3].map(term => [term + 2, 'raftState', `term ${term}, vote none`]),
    )
  })

  it('describes the entries that create, truncate and drop replicas', () => {
    const copy = { topicId, partition: 0, epoch: 7, fenceEpoch: 7, leaderEpoch: 1, sealedEnd: 9 }
    const entries = [
      {
        kind: entryKinds.copy,
        body: encodeRecord(replicaEntry, { ...copy, knowsProducers: true, producersAtBase: [] }),
      },
      { kind: entryKinds.cut, body: Buffer.alloc(0) },
      { kind: entryKinds.drop, body: encodeRecord(dropEntry, { topicId, partition: 0 }) },
    ]
    const file = journal(3, number => entries[number - 1] as (typeof entries)[number])
    assert.deepEqual(problemsIn('1.journal', file), [])
    const told = findingsIn('1.journal', file).filter(finding => finding.is === 'entry')
    assert.deepEqual(
      told.map(({ values }) => values['what']),
      ['a replica of epoch 7, sealed at 9', 'cut at 0', 'given up'],
    )
  })

  it('reports an entry that is valid in itself but belongs to another write', () => {
    const file = journal(3)
    file.copy(file, 2 * sectorBytes + groupHeaderBytes, sectorBytes + groupHeaderBytes, 2 * sectorBytes)
    assert.deepEqual(problemsIn('1.journal', file), [
      '1024: the entries of group 4 do not match the checksum in its header',
    ])
  })

  it('reports where data is corrupt if a later write proves that the data had been synced', () => {
    const first = sectorBytes
    assert.match(problemsIn('1.journal', changed(journal(3), first + 20))[0]!, /^512: groups \? to 3 are corrupt/)
    assert.match(
      problemsIn('1.journal', changed(journal(3), first + 75))[0]!,
      /^576: entry 1 of 1 of group 3 has a corrupt header$/,
    )
    const body = first + groupHeaderBytes + entryHeaderBytes
    assert.match(
      problemsIn('1.journal', changed(journal(3), body))[0]!,
      /^576: the raftState of group 3 does not match its checksum$/,
    )
  })

  it('accepts a torn write at the end', () => {
    const last = 3 * sectorBytes
    for (const position of [last + 20, last + 70, last + groupHeaderBytes + entryHeaderBytes]) {
      const torn = changed(journal(3), position)
      assert.deepEqual(problemsIn('1.journal', torn), [])
      assert.match(notesIn('1.journal', torn).join(), /a group at position 1536, group 5 is incomplete/)
    }
  })

  it('recognizes an unused file, a corrupt header and a truncated file', () => {
    assert.match(notesIn('1.journal', Buffer.alloc(fileBytes)).join(), /being filled/)
    assert.match(problemsIn('1.journal', changed(journal(1), 40)).join(), /^0: the header does not match its checksum/)
    assert.match(
      problemsIn('1.journal', journal(3).subarray(0, 5 * sectorBytes)).join(),
      /made with 8192 bytes and has 2560/,
    )
  })
})

describe('inspecting a checkpoint or identity file', () => {
  const checkpoint = Buffer.concat(encodeWhole(checkpointTable, { fromFileSeq: 3, durableThrough: 9, segments: [] }))

  it('shows the content of a checkpoint', () => {
    const [found] = findingsIn('checkpoint.1', checkpoint)
    const value = { fromFileSeq: 3, durableThrough: 9, segments: [], copies: [], boot: 0 }
    assert.deepEqual(found, { is: 'document', value })
  })

  it('detects corruption of any byte of a checkpoint', () => {
    for (let position = 0; position < checkpoint.length; position++) {
      assert.equal(problemsIn('checkpoint.1', changed(checkpoint, position)).length, 1, `byte ${position}`)
    }
  })

  it('reports a corrupt copy of the node identity, and shows the intact second copy', () => {
    const slotOf = (generation: number) => {
      const id = 'ab'.repeat(16)
      const value = { generation, clusterId: id, nodeId: 1, diskId: id, confirmed: 1, attempted: 1 }
      const whole = Buffer.concat(encodeWhole(identitySchema, value as never))
      const slot = Buffer.alloc(512)
      slot.writeUInt16BE(whole.length, 0)
      whole.copy(slot, 2)
      return slot
    }
    const both = Buffer.concat([slotOf(4), slotOf(3)])
    assert.deepEqual(problemsIn('identity', both), [])
    const damaged = findingsIn('identity', changed(both, 40))
    assert.deepEqual(
      damaged.map(finding => finding.is),
      ['problem', 'header', 'document'],
    )
    assert.ok(damaged[2]?.is === 'document' && (damaged[2].value as { generation: number }).generation === 3)
  })
})
