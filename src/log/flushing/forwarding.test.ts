import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MemoryDisk } from '../../io/testing/disk.ts'
import { FileSystem } from '../../io/testing/file-system.ts'
import type { JournalFile } from '../journal/journal-files.ts'
import { entryKinds } from '../journal/journal-format.ts'
import { loadCheckpointTable } from '../segments/checkpoint.ts'
import type { SegmentReplica } from '../segments/segment-replica.ts'
import { readJournal, rest, TestEntry, until } from '../testing/journal.ts'
import {
  Chain,
  type OpenLogManager,
  openLogManager,
  smallManager,
  storedAt,
  TestPartition,
  testBatch,
} from '../testing/log.ts'
import { Copies } from '../testing/replicas.ts'
import { JournalForwarding } from './forwarding.ts'

const { journal } = smallManager
const files = (bytes: number) => Math.ceil(bytes / journal.fileBytes)

/** What another program would read now. */
function asItIs({ files }: MemoryDisk): MemoryDisk {
  const disk = new MemoryDisk({})
  disk.files.makeFolder('journal')
  for (const path of files.walk('journal')) disk.files.poke(path, files.peek(path))
  return disk
}

/** So much to one copy, which is flushed when the journal is long. */
async function write(replicas: Copies, replica: SegmentReplica, bytes: number): Promise<void> {
  for (let written = 0; written < bytes; written += 10_000) {
    for (let i = 0; i < 10; i++) replicas.append(replica, testBatch({ fill: 1000 }))
    await replicas.settled()
    assert.ok(!replicas.logManager.journal.stalled)
    replicas.log.advanceTo(replica.durableEnd)
    await replicas.letFlusherRun()
  }
}

describe('a replica whose batches stay uncommitted', () => {
  /** One copy of which nothing is committed, and another that takes several times what the journal may hold. */
  async function stuck(): Promise<Copies> {
    const replicas = await Copies.open()
    replicas.stuck.add(1)
    const one = replicas.begin(1)
    const two = replicas.begin(2, 1000)
    for (const text of ['first ', 'second ']) replicas.append(one, testBatch({ text }))
    await write(replicas, two, 3 * journal.bytesMax)
    return replicas
  }

  it('does not keep old journal files alive, because its batches are copied to a newer one', async () => {
    const replicas = await stuck()
    const { live } = replicas.logManager.files
    assert.ok(live.length <= files(journal.bytesMax / 2), `${live.length} files`)
    assert.ok((replicas.log.flush.oldestJournalFile()?.seq ?? 0) > 1)
    const next = await Copies.open(replicas.disk.losePower({}).disk)
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0, 1]])
    await next.logManager.close()
  })

  it('loses no batch and keeps the journal short, even if the batches exceed one journal file', async () => {
    const replicas = await Copies.open()
    replicas.stuck.add(1)
    const one = replicas.begin(1)
    const two = replicas.begin(2, 1000)
    for (let i = 0; i < 26; i++) replicas.append(one, testBatch({ fill: 1000 }))
    await write(replicas, two, 3 * journal.bytesMax)
    const { live } = replicas.logManager.files
    assert.ok(live.length <= files(journal.bytesMax * 0.75), `${live.length} files`)
    const next = await Copies.open(replicas.disk.losePower({}).disk)
    const found = await next.offsets(next.copy(1))
    assert.deepEqual([next.damage, found.length], [[], 26])
    await next.logManager.close()
  })

  it('does not block a node that starts with a full journal', async () => {
    const replicas = await Copies.open()
    replicas.stuck.add(1)
    const one = replicas.begin(1)
    const two = replicas.begin(2, 1000)
    replicas.append(one)
    // Programs of before let it come to that.
    replicas.logManager.files.surplus = () => 0
    while (!replicas.logManager.journal.stalled) {
      replicas.append(two, testBatch({ fill: 1000 }))
      await rest(5)
    }
    const next = await Copies.open(replicas.disk.kill({}))
    next.stuck.add(1)
    await write(next, next.copy(2), journal.bytesMax)
    assert.ok(next.logManager.files.bytes <= journal.bytesMax + journal.fileBytes)
    await next.logManager.close()
  })

  it('stays truncated after a power loss, even if its batches were copied to a newer journal file', async () => {
    const replicas = await stuck()
    replicas.cut(replicas.copy(1), 1)
    await replicas.settled()
    const next = await Copies.open(replicas.disk.losePower({}).disk)
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0]])
    await next.logManager.close()
  })
})

