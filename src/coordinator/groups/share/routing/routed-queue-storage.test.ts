import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset, type TopicId } from '../../../../base/ids.ts'
import { passing, ScriptedBrokers } from '../../../../broker/testing/scripted-brokers.ts'
import { own, restart } from '../../../../broker/testing/share-group-client.ts'
import { type TestBroker, testBroker } from '../../../../broker/testing/test-broker.ts'
import { offsetsTopicName } from '../../../../config/topic-names.ts'
import type { History } from '../../../../engine/api/storage.ts'
import { encodeState } from '../../../../queues/encoding.ts'
import { apis } from '../../../../wire/api-keys.ts'
import { ProtocolError } from '../../../../wire/protocol-error.ts'
import type { QueueStorage } from '../queue-storage.ts'
import { claimQueueApi, fenceQueuesApi, readQueueApi, summarizeQueuesApi, writeQueuesApi } from './queue-messages.ts'

const onePartition = { 'offsets.topic.num.partitions': '1' }

async function scene() {
  const node = await testBroker(onePartition)
  const { id: topicId } = await node.storage.add('jobs', 2)
  const log = () => node.storage.topicByName(offsetsTopicName)!.partitions[0]!
  return { node, log, id: { topicId, partition: 0 }, queueStorage: node.broker.queueStorage }
}

async function summaries(queueStorage: QueueStorage) {
  const { error, queues } = await queueStorage.summaries('g')
  return error === 'NONE' ? queues.map(({ start, frontier, unfinished }) => [start, frontier, unfinished]) : error
}

test('loading a share partition keeps its first start offset and fences its previous owner, also after a restart', async () => {
  const { node, queueStorage, id } = await scene()
  assert.equal((await queueStorage.load('g', { ...id, leaderEpoch: 0, start: null })).error, 'OFFSET_NOT_AVAILABLE')
  assert.equal(await summaries(queueStorage), 'GROUP_ID_NOT_FOUND')
  const first = await own(queueStorage, id, { start: 5, leaderEpoch: 3 })
  assert.equal(await first.write({ frontier: 9, finished: [{ from: 5, to: 7 }] }), 'NONE')
  assert.equal((await queueStorage.load('g', { ...id, leaderEpoch: 2, start: null })).error, 'FENCED_LEADER_EPOCH')

  const next = (await restart(node)).broker.queueStorage
  const second = await own(next, id, { start: 100, leaderEpoch: 3 })
  assert.deepEqual([second.state.startOffset, second.state.frontier], [7, 9])
  assert.ok(second.ownerEpoch > first.ownerEpoch)
  await own(next, id, { leaderEpoch: 3 })
  assert.equal(await second.write({ frontier: 12 }), 'FENCED_STATE_EPOCH')
  assert.deepEqual(await summaries(next), [[7, 9, 2]])
})

test('storing a queue acknowledgement takes at most 150 bytes, and concurrent ones share one append', async t => {
  const { queueStorage, id, log } = await scene()
  const groupId = 'order-mail-senders'
  const start = 5_000_000_000
  const owners = await Promise.all([0, 1].map(partition => own(queueStorage, { ...id, partition }, { groupId, start })))
  const accepted = (at: number) => ({ frontier: at + 500, finished: [{ from: at, to: at + 500 }] })
  const bytesBefore = log().storedBytes
  const appendsBefore = log().acks.length
  assert.equal(await owners[0]!.write(accepted(start)), 'NONE')
  const bytes = log().storedBytes - bytesBefore
  t.diagnostic(`${bytes} bytes`)
  assert.ok(bytes > 61 && bytes <= 150, `${bytes} bytes`)
  await Promise.all(owners.map(owner => owner.write(accepted(start + 500))))
  assert.equal(log().acks.length - appendsBefore, 2)
})

