/** Three real engines in virtual time, of which node 3 has a wrong wall clock. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { NodeId, Offset } from '../../base/ids.ts'
import { ropeOf } from '../../base/rope.ts'
import { decodeRecords } from '../../broker/records/decode-records.ts'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { inlineCompute } from '../../broker/testing/inline-compute.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import { sleep } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { apis } from '../../wire/api-keys.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import { readBatchHeader } from '../../wire/record-batch.ts'
import type { BrokerEvent } from '../api/events.ts'
import type { PartitionApi } from '../api/storage.ts'

const hourMs = 3_600_000
const ids = [1, 2, 3] as NodeId[]
const firstIs = (first: number) => [first as NodeId, ...ids.filter(id => id !== first)]
const set = {
  'log.cleaner.backoff.ms': '50',
  'offsets.retention.minutes': '30',
  'offsets.retention.check.interval.ms': '100',
  'offsets.topic.num.partitions': '1',
  'producer.id.expiration.ms': '1000',
  'transaction.state.log.num.partitions': '1',
}

async function start(aheadMs: number) {
  const time = new ManualClock()
  const skew = { aheadMs }
  const events: (BrokerEvent & { at: number })[] = []
  let isOver = false
  const passing = (async () => {
    while (!isOver) await time.run(50)
  })()
  const cluster = await EngineCluster.start(3, {
    set,
    retentionCheckMs: 100,
    onEvent: (at, event) => events.push({ ...event, at }),
    clockOf: nodeId => ({
      nowMs: () => time.nowMs() + (nodeId === 3 ? skew.aheadMs : 0),
      monotonicMs: () => time.monotonicMs(),
      setTimer: (delayMs, task) => time.setTimer(delayMs, task),
    }),
  })
  const wait = (ms: number) => sleep(time, ms)
  const until = async (what: string, isSo: () => boolean | Promise<boolean>) => {
    for (let tries = 0; !(await isSo()); tries++) {
      assert.ok(tries < 1000, `waited in vain: ${what}`)
      await wait(20)
    }
  }
  const partition = (id: number, name: string) =>
    cluster.node(id).engine.topicByName(name)?.partitions[0] as PartitionApi
  const leads = (id: number, name: string) => partition(id, name)?.leader === id && partition(id, name).isReady
  return {
    cluster,
    time,
    skew,
    events,
    wait,
    until,
    partition,
    async create(name: string, leader: number, configs: Record<string, string>) {
      const spec = { name, partitions: 1, replicationFactor: 3, assignments: [firstIs(leader)] }
      await cluster.node(leader).engine.createTopic({ ...spec, configs: new Map(Object.entries(configs)) })
      await until(`node ${leader} leads ${name}`, () => leads(leader, name))
    },
    async move(name: string, to: number) {
      const { engine } = cluster.node(to)
      await until(`${name} exists`, () => engine.topicByName(name) !== undefined)
      const id = engine.topicByName(name)!.id
      await engine.reassign(id, [{ partition: 0, replicas: firstIs(to) }])
      await until(`node ${to} leads ${name}`, async () => {
        await engine.electLeaders(id, [{ partition: 0, leader: to as NodeId }])
        return leads(to, name)
      })
    },
    /** Offset 7 of t-0, for group x. */
    async commit(id: number) {
      const { ask } = cluster.node(id)
      const topics = [{ name: 't', partitions: [{ partitionIndex: 0, committedOffset: 7, committedMetadata: '' }] }]
      await until('the commit', async () => {
        const response = await ask(apis.offsetCommit, 8, {
          groupId: 'x',
          generationIdOrMemberEpoch: -1,
          memberId: '',
          topics,
        })
        return errorIn(response.topics[0]?.partitions[0]) === 'NONE'
      })
    },
    /** In a segment of its own. */
    async write(id: number, name: string, record: RecordDraft, ageMs = 0) {
      const bytes = buildBatch([record], { baseTimestamp: time.nowMs() - ageMs })
      const outcome = await partition(id, name).append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
      assert.equal(outcome.error, 'NONE')
      const { engine } = cluster.node(id)
      await engine.seal(engine.topicByName(name)!.id, 0)
    },
    async [Symbol.asyncDispose]() {
      await cluster[Symbol.asyncDispose]()
      isOver = true
      await passing
    },
  }
}

const halfHour = { 'retention.ms': String(hourMs / 2) }

test('time-based retention pauses on a node whose clock is an hour ahead, and only on that node', async () => {
  await using world = await start(hourMs)
  for (const id of [1, 3]) {
    await world.create(`t${id}`, id, halfHour)
    await world.write(id, `t${id}`, { value: 'old' }, hourMs)
    await world.write(id, `t${id}`, { value: 'young' })
  }
  await world.wait(1500)
  assert.deepEqual([world.partition(1, 't1').logStartOffset, world.partition(3, 't3').logStartOffset], [1, 0])
  world.skew.aheadMs = 0
  await world.wait(1500)
  assert.equal(world.partition(3, 't3').logStartOffset, 1)
  // And while it runs.
  world.skew.aheadMs = hourMs
  await world.wait(2500)
  assert.equal(world.partition(3, 't3').logStartOffset, 1)
  const problem =
    'the clock of node 3 is 60 min ahead of the majority: it deletes nothing by age until the clock is set'
  const told = world.events.flatMap(event => (event.event === 'clocks' && event.at === 1 ? [event.problems] : []))
  assert.deepEqual(told.slice(0, 1), [[problem]])
})

