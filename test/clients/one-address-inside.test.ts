/** `startCluster({ oneAddress })`: a real client at one address, while brokers come and go. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { it } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { listNodesApi } from '../../src/broker/internal/messages.ts'
import { withBroker } from '../../src/cli/client/broker-connection.ts'
import { parseBrokers } from '../../src/cli/client/brokers.ts'
import { sharedBrokerId } from '../../src/cluster/shared-address.ts'
import { startCluster } from '../../src/testing.ts'

it('the shared address of an embedded cluster routes to new brokers, but not to killed or partitioned ones', async () => {
  await using cluster = await startCluster({ oneAddress: true })
  const address = cluster.oneAddress ?? assert.fail()
  const reached = async () => {
    const ids = new Set<number>()
    for (const _ of cluster.brokers)
      ids.add((await withBroker(parseBrokers(address)[0]!, broker => broker.ask(listNodesApi, 0, {}))).nodeId)
    return [...ids].sort()
  }
  assert.deepEqual(await reached(), [1, 2, 3])
  cluster.partition([2])
  assert.deepEqual(await reached(), [1, 3])
  cluster.heal()
  await cluster.add()
  await cluster.kill(1)
  assert.deepEqual(await reached(), [2, 3, 4])
  await cluster.restart()
  assert.deepEqual(await reached(), [1, 2, 3, 4])
  await cluster.close()
  await assert.rejects(reached(), /ECONNREFUSED/)
})

it('kafkajs sees one broker at the shared address, and loses no record while each broker is killed', async () => {
  await using cluster = await startCluster({ oneAddress: true })
  await cluster.createTopic('orders', { partitions: 6 })
  const retry = { retries: 50, initialRetryTime: 20, maxRetryTime: 200 }
  const kafka = new Kafka({ brokers: cluster.brokers, logLevel: logLevel.NOTHING, retry })
  const admin = kafka.admin()
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, retry })
  await using clients = new AsyncDisposableStack()
  for (const client of [admin, producer]) await clients.adopt(client, () => client.disconnect()).connect()
  const { brokers } = await admin.describeCluster()
  assert.deepEqual(
    brokers.map(({ nodeId, host, port }) => `${nodeId} ${host}:${port}`),
    [`${sharedBrokerId} ${cluster.oneAddress}`],
  )
  const sent = new Set<string>()
  for (const id of [1, 2, 3]) {
    await cluster.kill(id)
    const messages = [0, 1, 2, 3, 4, 5].map(partition => ({ partition, value: `${id} ${partition}` }))
    await producer.send({ topic: 'orders', messages })
    for (const { value } of messages) sent.add(value)
    await cluster.restart(id)
  }
  const read = new Set<string>()
  for await (const { value } of cluster.broker(1).read('orders')) read.add(String(value))
  assert.deepEqual(read, sent)
})

it('the `oneAddress` option is off by default, and refuses a port that is invalid or in use', async () => {
  await using plain = await startCluster({ brokers: 1 })
  assert.equal(plain.oneAddress, null)
  await assert.rejects(startCluster({ oneAddress: 70_000 }), /oneAddress must be a whole number/)
  await using taken = createServer()
  await once(taken.listen(0, '127.0.0.1'), 'listening')
  await assert.rejects(startCluster({ oneAddress: (taken.address() as AddressInfo).port }), { code: 'LISTEN' })
})
