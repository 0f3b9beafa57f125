import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { type Fault, MemoryDisk, type Operation } from '../../io/testing/disk.ts'
import { sectorBytes } from '../journal/journal-format.ts'
import { Gate, rest, until } from '../testing/journal.ts'
import {
  Chain,
  type NodeOptions,
  smallManager,
  storedAt,
  type TestBatch,
  TestPartition,
  testBatch,
} from '../testing/log.ts'

const straight: NodeOptions = { settings: { straight: { bytesMin: 300, runBytesMax: 2000, waitingBytesMin: 0 } } }
const large = (text = 'large ') => testBatch({ fill: 400, text })
const small = (text = 'small ') => testBatch({ fill: 10, text })

/** Whether any file of the journal has these bytes. */
const isInDisklessJournal = ({ disk }: TestPartition, text: string) =>
  disk.files.walk('journal').some(path => disk.files.peek(path).includes(text))

const isInFile = ({ disk, open }: TestPartition, text: string) =>
  disk.files.walk().includes(open.logPath) && disk.files.peek(open.logPath).includes(text)

async function checkAll(t: TestPartition, batches: readonly TestBatch[]): Promise<void> {
  const found = await t.readAll()
  assert.deepEqual(found.lost, [])
  assert.deepEqual(
    found.batches.map(({ bytes }) => bytes),
    batches.map((batch, base) => storedAt(base, batch)),
  )
  assert.deepEqual(t.damage, [])
}

/** A disk whose writes and syncs of segment files go as a test says. */
function faulty(fault: (operation: Operation) => Fault | null): MemoryDisk {
  return new MemoryDisk({ fault: operation => (operation.path.endsWith('.log') ? fault(operation) : null) })
}

