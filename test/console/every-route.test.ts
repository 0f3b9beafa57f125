/** Sends every request of the OpenAPI description, as each kind of client, and holds each response against the description. */

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { topicIdText } from '../../src/base/ids.ts'
import type { ClusterBroker } from '../../src/embed/cluster/cluster.ts'
import { startBroker } from '../../src/index.ts'
import { eventsOfRoutes, spyOnTrail } from '../../src/services/audit/testing/coverage.ts'
import { serveRegistry } from '../../src/services/registry/operations.ts'
import { startCluster } from '../../src/testing.ts'
import { type Api, apiAt, basic, describedOperations } from '../support/openapi.ts'
import { addTenant, commit, fill, join, portOf, queueWithDead } from './groups.ts'

interface Names {
  readonly topic: string
  readonly group: string
  readonly queue: string
  readonly topicId?: string
  readonly receipt?: string
  readonly user?: string
}

interface Request {
  /** As in `GET /api/v1/topics/{name}`. */
  readonly key: string
  readonly method: string
  readonly url: string
  readonly body?: object | undefined
}

const aclOf = (principal: string, topic: string) => ({
  principal,
  operation: 'read',
  resourceType: 'topic',
  resourceName: `${topic}-other`,
})

/** Of every route that is not a GET, in an order in which all succeed. */
const bodiesFor = ({ topic, queue, topicId = 'AAAAAAAAAAAAAAAAAAAAAQ', receipt = 'none', user = 'eve' }: Names) => ({
  'POST /api/v1/session': {},
  'POST /api/v1/topics': { name: `${topic}-new` },
  'POST /api/v1/topics/{name}/records': { records: [{ key: 'k', value: { base64: '/w==' }, headers: { a: 'b' } }] },
  'POST /api/v1/topics/{name}/records/check': { records: [{ value: 'v' }] },
  'POST /api/v1/topics/{name}/partitions': { count: 5 },
  'PATCH /api/v1/topics/{name}/configs': { changes: [{ name: 'retention.ms', from: null, to: '86400000' }] },
  'POST /api/v1/groups/{name}/reset': { moves: [{ topic, topicId, partition: 0, from: 1, to: 2 }] },
  'POST /api/v1/topics/{name}/trim': { partitions: [{ partition: 0, before: 1 }] },
  'POST /api/v1/groups/{name}/setup': { topic: queue, attempts: 7, keepResultsMs: 60_000, keepHistory: true },
  'POST /api/v1/groups/{name}/info': { topic: queue },
  'POST /api/v1/groups/{name}/take': { topic: queue, waitMs: 10_000 },
  'POST /api/v1/groups/{name}/acknowledge': { topic: queue, acknowledgements: [{ receipt, type: 'accept' }] },
  'POST /api/v1/groups/{name}/retry': {},
  'POST /api/v1/groups/{name}/discard': {},
  'POST /api/v1/groups/{name}/history': { topic: queue },
  'POST /api/v1/groups/{name}/job': { topic: queue, id: 'a' },
  'POST /api/v1/groups/{name}/promote': { topic: queue, id: 'a' },
  'POST /api/v1/groups/{name}/cancel': { topic: queue, partition: 0, offset: 3 },
  'POST /api/v1/groups/{name}/jobs': { topic: queue, state: 'ready' },
  'POST /api/v1/groups/{name}/clear': { topic: queue },
  'POST /api/v1/groups/{name}/pause': {},
  'POST /api/v1/groups/{name}/resume': {},
  'POST /api/v1/topics/{name}/schedule': { name: 'leap', cron: '0 0 29 2 *', job: { value: 'v' } },
  'POST /api/v1/topics/{name}/schedules': {},
  'POST /api/v1/topics/{name}/unschedule': { name: 'leap' },
  'POST /api/v1/users': { name: user, password: 'one' },
  'PUT /api/v1/users/{name}/password': { password: 'two' },
  'POST /api/v1/acls/preview': { create: [aclOf(user, topic)] },
  'POST /api/v1/acls': { acls: [aclOf(user, topic)] },
  'POST /api/v1/acls/delete': { acls: [aclOf(user, topic)] },
  'PUT /api/v1/cluster/nodes/{id}/drain': {},
  'DELETE /api/v1/cluster/nodes/{id}/drain': {},
  'DELETE /api/v1/users/{name}/sessions': undefined,
  'DELETE /api/v1/users/{name}': undefined,
  'DELETE /api/v1/groups/{name}': {},
  'DELETE /api/v1/topics/{name}': {},
  'DELETE /api/v1/session': undefined,
})

