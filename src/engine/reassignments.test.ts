/** What Kafka's own tools say about replicas, to four nodes that run the real engine. */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { EngineCluster } from '../broker/testing/engine-cluster.ts'
import { batchOf } from '../broker/testing/test-broker.ts'
import { apis } from '../wire/api-keys.ts'
import { kafkaErrors } from '../wire/kafka-errors.ts'
import type { PartitionApi } from './api/storage.ts'

describe('replicas in a cluster', () => {
  let cluster: EngineCluster
  before(async () => {
    cluster = await EngineCluster.start(4)
  })
  after(() => cluster[Symbol.asyncDispose]())

  const partitionAt = (nodeId: number, topic: string, index = 0) =>
    cluster.node(nodeId).engine.topicByName(topic)?.partitions[index] as PartitionApi

  /** A topic of one partition, with some segments. */
  async function createTopic(name: string, brokerIds: number[], records = 0): Promise<void> {
    const configs = [{ name: 'tidelog.segment.records', value: '5' }]
    const assignments = [{ partitionIndex: 0, brokerIds }]
    const topic = { name, numPartitions: -1, replicationFactor: -1, assignments, configs }
    const made = await cluster.node(2).ask(apis.createTopics, 5, { topics: [topic], timeoutMs: 60_000 })
    assert.equal(made.topics[0]?.errorCode, kafkaErrors.NONE)
    for (let i = 0; i < records; i++) await produce(name, `${i}`)
  }

  async function produce(name: string, value: string): Promise<void> {
    const partitionData = [{ index: 0, records: batchOf([value]) }]
    const { leader } = partitionAt(1, name)
    const request = { transactionalId: null, acks: -1, timeoutMs: 60_000, topicData: [{ name, partitionData }] }
    const answer = await cluster.node(leader).ask(apis.produce, 9, request)
    assert.equal(answer.responses[0]?.partitionResponses[0]?.errorCode, kafkaErrors.NONE)
  }

  async function reassign(name: string, replicas: number[] | null): Promise<number | undefined> {
    const topics = [{ name, partitions: [{ partitionIndex: 0, replicas }] }]
    const answer = await cluster.node(1).ask(apis.alterPartitionReassignments, 1, { topics, timeoutMs: 60_000 })
    return answer.responses[0]?.partitions[0]?.errorCode
  }

  const moving = async (nodeId: number) =>
    (await cluster.node(nodeId).ask(apis.listPartitionReassignments, 0, { topics: null })).topics

  async function elect(topic: string): Promise<number | undefined> {
    const topicPartitions = [{ topic, partitions: [0] }]
    const answer = await cluster
      .node(4)
      .ask(apis.electLeaders, 2, { electionType: 0, topicPartitions, timeoutMs: 60_000 })
    return answer.replicaElectionResults[0]?.partitionResult[0]?.errorCode
  }

  it('are placed as assigned, when a topic is created and when partitions are added', async () => {
    await createTopic('placed', [3, 1])
    const grown = [{ name: 'placed', count: 2, assignments: [{ brokerIds: [2, 4] }] }]
    const request = { topics: grown, timeoutMs: 60_000, validateOnly: false }
    const answer = await cluster.node(1).ask(apis.createPartitions, 2, request)
    assert.equal(answer.results[0]?.errorCode, kafkaErrors.NONE)
    const places = [0, 1].map(index => {
      const { replicas, leader, move } = partitionAt(1, 'placed', index)
      return { replicas, leader, move }
    })
    assert.deepEqual(places, [
      { replicas: [3, 1], leader: 3, move: null },
      { replicas: [2, 4], leader: 2, move: null },
    ])
  })

  it('move to the nodes of a reassignment, with all their records', async () => {
    await createTopic('sent', [1, 2], 23)
    assert.equal(await reassign('sent', [4, 3]), kafkaErrors.NONE)
    const isThere = () => partitionAt(2, 'sent').move === null && partitionAt(2, 'sent').leader === 4
    await cluster.until('all is there', isThere)
    assert.deepEqual(partitionAt(2, 'sent').replicas, [4, 3])
    assert.deepEqual(partitionAt(2, 'sent').inSyncReplicas.toSorted(), [3, 4])
    assert.deepEqual(await moving(2), [])
    await produce('sent', 'one more')
    // What others had is gone: these two have all of it.
    for (const nodeId of [1, 2]) cluster.silent.add(nodeId)
    const read = await partitionAt(4, 'sent').read({ from: 0 as never, bytesMax: 1 << 20, minOne: true })
    assert.deepEqual([read.error, read.highWatermark], ['NONE', 24])
    cluster.silent.clear()
  })

  it('are listed while they move, and move back when the reassignment is cancelled', async () => {
    await createTopic('back', [1, 2], 12)
    assert.equal(await reassign('back', null), kafkaErrors.NO_REASSIGNMENT_IN_PROGRESS)
    // Nothing gets to one of the new nodes.
    cluster.silent.add(4)
    assert.equal(await reassign('back', [3, 4]), kafkaErrors.NONE)
    const way = { partitionIndex: 0, replicas: [3, 4, 1, 2], addingReplicas: [3, 4], removingReplicas: [1, 2] }
    assert.deepEqual(await moving(1), [{ name: 'back', partitions: [way] }])
    assert.equal(await reassign('back', null), kafkaErrors.NONE)
    cluster.silent.clear()
    assert.deepEqual(await moving(1), [])
    const isBack = () => partitionAt(1, 'back').leader === 1 && partitionAt(1, 'back').replicas.join() === '1,2'
    await cluster.until('it is back', isBack)
  })

  it('become the leader when preferred, automatically or through ElectLeaders', async () => {
    await createTopic('led', [1, 2], 3)
    assert.equal(await elect('led'), kafkaErrors.ELECTION_NOT_NEEDED)
    assert.equal(await reassign('led', [2, 1]), kafkaErrors.NONE)
    await cluster.until('it leads after a while by itself', () => partitionAt(4, 'led').leader === 2)
    // Which the cluster does not do again at once.
    assert.equal(await reassign('led', [1, 2]), kafkaErrors.NONE)
    await cluster.until('node 4 has heard of it', () => partitionAt(4, 'led').replicas[0] === 1)
    assert.equal(await elect('led'), kafkaErrors.NONE)
    assert.equal(partitionAt(4, 'led').leader, 1)
    await produce('led', 'more')
  })
})
