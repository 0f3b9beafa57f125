/** Idle transactional ids and empty groups: their bound, their packed form, and their end. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { assembleBroker } from '../src/assembly/broker.ts'
import { Prng } from '../src/base/prng.ts'
import { answerTo } from '../src/broker/testing/group-client.ts'
import { ScriptedBrokers } from '../src/broker/testing/scripted-brokers.ts'
import { apart, clientOf, noCompute } from '../src/broker/testing/test-broker.ts'
import { TestStorage } from '../src/broker/testing/test-storage.ts'
import { TransactionClient } from '../src/broker/testing/transaction-client.ts'
import { transactionTopicName } from '../src/cluster/commands.ts'
import { brokerConfigs } from '../src/config/configs.ts'
import { offsetsTopicName } from '../src/config/topic-names.ts'
import { partitionFor } from '../src/coordinator/state/topic-manager.ts'
import { ManualClock } from '../src/io/testing/clock.ts'
import { apis } from '../src/wire/api-keys.ts'
import { kafkaErrorName } from '../src/wire/kafka-errors.ts'
import { groupIdOf, type IdleKind, idleEntries, topic, transactionalIdOf } from './support/idle-entries.ts'
import type { KafkaClient } from './support/kafka-client.ts'

const minuteMs = 60_000
const usual = {
  'offsets.topic.num.partitions': '1',
  'transaction.state.log.num.partitions': '1',
  'offsets.retention.minutes': '2',
  'transactional.id.expiration.ms': String(2 * minuteMs),
}

async function scene(kind: IdleKind) {
  const clock = new ManualClock()
  const storage = await TestStorage.open(clock, brokerConfigs(usual))
  await storage.add(topic)
  const config = kind === 'id' ? 'tidelog.transactional.ids.bytes' : 'tidelog.groups.bytes'
  const logged: string[] = []
  /** With this bound, no idle group stays unpacked. */
  const start = (bytesMax = 40_000) => {
    const broker = assembleBroker({
      storage,
      clock,
      random: new Prng(1),
      compute: noCompute,
      configs: brokerConfigs({ ...usual, [config]: String(bytesMax) }),
      onEvent: event => event.event === 'note' && logged.push(event.message),
      onFatal: assert.ifError,
    })
    const host = { clock, ...apart(clientOf(broker)) }
    const call: typeof host.ask = (...asked) => answerTo(host, host.ask(...asked), 5_000)
    const use = async (n: number) => kafkaErrorName((await idleEntries[kind]({ call }, n)).errorCode)
    const list = async () => {
      if (kind !== 'id') return (await call(apis.listGroups, 5, {})).groups
      return (await call(apis.listTransactions, 0, { stateFilters: [], producerIdFilters: [] })).transactionStates
    }
    const offsetOf = async (n: number) => {
      const { groups } = await call(apis.offsetFetch, 9, { groups: [{ groupId: groupIdOf(n), topics: null }] })
      return groups[0]?.topics[0]?.partitions[0]?.committedOffset
    }
    const usage = () => broker.ownOverview().stateUsage[kind === 'id' ? 'transactions' : 'groups']
    return { host, call, use, list, offsetOf, usage, close: () => broker.close() }
  }
  return { clock, config, logged, start, notes: () => storage.health.ownNotes() }
}

/** More than a sweep visits at once. */
const many = 40

