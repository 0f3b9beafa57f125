/** Three real nodes: requests on abandoned connections end no transaction, and kafkajs notices no planned move. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Kafka, logLevel } from 'kafkajs'
import { transactionTopicName } from '../../src/cluster/commands.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { freeze } from '../support/freeze.ts'
import { json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const transactionalId = 'payments'
const set = { 'transaction.state.log.num.partitions': 1, 'offsets.topic.num.partitions': 1 }
const nextOf = (nodeId: number) => (nodeId % 3) + 1

async function start(dir: string, hasOneAddress = false): Promise<Machines> {
  const cluster = await Machines.layOut({ dir, canBeCut: false, set })
  for (const { options } of hasOneAddress ? cluster.nodes : [])
    Object.assign(options, { flags: [...(options.flags ?? []), '--advertise', `127.0.0.1:${cluster.node(1).port}`] })
  await cluster.startAll()
  await using client = await KafkaClient.connect(cluster.node(1).port)
  await client.createTopic('t')
  const find = () => client.call(apis.findCoordinator, 4, { keyType: 1, coordinatorKeys: [transactionalId] })
  await eventually(waitMsMax, 'a coordinator', async () => (await find()).coordinators[0]?.errorCode === 0)
  await cluster.whole()
  return cluster
}

async function segmentsAt(cluster: Machines, nodeId: number) {
  const path = `/api/v1/topics/${transactionTopicName}/segments`
  const { partitions } = await json<{ partitions: { segments: { writer: number; sealReason?: string }[] }[] }>(
    cluster.node(nodeId).httpPort,
    path,
  )
  return partitions[0]?.segments ?? []
}

/** Behind one address, Metadata does not name the real leaders. */
async function coordinatorAt(cluster: Machines, nodeId: number): Promise<number> {
  return (await segmentsAt(cluster, nodeId)).at(-1)?.writer ?? -1
}

async function moveTo(cluster: Machines, leader: number): Promise<void> {
  await using client = await KafkaClient.connect(cluster.node(leader).port)
  const partitions = [{ partitionIndex: 0, replicas: [leader, nextOf(leader), nextOf(nextOf(leader))] }]
  const topicPartitions = [{ topic: transactionTopicName, partitions: [0] }]
  await eventually(waitMsMax, `the coordinator on node ${leader}`, async () => {
    await client.call(apis.alterPartitionReassignments, 0, { topics: [{ name: transactionTopicName, partitions }] })
    await client.call(apis.electLeaders, 2, { electionType: 0, topicPartitions })
    return (await coordinatorAt(cluster, leader)) === leader
  })
}

/** A producer that keeps its epoch, and whose requests a test sends on any connection. */
async function producerAt(first: KafkaClient) {
  let producerId = -1
  let producerEpoch = -1
  await eventually(waitMsMax, 'a producer id', async () => {
    const response = await first.call(apis.initProducerId, 4, { transactionalId, transactionTimeoutMs: 600_000 })
    ;({ producerId, producerEpoch } = response)
    return response.errorCode === 0
  })
  const identity = { transactionalId, producerId, producerEpoch }
  const end = async (client: KafkaClient, committed: boolean) =>
    kafkaErrorName((await client.call(apis.endTxn, 3, { ...identity, committed })).errorCode)
  return {
    end,
    abort: (client: KafkaClient) =>
      eventually(waitMsMax, 'the abort', async () => (await end(client, false)) === 'NONE'),
    begin: (client: KafkaClient) =>
      eventually(waitMsMax, 'a transaction', async () => {
        return (await client.call(apis.addOffsetsToTxn, 3, { ...identity, groupId: 'g' })).errorCode === 0
      }),
  }
}

it('a coordinator that was replaced while it stood still refuses the aborts that it finds afterwards', async () => {
  await using dir = await tempDir()
  await using cluster = await start(dir.path)
  const former = cluster.node(await coordinatorAt(cluster, 1))
  // The assignment keeps the balancer away. After a hand-over, the node would forward these aborts.
  await moveTo(cluster, former.nodeId)
  await using old = await KafkaClient.connect(former.port)
  const producer = await producerAt(old)
  await producer.begin(old)
  await freeze(former.process.pid)
  // The second abort is the first request of its connection, which therefore proves nothing about its age.
  await using unread = await KafkaClient.connect(former.port)
  const late = Promise.all([producer.end(old, false), producer.end(unread, false)])
  let next = -1
  try {
    await eventually(waitMsMax, 'a new coordinator', async () => {
      next = await coordinatorAt(cluster, nextOf(former.nodeId))
      return next > 0 && next !== former.nodeId
    })
    assert.equal((await segmentsAt(cluster, nextOf(former.nodeId))).at(-2)?.sealReason, 'recovery')
    await using fresh = await KafkaClient.connect(cluster.node(next).port)
    await producer.abort(fresh)
    await producer.begin(fresh)
  } finally {
    process.kill(former.process.pid, 'SIGCONT')
  }
  for (const error of await late) assert.match(error, /^(NOT_COORDINATOR|COORDINATOR_NOT_AVAILABLE)$/)
  await using fresh = await KafkaClient.connect(cluster.node(next).port)
  assert.equal(await producer.end(fresh, true), 'NONE')
})

for (const hasOneAddress of [false, true]) {
  const where = hasOneAddress ? 'behind one address' : 'with an address for each node'

  it(`a late abort is refused after the coordinator has moved away and back, and a retry is not, ${where}`, async () => {
    await using dir = await tempDir()
    await using cluster = await start(dir.path, hasOneAddress)
    const first = await coordinatorAt(cluster, 1)
    await using old = await KafkaClient.connect(cluster.node(first).port)
    await old.call(apis.apiVersions, 3, { clientSoftwareName: 'librdkafka', clientSoftwareVersion: '2' })
    const producer = await producerAt(old)
    await producer.begin(old)
    await using unused = await KafkaClient.connect(cluster.node(nextOf(nextOf(first))).port)
    await moveTo(cluster, nextOf(first))
    await using fresh = await KafkaClient.connect(cluster.node(nextOf(first)).port)
    await producer.abort(fresh)
    await producer.begin(fresh)
    await moveTo(cluster, first)
    for (const client of [old, unused]) assert.equal(await producer.end(client, false), 'CONCURRENT_TRANSACTIONS')
    assert.equal(await producer.end(old, true), 'NONE')
  })

  it(`kafkajs commits every transaction while its coordinator moves 20 times, ${where}`, async () => {
    await using dir = await tempDir()
    await using cluster = await start(dir.path, hasOneAddress)
    const kafka = new Kafka({ brokers: [`127.0.0.1:${cluster.node(1).port}`], logLevel: logLevel.NOTHING })
    const producer = kafka.producer({ transactionalId, idempotent: true, maxInFlightRequests: 1 })
    let committed = 0
    let isMoving = true
    const commit = async () => {
      const transaction = await producer.transaction()
      await transaction.send({ topic: 't', messages: [{ value: String(committed) }] })
      await transaction.commit()
      committed++
    }
    const move = async () => {
      for (let left = 20; left > 0 && isMoving; left--) await moveTo(cluster, nextOf(await coordinatorAt(cluster, 1)))
    }
    await producer.connect()
    await commit()
    const moving = move().finally(() => (isMoving = false))
    try {
      while (isMoving) await commit()
    } finally {
      isMoving = false
      await producer.disconnect()
      await moving
    }
    assert.ok(committed > 1)
  })
}