const requiredQueries = ({ user = 'eve', topic, queue }: Names): Readonly<Record<string, Record<string, string>>> => ({
  'GET /api/v1/topics/{name}/trim': { to: 'latest' },
  'GET /api/v1/topics/{name}/retention': { ms: '1', bytes: '1' },
  'GET /api/v1/groups/{name}/reset': { to: 'earliest' },
  'GET /api/v1/groups/{name}/jobs': { topic: queue, state: 'locked' },
  'GET /api/v1/groups/{name}/history': { topic: queue },
  'GET /api/v1/groups/{name}/job': { topic: queue, id: 'one' },
  'GET /api/v1/acls/decision': aclOf(user, topic),
})

function requestsFor(names: Names): Request[] {
  const bodies: Readonly<Record<string, object | undefined>> = bodiesFor(names)
  const [reads, others] = [true, false].map(isRead =>
    [...describedOperations.keys()].filter(key => key.startsWith('GET ') === isRead),
  ) as [string[], string[]]
  assert.deepEqual(others.sort(), Object.keys(bodies).sort(), 'each route that is not a GET needs a body in this file')
  return [...reads, ...Object.keys(bodies)].flatMap(key => {
    const [method = '', template = ''] = key.split(' ')
    const isOfQueue =
      /\/(setup|info|take|acknowledge|retry|discard|history|dead|jobs?|promote|clear|cancel|pause|resume)$/.test(
        template,
      )
    const isOfAnyGroup = method === 'GET' && template.endsWith('/groups/{name}')
    const groups = isOfAnyGroup ? [names.group, names.queue] : [isOfQueue ? names.queue : names.group]
    const query = requiredQueries(names)[key] ?? {}
    // A job is found only in a topic on which the group has a queue.
    const takesTopic =
      !/\/(job|history)$/.test(key) && describedOperations.get(key)?.parameters?.some(({ name }) => name === 'topic')
    return groups.flatMap(group => {
      const path = template
        .replace('topics/{name}', `topics/${names.topic}`)
        .replace('groups/{name}', `groups/${group}`)
        .replace('subjects/{name}', `subjects/${names.topic}-value`)
        .replace('users/{name}', `users/${encodeURIComponent(names.user ?? 'eve')}`)
        .replace('{id}', '2')
        .replace(/\{(partition|offset)\}/g, '0')
      return [query, ...(takesTopic ? [{ ...query, topic: names.topic }] : [])].map(one => {
        const url = `${path}?${new URLSearchParams(one)}`.replace(/\?$/, '')
        return { key, method, url, body: bodies[key] }
      })
    })
  })
}

/** Records, a consumer group and a queue with a dead job. Every name and value begins with `word`. */
async function populate(broker: ClusterBroker, word: string, deadLetters?: string): Promise<Names> {
  const names = { topic: `${word}-topic`, group: `${word}-group`, queue: `${word}-queue` }
  await broker.createTopic(names.topic, { partitions: 2 })
  await broker.produce(names.topic, [{ key: `${word}-key`, value: `${word}-value` }], { partition: 0 })
  await broker.withGateway(one => serveRegistry(one, 'add', { subject: `${names.topic}-value` }, { schema: '"int"' }))
  await fill(broker, names.topic, [3, 2])
  await commit(broker, names.group, names.topic, [1, 1])
  await queueWithDead(broker, names.queue, [`${word}-value`], deadLetters)
  return { ...names, topicId: topicIdText(broker.engine.topicByName(names.topic)!.id) }
}

