/**
 * `GET` at any node of a cluster: one cursor for all of them, held by the coordinator of the group.
 *
 *     TAKES_SEEDS=400 node --test src/services/text/takes.test.ts      more restarts
 */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type NodeId, noTopicId } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { passing as passingIn, ScriptedBrokers } from '../../broker/testing/scripted-brokers.ts'
import { partitionFor } from '../../coordinator/state/topic-manager.ts'
import { sleep } from '../../io/clock.ts'
import { takeApi } from '../gateway/take-messages.ts'
import { parseCommand } from './commands.ts'
import { type TextReply, TextService } from './text-service.ts'

const offsetsPartitions = 3
const { TAKES_SEEDS = 8 } = process.env

/** Three nodes; the group `text` is coordinated by node `home`, the topic `logs` led by node 1. */
async function scene(count: number) {
  const all = await ScriptedBrokers.open(3, { 'offsets.topic.num.partitions': String(offsetsPartitions) })
  const texts = new Map<number, TextService>()
  const open = (id: number) => {
    const { broker, storage } = all.node(id)
    const facts = { nodeId: storage.nodeId, clusterId: 'c', raft: () => assert.fail('nobody asks'), address: () => '' }
    texts.set(id, new TextService({ gateway: broker.gateway('User:me'), clock: all.clock, ...facts }))
  }
  const passing = <T>(asked: Promise<T>, msMax?: number) => passingIn(all, asked, msMax)
  const ask = (id: number, command: string, count = 1): Promise<TextReply> =>
    texts.get(id)!.run(parseCommand(command), undefined, undefined, count)
  const say = async (id: number, command: string) => {
    const { text, settled } = await passing(ask(id, command))
    settled?.(true)
    return text
  }
  for (const id of [1, 2, 3]) open(id)
  assert.equal(await say(1, 'REGISTER logs'), 'OK')
  for (let i = 0; i < count; i++) assert.equal(await say((i % 3) + 1, `PUT logs ${i}`), 'OK')
  assert.equal(await say(2, 'GET logs'), 'OK 0')
  const offsets = partitionFor('text', offsetsPartitions)
  const home = all.cluster.partition('__consumer_offsets', offsets).leader as number
  const [near, far] = [1, 2, 3].filter(id => id !== home) as [number, number]
  return { all, open, passing, ask, say, home, near, far, offsets }
}

/** The log of groups takes nothing until what this returns is called. */
function refuseCommits({ cluster }: ScriptedBrokers, offsets: number): () => void {
  const log = cluster.partition('__consumer_offsets', offsets)
  const { append } = log
  log.append = async () => ({ error: 'NOT_LEADER_OR_FOLLOWER', message: 'it moves' })
  return () => {
    log.append = append
  }
}

const repliesIn = (reply: TextReply) => [reply, ...(reply.more ?? [])]
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => `OK ${from + i}`)

test('concurrent GETs at different nodes return every record exactly once', async () => {
  const { passing, ask } = await scene(31)
  const replies = await passing(Promise.all(Array.from({ length: 30 }, (_, i) => ask((i % 3) + 1, 'GET logs'))))
  const texts = replies.map(({ text }) => text).sort((a, b) => Number(a.slice(3)) - Number(b.slice(3)))
  assert.deepEqual(texts, range(1, 31))
})

test('a record is redelivered to the next GET, at any node, only if its reply was not sent to the client', async () => {
  const { all, passing, ask, say, near, far } = await scene(4)
  const lost = await passing(ask(near, 'GET logs'))
  const sent = await passing(ask(near, 'GET logs'))
  assert.deepEqual([lost.text, sent.text], ['OK 1', 'OK 2'])
  lost.settled?.(false)
  sent.settled?.(true)
  await all.clock.run(100)
  assert.deepEqual([await say(far, 'GET logs'), await say(far, 'GET logs')], ['OK 1', 'OK 3'])
  assert.equal(await say(near, 'GET logs'), 'EMPTY')
})

test('GET skips no record when a response between nodes is lost', async () => {
  const { all, passing, ask, say, near } = await scene(3)
  all.loses = 'answers'
  const asked = ask(near, 'GET logs')
  await all.clock.run(700)
  all.loses = 'nothing'
  const { text, settled } = await passing(asked)
  settled?.(true)
  assert.deepEqual([text, await say(near, 'GET logs'), await say(near, 'GET logs')], ['OK 1', 'OK 2', 'EMPTY'])
})

