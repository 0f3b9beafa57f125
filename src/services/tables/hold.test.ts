/** Retention and compaction beside a table that lags. Its writer commits only when a test flushes it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { alterConfigs } from '../../broker/testing/config-client.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { isReleased } from '../../chain/segment.ts'
import type { Partition } from '../../engine/partition/partition.ts'
import type { Clock } from '../../io/clock.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { progressOf, totalsOf } from './metadata.ts'

const hourMs = 3_600_000
const dayMs = 24 * hourMs
const on = { 'tidelog.table': 'true', 'tidelog.table.commit.ms': '3600000' }
const expiring = { 'retention.ms': '1' }
const compacted = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0', 'max.compaction.lag.ms': '1' }
const set = {
  'tidelog.store.metadata.ms': '100',
  'remote.log.manager.task.interval.ms': '20',
  'log.cleaner.backoff.ms': '20',
}

async function start(configs: Readonly<Record<string, string>>, nodes = 1) {
  const bucket = new SimulatedBucket(machineClock, new Prng(1))
  bucket.latencyMs = [0, 0]
  let aheadMs = 0
  let checks = 0
  const clock: Clock = {
    nowMs: () => machineClock.nowMs() + aheadMs,
    monotonicMs: () => machineClock.monotonicMs(),
    setTimer: (delayMs, task) => machineClock.setTimer(delayMs, task),
  }
  const cluster = await EngineCluster.start(nodes, {
    store: bucket.connect(),
    set,
    retentionCheckMs: 20,
    clockOf: () => clock,
  })
  const gateway = () => cluster.node(1).broker.ownGateway('User:a')
  const created = await gateway().createTopic('t', { partitions: nodes, configs })
  assert.ok(created.error === 'NONE')
  const { id } = created.topic
  const at = (nodeId: number, index: number) =>
    cluster.node(nodeId).engine.topicById(id)?.partitions[index] ?? assert.fail()
  // In a cluster, the leader of the last partition does not write the table.
  const last = nodes - 1
  const leader = () => cluster.node(at(1, last).leader)
  const writer = () => cluster.node(at(1, 0).leader).broker.tables
  const partition = () => at(at(1, last).leader, last)
  const notes = () =>
    leader()
      .engine.health.ownNotes()
      .filter(({ code }) => code.startsWith('TABLE_'))
  const t = {
    cluster,
    bucket,
    partition,
    notes,
    leader,
    writer,
    flush: () => writer().flush(id),
    metadata: () => writer().statuses()[0]?.table?.metadata ?? assert.fail(),
    configure: (changed: Record<string, string | null>) => alterConfigs(cluster.node(1), { topic: 't' }, changed),
    pass(ms: number) {
      aheadMs += ms
    },
    /** Writes one sealed segment of two records with the same key. */
    async write(timestampMs = clock.nowMs()) {
      const record = { key: Buffer.from('k'), value: Buffer.from('v'), timestampMs }
      assert.equal((await gateway().produce('t', last, [record, record])).error, 'NONE')
      await leader().engine.seal(id, last)
    },
    compactedRecords: () => leader().engine.compactor.counts.records,
    untilStart: (offset: number) =>
      cluster.until(`the log starts at ${offset}`, () => partition().logStartOffset === offset),
    untilNote: (text: RegExp) =>
      cluster.until(`${text}`, () => notes().some(note => text.test(`${note.code} ${note.message}`))),
    /** Waits until the hold has been asked a few times, or has let something go. */
    async checked(what: 'retention' | 'compaction' = 'retention') {
      const { engine } = leader()
      const before = [partition().logStartOffset, t.compactedRecords()].join()
      checks = 0
      engine.holds[what].set('test', async () => () => Number.MAX_SAFE_INTEGER - ++checks)
      await cluster.until(
        'checks',
        () => checks > 3 || before !== [partition().logStartOffset, t.compactedRecords()].join(),
      )
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
  if ('tidelog.table' in configs) {
    await cluster.until('the writer runs', () => at(1, 0).leader > 0 && writer().statuses().length > 0)
    await t.flush()
  }
  return t
}

test('retention keeps expired records until they are in the Iceberg table, also if another node writes the table', async () => {
  await using t = await start({ ...on, ...expiring }, 3)
  assert.notEqual(t.leader().broker.tables, t.writer())
  await t.write()
  await t.flush()
  await t.write()
  await t.untilStart(2)
  await t.checked()
  assert.equal(t.partition().logStartOffset, 2)
  await t.flush()
  await t.untilStart(4)
  assert.equal(totalsOf(t.metadata()).rows, 4)
  assert.deepEqual(t.notes(), [])
})

