import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { TidelogError } from '../base/errors.ts'
import type { Offset, SegmentId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { batchOf, payloadOf } from '../chain/payload.ts'
import { later } from '../chain/storage.ts'
import { MemoryDisk } from '../io/testing/disk.ts'
import type { LogManager } from '../log/log-manager.ts'
import { openLogManager, smallManager, testBatch, topicId } from '../log/testing/log.ts'
import { batchCrcMatches } from '../wire/record-batch.ts'
import { LocalReplicas } from './local-replicas.ts'

function copiesIn(
  logManager: LogManager,
  written: (through: number) => void = () => {},
  requestBytesMax?: number,
  producersInStore = async () => [],
): LocalReplicas {
  return new LocalReplicas({
    logManager,
    settingsOf: () => ({ indexIntervalBytes: 4096, isRelaxed: false, hasCommits: false, fileDeleteDelayMs: 0 }),
    node: () => ({ partitions: { segmentRecord: () => null, committedEnd: () => null }, written }) as never,
    fail: error => assert.fail(error as Error),
    requestBytesMax,
    producersInStore,
  })
}

test('batches that wait for replication may use only a part of the memory for requests', async () => {
  const { logManager } = await openLogManager(new MemoryDisk({}), smallManager)
  const bounded = copiesIn(logManager, () => {}, 16_384).stuckBytesMax
  assert.ok(bounded * 3 < 16_384 && bounded > 0, `${bounded}`)
  assert.ok(copiesIn(logManager).stuckBytesMax > bounded)
  await logManager.close()
})

test('the producer state at an offset ignores the batches after that offset', async () => {
  const { logManager } = await openLogManager(new MemoryDisk({}), {
    journal: { ...smallManager.journal, recordsReplicas: true },
  })
  logManager.endRecovery()
  const replicas = copiesIn(logManager)
  const segment = 1 as SegmentId
  const place = { partition: { topicId, index: 0 }, segment, base: 0 as Offset }
  replicas.write(1, { kind: 'open', ...place, epoch: 1, producers: [] } as never)
  for (let base = 0; base < 3; base++) {
    const { header, bytes } = testBatch({ producerId: 7, sequence: base })
    const batch = { ...batchOf({ header, bytes: ropeOf(Buffer.from(bytes)) }), base, end: base + 1 }
    replicas.write(base + 2, { kind: 'batch', segment, batch } as never)
  }
  const lastAt = (end: number) => {
    const known = replicas.producersAtEnd(segment, end as Offset)
    return known === null || known === later ? known : known[0]?.batches.at(-1)?.lastSequence
  }
  assert.deepEqual([lastAt(3), lastAt(2), lastAt(1)], [2, 1, 0])
  await logManager.close()
})

test('batches that a leader moves to the next segment stay intact while the old segment is truncated', async () => {
  const settings = {
    journal: { ...smallManager.journal, recordsReplicas: true },
    cacheBytes: 1 << 20,
    wipesMemory: true,
  }
  const { logManager } = await openLogManager(new MemoryDisk({}), settings)
  logManager.flusher.kick = () => {}
  logManager.endRecovery()
  const replicas = copiesIn(logManager, through => written(through))
  let write = 0
  const isDurable = Promise.withResolvers<void>()
  const written = (through: number) => {
    if (through === 41) isDurable.resolve()
  }
  const open = (segment: number, base: number) => {
    const place = { partition: { topicId, index: 0 }, segment: segment as SegmentId, base: base as Offset }
    replicas.write(++write, { kind: 'open', ...place, epoch: segment, producers: [] } as never)
  }
  open(1, 0)
  for (let base = 0; base < 40; base++) {
    const { header, bytes } = testBatch({ fill: 1500 })
    const batch = { ...batchOf({ header, bytes: ropeOf(Buffer.from(bytes)) }), base, end: base + 1 }
    replicas.write(++write, { kind: 'batch', segment: 1 as SegmentId, batch } as never)
  }
  await isDurable.promise
  const carried = replicas.read(1 as SegmentId, 0 as Offset, 1 << 20)
  assert.ok(carried !== later && carried.length === 40)
  replicas.write(++write, { kind: 'truncate', segment: 1 as SegmentId, end: 0 as Offset })
  open(2, 0)
  for (const batch of carried) replicas.write(++write, { kind: 'batch', segment: 2 as SegmentId, batch })
  for (const batch of carried) {
    const { header, bytes } = payloadOf(batch)
    assert.ok(batchCrcMatches(bytes, header), `the batch at ${batch.base} is whole`)
  }
  await logManager.close()
})

test('a restarted node reports which of its replicas may be corrupt or unsynced, without cluster metadata', async () => {
  const { logManager } = await openLogManager(new MemoryDisk({}), {
    journal: { ...smallManager.journal, recordsReplicas: true },
  })
  logManager.endRecovery()
  const replicas = copiesIn(logManager)
  for (const segment of [1, 2] as SegmentId[]) {
    const place = { partition: { topicId, index: segment }, segment, base: 0 as Offset }
    replicas.write(segment, { kind: 'open', ...place, epoch: 1, producers: [] } as never)
  }
  replicas.all()[0]?.suspect(true)
  const found = (isClean: boolean) => replicas.restored(isClean).map(one => [one.standing, one.isUnsynced])
  assert.deepEqual(found(true), [
    ['damaged', false],
    ['clean', false],
  ])
  assert.deepEqual(found(false), [
    ['damaged', true],
    ['clean', true],
  ])
  await logManager.close()
})

test('a follower accepts batches until unflushed data fills its log cache', async () => {
  const settings = { journal: { ...smallManager.journal, recordsReplicas: true }, cacheBytes: 1 << 16 }
  const { logManager } = await openLogManager(new MemoryDisk({}), settings)
  logManager.flusher.kick = () => {}
  logManager.endRecovery()
  const replicas = copiesIn(logManager)
  const partition = { topicId, index: 0 }
  const segment = 1 as SegmentId
  replicas.write(1, { kind: 'open', partition, segment, base: 0 as Offset, epoch: 1, producers: [] } as never)
  const { header, bytes } = testBatch({ fill: 1500 })
  let base = 0
  for (; base < 1000 && replicas.hasRoom(partition, bytes.length); base++) {
    const batch = { ...batchOf({ header, bytes: ropeOf(Buffer.from(bytes)) }), base, end: base + 1 }
    replicas.write(base + 2, { kind: 'batch', segment, batch } as never)
  }
  assert.ok(base > 20 && base * bytes.length <= settings.cacheBytes, `${base} batches`)
  await logManager.close()
})

test('a read that a shutdown interrupts is not reported as damage', async t => {
  const { logManager } = await openLogManager(new MemoryDisk({}), smallManager)
  logManager.endRecovery()
  const partition = { topicId, index: 0 }
  const segment = 1 as SegmentId
  const report = t.mock.method(logManager.hooks, 'report')
  let code: 'CLOSED' | 'CORRUPT'
  const replicas = copiesIn(logManager, undefined, undefined, () => Promise.reject(new TidelogError(code, code)))
  replicas.write(1, { kind: 'open', partition, segment, base: 0, epoch: 1, producers: [] } as never)
  for (code of ['CLOSED', 'CORRUPT'] as const) {
    replicas.producersInStore(partition, segment)
    await setImmediate()
  }
  const reports = report.mock.calls.map(call => call.arguments[0])
  assert.deepEqual(reports, [{ event: 'damage', what: 'segment 1 cannot be read: TidelogError: CORRUPT' }])
  await logManager.close()
})

test('two reads that keep reloading the same producer state do not starve the event loop', async () => {
  const { logManager } = await openLogManager(new MemoryDisk({}), smallManager)
  const partition = { topicId, index: 0 }
  let loads = 0
  // As two postponed reads do while their batches are on the way: the first takes the producers, and the second asks for them again.
  const askTwice = () => {
    for (const _reader of [1, 2]) replicas.producersInStore(partition, 1 as SegmentId)
  }
  let isWaiting = true
  const loaded = () => {
    if (isWaiting && ++loads < 1000) askTwice()
  }
  const replicas = new LocalReplicas({
    logManager,
    settingsOf: () => assert.fail('no replica is opened'),
    node: () => ({ loaded }) as never,
    fail: error => assert.fail(error as Error),
    producersInStore: async () => [],
  })
  askTwice()
  await setImmediate()
  isWaiting = false
  assert.ok(loads >= 1 && loads <= 2, `${loads} loads before the event loop had a turn`)
  await logManager.close()
})