test('GETs that share a request skip no record if its response is lost, or only some replies are sent', async () => {
  for (const isMoved of [false, true]) {
    const { all, passing, ask, say, near, far, offsets } = await scene(7)
    await all.clock.run(100)
    all.loses = 'answers'
    const asked = ask(near, 'GET logs', 4)
    await all.clock.run(700)
    if (isMoved) all.cluster.lead('__consumer_offsets', offsets, far)
    all.loses = 'nothing'
    const replies = repliesIn(await passing(asked))
    assert.deepEqual(
      replies.map(({ text }) => text),
      range(1, 5),
    )
    for (const [i, { settled }] of replies.entries()) settled?.(i % 2 === 0)
    await all.clock.run(100)
    for (const text of ['OK 2', 'OK 4', 'OK 5', 'OK 6', 'EMPTY']) assert.equal(await say(far, 'GET logs'), text)
  }
})

test('a record is redelivered if the node that was sending it in a GET reply dies', async () => {
  for (const after of ['it stays away', 'it is back before anybody noticed', 'it is back and asked']) {
    const { all, open, passing, ask, say, near, far } = await scene(3)
    assert.equal((await passing(ask(near, 'GET logs'))).text, 'OK 1')
    all.kill(near)
    if (after === 'it stays away') all.cluster.down(near)
    else {
      all.start(near)
      open(near)
      if (after === 'it is back and asked') assert.equal(await say(near, 'GET logs'), 'OK 2')
    }
    await all.clock.run(2_000)
    assert.equal(await say(far, 'GET logs'), 'OK 1')
  }
})

test("after a coordinator change, GET continues from the previous coordinator's position", async () => {
  for (const isPlanned of [true, false]) {
    const { all, passing, ask, say, home, near, far, offsets } = await scene(6)
    assert.deepEqual([await say(near, 'GET logs'), await say(far, 'GET logs')], ['OK 1', 'OK 2'])
    if (isPlanned) {
      const onItsWay = await passing(ask(far, 'GET logs'))
      const closing = all.node(home).broker.handOver()
      const next = ask(near, 'GET logs')
      onItsWay.settled?.(true)
      await passing(closing, 400)
      all.cluster.lead('__consumer_offsets', offsets, near)
      const { text, settled } = await passing(next, 400)
      settled?.(true)
      assert.deepEqual([onItsWay.text, text], ['OK 3', 'OK 4'])
      assert.equal(await say(home, 'GET logs'), 'OK 5')
    } else {
      await all.clock.run(100)
      all.kill(home)
      const next = ask(near, 'GET logs')
      await all.clock.run(1_000)
      all.cluster.down(home)
      assert.equal((await passing(next, 900)).text, 'OK 3')
    }
  }
})

test('GET delivers every record once while the group coordinator keeps changing', async () => {
  const { all, ask, offsets } = await scene(91)
  const got: string[] = []
  let left = 90
  const client = async (id: number) => {
    while (left > 0) {
      left--
      const { text, settled } = await ask(id, 'GET logs')
      await sleep(all.clock, 3)
      settled?.(true)
      got.push(text)
    }
  }
  const clients = Promise.all([1, 2, 3, 1, 2, 3].map(client))
  for (let move = 0; move < 6; move++) {
    await all.clock.run(10)
    const { leader } = all.cluster.partition('__consumer_offsets', offsets)
    const former = all.cluster.node(leader)
    if (move % 2 === 1) former.fallBehind()
    all.cluster.lead('__consumer_offsets', offsets, (leader % 3) + 1)
    await all.clock.run(20)
    await former.catchUp()
  }
  await all.clock.run(3_000)
  await clients
  assert.deepEqual(
    got.sort((a, b) => Number(a.slice(3)) - Number(b.slice(3))),
    range(1, 91),
  )
})

test('a coordinator that was isolated by a network partition does not repeat records that its successor gave to GET', async () => {
  const { all, ask, say, home, near, offsets } = await scene(4)
  assert.equal(await say(home, 'GET logs'), 'OK 1')
  const { storage } = all.node(home)
  storage.fallBehind()
  storage.isLeased = false
  // Without a lease it serves its partitions no more than its groups.
  all.cluster.lead('logs', 0, near)
  all.cluster.lead('__consumer_offsets', offsets, near)
  assert.equal(await say(near, 'GET logs'), 'OK 2')
  const asked = ask(home, 'GET logs')
  await all.clock.run(1_000)
  storage.isLeased = true
  await storage.catchUp()
  await all.clock.run(100)
  assert.equal((await asked).text, 'OK 3')
})

