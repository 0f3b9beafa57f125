/** The writers of tables on whole nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { refinedColumns, tableColumns, tables } from '../../base/feature-levels.ts'
import { Prng } from '../../base/prng.ts'
import { alterConfigs } from '../../broker/testing/config-client.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { rowsIn } from '../../platform/tables/testing/table.ts'
import { columnsOf } from './metadata.ts'
import { folderOf, listTables, readTable } from './stored-tables.ts'
import { TableFiles } from './table-files.ts'

const on = { 'tidelog.table': 'true' }
const set = { 'tidelog.store.metadata.ms': '100' }

function newBucket(): SimulatedBucket {
  const bucket = new SimulatedBucket(machineClock, new Prng(1))
  bucket.latencyMs = [0, 0]
  return bucket
}

const levelOf = (cluster: EngineCluster) => cluster.node(1).engine.metadata.current?.featureLevel ?? 0

async function assertRefused(cluster: EngineCluster, why: RegExp): Promise<void> {
  const gateway = cluster.node(1).broker.ownGateway('User:a')
  const created = await gateway.createTopic('t', { configs: on })
  assert.ok(created.error === 'INVALID_CONFIG')
  assert.match(created.message, why)
  assert.equal((await gateway.createTopic('t')).error, 'NONE')
  for (const validateOnly of [true, false])
    await assert.rejects(alterConfigs(cluster.node(1), { topic: 't' }, on, { validateOnly }), why)
  assert.ok(levelOf(cluster) < tables)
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

test('an Iceberg table cannot be enabled while a node runs an earlier release', async () => {
  await using cluster = await EngineCluster.start(1, { store: newBucket().connect(), set })
  const { nodes } = cluster.node(1).engine.node.metadata
  for (const [id, node] of nodes) nodes.set(id, { ...node, featureLevel: tables - 1 })
  await assertRefused(cluster, /Tables are not available while node 1 runs an earlier release/)
})

test('a new Iceberg table gets only the columns and configs of release 0.7.0 until all nodes are upgraded', async () => {
  await using cluster = await EngineCluster.start(1, { store: newBucket().connect(), set })
  const { engine, broker } = cluster.node(1)
  const gateway = broker.ownGateway('User:a')
  const runRelease = (featureLevel: number) => {
    for (const [id, node] of engine.node.metadata.nodes) engine.node.metadata.nodes.set(id, { ...node, featureLevel })
  }
  const columnsOfNew = async (name: string) => {
    const created = await gateway.createTopic(name, { configs: on })
    assert.ok(created.error === 'NONE')
    await cluster.until('its writer', () => broker.tables.statuses().some(({ topic }) => topic.name === name))
    await broker.tables.flush(created.topic.id)
    const store = engine.tiering?.tables ?? assert.fail()
    const { metadata } = (await readTable(store, folderOf(store, created.topic))) ?? assert.fail()
    return columnsOf(metadata).fields.map(field => field.name)
  }
  runRelease(tables)
  assert.deepEqual([await columnsOfNew('old'), levelOf(cluster)], [['_kafka'], tables])
  assert.equal((await gateway.createTopic('off')).error, 'NONE')
  for (const topic of ['old', 'off'])
    for (const config of [{ 'tidelog.table.history.ms': '7200000' }, { 'tidelog.table.value.subject': 's' }])
      await assert.rejects(alterConfigs(cluster.node(1), { topic }, config), /node 1 runs an earlier release/)
  runRelease(tableColumns)
  assert.deepEqual([await columnsOfNew('new'), levelOf(cluster)], [['_kafka', '_timestamp', '_type'], tableColumns])

  const zone = { 'tidelog.table.time.zone': 'UTC' }
  for (const topic of ['new', 'off'])
    await assert.rejects(alterConfigs(cluster.node(1), { topic }, zone), /time.zone.* node 1 runs an earlier release/)
  runRelease(refinedColumns)
  await alterConfigs(cluster.node(1), { topic: 'new' }, zone, { validateOnly: true })
  assert.equal(levelOf(cluster), tableColumns)
  await columnsOfNew('newest')
  assert.equal(levelOf(cluster), refinedColumns)
})

test('the time zone of an Iceberg table must be a known zone or an offset, and raises the feature level', async () => {
  await using cluster = await EngineCluster.start(1)
  assert.equal((await cluster.node(1).broker.ownGateway('User:a').createTopic('t')).error, 'NONE')
  const setZone = (zone: string) => alterConfigs(cluster.node(1), { topic: 't' }, { 'tidelog.table.time.zone': zone })
  for (const zone of ['Europe/Berlim', 'CST', '+25:00', '']) await assert.rejects(setZone(zone), /such as Europe/)
  assert.ok(levelOf(cluster) < refinedColumns)
  for (const zone of ['Europe/Berlin', '-03:00', 'UTC']) await setZone(zone)
  assert.equal(levelOf(cluster), refinedColumns)
})

test('the leader of partition 0 writes all partitions to the Iceberg table, and the next leader continues', async () => {
  await using cluster = await EngineCluster.start(3, { store: newBucket().connect(), set })
  const any = () => cluster.node(cluster.running[0] as number)
  const gateway = () => any().broker.ownGateway('User:a')
  const created = await gateway().createTopic('t', { partitions: 3 })
  assert.ok(created.error === 'NONE')
  const { topic } = created
  await alterConfigs(any(), { topic: 't' }, on, { validateOnly: true })
  assert.ok(levelOf(cluster) < tables)
  await alterConfigs(any(), { topic: 't' }, on)
  assert.ok(levelOf(cluster) >= tables)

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