test('records stamped by a clock that is an hour behind are not deleted early by the next leader', async () => {
  await using world = await start(-hourMs)
  await world.create('t', 3, { ...halfHour, 'message.timestamp.type': 'LogAppendTime' })
  await world.write(3, 't', { value: 'young' })
  await world.move('t', 1)
  await world.wait(500)
  assert.equal(world.partition(1, 't').logStartOffset, 0)
})

test('a node with a wrong clock compacts, but keeps tombstones', async () => {
  await using world = await start(hourMs)
  await world.create('t', 3, {
    'cleanup.policy': 'compact',
    'min.cleanable.dirty.ratio': '0',
    'delete.retention.ms': '0',
  })
  const keys = async () => {
    const found: string[] = []
    const partition = world.partition(3, 't')
    for (let next = 0 as Offset; next < partition.highWatermark; ) {
      const { records } = await partition.read({ from: next, bytesMax: 1000, minOne: true })
      const decoded = await decodeRecords(records, next, inlineCompute, { recordsMax: 100, bytesMax: 1e6 })
      found.push(...decoded.records.map(({ key }) => String(key)))
      next = decoded.next
    }
    return found.join()
  }
  const rounds = async () => {
    for (let i = 0; i < 4; i++) {
      await world.write(3, 't', { key: 'live', value: String(i) })
      await world.wait(300)
    }
  }
  await world.write(3, 't', { key: 'gone', value: null })
  await rounds()
  assert.match(await keys(), /^gone,live(,live)?$/)
  world.skew.aheadMs = 0
  await rounds()
  assert.doesNotMatch(await keys(), /gone/)
})

test('a node with a wrong clock expires no committed offsets and no producers, however old', async () => {
  await using world = await start(hourMs)
  const { ask } = world.cluster.node(3)
  await world.create('t', 3, {})
  const bytes = buildBatch([{ value: 'x' }], {
    baseTimestamp: world.time.nowMs(),
    producerId: 1,
    producerEpoch: 0,
    baseSequence: 0,
  })
  await world.partition(3, 't').append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)
  await ask(apis.findCoordinator, 3, { key: 'x', keyType: 0 })
  await world.move('__consumer_offsets', 3)
  await world.commit(3)
  const expired = async () => {
    const { topics } = await ask(apis.offsetFetch, 5, { groupId: 'x', topics: [{ name: 't', partitionIndexes: [0] }] })
    const isForgotten = world.events.some(({ at, event }) => at === 3 && event === 'producers expired')
    return [topics[0]?.partitions[0]?.committedOffset !== 7, isForgotten]
  }
  world.time.jumpWall(48 * hourMs)
  await world.wait(1500)
  assert.deepEqual(await expired(), [false, false])
  world.skew.aheadMs = 0
  await world.until('both expire', async () => (await expired()).every(Boolean))
})

for (const [aheadMs, from, to] of [
  [hourMs, 1, 3],
  [hourMs, 3, 1],
  [-hourMs, 1, 3],
  [-hourMs, 3, 1],
] as const) {
  describe(`node 3 is an hour ${aheadMs > 0 ? 'ahead' : 'behind'}, and the coordinator moves from node ${from} to ${to}`, () => {
    test('committed offsets are kept, and a transaction times out on time', async () => {
      await using world = await start(aheadMs)
      const { cluster, time, until, wait, move } = world
      await world.create('t', 2, {})
      const { ask } = cluster.node(from)
      for (const keyType of [0, 1]) await ask(apis.findCoordinator, 3, { key: 'x', keyType })
      const states = ['__consumer_offsets', '__transaction_state']
      for (const name of states) await move(name, from)

      await world.commit(from)
      const init = () => ask(apis.initProducerId, 2, { transactionalId: 'x', transactionTimeoutMs: 3000 })
      await until('the coordinator', async () => errorIn(await init()) === 'NONE')
      const { producerId, producerEpoch } = await init()
      await ask(apis.addOffsetsToTxn, 3, { transactionalId: 'x', producerId, producerEpoch, groupId: 'other' })
      const beganMs = time.monotonicMs()
      await wait(1000)
      for (const name of states) await move(name, to)

      const next = cluster.node(to)
      await until('the abort', async () => {
        const response = await next.ask(apis.describeTransactions, 0, { transactionalIds: ['x'] })
        return response.transactionStates[0]?.transactionState.endsWith('Abort') === true
      })
      const tookMs = time.monotonicMs() - beganMs
      assert.ok(tookMs > 2800 && tookMs < 3500, `it was aborted after ${tookMs} ms of virtual time`)
      const fetched = await next.ask(apis.offsetFetch, 5, {
        groupId: 'x',
        topics: [{ name: 't', partitionIndexes: [0] }],
      })
      assert.equal(fetched.topics[0]?.partitions[0]?.committedOffset, 7)
    })
  })
}