test('GET keeps its position if the coordinator changes twice before the position can be committed', async () => {
  const { all, passing, ask, say, home, near, far, offsets } = await scene(9)
  await all.clock.run(100)
  const resume = refuseCommits(all, offsets)
  const got = [await say(far, 'GET logs'), await say(near, 'GET logs')]
  all.cluster.lead('__consumer_offsets', offsets, home)
  const next = ask(far, 'GET logs')
  await all.clock.run(100)
  all.cluster.lead('__consumer_offsets', offsets, near)
  await all.clock.run(100)
  all.kill(home)
  all.cluster.down(home)
  resume()
  const { text, settled } = await passing(next)
  settled?.(true)
  assert.deepEqual([...got, text, await say(far, 'GET logs')], range(1, 5))
})

test("a new coordinator answers no GET until it has committed its predecessor's position", async () => {
  const { all, passing, ask, say, home, near, offsets } = await scene(4)
  await all.clock.run(100)
  const resume = refuseCommits(all, offsets)
  assert.equal(await say(home, 'GET logs'), 'OK 1')
  all.cluster.lead('__consumer_offsets', offsets, near)
  const next = ask(near, 'GET logs')
  await all.clock.run(500)
  resume()
  const { text, settled } = await passing(next)
  settled?.(true)
  assert.deepEqual([text, await say(home, 'GET logs')], range(2, 4))
})

test('if one GET reply is in flight when the coordinator changes, only that record is redelivered', async () => {
  const { all, passing, ask, say, near, far, offsets } = await scene(6)
  await passing(ask(far, 'GET logs'))
  assert.deepEqual([await say(near, 'GET logs'), await say(near, 'GET logs')], ['OK 2', 'OK 3'])
  await all.clock.run(100)
  all.cluster.lead('__consumer_offsets', offsets, near)
  // Nobody knows whether it arrived: that one comes again.
  const rest = [await say(far, 'GET logs'), await say(near, 'GET logs'), await say(far, 'GET logs')]
  assert.deepEqual([...rest, await say(near, 'GET logs')], ['OK 1', 'OK 4', 'OK 5', 'EMPTY'])
})

test('a stopping node tells the coordinator which GET replies it has sent, so that they are not repeated', async () => {
  const { all, passing, ask, say, home, near, far } = await scene(3)
  const { broker } = all.node(home)
  const { handlePeer } = broker
  let isOver = false
  broker.handlePeer = async frame => {
    await sleep(all.clock, 300)
    if (isOver) throw new Error('the connection broke')
    return handlePeer.call(broker, frame)
  }
  const last = await passing(ask(near, 'GET logs'))
  last.settled?.(true)
  await passing(all.node(near).broker.close())
  isOver = true
  await all.clock.run(3_000)
  broker.handlePeer = handlePeer
  all.kill(near)
  all.cluster.down(near)
  await all.clock.run(2_000)
  assert.deepEqual([last.text, await say(far, 'GET logs')], ['OK 1', 'OK 2'])
})

test('a stopping coordinator that cannot commit the GET position passes it to its successor', async () => {
  const { all, say, passing, home, near, far, offsets } = await scene(4)
  await all.clock.run(100)
  const resume = refuseCommits(all, offsets)
  const { broker } = all.node(home)
  const got = [await say(near, 'GET logs'), await say(home, 'GET logs')]
  await passing(broker.handOver())
  all.cluster.lead('__consumer_offsets', offsets, far)
  resume()
  await passing(broker.close())
  all.kill(home)
  all.cluster.down(home)
  assert.deepEqual([...got, await say(near, 'GET logs')], range(1, 4))
})