test('a running retention check deletes no records of a topic whose Iceberg table is enabled meanwhile', async () => {
  await using t = await start({ 'retention.ms': '-1' })
  await t.write()
  await t.configure(on)
  await t.flush()
  await t.configure({ 'tidelog.table': null })
  await t.write()
  t.pass(1000)
  // The check has listed the topics, and then waits before it reaches this partition.
  const partition = t.partition() as Partition
  const reached = Promise.withResolvers<void>()
  const resumed = Promise.withResolvers<void>()
  const tick = partition.tick.bind(partition)
  partition.tick = heldFrom => {
    reached.resolve()
    return resumed.promise.then(() => tick(heldFrom))
  }
  await reached.promise
  t.bucket.trouble = 'STORE_DENIED'
  await t.configure({ ...on, ...expiring })
  resumed.resolve()
  await t.checked()
  assert.equal(partition.logStartOffset, 0)
})

test('a lagging Iceberg table causes a health warning after an hour, and delays retention for at most 7 days', async () => {
  await using t = await start({ ...on, 'retention.ms': `${dayMs}` })
  await t.write()
  t.pass(dayMs + hourMs / 2)
  await t.checked()
  assert.deepEqual([t.partition().logStartOffset, t.notes()], [0, []])
  t.pass(hourMs)
  await t.untilNote(/^TABLE_HOLDING .* 1 partition .* in 166 hours/)
  t.pass(6 * dayMs)
  await t.untilNote(/^TABLE_HOLDING .* in 22 hours/)
  await t.checked()
  assert.equal(t.partition().logStartOffset, 0)
  t.pass(dayMs)
  await t.untilStart(2)
  await t.untilNote(/^TABLE_GAP .*tidelog.table.hold.ms/)
  await t.flush()
  assert.equal(progressOf(t.metadata()).missedOffsets, 2)
  t.pass(dayMs + 1)
  assert.deepEqual(t.notes(), [])
})

test('the TABLE_HOLDING warning ends when retention is raised, or the table catches up', async () => {
  await using t = await start({ ...on, ...expiring })
  await t.write()
  t.pass(2 * hourMs)
  await t.untilNote(/^TABLE_HOLDING/)
  await t.configure({ 'retention.ms': '-1' })
  assert.deepEqual(t.notes(), [])
  await t.configure(expiring)
  await t.untilNote(/^TABLE_HOLDING/)
  await t.flush()
  assert.deepEqual(t.notes(), [])
})

test("the time for which an Iceberg table may delay retention counts from a record's arrival, not from its timestamp", async () => {
  await using t = await start({ ...on, ...expiring })
  t.pass(30 * dayMs)
  await t.write(1)
  t.pass(2 * hourMs)
  await t.untilNote(/^TABLE_HOLDING .* in 16\d hours/)
  assert.equal(t.partition().logStartOffset, 0)
})

test('an Iceberg table that is enabled on old records delays their deletion for the full 7 days', async () => {
  await using t = await start({ 'retention.ms': '-1' })
  await t.write()
  t.pass(30 * dayMs)
  await t.configure(on)
  await t.flush()
  await t.configure({ 'tidelog.table': null })
  await t.write()
  t.pass(30 * dayMs)
  t.bucket.trouble = 'STORE_DENIED'
  await t.configure({ ...on, ...expiring })
  await t.checked()
  t.pass(2 * hourMs)
  await t.untilNote(/^TABLE_HOLDING .* in 16\d hours/)
  assert.equal(t.partition().logStartOffset, 0)
  t.pass(7 * dayMs)
  await t.untilStart(4)
  t.bucket.heal()
})

test('a restart does not change how long a new Iceberg table may delay the deletion of old records', async () => {
  await using t = await start({ 'retention.ms': '-1' })
  await t.write()
  t.pass(30 * dayMs)
  t.bucket.intercept = ({ key }) => (key.endsWith('.parquet') ? { until: new Promise(() => {}), isAfter: false } : null)
  await t.configure({ ...on, ...expiring })
  await t.cluster.until('the table exists', () => t.writer().statuses()[0]?.table != null)
  await t.cluster.stop(1)
  t.pass(3 * dayMs + hourMs / 2)
  await t.cluster.restart(1)
  await t.untilNote(/^TABLE_HOLDING .* in 95 hours/)
  assert.equal(t.partition().logStartOffset, 0)
})

