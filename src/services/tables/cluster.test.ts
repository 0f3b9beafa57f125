/** The writers of tables on whole nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { alterConfigs } from '../../broker/testing/config-client.ts'
import { machineClock } from '../../broker/testing/engine-broker.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { SimulatedBucket } from '../../io/testing/object-store.ts'
import { rowsIn } from '../../platform/tables/testing/table.ts'
import { folderOf, listTables, readTable } from './stored-tables.ts'
import { TableFiles } from './table-files.ts'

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
  for (const zone of ['Europe/Berlim', 'CST', '+25:00', '']) await assert.rejects(setZone(zone), /such as Europe/)
  for (const zone of ['Europe/Berlin', '-03:00', 'UTC']) await setZone(zone)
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