test('GET delivers every record once during a rolling restart, even with slow requests between nodes', async () => {
  for (let seed = 1; seed <= Number(TAKES_SEEDS); seed++) {
    const count = 300
    const { all, open, ask, offsets } = await scene(count)
    const prng = new Prng(seed)
    /** Between nodes, and of a sync: up to what a busy machine makes of it. */
    const slowMs = prng.pick([5, 30, 150])
    const slow = (id: number) => {
      const { broker } = all.node(id)
      const { handlePeer } = broker
      broker.handlePeer = async frame => {
        await sleep(all.clock, prng.between(0, slowMs))
        return handlePeer.call(broker, frame)
      }
    }
    const log = all.cluster.partition('__consumer_offsets', offsets)
    const { append } = log
    log.append = async (...asked) => {
      const outcome = await append.apply(log, asked)
      await sleep(all.clock, prng.between(0, slowMs))
      return outcome
    }
    for (const id of [1, 2, 3]) slow(id)
    const got: string[] = []
    const isServing = new Map([1, 2, 3].map(id => [id, true]))
    const underWay = new Map([1, 2, 3].map(id => [id, new Set<Promise<void>>()]))
    let isOver = false
    const get = async (id: number) => {
      const reply = await ask(id, 'GET logs', seed % 2 === 0 ? prng.between(1, 3) : 1)
      for (const { text, settled } of repliesIn(reply)) {
        await sleep(all.clock, prng.between(0, 10))
        got.push(text)
        settled?.(true)
      }
    }
    const client = async () => {
      while (!isOver) {
        const id = prng.between(1, 3)
        if (isServing.get(id)) {
          const getting = get(id)
          underWay.get(id)?.add(getting)
          await getting
          underWay.get(id)?.delete(getting)
        }
        await sleep(all.clock, prng.between(0, 20))
      }
    }
    const restart = async (id: number) => {
      const { broker } = all.node(id)
      await broker.handOver()
      const others = [1, 2, 3].filter(other => other !== id)
      if (log.leader === id) all.cluster.lead('__consumer_offsets', offsets, prng.pick(others))
      await sleep(all.clock, prng.between(0, 50))
      isServing.set(id, false)
      await Promise.all(underWay.get(id) ?? [])
      await broker.close()
      all.kill(id)
      all.cluster.down(id)
      // A new term, as when a copy is lost or joins; some end before anybody has begun.
      for (const leader of [log.leader, log.leader, prng.between(1, 3)]) {
        if (leader !== id) all.cluster.lead('__consumer_offsets', offsets, leader)
        await sleep(all.clock, prng.between(0, 100))
      }
      all.start(id)
      slow(id)
      open(id)
      all.cluster.up(id)
      isServing.set(id, true)
      for (const leader of [log.leader, id]) {
        all.cluster.lead('__consumer_offsets', offsets, leader)
        await sleep(all.clock, prng.between(0, 100))
      }
    }
    const clients = Promise.all([client(), client(), client(), client()])
    const restarts = (async () => {
      for (const id of [1, 2, 3]) await restart(id)
      while (new Set(got).size < count) await sleep(all.clock, 100)
      await sleep(all.clock, 500)
      isOver = true
      await clients
    })()
    await passingIn(all, restarts, 120_000)
    const texts = got.filter(text => text !== 'EMPTY').sort((a, b) => Number(a.slice(3)) - Number(b.slice(3)))
    assert.deepEqual(texts, range(1, count), `seed ${seed}`)
  }
})

test('a node isolated by a network partition answers text commands with "try again", not "unknown topic"', async () => {
  const { all, say, near } = await scene(2)
  const { storage } = all.node(near)
  const { topicByName } = storage
  storage.topicByName = () => undefined
  storage.isCutOff = true
  all.cluster.controller = -1 as NodeId
  for (const command of ['GET logs', 'PUT logs 2', 'STATE logs']) {
    assert.match(await say(near, command), /^ERR .*try again/)
  }
  const later = say(near, 'GET logs')
  await all.clock.run(100)
  storage.topicByName = topicByName
  all.cluster.controller = 1 as NodeId
  assert.equal(await later, 'OK 1')
  assert.equal(await say(near, 'GET others'), 'ERR unknown topic others')
})

test('SKIP skips a non-text value at any node, and clients cannot call the internal cursor API', async () => {
  const { all, passing, say, near, far } = await scene(1)
  const value = Buffer.from([0xff])
  assert.equal((await passing(all.node(near).broker.gateway('User:me').produce('logs', 0, [{ value }]))).error, 'NONE')
  assert.equal(await say(far, 'GET logs'), 'ERR value is not text')
  assert.equal(await say(near, 'SKIP logs'), 'OK')
  assert.equal(await say(far, 'SKIP logs'), 'EMPTY')
  assert.equal(await say(far, 'GET logs others'), 'OK 0')
  const asked = { nodeId: 1, boot: 1, incarnation: 1, number: 1, groupId: 'text', topicId: noTopicId, wanted: 0 }
  await assert.rejects(all.node(near).ask(takeApi, 0, asked), /there is no API/)
})