describe('a write of large batches that may bypass the journal', () => {
  it('goes only to the segment file, and survives a power loss', async () => {
    const t = await TestPartition.fresh(straight)
    const batch = large()
    await t.acknowledged(batch)
    assert.ok(isInFile(t, 'large ') && !isInDisklessJournal(t, 'large '))
    await checkAll(await TestPartition.open(t.disk.losePower({}).disk, t.chain, straight), [batch])
  })

  it('is still readable after a restart with the journal bypass turned off', async () => {
    const t = await TestPartition.fresh(straight)
    const batches = [small(), large(), small('next ')]
    for (const batch of batches) await t.acknowledged(batch)
    await checkAll(await TestPartition.open(t.disk.kill({}), t.chain), batches)
  })

  it('goes to the journal unless many bytes are waiting for a sync', async () => {
    const t = await TestPartition.fresh({
      settings: { straight: { bytesMin: 300, runBytesMax: 2000, waitingBytesMin: 900 } },
    })
    for (const text of ['1 ', '2 ', '3 ']) await t.acknowledged(large(text))
    assert.ok(isInDisklessJournal(t, '3 ') && !isInFile(t, '3 '))
    await Promise.all(['4 ', '5 ', '6 '].map(text => t.acknowledged(large(text))))
    assert.ok(isInFile(t, '6 ') && !isInDisklessJournal(t, '6 '))
  })

  it('is acknowledged and stored in order with the small batches around it', async () => {
    const t = await TestPartition.fresh(straight)
    const batches = [small('1 '), large('2 '), small('3 '), large('4 '), small('5 '), small('6 ')]
    const order: number[] = []
    batches.forEach((batch, i) => void t.append(batch, () => order.push(i)))
    await until(() => order.length === batches.length, 'all acknowledgements')
    assert.deepEqual(order, [0, 1, 2, 3, 4, 5])
    await checkAll(t, batches)
    await checkAll(await TestPartition.open(t.disk.losePower({}).disk, t.chain, straight), batches)
  })

  it('goes to the journal if the disk is full, and is flushed to the segment file later', async () => {
    let isFull = true
    const disk = faulty(({ kind }) => (isFull && /write|sync/i.test(kind) ? { error: 'ENOSPC' } : null))
    const t = await TestPartition.open(disk, new Chain(), straight)
    const batch = large()
    await t.acknowledged(batch)
    assert.ok(isInDisklessJournal(t, 'large '))
    isFull = false
    await t.roll()
    await t.flush()
    assert.equal(disk.files.peek(t.log.replicas[0]?.logPath as string).length, batch.bytes.length)
    await checkAll(t, [batch])
    assert.deepEqual([disk.violations, t.failures], [[], []])
  })

  it('is sealed through a new descriptor if the sync of its truncation finds the disk full', async () => {
    let previous = ''
    let truncations = 0
    const disk = faulty(({ kind }) => {
      const isFull = kind === 'sync' && previous === 'truncate' && ++truncations === 1
      previous = kind
      return isFull ? { error: 'ENOSPC' } : null
    })
    const t = await TestPartition.open(disk, new Chain(), straight)
    const batch = large()
    await t.acknowledged(batch)
    t.open.mayHaveRest = true
    await t.roll()
    await t.letFlusherRun()
    await t.flush()
    await checkAll(t, [batch])
    assert.deepEqual([truncations, disk.violations, t.failures], [2, [], []])
  })

  it('does not deadlock when an earlier batch waits for the flusher to free a journal file', async () => {
    const { fileBytes } = smallManager.journal
    const journal = { ...smallManager.journal, bytesMax: 4 * fileBytes }
    const gate = new Gate()
    const settings = { journal, straight: { bytesMin: 300, runBytesMax: 1 << 20, waitingBytesMin: 0 } }
    const t = await TestPartition.fresh({ settings }, { schedule: gate.schedule })
    const { files, journal: written } = t.logManager
    // The last file but the reserve has room for one more group.
    while (files.live.length < 3 || written.end.position + sectorBytes < fileBytes) await t.acknowledged(small())
    let acknowledged = 0
    gate.hold('writeSynced', 'journal')
    t.append(small(), () => acknowledged++)
    await until(() => gate.held.length > 0, 'the last group of the file')
    for (const batch of [small(), large()]) t.append(batch, () => acknowledged++)
    gate.open()
    await rest()
    assert.deepEqual([acknowledged, written.stalled], [1, true])
    await t.letFlusherRun()
    await until(() => acknowledged === 3, 'all acknowledgements')
    await t.close()
  })

  it('is not acknowledged if the sync of its file fails, and neither are later batches', async () => {
    const disk = faulty(({ kind }) => (kind === 'sync' ? { error: 'EIO' } : null))
    const t = await TestPartition.open(disk, new Chain(), straight)
    let acknowledged = 0
    t.append(large(), () => acknowledged++)
    await until(() => t.failures.length > 0, 'the end of the node')
    t.append(small(), () => acknowledged++)
    await rest()
    assert.equal(acknowledged, 0)
    await t.close()
  })

  it('completes and frees its memory if its segment is dropped during the write', async () => {
    const t = await TestPartition.fresh(straight)
    const { open } = t
    let acknowledged = 0
    t.append(large(), () => acknowledged++)
    t.append(large(), () => acknowledged++)
    await t.drop([open])
    await until(() => acknowledged === 2, 'the end of both writes')
    assert.equal(t.logManager.cache.unflushedBytes, 0)
    assert.deepEqual(t.disk.violations, [])
  })

  it('keeps its segment from being sealed at an earlier offset, and uses the journal after a seal', async () => {
    const t = await TestPartition.fresh(straight)
    const { open, logManager } = t
    await t.acknowledged(large('1 '))
    const committed = open.nextOffset
    const second = t.acknowledged(large('2 '))
    assert.equal(logManager.straight.mayEnd(open, committed), false, 'on its way')
    await second
    assert.equal(logManager.straight.mayEnd(open, committed), false, 'in the file')
    assert.equal(logManager.straight.mayEnd(open, open.nextOffset as Offset), true)
    await t.acknowledged(large('third '))
    assert.ok(isInDisklessJournal(t, 'third ') && !isInFile(t, 'third '))
  })
})