test('deleting a topic deletes its queues, and a recreated topic starts with a fresh queue', async () => {
  const { node, queueStorage, id } = await scene()
  const owner = await own(queueStorage, id, { start: 7 })
  await node.ask(apis.deleteTopics, 4, { topicNames: ['jobs'], timeoutMs: 1000 })
  assert.equal(await owner.write({ frontier: 9 }), 'FENCED_STATE_EPOCH')
  assert.equal((await queueStorage.load('g', { ...id, leaderEpoch: 0, start: offset(0) })).error, 'UNKNOWN_TOPIC_ID')
  const again = (await node.storage.add('jobs')).id
  await own(queueStorage, { topicId: again, partition: 0 }, { start: 2 })
  assert.deepEqual(await summaries(queueStorage), [[2, 2, 0]])
  // This deletion is one that the coordinator misses.
  await node.storage.deleteTopic(again)
  assert.equal(await summaries((await restart(node)).broker.queueStorage), 'GROUP_ID_NOT_FOUND')
})

test("a restore cuts a queue's state back to the end of its partition, and a second restore does not undo that", async () => {
  const { node, queueStorage, id, log } = await scene()
  await (await own(queueStorage, id)).write({ frontier: 100, finished: [{ from: 1, to: 100 }] })
  const restore = (before: TestBroker, end: number) => {
    const logEnd = log().highWatermark
    const history: History = {
      restoredEnd: ({ topicId }) => (topicId === id.topicId ? offset(end) : logEnd),
      whenStored: async () => true,
    }
    Object.assign(node.storage, { history })
    return restart(before)
  }
  const restored = await restore(node, 40)
  assert.deepEqual(await summaries(restored.broker.queueStorage), [[0, 40, 1]])
  await (await own(restored.broker.queueStorage, id)).write({ frontier: 60 })
  const again = await restart(restored)
  assert.deepEqual(await summaries(again.broker.queueStorage), [[0, 60, 21]])
  assert.deepEqual(await summaries((await restore(again, 200)).broker.queueStorage), [[0, 60, 21]])
})

test('a queue state of several megabytes survives log compaction and a coordinator move, and loads in several requests', async () => {
  const nodes = await ScriptedBrokers.open(3, onePartition)
  await nodes.node(1).storage.createTopic({ name: 'jobs', partitions: 1, replicationFactor: 3, configs: new Map() })
  const id = { topicId: nodes.node(1).storage.topicByName('jobs')!.id, partition: 0 }
  const queueStorage = nodes.node(3).broker.queueStorage
  const owner = await passing(nodes, own(queueStorage, id))
  const log = nodes.cluster.partition(offsetsTopicName, 0)
  const count = 10_000
  for (let from = 0; from < 15 * count; from += count) {
    const assigned = Array.from({ length: count }, (_, i) => {
      const dueMs = 1 + ((from + i) % 2) * 2 ** 40
      return { from: from + i, to: from + i + 1, deliveryCount: 1, dueMs, dead: null }
    })
    const change = { frontier: from + count, finished: [], assigned, totals: { dead: 0, expired: 0 } }
    assert.equal(await owner.write(change), 'NONE')
    owner.state.apply(change)
  }
  await nodes.clock.run(10)
  assert.ok(log.logStartOffset > 0, 'the log was rewritten')

  nodes.cluster.lead(offsetsTopicName, 0, 2)
  const finished = { frontier: 15 * count, finished: [{ from: 0, to: 5 }], assigned: [], totals: owner.state.totals }
  assert.equal(await passing(nodes, owner.write(finished)), 'NONE')
  owner.state.apply(finished)
  const callsBefore = nodes.called.get(2)!
  const { state } = await passing(nodes, own(queueStorage, id))
  assert.equal(nodes.called.get(2)! - callsBefore, 2)
  assert.ok(Buffer.concat(encodeState(state)).equals(Buffer.concat(encodeState(owner.state))))
  assert.deepEqual(await summaries(queueStorage), [[5, 15 * count, 15 * count - 5]])
  assert.deepEqual(nodes.faults, [])
})

test('clients cannot send the internal queue requests', async () => {
  const { node } = await scene()
  const body = { groupId: 'g', topicId: 'ab'.repeat(16) as TopicId, partition: 0, leaderEpoch: 0, start: 0 }
  const all = { ...body, ownerEpoch: 1, fromPage: 0, round: 1, changes: [], queues: [] }
  for (const api of [claimQueueApi, readQueueApi, writeQueuesApi, summarizeQueuesApi, fenceQueuesApi])
    await assert.rejects(node.ask(api, 0, all), ProtocolError)
})
