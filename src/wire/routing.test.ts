/** Requests to any broker, to nodes, to the leaders of partitions and to coordinators. */

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Clock } from '../io/clock.ts'
import { retrying } from '../io/waits.ts'
import { apis } from './api-keys.ts'
import { kafkaErrorName, kafkaErrors } from './kafka-errors.ts'
import { type Broker, type Failed, Router, type Transport } from './routing.ts'

const clock: Clock = {
  nowMs: () => 0,
  monotonicMs: () => 0,
  setTimer(_, task) {
    void Promise.resolve().then(task)
    return { cancel() {} }
  },
}
const nodes = [1, 2, 3].map(nodeId => ({ nodeId, host: `node-${nodeId}`, port: 9092 }))
const twice = { gapMs: 1, mayRetry: (_: unknown, count: number) => count < 2 }
const led = (...leaders: number[]) => leaders.map((leader, partition) => ({ topic: 't', partition, leader }))
const shown = (results: (number | Failed)[]) => results.map(one => (typeof one === 'number' ? one : one.error))

/** Three brokers and the topic `t`. A partition's offset is its leader's id, and responses are in reverse order. */
async function clusterOf(transport: Partial<Transport> = {}) {
  const state = { brokers: nodes, leaders: [1, 2, 1], down: new Set<string>(), sent: [] as string[] }
  const send = async ({ host, nodeId }: Broker, api: unknown, body: { topics: { partitions: object[] }[] }) => {
    if (state.down.has(host)) throw `${host} is silent`
    if (api === apis.findCoordinator) return { errorCode: 0, ...nodes[2] }
    if (api === apis.metadata) {
      const partitions = state.leaders.map((leaderId, partitionIndex) => ({ partitionIndex, leaderId }))
      return { brokers: state.brokers, topics: [{ name: 't', partitions }] }
    }
    const asked = (body.topics[0]!.partitions as { partitionIndex: number }[]).map(one => one.partitionIndex)
    state.sent.push(`${asked} to ${nodeId}`)
    const partitions = asked.flatMap(partitionIndex => {
      const leader = state.leaders[partitionIndex]
      const errorCode = leader === nodeId ? 0 : kafkaErrors.NOT_LEADER_OR_FOLLOWER
      return leader === undefined ? [] : { partitionIndex, errorCode, offset: nodeId }
    })
    return { topics: [{ name: 't', partitions: partitions.toReversed() }] }
  }
  const router = new Router(nodes.slice(0, 1), {
    name: 'the cluster',
    clock,
    send: send as never,
    refusal: (_, part) => (part === undefined ? 'left out' : kafkaErrorName(part.errorCode)),
    noRoute: fact => fact,
    allFailed: errors => errors.join(', '),
    ...transport,
  })
  await router.metadata([])
  return { router, state }
}

describe('a request for any broker', () => {
  it('goes on to the brokers of the metadata, stays with the one that responds, and tries each address once', async () => {
    const { router, state } = await clusterOf()
    state.down.add('node-1')
    await router.metadata([])
    assert.equal(await router.ask('any', async ({ host }) => host), 'node-2')
    state.down.add('node-2').add('node-3')
    await assert.rejects(router.metadata([]), /^node-2 is silent, node-3 is silent, node-1 is silent$/)
  })

  it('moves on to another address that is not avoided', async () => {
    const { router } = await clusterOf({ isAvoided: ({ nodeId }) => nodeId === 2 })
    router.moveOn()
    assert.equal(router.current.host, 'node-3')
  })

  it('takes metadata without brokers for a failure, unless the transport accepts it', async () => {
    const [strict, lenient] = await Promise.all([clusterOf(), clusterOf({ acceptsNoBrokers: true })])
    for (const { state } of [strict, lenient]) state.brokers = []
    await assert.rejects(strict.router.metadata(null), /the cluster lists no brokers/)
    assert.deepEqual((await lenient.router.metadata(null)).brokers, [])
  })
})

it('a request goes to a node or a coordinator, and fails for a node that is not listed', async () => {
  const { router } = await clusterOf()
  const hostOf = async ({ host }: Broker) => host
  assert.equal(await router.ask(2, hostOf), 'node-2')
  assert.equal(await router.ask({ kind: 'group', id: 'g' }, hostOf), 'node-3')
  await assert.rejects(router.ask(4, hostOf), /broker 4 of the cluster is down/)
})

describe('a request for leaders', () => {
  it('is sent once to each, and gives each partition its own result or failure', async () => {
    const { router, state } = await clusterOf()
    state.down.add('node-2')
    const results = await router.offsets(led(1, 2, 1, 1, -1), -1)
    assert.deepEqual(shown(results), [1, 'node-2 is silent', 1, 'left out', 'partition 4 of t has no leader'])
    assert.deepEqual(state.sent, ['0,2,3 to 1'])
  })

  it('is repeated only for the partitions that have moved', async () => {
    const { router, state } = await clusterOf()
    state.leaders[2] = 3
    assert.deepEqual(await router.offsets(led(1, 2, 1), -1, { retries: twice }), [1, 2, 3])
    assert.deepEqual(state.sent, ['0,2 to 1', '1 to 2', '2 to 3'])
  })

  it('keeps the last failure when its retries are used up', async () => {
    const { router, state } = await clusterOf()
    state.leaders[0] = -1
    assert.deepEqual(shown(await router.offsets(led(1, 2), -1, { retries: twice })), ['NOT_LEADER_OR_FOLLOWER', 2])
    assert.equal(state.sent.filter(text => text === '0 to 1').length, 3)
  })

  it('ends with its signal while a leader is silent', async () => {
    const { router } = await clusterOf()
    const stop = new AbortController()
    const send = () => new Promise<never>(() => stop.abort('stopped'))
    assert.deepEqual(shown(await router.offsets(led(1), -1, { retries: twice, signal: stop.signal, send })), [
      'stopped',
    ])
  })
})

it('retrying rejects with the error of the last attempt', async () => {
  const seen: boolean[] = []
  await assert.rejects(
    retrying(clock, twice, isRetry => Promise.reject(`attempt ${seen.push(isRetry)}`)),
    /attempt 3/,
  )
  assert.deepEqual(seen, [false, true, true])
})
