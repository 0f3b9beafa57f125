/** Two brokers and three storage nodes as real processes. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { Cli } from '../support/cli.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { type Machine, Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

const topic = 'orders'
const waitMsMax = 60_000
const values = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => String(from + i))

test('brokers serve the records that storage nodes hold, and lose none when their own disks are wiped', {
  skip: withoutKcat,
}, async () => {
  await using dir = await tempDir()
  const set = {
    'offsets.topic.num.partitions': 1,
    'transaction.state.log.num.partitions': 1,
    'group.initial.rebalance.delay.ms': 0,
  }
  await using cluster = await Machines.layOut({ dir: dir.path, nodes: 5, canBeCut: false, set })
  const brokers = cluster.nodes.slice(3)
  const give = (node: Machine, role: string) => {
    const flags = [...(node.options.flags ?? []).slice(0, 4), '--roles', role]
    node.options = { ...node.options, flags }
  }
  for (const node of cluster.nodes) give(node, brokers.includes(node) ? 'broker' : 'storage')
  await cluster.startAll()
  await cluster.whole()

  // A storage node is good enough to bootstrap from.
  const address = `127.0.0.1:${cluster.node(1).port}`
  const kafka = new Kafka({ brokers: [address], logLevel: logLevel.NOTHING })
  const admin = kafka.admin()
  await admin.connect()
  try {
    const described = await admin.describeCluster()
    assert.deepEqual(described.brokers.map(({ nodeId }) => nodeId).sort(), [4, 5])
    assert.ok([4, 5].includes(described.controller ?? -1))
    const configEntries = [{ name: 'tidelog.segment.records', value: '10' }]
    await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: 2, configEntries }] })
  } finally {
    await admin.disconnect()
  }
  const cli = new Cli(address)
  await cli.text(['topic', 'config', topic, '--replication-factor', '3'])
  await cluster.whole()
  const [placed] = await cluster.partitions(1)
  assert.deepEqual([placed?.replicas.toSorted(), [4, 5].includes(placed?.leader ?? -1)], [[1, 2, 3], true])

  const producer = kafka.producer({ transactionalId: 'one', createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  try {
    for (const sent of [values(0, 25), ['aborted'], values(25, 50)]) {
      const transaction = await producer.transaction()
      for (const value of sent) await transaction.send({ topic, messages: [{ value }] })
      await (sent.length > 1 ? transaction.commit() : transaction.abort())
    }
  } finally {
    await producer.disconnect()
  }

  for (const broker of brokers) {
    const folder = join(broker.options.dataDir as string, 'topics')
    assert.deepEqual(existsSync(folder) ? readdirSync(folder) : [], [])
  }
  await cluster.whole()
  await Promise.all(brokers.map(broker => broker.kill()))
  const isNamed = async () => (await cli.run(['cluster', 'health'])).stdout.includes('no node with the broker role')
  await eventually(waitMsMax, 'a report of the missing brokers', isNamed)
  for (const broker of brokers) await rm(broker.options.dataDir as string, { recursive: true })
  await Promise.all(brokers.map(broker => broker.start()))
  await cluster.whole()

  await kcat(address, ['-P', '-t', topic, '-X', 'acks=1'], { input: `${values(50, 60).join('\n')}\n` })
  const { stdout } = await kcat(address, ['-G', 'readers', '-X', 'auto.offset.reset=earliest', '-c', '60', '-q', topic])
  assert.deepEqual(String(stdout).trim().split('\n'), values(0, 60))

  const storage = cluster.node(3)
  await storage.process.stop()
  give(storage, 'broker')
  await assert.rejects(storage.start())
  assert.match(storage.process.stderr, /node 3 has replicas of topic \S+, so it needs the storage role/)
})
