/** The validation of schema ids on three engines: leaders that lag, and forwarded records. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId } from '../../base/ids.ts'
import { exemptMark } from '../../broker/records/append.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { batchOf, errorIn } from '../../broker/testing/test-broker.ts'
import { apis } from '../../wire/api-keys.ts'

const validates = { name: 'confluent.value.schema.validation', value: 'true' }
const framed = (id: number) => ({ value: Buffer.of(0, id >> 24, id >> 16, id >> 8, id, 2) })

/** Node `leader` leads the topic, and another is the controller. */
async function withTopic(cluster: EngineCluster) {
  const controller = cluster.running.find(id => cluster.node(id).engine.node.isLeader)!
  const [leader, third] = cluster.running.filter(id => id !== controller) as [NodeId, NodeId]
  const assignments = [{ partitionIndex: 0, brokerIds: [leader, controller, third] }]
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, assignments, configs: [validates] }]
  await cluster.node(controller).ask(apis.createTopics, 7, { topics, timeoutMs: 30_000, validateOnly: false })
  const partition = (id: number) => cluster.node(id).engine.topicByName('t')?.partitions[0]
  await cluster.until('a leader', () => cluster.running.every(id => partition(id)?.leader === leader))
  await cluster.until('it is ready', () => partition(leader)!.isReady)
  const produce = async (at: number, values: Parameters<typeof batchOf>[0], transactionalId: string | null = null) => {
    const topicData = [{ name: 't', partitionData: [{ index: 0, records: batchOf(values) }] }]
    const request = { transactionalId, acks: -1, timeoutMs: 30_000, topicData }
    return (await cluster.node(at).ask(apis.produce, 11, request)).responses[0]!.partitionResponses[0]!
  }
  const register = async () => {
    const { metadata } = cluster.node(controller).engine
    const schema = { type: 'AVRO', text: Buffer.from('"long"'), hash: 'long', references: [] } as const
    const basis = { subject: 't-value', revision: 0, defaultsRevision: 0, version: 1, id: 0, isDeleted: false }
    const limits = { reusesId: false, nowMs: 0, bytesMax: 1000, versionsMax: 10 }
    assert.ok((await metadata.propose({ do: 'registerSchema', ...schema, ...basis, ...limits })).ok)
    return [...metadata.current!.registry.schemas.keys()][0]!
  }
  return { leader, third, produce, register, partition: partition(leader)! }
}

it('a leader with outdated metadata catches up before it judges an unknown schema id, and keeps batches in order', async t => {
  await using cluster = await EngineCluster.start(3)
  const { leader, produce, register } = await withTopic(cluster)
  const { node } = cluster.node(leader).engine
  cluster.drops = (to, message) => to === leader && message.type === 'raft'
  const id = await register()
  assert.equal(node.metadata.registry.schemas.size, 0)
  const catchUp = t.mock.method(node, 'catchUp')
  const responses = Promise.all([produce(leader, [framed(id)]), produce(leader, [{ value: null }])])
  let isOver = false
  void responses.then(() => (isOver = true))
  await cluster.until('the leader asks the controller', () => isOver || catchUp.mock.callCount() > 0)
  cluster.drops = () => false
  assert.deepEqual(
    (await responses).map(one => `${errorIn(one)} ${one.baseOffset}`),
    ['NONE 0', 'NONE 1'],
  )
  catchUp.mock.resetCalls()
  assert.equal(errorIn(await produce(leader, [framed(id)])), 'NONE')
  assert.equal(errorIn(await produce(leader, ['no id'])), 'INVALID_RECORD')
  assert.equal(catchUp.mock.callCount(), 0)
})

it('a leader that cannot reach the controller gives a retriable error for an unknown schema id, and accepts known ids', async t => {
  await using cluster = await EngineCluster.start(3)
  const { leader, produce, register, partition } = await withTopic(cluster)
  const id = await register()
  assert.equal(errorIn(await produce(leader, [framed(id)])), 'NONE')
  const catchUp = t.mock.method(cluster.node(leader).engine.node, 'catchUp', async () => false)
  assert.equal(errorIn(await produce(leader, [framed(id)])), 'NONE')
  const response = await produce(leader, [framed(id + 1)])
  assert.deepEqual([errorIn(response), partition.logEndOffset], ['KAFKA_STORAGE_ERROR', 2])
  assert.match(response.errorMessage ?? '', /controller does not respond/)
  catchUp.mock.restore()
})

it('every node reports the index of a refused record, and no client can bypass schema validation', async () => {
  await using cluster = await EngineCluster.start(3, { hostOf: nodeId => `node-${nodeId}` })
  const { leader, third, produce, register, partition } = await withTopic(cluster)
  const id = await register()
  for (const at of [leader, third]) {
    const response = await produce(at, [framed(id), 'text', { value: null }, framed(id + 1)], exemptMark)
    assert.deepEqual([errorIn(response), ...response.recordErrors.map(one => one.batchIndex)], ['INVALID_RECORD', 1, 3])
    const gateway = cluster.node(at).broker.gateway('User:ada')
    const outcomes = await Promise.all(
      [id + 1, id].map(one => gateway.produce('t', 0, [{ key: null, ...framed(one) }])),
    )
    assert.deepEqual(
      outcomes.map(({ error }) => error),
      ['INVALID_RECORD', 'NONE'],
    )
  }
  assert.equal(partition.logEndOffset, 2)
})