/** What the metadata writes. */
const raftEntry = (): TestEntry =>
  new TestEntry({ name: 'raft', kind: entryKinds.raftEntry, segmentId: 0, body: Buffer.alloc(300) })

describe('a disk that fills up while old journal entries are copied to a newer file', () => {
  for (let filled = 3; filled < 12; filled++) {
    it(`still accepts metadata entries if it fills up at ${filled} journal files`, async () => {
      const files = new FileSystem({})
      const replicas = await Copies.open(new MemoryDisk({ files }))
      replicas.stuck.add(1)
      const one = replicas.begin(1)
      const two = replicas.begin(2, 1000)
      const { logManager } = replicas
      // Nearly an eighth of what the journal may hold, which is two files.
      for (let i = 0; i < 26; i++) replicas.append(one, testBatch({ fill: 1000 }))
      await replicas.settled()
      for (let i = 0; i < 10_000 && !logManager.journal.stalled; i++) {
        if (logManager.files.live.length >= filled) files.capacityBytes = files.capacityBytes - files.freeBytes
        replicas.append(two, testBatch({ fill: 1000 }))
        await rest(10)
      }
      assert.ok(logManager.journal.stalled, 'the disk is full')
      for (let i = 0; i < 10; i++) {
        const entry = raftEntry()
        logManager.journal.append(entry)
        await until(() => entry.isDurable, `entry ${i} of the metadata`)
      }
    })
  }
})

describe('a dropped replica', () => {
  it('does not keep old journal files alive, and stays dropped after a crash', async () => {
    const replicas = await Copies.open()
    const one = replicas.begin(1)
    const two = replicas.begin(2, 1000)
    replicas.append(one)
    await replicas.settled()
    await replicas.dropForLater(one)
    await write(replicas, two, 3 * journal.bytesMax)
    const { disk } = replicas.disk.losePower({})
    const { logManager } = await openLogManager(disk, { journal: { ...journal, recordsReplicas: true } })
    assert.ok(
      logManager.findings.wasDropped(one.id) && !logManager.findings.foundReplicas().some(({ id }) => id === one.id),
    )
    await logManager.close()
  })

  it('does not affect a new replica of the same segment', async () => {
    const replicas = await Copies.open()
    const former = replicas.begin(1)
    const two = replicas.begin(2, 1000)
    await replicas.settled()
    await replicas.dropForLater(former)
    replicas.stuck.add(1)
    replicas.append(replicas.begin(1))
    await write(replicas, two, 3 * journal.bytesMax)
    const next = await Copies.open(replicas.disk.losePower({}).disk)
    assert.deepEqual([next.damage, await next.offsets(next.copy(1))], [[], [0]])
    await next.logManager.close()
  })
})

it('an old journal file is kept until the copies of its entries in a newer file are synced', async () => {
  const replicas = await Copies.open()
  const two = replicas.begin(1)
  await write(replicas, two, 2 * journal.fileBytes)
  const { files } = replicas.logManager
  const [oldest, ...others] = files.live as [JournalFile, ...JournalFile[]]
  const newest = others.at(-1) as JournalFile
  const forwarding = new JournalForwarding({
    files,
    partitions: new Set([replicas.log]),
    dropped: new Set(),
    thinBytes: 1 << 20,
    journalBytesMax: 1 << 20,
    fileBytes: 1 << 20,
    writtenBytes: () => 0,
    surplus: () => oldest.seq,
    onDone: () => {},
  })
  const entries = forwarding.begin()
  const pins = [oldest.pins, newest.pins]
  assert.ok(entries.length > 10 && oldest.pins > 0)
  for (const entry of entries) entry.placed(newest)
  assert.deepEqual([oldest.pins, newest.pins], [pins[0], (pins[1] ?? 0) + entries.length])
  for (const entry of entries) entry.durable()
  assert.deepEqual([oldest.pins, newest.pins], [0, entries.length])
  await replicas.logManager.close()
})

