import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type ClusterBroker, startCluster } from '../../src/embed/cluster/cluster.ts'
import type { Chain, Health, History, Nodes, StoreCost, Timeline } from '../../src/server/http/cluster/types.ts'
import { apiAt, basic } from '../support/openapi.ts'
import { eventually } from '../support/waiting.ts'
import { commit, fill, portOf } from './groups.ts'

const waitMs = 30_000
const apiOf = (broker: ClusterBroker, user?: string) =>
  apiAt(portOf(broker.http), user === undefined ? {} : basic(user, `${user}-secret`))

test('the cluster API shows no other topic to a user who may describe only one', async () => {
  await using cluster = await startCluster({ http: true, users: { root: 'root-secret', ada: 'ada-secret' } })
  const broker = cluster.broker(1)
  const configs = { 'tidelog.segment.records': 2 }
  for (const name of ['mine', 'hidden']) await cluster.createTopic(name, { partitions: 3, configs })
  await broker.addRule({ user: 'ada', topic: 'mine', group: 'ours', operations: 'describe' })
  await fill(broker, 'hidden', [50, 50, 50])
  await fill(broker, 'mine', [7])
  await commit(broker, 'ours', 'mine', [4])
  await commit(broker, 'ours', 'hidden', [0])
  await commit(broker, 'theirs', 'mine', [0])
  const root = apiOf(broker, 'root')
  const ada = apiOf(broker, 'ada')
  await eventually(
    waitMs,
    'a sample',
    async () => (await root<History>('GET', '/api/v1/history')).body.lag.includes(60),
    500,
  )
  const { lag, recordsIn } = (await ada<History>('GET', '/api/v1/history')).body
  assert.equal(
    lag.findLast(value => value !== null),
    3,
  )
  assert.ok(Math.max(...recordsIn.map(Number)) <= 7)

  await cluster.kill(3)
  await eventually(
    waitMs,
    'the failure',
    async () => (await ada<Health>('GET', '/api/v1/health')).body.status === 'degraded',
  )
  const health = (await ada<Health>('GET', '/api/v1/health')).body
  assert.deepEqual([health.scope, health.topics, health.partitions, health.nodes], ['topics', 1, 3, null])
  assert.equal((await ada<Chain>('GET', '/api/v1/chain')).body.total, 3)
  assert.ok((await ada<Timeline>('GET', '/api/v1/timeline')).body.events.every(event => 'topics' in event))
  for (const path of ['health', 'history', 'chain', 'timeline', 'listeners']) {
    const { status, text } = await ada('GET', `/api/v1/${path}`)
    assert.equal(status, 200)
    assert.doesNotMatch(text, /hidden|theirs|__consumer/, path)
  }
  for (const path of ['history', 'chain', 'timeline'])
    assert.equal((await ada('GET', `/api/v1/${path}?topic=hidden`)).status, 404)
  for (const path of ['nodes', 'store-cost']) assert.equal((await ada('GET', `/api/v1/cluster/${path}`)).status, 403)
  for (const method of ['PUT', 'DELETE'])
    assert.equal((await ada(method, '/api/v1/cluster/nodes/2/drain', {})).status, 403)
})

test('all nodes report the same segments and events, and the state of an unreachable node as unknown', async () => {
  await using cluster = await startCluster({ http: true })
  await cluster.createTopic('orders', { partitions: 3, configs: { 'tidelog.segment.records': 5 } })
  for (let i = 0; i < 3; i++) await fill(cluster.broker(1), 'orders', [3, 3, 3])
  const api = apiOf(cluster.broker(1))
  for (const path of ['chain', 'timeline']) {
    await eventually(waitMs, `the same ${path}`, async () => {
      const texts = await Promise.all(
        [1, 2, 3].map(async id => (await apiOf(cluster.broker(id))('GET', `/api/v1/${path}`)).text),
      )
      return new Set(texts).size === 1
    })
  }
  const page = (await api<Chain>('GET', '/api/v1/chain?limit=1&segments=1&after=orders/0')).body
  assert.deepEqual([page.skipped, page.previous, page.next, page.partitions[0]?.end], [1, '', 'orders/1', 9])
  assert.deepEqual([page.partitions[0]?.segments.length, page.partitions[0]?.older.segments], [1, 1])

  const badQueries = [
    'chain?limit=0',
    'chain?segments=1e9',
    'chain?after=x',
    'chain?topic=a&topic=b',
    'history?topik=a',
  ]
  for (const query of badQueries) assert.equal((await api('GET', `/api/v1/${query}`)).status, 400, query)
  const drain = async (id: string, method = 'PUT') =>
    (await api(method, `/api/v1/cluster/nodes/${id}/drain`, {})).status
  assert.deepEqual(
    [await drain('x'), await drain('9'), await drain('2'), await drain('2', 'DELETE')],
    [400, 404, 409, 200],
  )
  assert.equal((await api<StoreCost>('GET', '/api/v1/cluster/store-cost')).body.cost, null)

  cluster.partition([3])
  const { nodes } = (await api<Nodes>('GET', '/api/v1/cluster/nodes')).body
  assert.deepEqual(
    nodes.map(({ facts }) => facts === null),
    [false, false, true],
  )
  const cutOff = apiOf(cluster.broker(3))
  assert.notEqual((await cutOff<Health>('GET', '/api/v1/health')).body.status, 'healthy')
  assert.equal((await cutOff<History>('GET', '/api/v1/history')).body.current, null)
  assert.ok((await cutOff<Chain>('GET', '/api/v1/chain')).body.partitions.some(({ end }) => end === null))
  assert.equal((await cutOff('PUT', '/api/v1/cluster/nodes/2/drain', {})).status, 503)
})

test('the reported cost of the object store is the sum of its request costs at the configured prices', async () => {
  const configs = { 'tidelog.store.prices': '1000,0,0' }
  await using cluster = await startCluster({ http: true, stateless: true, configs })
  await cluster.createTopic('orders')
  await fill(cluster.broker(1), 'orders', [3])
  const { cost } = (await apiOf(cluster.broker(2))<StoreCost>('GET', '/api/v1/cluster/store-cost')).body
  assert.ok(cost !== null && cost.put.count > 0)
  assert.deepEqual([cost.put.dollars, cost.get.dollars, cost.uncountedNodes], [cost.put.count, 0, []])
  assert.equal(cost.dollars, cost.put.dollars + cost.list.dollars)
})