const send = (api: Api, { method, url, body }: Request) => api(method, url, body)

/** The keys of the routes, by the code that each refuses with. */
async function outcomes(api: Api, requests: readonly Request[]): Promise<Record<string, string[]>> {
  const found: Record<string, string[]> = {}
  for (const request of requests) {
    const { status, body } = await send(api, request)
    const code = status < 400 ? 'OK' : String(body['code'])
    found[code] = [...new Set([...(found[code] ?? []), request.key])].sort()
  }
  return found
}

const keysOf = (requests: readonly Request[]) => [...new Set(requests.map(({ key }) => key))].sort()
const isWrite = ({ method }: Request) => method !== 'GET'
const isChange = (request: Request) => isWrite(request) && !/\/(session|preview)$/.test(request.key)
const users = { admin: 'admin-secret', ada: 'ada-secret' }

describe('every HTTP route', () => {
  it('succeeds for a super user, and responds as the OpenAPI description says', async () => {
    await using cluster = await startCluster({
      brokers: 2,
      http: true,
      users,
      configs: { 'default.replication.factor': 1, 'offsets.topic.replication.factor': 1 },
    })
    const broker = cluster.broker(1)
    let names = await populate(broker, 'some')
    let api = apiAt(portOf(broker.http), basic('admin', users.admin))
    for (const index of requestsFor(names).keys()) {
      const request = requestsFor(names)[index] as Request
      const { status, text, body } = await send(api, request)
      // A node that has just begun may still wait for its vote.
      assert.ok(status < 300 || request.url === '/readyz/replicas', `${request.key}: ${text}`)
      if (request.key === 'POST /api/v1/session')
        api = apiAt(portOf(broker.http), { authorization: `Session ${body['session']}` })
      if (request.key.endsWith('/take')) names = { ...names, ...(body['records'] as [{ receipt: string }])[0] }
    }
  })

  it('adds its event to the audit trail with the user and the address, or is exempt', async t => {
    const configs = {
      'default.replication.factor': 1,
      'offsets.topic.replication.factor': 1,
      'tidelog.audit.topic.enable': true,
    }
    await using cluster = await startCluster({ brokers: 2, http: true, users, configs })
    const broker = cluster.broker(1)
    let names = await populate(broker, 'some')
    await broker.withGateway(gateway =>
      gateway.addRecords(names.queue, [{ key: null, value: Buffer.from('v'), headers: [], id: 'a', delayMs: 60_000 }]),
    )
    let api = apiAt(portOf(broker.http), basic('admin', users.admin))
    const recorded = spyOnTrail(t)
    const unseen = new Set(Object.keys(eventsOfRoutes).filter(key => typeof eventsOfRoutes[key] !== 'string'))
    const isTested = (key: string) => !key.startsWith('GET ') || key in eventsOfRoutes
    for (const index of requestsFor(names).keys()) {
      const request = requestsFor(names)[index] as Request
      const { key } = request
      assert.ok(!isTested(key) || key in eventsOfRoutes, `${key} has neither an event nor an exemption`)
      const { body } = await send(api, request)
      if (key === 'POST /api/v1/session')
        api = apiAt(portOf(broker.http), { authorization: `Session ${body['session']}` })
      if (key.endsWith('/take')) names = { ...names, ...(body['records'] as [{ receipt: string }])[0] }
      const own = recorded().filter(
        one => one.listener !== 'internal' && (one.event !== 'logged in' || key === 'POST /api/v1/session'),
      )
      const declared = eventsOfRoutes[key] ?? 'it changes nothing'
      for (const { event, principal, address } of own) {
        assert.ok(typeof declared !== 'string' && declared.includes(event), `${key}: ${event}`)
        assert.deepEqual([principal, address], ['User:admin', '127.0.0.1'], key)
        unseen.delete(key)
      }
    }
    // The retry leaves no dead job to discard. `services/audit/coverage.test.ts` discards one.
    assert.deepEqual([...unseen], ['POST /api/v1/groups/{name}/discard'])
  })

  it('requires authentication if the broker has users, except the routes that reveal no data', async () => {
    await using broker = await startBroker({ http: true, users })
    const open = [
      '/',
      '/api/v1/openapi.json',
      '/api/v1/session',
      '/api/v1/session/sso',
      '/livez',
      '/readyz',
      '/readyz/replicas',
    ]
    const { OK, ...refused } = await outcomes(apiAt(portOf(broker.http)), requestsFor(await populate(broker, 'some')))
    assert.deepEqual([OK, Object.keys(refused)], [open.map(path => `GET ${path}`), ['LOGIN_REQUIRED']])
  })

  it('shows a user who may see one topic nothing of the others, not even that they exist', async () => {
    await using broker = await startBroker({ http: true })
    await using _member = await join(broker, 'joined', { 'own-topic': [0], 'secret-topic': [0] })
    for (const [name, password] of Object.entries(users)) await broker.addUser(name, password)
    const ada = apiAt(portOf(broker.http), basic('ada', users.ada))
    const own = await populate(broker, 'own')
    await broker.addRule({ user: 'ada', operations: ['read', 'describe-configs'], topic: own.topic })
    await broker.addRule({ user: 'ada', operations: 'read', group: 'own-', isPrefix: true })
    await broker.addRule({ user: 'ada', operations: 'read', group: 'mixed' })
    await commit(broker, 'mixed', own.topic, [1, 1])
    const secret = { topic: 'secret-topic', group: 'secret-group', queue: 'secret-queue' }
    const ofOwn = requestsFor(own).filter(request => !isWrite(request) && !/openapi|history|session/.test(request.url))
    const ofSecret = requestsFor(secret).filter(({ key }) => !key.endsWith('/session'))
    const mixed = { ...own, group: 'mixed' }
    const ofMixed = requestsFor(mixed).filter(request => !isWrite(request) && request.url.includes('mixed'))
    const asked = [...ofOwn, ...ofMixed, ...ofSecret.filter(({ url }) => !/openapi|history$/.test(url))]
    const responses = async () => {
      const all: Record<string, string> = {}
      for (const request of asked) {
        const { status, text } = await send(ada, request)
        all[`${request.method} ${request.url}`] =
          `${status} ${text.replace(/"\w*(Ms|Seconds|PerSecond)":[\d.e-]+/g, '')}`
      }
      return all
    }

    const before = await responses()
    await populate(broker, 'secret')
    await commit(broker, 'mixed', secret.topic, [1, 1])
    await commit(broker, secret.group, own.topic, [1, 1])
    assert.deepEqual(await responses(), before)
    assert.match(before['GET /api/v1/topics/own-topic/records'] ?? '', /^200 .*own-value/)

    await broker.addRule({ user: 'ada', operations: 'read', group: 'joined' })
    const nearly = { topic: 'secre-topic', group: 'secre-group', queue: 'secre-queue' }
    const assertNothingShown = async (requests: readonly Request[]) => {
      for (const request of requests.filter(({ key }) => !/openapi|session/.test(key))) {
        assert.doesNotMatch((await send(ada, request)).text, /secret|dlq\.jobs/, `${request.method} ${request.url}`)
      }
    }
    await assertNothingShown([own, mixed, { ...own, group: 'joined' }, nearly].flatMap(requestsFor))
    // Describe on the cluster adds the nodes, and no topic. Only the metrics are the same for all who may read them.
    await broker.addRule({ user: 'ada', operations: 'describe', cluster: true })
    await assertNothingShown(requestsFor(own).filter(request => !isWrite(request) && request.url !== '/metrics'))
  })

  it("confines a tenant's super user to that tenant's own resources", async () => {
    await using broker = await startBroker({ http: true, users })
    const tenant = async (name: string) => {
      await addTenant(broker, name)
      const names = { ...(await populate(broker, `${name}.a`, `dlq.${name}.a`)), user: `${name}/eve` }
      await broker.addRule({ user: names.user, operations: 'read', topic: names.topic })
      return names
    }
    let own: Names = await tenant('acme')
    const other = await tenant('globex')
    await broker.addUser(other.user, 'secret')
    await commit(broker, own.group, other.topic, [1, 1])
    await commit(broker, other.group, own.topic, [1, 1])
    await broker.addRule({ user: '*', operations: 'all', topic: '*', group: '*', cluster: true })
    const acme = apiAt(portOf(broker.http), basic('acme/admin', 'secret'))
    const globex = apiAt(portOf(broker.http), basic('globex/admin', 'secret'))
    const seenByGlobex = async () => {
      const all = []
      for (const request of requestsFor(other).filter(
        one => !isWrite(one) && /\/(topics|groups|users|acls)/.test(one.url),
      ))
        all.push((await send(globex, request)).text.replace(/"\w*(Ms|Seconds|PerSecond)":([\d.e-]+|null)/g, ''))
      return all
    }
    const before = await seenByGlobex()
    assert.match(before.join(), /globex\.a-value/)

    const mixed = [other, { ...own, topic: other.topic }, { ...other, topic: own.topic }]
    for (const request of mixed.flatMap(requestsFor)) {
      const asked = decodeURIComponent(request.url) + JSON.stringify(request.body ?? '')
      // A preview of ACLs only says what the client would lose.
      if (!asked.includes('globex') || request.key.endsWith('/preview')) continue
      const { status, text, body } = await send(acme, request)
      const what = `${request.method} ${asked}: ${text}`
      for (const [name] of text.matchAll(/globex[\w./-]*\w|globex/g)) assert.ok(asked.includes(name), what)
      const isEmpty = body['total'] === 0 || body['deleted'] === 0 || body['reason'] === 'tenant'
      assert.ok(status === 403 || status === 404 || isEmpty, what)
    }
    const refused = []
    for (const index of requestsFor(own).keys()) {
      const request = requestsFor(own)[index] as Request
      const { status, text, body } = await send(acme, request)
      assert.doesNotMatch(text, /globex/, request.key)
      if (status >= 300) refused.push(`${status} ${request.key}`)
      if (request.url === '/metrics') assert.match(text, /kafka_consumergroup_lag\{consumergroup="acme.a-group"/)
      if (request.key.endsWith('/take')) own = { ...own, ...(body['records'] as [{ receipt: string }])[0] }
    }
    const isOfCluster = ({ key }: Request) => /\/v1\/(node|cluster)/.test(key)
    const expected = requestsFor(own)
      .filter(isOfCluster)
      .map(({ key }) => `403 ${key}`)
    assert.deepEqual(refused, [...expected, '400 DELETE /api/v1/session'])
    assert.deepEqual(await seenByGlobex(), before)
  })

  it('shows the configs of a topic only to a user with DescribeConfigs', async () => {
    await using broker = await startBroker({ http: true })
    const names = await populate(broker, 'some')
    const change = { changes: [{ name: 'retention.ms', from: null, to: '987654321' }] }
    await apiAt(portOf(broker.http))('PATCH', `/api/v1/topics/${names.topic}/configs`, change)
    await apiAt(portOf(broker.http))('POST', '/api/v1/groups/late/setup', { topic: names.topic })
    for (const [name, password] of Object.entries(users)) await broker.addUser(name, password)
    await broker.addRule({ user: 'ada', operations: ['read', 'write'], topic: names.topic })
    await broker.addRule({ user: 'ada', operations: 'read', group: 'some-', isPrefix: true })
    await broker.addRule({ user: 'ada', operations: 'describe', cluster: true })
    const ada = apiAt(portOf(broker.http), basic('ada', users.ada))
    const showing = async () => {
      const found = []
      for (const request of requestsFor(names).filter(({ key }) => !key.endsWith('/take')))
        if ((await send(ada, request)).text.includes('987654321')) found.push(request.key)
      return found.sort()
    }
    assert.deepEqual(await showing(), [])
    const late = await ada('POST', `/api/v1/topics/${names.topic}/records`, { records: [{ value: 'v', delayMs: 1e9 }] })
    assert.match(late.text, /retention\.ms/)
    assert.doesNotMatch(late.text, /987654321/)
    await broker.addRule({ user: 'ada', operations: 'describe-configs', topic: names.topic })
    assert.deepEqual(await showing(), ['GET /api/v1/topics/{name}', 'GET /api/v1/topics/{name}/configs'])
  })

  it('refuses foreign Host and Origin headers, and record reads and writes by anonymous remote clients', async () => {
    await using broker = await startBroker({ http: true })
    const requests = requestsFor(await populate(broker, 'some'))
    const as = (headers: Record<string, string>) => apiAt(portOf(broker.http), headers)
    const withRecords = []
    for (const request of requests.filter(one => !isWrite(one)))
      if (/some-(key|value)/.test((await send(as({}), request)).text)) withRecords.push(request)
    assert.ok(withRecords.length >= 6)

    assert.deepEqual(await outcomes(as({ host: 'rebound.example' }), requests), { FOREIGN_HOST: keysOf(requests) })
    const foreign = await outcomes(as({ origin: 'http://203.0.113.7' }), requests)
    assert.deepEqual(foreign, { FOREIGN_ORIGIN: keysOf(requests) })
    const guarded = [...withRecords, ...requests.filter(isWrite)]
    for (const page of [{ origin: 'http://127.0.0.1:1' }, { origin: 'null' }, { 'sec-fetch-site': 'same-site' }])
      assert.deepEqual(await outcomes(as(page), guarded), { FOREIGN_ORIGIN: keysOf(guarded) })
    const changes = requests.filter(isChange)
    assert.deepEqual(await outcomes(as({ 'x-forwarded-for': '192.0.2.7' }), [...withRecords, ...changes]), {
      RECORDS_DISABLED: keysOf(withRecords),
      WRITES_DISABLED: keysOf(changes),
    })
  })

  it('refuses changes if the console is read-only', async () => {
    await using broker = await startBroker({ http: true, users, console: 'read-only' })
    const requests = requestsFor(await populate(broker, 'some'))
    const admin = basic('admin', users.admin)
    const page = await outcomes(apiAt(portOf(broker.http), { ...admin, 'x-tidelog-console': '1' }), requests)
    assert.deepEqual(page['WRITES_DISABLED'], keysOf(requests.filter(isChange)))
    const added = requests.filter(request => isChange(request) && !isOfQueues(request))
    assert.deepEqual(await outcomes(apiAt(portOf(broker.http), admin), added), { WRITES_DISABLED: keysOf(added) })
  })

  it('is disabled by `console: "off"` if only the console needs it', async () => {
    await using broker = await startBroker({ http: true, console: 'off' })
    const requests = requestsFor(await populate(broker, 'some'))
    const found = await outcomes(apiAt(portOf(broker.http)), requests)
    const gone = [...(found['UNKNOWN_PATH'] ?? []), ...(found['METHOD_NOT_ALLOWED'] ?? [])].sort()
    const isBasic = ({ key }: Request) => ['Node', 'Listings', 'Queues'].includes(tagOf(key))
    assert.deepEqual(gone, keysOf(requests.filter(request => !isBasic(request))))
  })
})

const tagOf = (key: string) => describedOperations.get(key)?.tags[0] ?? ''
const isOfQueues = ({ key }: Request) => tagOf(key) === 'Queues'