describe('a few unflushed batches in each of many partitions', () => {
  const settings = { flush: { ...smallManager.flush, thinBytes: 1 << 14 } }
  const count = 40
  const rounds = 8

  /** The disk's log, with the flusher as it is. */
  async function begun(): Promise<{ opened: OpenLogManager; partitions: TestPartition[] }> {
    const opened = await openLogManager(new MemoryDisk({}), settings)
    const partitions: TestPartition[] = []
    for (let index = 0; index < count; index++)
      partitions.push(await TestPartition.recover(opened, new Chain(index + 1), { index }))
    opened.logManager.endRecovery()
    return { opened, partitions }
  }

  it('are copied in order to newer journal files, so old files are freed without many flushes', async () => {
    const { opened, partitions } = await begun()
    const { logManager, disk } = opened
    const batch = testBatch({ fill: 10 })
    const isWritten = new Set<string>()
    for (let round = 0; round < rounds; round++) {
      for (const partition of partitions) {
        await partition.acknowledged(batch)
        // Files are made in the background.
        await opened.clock.run(10)
        const { table } = await loadCheckpointTable(disk)
        const fromSeq = table?.fromFileSeq ?? 1
        const next = new Map<number, number>()
        const { entries } = await readJournal(asItIs(disk), { fromSeq })
        for (const { kind, segmentId, base, end } of entries) {
          if (kind === entryKinds.checkpoint) next.set(segmentId, Math.max(next.get(segmentId) ?? 0, end))
          if (kind !== entryKinds.batch) continue
          const known = table?.segments.find(row => row.segmentId === segmentId)?.flushedEnd ?? 0
          const expected = next.get(segmentId) ?? known
          assert.ok(base <= expected, `segment ${segmentId}: ${base} comes where ${expected} is next`)
          next.set(segmentId, Math.max(expected, end))
        }
      }
    }
    for (const path of disk.files.walk('topics')) isWritten.add(path)
    assert.ok((logManager.files.live[0]?.seq ?? 0) > 3, 'old files went')
    assert.ok(isWritten.size < count / 3, `${isWritten.size} segment files`)
    const again = await openLogManager(disk.losePower({}).disk, settings)
    for (const { chain, log } of partitions) {
      const found = await TestPartition.recover(again, chain, { index: log.index })
      const { batches, lost } = await found.readAll()
      assert.deepEqual([lost, found.damage], [[], []])
      assert.deepEqual(
        batches.map(({ bytes }) => bytes),
        Array.from({ length: rounds }, (_, base) => storedAt(base, batch)),
      )
    }
    await again.logManager.close()
  })

  it('survive corruption of an old journal file once they were copied to a newer one', async () => {
    const { opened, partitions } = await begun()
    const batch = testBatch({ fill: 300, text: 'rots ' })
    const [one, two] = partitions as [TestPartition, TestPartition]
    for (const _ of [1, 2]) await one.acknowledged(batch)
    while (one.log.flush.oldestJournalFile()?.seq === 1) await two.acknowledged(testBatch({ fill: 1000 }))
    const { disk } = opened.disk.losePower({})
    const path = disk.files.walk('journal')[0] as string
    const bytes = Buffer.from(disk.files.peek(path))
    bytes[bytes.indexOf('rots ')]! ^= 1
    disk.files.poke(path, bytes)
    const again = await openLogManager(disk, settings)
    const found = await TestPartition.recover(again, one.chain)
    assert.deepEqual((await found.readAll()).lost, [])
    await again.logManager.close()
  })
})