test('retention.bytes deletes records even if they are not yet in the Iceberg table, and the gap is reported', async () => {
  await using t = await start({ ...on, 'retention.bytes': '1' })
  await t.write()
  await t.write()
  await t.untilStart(2)
  await t.flush()
  assert.equal(totalsOf(t.metadata()).rows, 2)
  await t.untilNote(/^TABLE_GAP .*1 table/)
})

test('disabling an Iceberg table lets retention proceed, and enabling it again continues after the deleted records', async () => {
  await using t = await start({ ...on, ...expiring })
  await t.write()
  await t.checked()
  assert.equal(t.partition().logStartOffset, 0)
  await t.configure({ 'tidelog.table': null })
  await t.untilStart(2)
  await t.configure(on)
  await t.write()
  await t.flush()
  assert.deepEqual([totalsOf(t.metadata()).rows, progressOf(t.metadata()).missedOffsets], [2, 2])
})

test('with tidelog.table.hold.ms=0, retention deletes records that are not yet in the Iceberg table', async () => {
  await using t = await start({ ...on, ...expiring, 'tidelog.table.hold.ms': '0' })
  await t.write()
  await t.untilStart(2)
})

test('retention deletes a record only when both the queue and the Iceberg table have processed it', async () => {
  await using t = await start({ ...on, ...expiring, 'tidelog.retention.share.groups': 'workers' })
  await t.write()
  await t.flush()
  await t.write()
  await t.checked()
  assert.equal(t.partition().logStartOffset, 0)
  await t.configure({ 'tidelog.retention.share.groups': null })
  await t.untilStart(2)
})

test('an uploaded segment is removed from the local disk even if the Iceberg table still needs its records', async () => {
  await using t = await start({ ...on, ...expiring, 'remote.storage.enable': 'true', 'local.retention.ms': '1' })
  // The newest sealed segment always stays on the disk.
  await t.write()
  await t.write()
  const { engine } = t.leader()
  const oldest = () => engine.node.metadata.partition(t.partition())?.chain[0] ?? assert.fail()
  await t.cluster.until('only the store has it', () => isReleased(oldest()))
  await t.flush()
  assert.equal(totalsOf(t.metadata()).rows, 4)
})

test('compaction waits until records are in the Iceberg table, but at most for tidelog.table.hold.ms', async () => {
  await using t = await start({ ...on, ...compacted })
  await t.write()
  await t.checked('compaction')
  assert.equal(t.compactedRecords(), 0)
  await t.flush()
  await t.cluster.until('the first segment is compacted', () => t.compactedRecords() === 1)
  await t.write()
  await t.checked('compaction')
  assert.deepEqual([t.compactedRecords(), totalsOf(t.metadata()).rows], [1, 2])
  t.pass(8 * dayMs)
  await t.cluster.until('the second segment is compacted', () => t.compactedRecords() === 3)
  await t.untilNote(/^TABLE_GAP .*tidelog.table.hold.ms/)
})

test('a re-enabled Iceberg table continues correctly if its topic was compacted while it was disabled', async () => {
  await using t = await start({ ...on, ...compacted })
  await t.write()
  await t.flush()
  await t.configure({ 'tidelog.table': null })
  await t.write()
  await t.write()
  await t.cluster.until('one record is left', () => t.compactedRecords() === 5)
  await t.configure(on)
  await t.flush()
  assert.deepEqual([totalsOf(t.metadata()).rows, progressOf(t.metadata()).positions[0]?.offset], [3, 6])
})

test("a hanging read of an Iceberg table's progress is not repeated, and blocks no retention check", async () => {
  await using t = await start({ ...on, ...expiring })
  let requests = 0
  t.bucket.intercept = ({ key }) => {
    if (!key.startsWith('tables/')) return null
    requests++
    return { until: new Promise(() => {}), isAfter: false }
  }
  await t.write()
  await t.checked()
  assert.deepEqual([t.partition().logStartOffset, requests], [0, 1])
})

test("retention does not trust an Iceberg table's progress in an object store that the cluster does not own", async context => {
  await using t = await start({ ...on, ...expiring })
  const tables = t.leader().engine.tiering?.tables ?? assert.fail()
  await t.configure({ 'retention.ms': '-1' })
  await t.write()
  await t.flush()
  // The node forgets the positions, as at a start.
  await t.configure({ 'tidelog.table': 'false' })
  context.mock.method(tables, 'isOwned', () => false)
  await t.configure({ ...on, ...expiring })
  t.pass(60_000)
  for (let i = 0; i < 2; i++) {
    await t.checked()
    assert.equal(t.partition().logStartOffset, 0)
  }
})
