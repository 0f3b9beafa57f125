/** Probes of many clients that do the same thing at the same moment. */
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { KafkaClient } from '../../test/support/kafka-client.ts'
import { brokerProbe } from './broker.ts'
import { stepMsMax } from './probe.ts'
import { assertNoErrors, call, ensureTopics, inLanes, names, newTopics, range, send, timeoutMs } from './requests.ts'

const topic = 'events'
const batch = buildBatch([{ value: 'x'.repeat(100), timestampMs: Date.now() }])
const committers = 20
/** The most commits that may be acknowledged while one record waits. */
const overtakingMax = 20 * committers
const subscriptionBytes = 40 << 10

export const metadata = brokerProbe({ counts: 'partitions', size: 20_000 }, async function* (broker, size) {
  await ensureTopics(broker.process.port, newTopics(names('topic', size / 10), 10))
  const clients = await broker.connectMany(50)
  await broker.settled()
  const request = { topics: null, allowAutoTopicCreation: false }
  yield await broker.measure('50 ask for all, 3 times', size, async () => {
    for (const _ of range(3)) await Promise.all(clients.map(client => send(client, apis.metadata, 12, request)))
  })
})

export const fetches = brokerProbe({ counts: 'consumers', size: 10_000 }, async function* (broker, size) {
  const producer = await broker.connect()
  await producer.createTopic(topic)
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 << 20 }] }]
  const request = { maxWaitMs: stepMsMax, minBytes: 1, maxBytes: 1 << 20, topics }
  const waiting = (await broker.connectMany(size)).map(client => call(client, apis.fetch, 12, request))
  await broker.settled()
  yield await broker.measure('one record wakes all', size, async () => {
    const [responses] = await Promise.all([Promise.all(waiting), producer.produce(topic, 0, batch)])
    assert.ok(responses.every(({ responses }) => responses[0]?.partitions[0]?.highWatermark === 1))
  })
})

export const reconnects = brokerProbe({ counts: 'clients', size: 10_000 }, async function* (broker, size) {
  await ensureTopics(broker.process.port, newTopics([topic], 10))
  const clients = await broker.connectMany(size)
  await broker.settled()
  const reconnect = async () => {
    const client = await broker.connect()
    await send(client, apis.apiVersions, 0, {})
    assertNoErrors((await call(client, apis.metadata, 12, { topics: [{ name: topic }] })).topics)
  }
  const disconnect = await broker.measure('all disconnect', size, () =>
    Promise.all(clients.map(old => old[Symbol.asyncDispose]())),
  )
  // Node reports all closed sockets in one iteration of the event loop, so this stall is shown but not judged.
  yield { ...disconnect, stallMs: undefined, notes: [`longest stall ${disconnect.stallMs?.toFixed(0)} ms`] }
  yield await broker.measure('all reconnect', size, () => Promise.all(clients.map(reconnect)))
})

export const commits = brokerProbe({ counts: 'groups', size: 4_000 }, async function* (broker, size) {
  const producer = await broker.connect()
  const clients = await broker.connectMany(committers)
  const partitions = range(50).map(partitionIndex => ({ partitionIndex, committedOffset: 0, committedMetadata: '' }))
  await producer.createTopic(topic, partitions.length)
  await producer.call(apis.findCoordinator, 3, { key: 'group', keyType: 0 })
  let done = 0
  const commit = async (groupId: string, lane: number) => {
    const request = { groupId, memberId: '', topics: [{ name: topic, partitions }] }
    const { topics } = await call(clients[lane] as KafkaClient, apis.offsetCommit, 8, request)
    assertNoErrors(topics.flatMap(each => each.partitions))
    done++
  }
  const produce = async (notes: string[]) => {
    let overtaking = 0
    let waitedMs = 0
    for (; done < size; await sleep(20)) {
      const doneBefore = done
      const sentMs = performance.now()
      assert.equal((await producer.produce(topic, 0, batch, { timeoutMs })).error, 'NONE')
      overtaking = Math.max(overtaking, done - doneBefore)
      waitedMs = Math.max(waitedMs, performance.now() - sentMs)
    }
    notes.push(`a record waited ${waitedMs.toFixed(0)} ms`)
    assert.ok(overtaking <= overtakingMax, `${overtaking} commits overtook one record`)
  }
  yield await broker.measure('commit on a new broker', size, notes =>
    Promise.all([inLanes(names('group', size), committers, commit), produce(notes)]),
  )
})

/** The delay lets all members join the first generation. */
const oneRebalance = { 'group.initial.rebalance.delay.ms': 2_000 }

export const subscriptions = brokerProbe(
  { counts: 'members with 40 KiB each', size: 100, set: oneRebalance },
  async function* (broker, size) {
    const clients = await broker.connectMany(size)
    await clients[0]?.call(apis.findCoordinator, 3, { key: 'group', keyType: 0 })
    yield await broker.measure('rebalance', size, () => Promise.all(clients.map(joinAndSync)))
  },
)

async function joinAndSync(client: KafkaClient): Promise<void> {
  const joined = await call(client, apis.joinGroup, 3, {
    groupId: 'group',
    sessionTimeoutMs: timeoutMs,
    rebalanceTimeoutMs: timeoutMs,
    memberId: '',
    protocolType: 'large',
    protocols: [{ name: 'range', metadata: Buffer.alloc(subscriptionBytes) }],
  })
  assert.ok(joined.errorCode === 0, `JoinGroup got ${kafkaErrorName(joined.errorCode)}`)
  const { generationId, memberId, members } = joined
  const assignments = members.map(({ memberId }) => ({ memberId, assignment: Buffer.alloc(100) }))
  const synced = await call(client, apis.syncGroup, 3, { groupId: 'group', generationId, memberId, assignments })
  assert.ok(synced.errorCode === 0, `SyncGroup got ${kafkaErrorName(synced.errorCode)}`)
}
