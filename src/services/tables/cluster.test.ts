/** The writers of tables on whole nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorLevel } from '../../base/feature-levels.ts'
import { Prng } from '../../base/prng.ts'
import { alterConfigs } from '../../broker/testing/config-client.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { rowsIn } from '../../formats/tables/testing/table.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { describeTablesApi, removeTableApi } from './messages.ts'
import { totalsOf } from './metadata.ts'
import { folderOf, listTables, readTable } from './stored-tables.ts'
import { TableFiles } from './table-files.ts'

const dayMs = 86_400_000
const on = { 'tidelog.table': 'true' }
const set = { 'tidelog.store.metadata.ms': '100' }

function newBucket(): SimulatedBucket {
  const bucket = new SimulatedBucket(machineClock, new Prng(1))
  bucket.latencyMs = [0, 0]
  return bucket
}

async function assertRefused(cluster: EngineCluster, why: RegExp): Promise<void> {
  const gateway = cluster.node(1).broker.ownGateway('User:a')
  const created = await gateway.createTopic('t', { configs: on })
  assert.ok(created.error === 'INVALID_CONFIG')
  assert.match(created.message, why)
  assert.equal((await gateway.createTopic('t')).error, 'NONE')
  for (const validateOnly of [true, false])
    await assert.rejects(alterConfigs(cluster.node(1), { topic: 't' }, on, { validateOnly }), why)
}

test('an Iceberg table cannot be enabled without an object store', async () => {
  await using cluster = await EngineCluster.start(1)
  await assertRefused(cluster, /tidelog.table cannot be true: this broker has no object store/)
})

test('an Iceberg table cannot be enabled on an object store without conditional writes', async () => {
  const bucket = newBucket()
  bucket.overwrites = true
  await using cluster = await EngineCluster.start(1, { store: bucket.connect(), set })
  await assertRefused(cluster, /tidelog.table cannot be true: .* does not put new objects atomically/)
})

test('the time zone of an Iceberg table must be a known zone or an offset', async () => {
  await using cluster = await EngineCluster.start(1)
  assert.equal((await cluster.node(1).broker.ownGateway('User:a').createTopic('t')).error, 'NONE')
  const setZone = (zone: string) => alterConfigs(cluster.node(1), { topic: 't' }, { 'tidelog.table.time.zone': zone })
  for (const zone of ['Europe/Berlim', 'CST', '+25:00']) await assert.rejects(setZone(zone), /such as Europe/)
  for (const zone of ['Europe/Berlin', '-03:00', 'UTC', '']) await setZone(zone)
})

test('the leader of partition 0 writes all partitions to the Iceberg table, and the next leader continues', async () => {
  await using cluster = await EngineCluster.start(3, { store: newBucket().connect(), set })
  const any = () => cluster.node(cluster.running[0] as number)
  const gateway = () => any().broker.ownGateway('User:a')
  const created = await gateway().createTopic('t', { partitions: 3 })
  assert.ok(created.error === 'NONE')
  const { topic } = created
  await alterConfigs(any(), { topic: 't' }, on)

  const writers = () => cluster.running.filter(id => cluster.node(id).broker.tables.statuses().length > 0)
  const store = () => any().engine.tiering?.tables ?? assert.fail()
  const expected: string[] = []
  const round = async (name: string, partitions: number) => {
    for (let partition = 0; partition < partitions; partition++) {
      expected.push(`${name}${partition}`)
      const record = { key: null, value: Buffer.from(`${name}${partition}`), headers: [] }
      assert.equal((await gateway().produce('t', partition, [record])).error, 'NONE')
    }
    await cluster.until('one node writes the table', () => writers().length === 1)
    await cluster.node(writers()[0] as number).broker.tables.flush(topic.id)
    const files = new TableFiles(store(), folderOf(store(), topic), new Prng(1))
    const table = await readTable(store(), files.folder)
    const values = []
    for (const file of (await files.layoutOf(table?.metadata.snapshots.at(-1))).open)
      values.push(...(await rowsIn({ bytes: await files.get(file) })).map(row => row['_kafka']['value']))
    assert.deepEqual(values.sort(), expected)
  }
  await round('a', 3)
  await cluster.stop(writers()[0] as number)
  await round('b', 3)
  await any().engine.createPartitions(topic.id, 4)
  await round('c', 4)

  await alterConfigs(any(), { topic: 't' }, { 'tidelog.table': null })
  await cluster.until('no node writes the table', () => writers().length === 0)
  for (const id of cluster.running) await cluster.node(id).broker.tables.whenStopped(topic.id)
  assert.equal((await listTables(store()).next()).value?.id, topic.id)
})

test('the rows of a table expire after its topic is deleted, unless the table was off, until it is removed', async () => {
  let aheadMs = 0
  const clock = { ...machineClock, nowMs: () => machineClock.nowMs() + aheadMs }
  await using cluster = await EngineCluster.start(3, { store: newBucket().connect(), set, clockOf: () => clock })
  const { engine, broker } = cluster.node(3)
  const gateway = broker.ownGateway('User:a')
  const store = engine.tiering?.tables ?? assert.fail()
  const expiring = { ...on, 'tidelog.table.retention.ms': String(dayMs) }

  async function deletedWithRow(name: string, configs: Record<string, string>, change = {}) {
    const created = await gateway.createTopic(name, { configs })
    assert.ok(created.error === 'NONE')
    const { topic } = created
    assert.equal((await gateway.produce(name, 0, [{ value: Buffer.from('a') }])).error, 'NONE')
    const writers = () => cluster.running.map(id => cluster.node(id).broker.tables)
    const writer = () => writers().find(one => one.statuses().some(status => status.topic.id === topic.id))
    await cluster.until('its writer', () => writer() !== undefined)
    await writer()?.flush(topic.id)
    await alterConfigs(cluster.node(3), { topic: name }, change)
    assert.equal((await gateway.deleteTopic(name)).error, 'NONE')
    const rows = async () => totalsOf((await readTable(store, folderOf(store, topic)))?.metadata ?? assert.fail()).rows
    return { id: topic.id, rows }
  }
  const tables = [
    await deletedWithRow('expiring', expiring),
    await deletedWithRow('off', expiring, { 'tidelog.table': 'false' }),
    await deletedWithRow('lasting', on),
  ]
  const rows = () => Promise.all(tables.map(table => table.rows()))
  assert.deepEqual(await rows(), [1, 1, 1])

  // The node that takes over expires rows at once.
  aheadMs = 2 * dayMs
  await cluster.stop(1)
  const statuses = () => cluster.node(2).broker.tables.deletedStatuses()
  await cluster.until('the row has expired', () =>
    statuses().some(({ table }) => table && totalsOf(table.metadata).rows === 0),
  )
  assert.deepEqual([await rows(), statuses().length], [[0, 1, 1], 1])
  const [described] = (await cluster.node(3).ask(describeTablesApi, 0, { name: 'expiring' })).tables
  assert.partialDeepStrictEqual(described, { state: 'topic deleted', nodeId: 2, problem: null })

  const removed = await cluster.node(3).ask(removeTableApi, 0, { name: 'expiring', topicId: tables[0]!.id })
  assert.deepEqual([removed.errorMessage, statuses()], [null, []])
})

test('a topic whose table has a retention is not deleted beside a node that would forget the retention', async () => {
  await using cluster = await EngineCluster.start(1, { store: newBucket().connect(), set })
  const { engine, broker } = cluster.node(1)
  const gateway = broker.ownGateway('User:a')
  await gateway.createTopic('t', { configs: { ...on, 'tidelog.table.retention.ms': String(dayMs) } })
  const { metadata } = engine.node
  metadata.featureLevel = floorLevel
  for (const [id, node] of metadata.nodes) metadata.nodes.set(id, { ...node, featureLevel: floorLevel })
  assert.match(JSON.stringify(await gateway.deleteTopic('t')), /INVALID_REQUEST.*node 1 runs an earlier release/)
})
