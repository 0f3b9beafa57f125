/** Doors other than Kafka's, on any node of a cluster: what they ask reaches whoever leads, once. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Offset, offset } from '../../base/ids.ts'
import { passing, ScriptedBrokers } from '../../broker/testing/scripted-brokers.ts'
import { errorIn, settle } from '../../broker/testing/test-broker.ts'
import { apis } from '../../wire/api-keys.ts'
import { TextService } from '../text/text-service.ts'

async function scene(nodes = 3) {
  const all = await ScriptedBrokers.open(nodes, { 'offsets.topic.num.partitions': '3' })
  const spec = { name: 't', partitions: 1, replicationFactor: nodes, configs: new Map() }
  await all.node(1).storage.createTopic(spec)
  const gateway = (id: number) => all.node(id).broker.gateway('User:me')
  const put = (id: number, ...values: string[]) =>
    gateway(id).produce(
      't',
      0,
      values.map(value => ({ value: Buffer.from(value) })),
    )
  const read = async (id: number, from = 0) => {
    const done = await passing(all, gateway(id).read({ topic: 't', partition: 0, from: offset(from) }))
    return done.error === 'NONE' ? done.records.map(({ value }) => `${value}`) : done.error
  }
  return { all, gateway, put, read }
}

async function timed<T>(all: ScriptedBrokers, asked: Promise<T>) {
  const beganMs = all.clock.monotonicMs()
  return { answer: await passing(all, asked), tookMs: all.clock.monotonicMs() - beganMs }
}

test('records produced at any node are stored in order, and can be read at any node', async () => {
  const { all, put, read } = await scene()
  const outcomes = await passing(all, Promise.all([put(2, 'a', 'b'), put(2, 'c'), put(2, 'd')]))
  assert.deepEqual(
    outcomes.map(done => done.error === 'NONE' && done.baseOffset),
    [0, 2, 3],
  )
  assert.equal((await passing(all, put(1, 'e'))).error, 'NONE')
  for (const id of [1, 2, 3]) assert.deepEqual(await read(id, 1), ['b', 'c', 'd', 'e'])
})

test('a restarted leader reports no latest offset until its partition is ready', async () => {
  const { all, gateway, put } = await scene()
  await passing(all, put(1, 'a'))
  const partition = all.cluster.shared.topicByName('t')!.partitions[0]!
  Object.assign(partition, { isReady: false, highWatermark: offset(0) })
  all.clock.setTimer(300, () => Object.assign(partition, { isReady: true, highWatermark: offset(1) }))
  assert.deepEqual(await passing(all, gateway(1).offsetAt('t', 0, 'latest')), { error: 'NONE', offset: 1 })
})

test('an invalid record does not fail other produces that are forwarded to the leader together with it', async () => {
  const { all, gateway, put, read } = await scene()
  const late = [{ value: Buffer.from('late'), timestampMs: all.clock.nowMs() + 2 ** 40 }]
  const outcomes = await passing(all, Promise.all([put(2, 'a'), gateway(2).produce('t', 0, late), put(2, 'b')]))
  assert.deepEqual(
    outcomes.map(({ error }) => error),
    ['NONE', 'INVALID_TIMESTAMP', 'NONE'],
  )
  assert.deepEqual(await read(3), ['a', 'b'])
})

test('a produce completes within two seconds, and is stored once, if the leader dies meanwhile', async () => {
  for (const isWritten of [false, true]) {
    const { all, put, read } = await scene()
    if (isWritten) all.loses = 'answers'
    else all.kill(1)
    const putting = timed(all, put(2, 'x'))
    all.clock.setTimer(1_500, () => {
      all.loses = 'nothing'
      all.kill(1)
      all.cluster.down(1)
    })
    const { answer, tookMs } = await putting
    assert.deepEqual([answer.error, tookMs <= 2_000], ['NONE', true], `${tookMs} ms`)
    assert.deepEqual(await read(3), ['x'])
    assert.equal((await passing(all, put(3, 'y'))).error, 'NONE')
    assert.deepEqual(await read(2), ['x', 'y'])
  }
})

test('a produce is refused within two seconds, with the reason, if no leader responds', async () => {
  const { all, put } = await scene()
  all.kill(1)
  const { answer, tookMs } = await timed(all, put(2, 'x'))
  assert.equal(answer.error, 'NOT_LEADER_OR_FOLLOWER')
  assert.match('message' in answer ? answer.message : '', /No leader of this partition answers/)
  assert.ok(tookMs <= 2_000, `${tookMs} ms`)
  all.cluster.down(1)
  assert.equal((await passing(all, put(2, 'y'))).error, 'NONE')
})

test('a produce waits for a leader that is slow but alive', async () => {
  const { all, put, read } = await scene()
  all.cluster.partition('t', 0).hold()
  all.clock.setTimer(8_000, () => all.cluster.partition('t', 0).release())
  const { answer, tookMs } = await timed(all, put(2, 'x'))
  assert.deepEqual([answer.error, tookMs >= 8_000], ['NONE', true])
  assert.deepEqual(await read(1), ['x'])
})

test('a produce that is pending when the leader changes is completed by the new leader', async () => {
  const { all, put, read } = await scene()
  all.cluster.partition('t', 0).hold()
  const putting = put(1, 'x')
  await settle()
  all.cluster.lead('t', 0, 3, false)
  assert.equal((await passing(all, putting)).error, 'NONE')
  assert.deepEqual(await read(2), ['x'])
})

test('a long-polling read at a follower returns the next record, and ends early when it is aborted', async () => {
  const { all, gateway, put } = await scene()
  const ask = { topic: 't', partition: 0, from: 0 as Offset, waitMs: 20_000 }
  const reading = gateway(2).read(ask)
  await all.clock.run(100)
  await passing(all, put(3, 'x'))
  const read = await passing(all, reading, 100)
  assert.equal(read.error === 'NONE' && `${read.records[0]?.value}`, 'x')
  const abort = new AbortController()
  const next = gateway(2).read({ ...ask, from: offset(1), signal: abort.signal })
  await all.clock.run(100)
  abort.abort()
  assert.equal((await passing(all, next, 100)).error, 'NONE')
})

test("a group's offsets can be committed and fetched at any node, whichever is the coordinator", async () => {
  const { all, gateway, put } = await scene()
  await passing(all, put(1, 'a', 'b'))
  for (const [i, id] of [1, 2, 3].entries()) {
    assert.equal((await passing(all, gateway(id).commit('g', 't', 0, offset(i)))).error, 'NONE')
    for (const other of [1, 2, 3]) {
      assert.deepEqual(await passing(all, gateway(other).committed('g', 't')), { error: 'NONE', offsets: [i] })
    }
  }
  assert.deepEqual(await passing(all, gateway(2).joined('g')), { error: 'NONE', isJoined: false })
  assert.deepEqual(await passing(all, gateway(2).offsetAt('t', 0, 'latest')), { error: 'NONE', offset: 2 })
})

test('the text protocol works across nodes: REGISTER, PUT and GET may each go to a different node', async () => {
  const { all, gateway } = await scene()
  const text = (id: number) =>
    new TextService({
      gateway: gateway(id),
      clock: all.clock,
      nodeId: all.node(id).storage.nodeId,
      clusterId: 'c',
      raft: () => assert.fail('nobody asks'),
      address: () => '',
    })
  const one = text(1)
  const two = text(2)
  const three = text(3)
  const topic = 'logs'
  assert.equal((await passing(all, one.run({ do: 'register', topic }))).text, 'OK')
  for (const payload of ['a', 'b']) {
    assert.equal((await passing(all, two.run({ do: 'put', topic, payload }))).text, 'OK')
  }
  for (const [gateway, text] of [
    [three, 'OK a'],
    [one, 'OK b'],
    [two, 'EMPTY'],
  ] as const) {
    const reply = await passing(all, gateway.run({ do: 'get', topic, group: null }))
    assert.equal(reply.text, text)
    reply.settled?.(true)
    await all.clock.run(50)
  }
})

test('a standalone broker produces and reads without requests between nodes', async () => {
  const { all, put, read } = await scene(1)
  await passing(all, put(1, 'x'))
  assert.deepEqual(await read(1), ['x'])
  assert.equal(all.called.size, 0)
})

test("a read is retried after a brief storage error at the leader, also on the leader's own node", async () => {
  const { all, put, read } = await scene()
  await passing(all, put(1, 'x'))
  const partition = all.cluster.partition('t', 0)
  for (const id of [1, 2]) {
    partition.readError = 'KAFKA_STORAGE_ERROR'
    all.clock.setTimer(500, () => {
      partition.readError = 'NONE'
    })
    assert.deepEqual(await read(id), ['x'])
  }
  partition.readError = 'KAFKA_STORAGE_ERROR'
  assert.equal(await read(2), 'KAFKA_STORAGE_ERROR')
})

test('in a cluster, the text command REGISTER creates topics with tidelog.segment.writer=rotate by default', async () => {
  const set = { 'tidelog.segment.writer': 'sticky', 'tidelog.segment.records': '5' }
  const configs = { 'tidelog.segment.writer': 'rotate', 'tidelog.segment.records': '1000000' }
  for (const [nodes, given, expected] of [
    [3, {}, configs],
    [3, set, {}],
    [1, {}, {}],
  ] as const) {
    const all = await ScriptedBrokers.open(nodes, given)
    const made = await passing(all, all.node(1).broker.gateway('User:me').registerTopic('logs'))
    const withDelays = { ...expected, 'tidelog.share.delay.enable': 'true' }
    assert.deepEqual(made.error === 'NONE' && Object.fromEntries(made.topic.configs), withDelays)
  }
})

test('a node that cannot reach the metadata quorum refuses a produce within two seconds', async () => {
  const { all, put } = await scene()
  const { storage, broker, ask } = all.node(1)
  storage.isCutOff = true
  const { answer, tookMs } = await timed(all, put(1, 'x'))
  assert.deepEqual([answer.error, tookMs <= 2_000], ['NOT_ENOUGH_REPLICAS', true], `${tookMs} ms`)
  const made = await passing(all, broker.gateway('User:me').createTopic('u'))
  assert.deepEqual(
    [made.error, 'message' in made && /did not decide in time/.test(made.message)],
    ['REQUEST_TIMED_OUT', true],
  )
  for (let i = 0; i < 2; i++) {
    const found = await passing(all, ask(apis.findCoordinator, 6, { keyType: 0, coordinatorKeys: ['g'] }))
    assert.equal(errorIn(found.coordinators[0]), 'COORDINATOR_NOT_AVAILABLE')
    await all.clock.run(6_000)
  }
  assert.deepEqual(all.faults, [])
})

test('a produce fails within seconds at a leader whose lease from the controller has expired', async () => {
  const { all, put } = await scene()
  assert.equal((await passing(all, put(1, 'x'))).error, 'NONE')
  all.node(1).storage.isLeased = false
  all.cluster.partition('t', 0).hold()
  const { answer, tookMs } = await timed(all, put(1, 'y'))
  assert.deepEqual([answer.error, tookMs <= 2_500], ['NOT_LEADER_OR_FOLLOWER', true], `${tookMs} ms`)
})
