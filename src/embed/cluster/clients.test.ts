import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { KafkaClient } from '../../../test/support/kafka-client.ts'
import { eventually } from '../../../test/support/waiting.ts'
import { connect } from '../../kafka.ts'
import { apis } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { startCluster } from './cluster.ts'

const stall = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)

it('an embedded cluster serves a commit that arrives while its process stalls, and still fails over', async () => {
  await using cluster = await startCluster()
  await cluster.createTopic('t')
  await using first = await KafkaClient.connect(Number(cluster.brokers[0]?.split(':')[1]))
  let port = -1
  await eventually(30_000, 'the group has a coordinator', async () => {
    ;({ port } = await first.call(apis.findCoordinator, 0, { key: 'g' }))
    return port > 0
  })
  await using client = await KafkaClient.connect(port)
  const commit = async () => {
    const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: '' }]
    const request = { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics: [{ name: 't', partitions }] }
    const { topics } = await client.call(apis.offsetCommit, 2, request)
    return kafkaErrorName(topics[0]?.partitions[0]?.errorCode ?? -1)
  }
  await eventually(30_000, 'the coordinator serves', async () => (await commit()) === 'NONE')
  for (let round = 0; round < 3; round++) {
    const committing = commit()
    stall(500)
    assert.equal(await committing, 'NONE')
  }
  // A busy machine also takes the CPU away again and again: within one task of the brokers, and between their tasks.
  const committing = commit()
  for (let slice = 0; slice < 25; slice++) {
    stall(20)
    assert.ok(cluster.broker(1).engine.isLeased)
  }
  assert.equal(await committing, 'NONE')
  for (let iteration = 0; iteration < 30; iteration++) {
    stall(40)
    await setImmediate()
    for (const id of [1, 2, 3]) assert.ok(cluster.broker(id).engine.isLeased, `broker ${id} in iteration ${iteration}`)
  }
  const writer = await cluster.writerOf('t', 0)
  await cluster.kill(writer)
  assert.notEqual(await cluster.writerOf('t', 0), writer)
})

it('an embedded cluster still trusts its calendar after a stall, so that retention and timeouts go on', async () => {
  await using cluster = await startCluster()
  stall(500)
  assert.equal(cluster.broker(1).engine.clusterClock?.trust(), 'full')
})

it('a committed read at any broker of an embedded cluster has the transaction that has just committed', async () => {
  await using cluster = await startCluster()
  await cluster.createTopic('t', { partitions: 3 })
  await using kafka = connect(cluster.bootstrap, { transactionalId: 'shop' })
  const topic = kafka.topic('t')
  const commit = () =>
    kafka.transaction(async tx => {
      for (const partition of [0, 1, 2]) await tx.produce(topic, { value: 'v', partition })
    })
  const countAt = async (id: number) => {
    let count = 0
    for await (const _ of cluster.broker(id).read('t', { isolation: 'committed' })) count++
    return count
  }
  // Late markers make the race certain, for the partitions that the coordinator does not lead.
  for (const id of [1, 2, 3]) cluster.broker(id).faults.always('WriteTxnMarkers', { delayMs: 100 })
  for (const id of [1, 2, 3]) {
    await commit()
    assert.equal(await countAt(id), 3 * id)
  }

  // The next coordinator must first be elected, and then writes the markers.
  await commit()
  const filter = { states: [], producerIds: [], durationMs: -1, pattern: null }
  const lists = await Promise.all([1, 2, 3].map(id => cluster.broker(id).parts.server.broker.transactions.list(filter)))
  const coordinator = 1 + lists.findIndex(({ found }) => found.length > 0)
  await cluster.kill(coordinator)
  assert.equal(await countAt((coordinator % 3) + 1), 12)
})
