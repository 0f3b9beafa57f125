/** Three processes, and what an administrator does about replicas with kafkajs. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { type Admin, Kafka, logLevel, Partitioners } from 'kafkajs'
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { LocalCluster } from '../support/cluster.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { eventually } from '../support/waiting.ts'

const topic = 'orders'
const count = 60

describe('a three-node cluster', () => {
  let cluster: LocalCluster
  let kafka: Kafka
  let admin: Admin

  before(async () => {
    // A node that forwards batches refuses none. `planned-moves.test.ts` covers that default.
    cluster = await LocalCluster.start([
      '--set',
      'auto.leader.rebalance.enable=false',
      '--set',
      'tidelog.produce.forward=false',
    ])
    const brokers = [...cluster.nodes.values()].map(node => `localhost:${node.kafka}`)
    kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING })
    admin = kafka.admin()
    await admin.connect()
  })
  after(async () => {
    await admin.disconnect()
    await cluster[Symbol.asyncDispose]()
  })

  async function place(): Promise<{ replicas: number[]; isr: number[]; leader: number }> {
    const { topics } = await admin.fetchTopicMetadata({ topics: [topic] })
    const { replicas = [], isr = [], leader = -1 } = topics[0]?.partitions[0] ?? {}
    return { replicas, isr: isr.toSorted(), leader }
  }
  /** Any broker is asked, and each hears of a change a moment after it was made. */
  async function assertPlace(expected: Awaited<ReturnType<typeof place>>): Promise<void> {
    await eventually(30_000, 'that', async () => isDeepStrictEqual(await place(), expected)).catch(() => undefined)
    assert.deepEqual(await place(), expected)
  }

  it('places replicas as assigned, and loses no record during a reassignment', async () => {
    const replicaAssignment = [{ partition: 0, replicas: [1, 2] }]
    const configEntries = [{ name: 'tidelog.segment.records', value: '7' }]
    await admin.createTopics({ topics: [{ topic, replicaAssignment, configEntries }] })
    await assertPlace({ replicas: [1, 2], isr: [1, 2], leader: 1 })

    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
    await producer.connect()
    const send = async (from: number) => {
      for (let i = from; i < from + count / 2; i++) await producer.send({ topic, messages: [{ value: `${i}` }] })
    }
    await send(0)
    const move = { topic, partitionAssignment: [{ partition: 0, replicas: [3, 2] }] }
    await admin.alterPartitionReassignments({ topics: [move] })
    await send(count / 2)
    await producer.disconnect()
    await eventually(30_000, 'the end of the move', async () => {
      const { topics } = await admin.listPartitionReassignments({ topics: [{ topic, partitions: [0] }] })
      return topics.length === 0 && (await place()).leader === 3
    })
    await assertPlace({ replicas: [3, 2], isr: [2, 3], leader: 3 })

    const consumer = kafka.consumer({ groupId: 'readers' })
    const values: string[] = []
    await consumer.connect()
    await consumer.subscribe({ topic, fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => void values.push(String(message.value)) })
    await eventually(30_000, 'all records', () => values.length >= count)
    await consumer.disconnect()
    assert.deepEqual(
      values,
      Array.from({ length: count }, (_, i) => `${i}`),
    )
  })
  it('names the new leader in NOT_LEADER_OR_FOLLOWER, and restores the preferred leader on ElectLeaders', async () => {
    cluster.kill(3)
    // The admin client may have asked the node that was killed.
    const placeNow = () => place().catch(() => ({ isr: [] as number[], leader: -1 }))
    await eventually(30_000, 'another leader', async () => (await placeNow()).leader === 2)
    await using client = await KafkaClient.connect(cluster.node(1).kafka)
    const partitionData = [{ index: 0, records: ropeOf(buildBatch([{ value: 'lost' }])) }]
    // Another node may have told of the new leader, and this one hears of it a moment later.
    const refusal = await eventually(30_000, 'a refusal that names the new leader', async () => {
      const answer = await client.call(apis.produce, 10, {
        acks: -1,
        timeoutMs: 1000,
        topicData: [{ name: topic, partitionData }],
      })
      return answer.responses[0]?.partitionResponses[0]?.currentLeader?.leaderId === 2 && answer
    })
    const errorCode = refusal.responses[0]?.partitionResponses[0]?.errorCode ?? 0
    assert.equal(kafkaErrorName(errorCode), 'NOT_LEADER_OR_FOLLOWER')
    assert.deepEqual(
      refusal.nodeEndpoints?.map(({ nodeId, port }) => [nodeId, port]),
      [[2, cluster.node(2).kafka]],
    )

    await eventually(30_000, 'all copies', async () => (await placeNow()).isr.includes(3))
    assert.equal((await place()).leader, 2)
    const elected = await client.call(apis.electLeaders, 2, {
      electionType: 0,
      topicPartitions: [{ topic, partitions: [0] }],
    })
    assert.equal(elected.replicaElectionResults[0]?.partitionResult[0]?.errorCode, 0)
    await eventually(30_000, 'the elected leader', async () => (await place()).leader === 3)
  })
})