for (const kind of Object.keys(idleEntries) as IdleKind[]) {
  describe(kind === 'id' ? 'idle transactional ids' : `empty ${kind} groups`, () => {
    it("use little memory, and only new ones are refused once the coordinator's memory limit is reached", async () => {
      const { start, notes, logged, config } = await scene(kind)
      const node = start(5_000)
      const codes = new Set<string | undefined>()
      let count = 0
      for (; count < 100 && (await node.use(count)) === 'NONE'; count++) codes.add(notes()[0]?.code)
      assert.deepEqual([...codes], [undefined, 'COORDINATOR_FILLING', 'COORDINATOR_FULL'])
      const ofTopology = kind === 'streams' ? 400 : 0
      assert.ok(count >= 5_000 / (kind === 'id' ? 200 : 600 + ofTopology), `only ${count} fit`)
      assert.ok(node.usage().bytes > count * ofTopology, 'a packed topology counts')
      const { errorCode, errorMessage = config } = await (idleEntries[kind] as typeof idleEntries.simple)(node, count)
      assert.equal(kafkaErrorName(errorCode), 'POLICY_VIOLATION')
      assert.equal(logged.length, 1)
      for (const text of [errorMessage, logged[0], notes()[0]?.message]) assert.ok(text?.includes(config), `${text}`)
      assert.equal(await node.use(0), 'NONE')
      const listed = new Set<object>(await node.list())
      assert.equal(listed.size, count)
      await node.close()

      const smaller = start(1)
      assert.deepEqual(new Set<object>(await smaller.list()), listed)
      assert.deepEqual([await smaller.use(1), await smaller.use(count)], ['NONE', 'POLICY_VIOLATION'])
      await smaller.close()
    })

    if (kind !== 'share') {
      it('expire by the time of their last use, at startup and at the periodic check', async () => {
        const { start, clock } = await scene(kind)
        const node = start()
        for (let n = 0; n < 2 * many; n++) await node.use(n)
        await clock.run(minuteMs)
        for (let n = 0; n < many; n++) await node.use(n)
        await node.close()
        await clock.run(1.5 * minuteMs)
        const next = start()
        await clock.run(1_000)
        assert.equal(next.usage().entries, many)
        if (kind !== 'id') assert.deepEqual([await next.offsetOf(7), await next.offsetOf(many)], [7, undefined])
        await clock.run(10 * minuteMs)
        assert.deepEqual(next.usage(), { entries: 0, bytes: 0, bytesMax: 40_000 })
        await next.close()
      })
    }

    if (kind === 'simple' || kind === 'share') {
      it('use less memory after their topic is deleted, and none after they are deleted themselves', async () => {
        const { start, clock } = await scene(kind)
        const node = start()
        for (let n = 0; n < many; n++) await node.use(n)
        const { bytes } = node.usage()
        await node.call(apis.deleteTopics, 6, { topics: [{ name: topic }], timeoutMs: 10_000 })
        await clock.run(1_000)
        assert.ok(node.usage().bytes < bytes - many * 40)
        assert.equal(node.usage().entries, kind === 'share' ? many : 0)
        await node.call(apis.deleteGroups, 2, { groupsNames: Array.from({ length: many }, (_, n) => groupIdOf(n)) })
        assert.equal(node.usage().bytes, 0)
        await node.close()
      })
    }
  })
}

for (const [kind, config, stateTopic, nameOf] of [
  ['id', 'tidelog.transactional.ids.bytes', transactionTopicName, transactionalIdOf],
  ['simple', 'tidelog.groups.bytes', offsetsTopicName, groupIdOf],
] as const) {
  it(`a coordinator at its limit ${config} still takes over from a failed node, and refuses only new ids`, async () => {
    const partitions = { 'offsets.topic.num.partitions': '2', 'transaction.state.log.num.partitions': '2' }
    const all = await ScriptedBrokers.open(3, { ...partitions, [config]: '1' })
    await all.node(1).storage.createTopic({ name: topic, partitions: 1, replicationFactor: 3, configs: new Map() })
    const at = (id: number): Pick<KafkaClient, 'call'> => ({
      call: (...asked) => answerTo(all.node(id), all.node(id).ask(...asked), 5_000),
    })
    const use = async (id: number, n: number) => kafkaErrorName((await idleEntries[kind](at(id), n)).errorCode)
    const inPartition = (index: number) => [...Array(many).keys()].filter(n => partitionFor(nameOf(n), 2) === index)
    const own = inPartition(0)[0]!
    const taken = inPartition(1)[0]!
    const fresh = inPartition(1)[1]!
    await at(1).call(apis.findCoordinator, 4, { keyType: kind === 'id' ? 1 : 0, coordinatorKeys: [nameOf(own)] })
    for (const index of [0, 1]) all.cluster.lead(stateTopic, index, index + 1)
    assert.deepEqual([await use(1, own), await use(2, taken)], ['NONE', 'NONE'])

    all.kill(2)
    all.cluster.lead(stateTopic, 1, 1)
    assert.deepEqual(
      [await use(1, own), await use(1, taken), await use(1, fresh)],
      ['NONE', 'NONE', 'POLICY_VIOLATION'],
    )
    await all.close()
  })
}

