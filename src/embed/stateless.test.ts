import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pathsIn, tempDir } from '../../test/support/temp-dir.ts'
import { type EmbeddedBroker, startBroker } from './broker.ts'
import { startCluster } from './cluster/cluster.ts'

async function valuesOf(broker: Pick<EmbeddedBroker, 'read'>, topic: string): Promise<string[]> {
  const values: string[] = []
  for await (const { value } of broker.read(topic)) values.push(String(value))
  return values
}

test('a stateless broker keeps its records and users when its disk is wiped', async () => {
  await using broker = await startBroker({ stateless: true })
  await broker.createTopic('orders')
  await broker.produce('orders', { value: 'before' })
  await broker.addUser('alice', 'a long password')
  const { diskId } = broker.engine.identity
  await broker.wipe()
  assert.notEqual(broker.engine.identity.diskId, diskId)
  await broker.produce('orders', { value: 'after' })
  assert.deepEqual(await valuesOf(broker, 'orders'), ['before', 'after'])
  assert.deepEqual([...broker.engine.node.metadata.security.users.keys()], ['alice'])
  const replicated = broker.createTopic('local', { configs: { 'tidelog.flush': 'sync' } })
  await assert.rejects(replicated, { code: 'REFUSED', message: /stateless/ })
  await assert.rejects(broker.reset(), { code: 'REFUSED' })
})

test('a stateless cluster keeps its records when the disk of one broker, or of all brokers, is wiped', async () => {
  await using cluster = await startCluster({ stateless: true })
  await cluster.createTopic('orders')
  await cluster.broker(1).produce('orders', { value: 'one' })
  await cluster.wipe(await cluster.writerOf('orders', 0))
  await cluster.broker(await cluster.writerOf('orders', 0)).produce('orders', { value: 'two' })
  assert.equal(await cluster.add(), 4)
  await cluster.wipe()
  const writer = cluster.broker(await cluster.writerOf('orders', 0))
  await writer.produce('orders', { value: 'three' })
  assert.deepEqual(await valuesOf(writer, 'orders'), ['one', 'two', 'three'])
})

test('wipe() is refused on a broker that is not stateless, because it would lose all data', async () => {
  await using broker = await startBroker()
  await assert.rejects(broker.wipe(), { code: 'USAGE', message: /stateless: true/ })
})

test('a stateless cluster with the option `journalStore` keeps its records when all disks are wiped', async () => {
  await using dir = await tempDir()
  await assert.rejects(startCluster({ journalStore: dir.path }), { code: 'CONFIG', message: /needs stateless/ })
  await assert.rejects(
    startBroker({ stateless: true, journalStore: 's3://bucket' }).then(one => one.close()),
    { code: 'CONFIG', message: /an address/ },
  )
  await using cluster = await startCluster({ stateless: true, journalStore: dir.path })
  await cluster.createTopic('orders')
  await cluster.broker(1).produce('orders', { value: 'one' })
  assert.ok(pathsIn(dir.path).some(name => name.includes('/j/')))
  await cluster.wipe()
  assert.deepEqual(await valuesOf(cluster.broker(await cluster.writerOf('orders', 0)), 'orders'), ['one'])
})

test('a stateless broker keeps the users from its start options when its disk is wiped', async () => {
  await using broker = await startBroker({ stateless: true, users: { admin: 'a long password', alice: 'another one' } })
  await broker.wipe()
  assert.deepEqual([...broker.engine.node.metadata.security.users.keys()], ['admin', 'alice'])
})

test('a stateless cluster creates the users from its start options', async () => {
  await using cluster = await startCluster({
    stateless: true,
    users: { admin: 'a long password', alice: 'another one' },
  })
  assert.ok(cluster.broker(2).engine.node.metadata.security.users.has('admin'))
})