it('a transactional id that expires during downtime with an open transaction is kept, and its transaction is aborted', async () => {
  const { start, clock } = await scene('id')
  const node = start()
  const client = new TransactionClient(node.host, transactionalIdOf(0))
  const producer = await client.init()
  assert.deepEqual(await client.add(producer, { [topic]: [0] }), ['NONE'])
  await node.close()
  await clock.run(3 * minuteMs)
  const next = start(1)
  await clock.run(1_000)
  const { transactionState, producerEpoch } = await new TransactionClient(next.host, transactionalIdOf(0)).describe()
  assert.deepEqual([transactionState, producerEpoch], ['CompleteAbort', producer.producerEpoch + 1])
  await next.close()
})

it('if only a few groups expire during downtime, their offsets stay readable until the first periodic expiry check', async () => {
  const { start, clock } = await scene('simple')
  const node = start()
  await node.use(7)
  await node.close()
  await clock.run(3 * minuteMs)
  const next = start()
  await clock.run(1_000)
  assert.equal(await next.offsetOf(7), 7)
  await clock.run(10 * minuteMs)
  assert.equal(await next.offsetOf(7), undefined)
  await next.close()
})

it('a coordinator that is full of transactional ids accepts new ones within twice transactional.id.expiration.ms', async () => {
  const { start, clock } = await scene('id')
  const node = start(1)
  assert.deepEqual([await node.use(0), await node.use(1)], ['NONE', 'POLICY_VIOLATION'])
  await clock.run(4 * minuteMs)
  assert.equal(await node.use(1), 'NONE')
  await node.close()
})

it('a request for over a thousand groups or transactional ids does not block the event loop until it is done', async () => {
  const { start } = await scene('simple')
  const node = start(1 << 20)
  const ids = Array.from({ length: 1_100 }, (_, n) => groupIdOf(n))
  const groups = ids.map(groupId => ({ groupId, topics: null }))
  const { ask } = node.host
  for (let n = 0; n < ids.length; n += 100) {
    const commits = Array.from({ length: 100 }, (_, i) => idleEntries.simple({ call: ask }, n + i))
    await answerTo(node.host, Promise.all(commits), 5_000)
  }
  for (const request of [
    async () => (await ask(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: ids })).coordinators,
    async () => (await ask(apis.describeGroups, 5, { groups: ids })).groups,
    async () => (await ask(apis.consumerGroupDescribe, 0, { groupIds: ids })).groups,
    async () => (await ask(apis.shareGroupDescribe, 1, { groupIds: ids })).groups,
    async () => (await ask(apis.streamsGroupDescribe, 0, { groupIds: ids })).groups,
    async () => (await ask(apis.offsetFetch, 9, { groups })).groups,
    async () => (await ask(apis.describeShareGroupOffsets, 0, { groups })).groups,
    async () => (await ask(apis.describeTransactions, 0, { transactionalIds: ids })).transactionStates,
    async () => (await ask(apis.deleteGroups, 2, { groupsNames: ids })).results,
  ]) {
    const asked: Promise<readonly { key?: string; groupId?: string; transactionalId?: string }[]> = request()
    assert.ok(await Promise.race([asked.then(() => false), setImmediate(true)]), `${request} yields`)
    assert.ok(node.usage().bytes < 3 << 20, 'few groups are unpacked')
    const answers = await answerTo(node.host, asked, 5_000)
    assert.deepEqual(
      answers.map(one => one.key ?? one.groupId ?? one.transactionalId),
      ids,
    )
  }
  assert.equal(node.usage().entries, 0)
  await node.close()
})
