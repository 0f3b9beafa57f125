import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Offset, TopicId } from '../../base/ids.ts'
import { ropeOf, sliceRope } from '../../base/rope.ts'
import fc from '../../base/testing/fast-check.ts'
import { setGroupConfigs } from '../../engine/api/group-configs.ts'
import type { Done } from '../../engine/api/refusals.ts'
import type { Storage } from '../../engine/api/storage.ts'
import { sleep } from '../../io/clock.ts'
import { recoverClusterApi } from '../../restore/requests.ts'
import { aclsOf } from '../../security/acl-spec.ts'
import { listLimits, type TenantLimits } from '../../security/tenants.ts'
import { problemOf } from '../../server/http/writes/refusals.ts'
import { copyBatchesApi, linkTopicsApi } from '../../services/links/messages.ts'
import { queuesOf } from '../../services/queues/service.ts'
import { registryApi } from '../../services/registry/messages.ts'
import { changeTenantApi, describeTenantsApi } from '../../services/tenants/messages.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import { UnsupportedRequest } from '../../wire/protocol-error.ts'
import { draftsOf } from '../../wire/testing/arbitraries.ts'
import { backupHandlers } from '../internal/backups.ts'
import { giveUpApi, replicateTopicApi, sweepStoreApi } from '../internal/messages.ts'
import { type Case, requestsAbout } from '../testing/tenant-requests.ts'
import { batchOf, errorIn, type TestClient, testBroker, testConnection } from '../testing/test-broker.ts'
import { timedCluster } from '../testing/timed-cluster.ts'
import { accessRules } from './api-permissions.ts'

const as = (user: string) => ({ principal: `User:${user}`, signal: new AbortController().signal })
const keys = { mechanism: 1, salt: Buffer.from('s'), iterations: 4096, storedKey: Buffer.alloc(32) }
const mebibyte = 1 << 20

function ok<T>(done: Done<T>): T {
  assert.equal(done.error, 'NONE', JSON.stringify(done))
  return done as T
}

async function addUsers({ security }: Pick<Storage, 'security'>, ...users: string[]) {
  for (const user of users) {
    const credentials = [{ user, ...keys, serverKey: keys.storedKey }]
    assert.equal(
      (await security.change({ do: 'changeUsers', removals: [], credentials, isFirst: false })).error,
      'NONE',
    )
  }
}

async function changeTenant(
  { ask }: TestClient,
  action: string,
  name: string,
  limits: TenantLimits = {},
  adopts = false,
) {
  const response = await ask(changeTenantApi, 0, { name, action, limits: listLimits(limits), adopts }, as('root'))
  return response.errorMessage ?? errorIn(response)
}

async function create({ ask }: TestClient, name: string, numPartitions: number, validateOnly = false) {
  const topics = [{ name, numPartitions, replicationFactor: -1, assignments: [], configs: [] }]
  return errorIn((await ask(apis.createTopics, 7, { topics, validateOnly }, as('acme/admin'))).topics[0])
}

async function link({ ask }: Pick<TestClient, 'ask'>, name: string, partitions: number, user = 'acme/admin') {
  const topics = [{ name, sourceTopicId: 'a'.repeat(32) as TopicId, partitions, configs: [] }]
  const request = { sourceClusterId: 'source', creates: true, replicationFactor: -1, ownConfigs: [], topics }
  return (await ask(linkTopicsApi, 0, request, as(user))).topics[0]!
}

/** The tenants `acme` and `globex`, each with the users `admin` and `bob`. */
async function world(limits: TenantLimits = {}, set: Record<string, string> = {}) {
  const node = await testBroker({
    'offsets.topic.num.partitions': '1',
    'transaction.state.log.num.partitions': '1',
    ...set,
  })
  await addUsers(node.storage, 'root')
  for (const name of ['acme', 'globex']) {
    assert.equal(await changeTenant(node, 'add', name, limits), 'NONE')
    await addUsers(node.storage, `${name}/admin`, `${name}/bob`)
  }
  const allow = (spec: Parameters<typeof aclsOf>[0]) =>
    node.storage.security.change({ do: 'changeAcls', removals: [], additions: aclsOf(spec) })
  /** Lets time pass while the work waits. */
  const until = async <T>(work: Promise<T>): Promise<T> => {
    let isOver = false
    const over = work.finally(() => {
      isOver = true
    })
    over.catch(() => {})
    for (await node.clock.run(0); !isOver; ) await node.clock.run(10)
    return over
  }
  return { ...node, allow, until }
}

/** Shows the bytes of records and assignments as text. */
const textOf = (value: unknown) =>
  JSON.stringify(value, (_, one) => {
    if (one?.type === 'Buffer') return Buffer.from(one.data).toString('latin1')
    return typeof one === 'bigint' ? String(one) : one
  })
const errorsIn = (text: string) =>
  [...text.matchAll(/rrorCode":(-?\d+)/g)].map(([, code]) => kafkaErrorName(Number(code)))
const isDenied = (text: string) => errorsIn(text).some(error => error.endsWith('AUTHORIZATION_FAILED'))

/** A tenant is refused these whatever they ask, so their requests are generated. */
const ofCluster: readonly Api[] = [
  ...[apis.describeLogDirs, apis.electLeaders, apis.listPartitionReassignments, apis.alterPartitionReassignments],
  ...[apis.describeQuorum, apis.listConfigResources, apis.describeClientQuotas, apis.alterClientQuotas],
  ...[apis.updateFeatures, apis.unregisterBroker, apis.writeTxnMarkers],
  ...[giveUpApi, replicateTopicApi, sweepStoreApi, recoverClusterApi],
  ...backupHandlers.map(({ api }) => api),
]
/** The broker refuses these to every client. */
const ofNoClient: readonly Api[] = [
  ...[apis.saslHandshake, apis.saslAuthenticate, apis.createDelegationToken, apis.renewDelegationToken],
  ...[apis.expireDelegationToken, apis.describeDelegationToken],
]

test('the tenant isolation test covers every API that a client can reach', async () => {
  const { broker } = await testBroker()
  const cases = [...requestsAbout('a', '' as TopicId, 'a').map(({ api }) => api), ...ofCluster, ...ofNoClient]
  const missing = []
  for (const [name, key] of [
    ...Object.values(apis).map(api => [api.name, api.key] as const),
    ...broker.internalHandlers.map(({ api }) => [api.name, api.key] as const),
  ]) {
    const frame = Buffer.from([key >> 8, key & 0xff, 0x7f, 0, 0, 0, 0, 0, 0, 0])
    const isUnknown = (error: Error) => error instanceof UnsupportedRequest && error.message.includes('there is no API')
    const isServed = await broker.handle(ropeOf(frame), testConnection).then(
      () => true,
      error => !isUnknown(error),
    )
    if (isServed !== cases.some(api => api.key === key)) missing.push(name)
  }
  assert.deepEqual(missing, [], 'add a request to `requestsAbout`, or the API to `ofCluster`')
})

test('no API shows or changes anything of another tenant, whatever the ACLs allow', async () => {
  const { ask, storage, broker, allow, until, faults } = await world()
  const operations = [2]
  await allow({ user: '*', operations, topic: '*', group: '*', transactionalId: '*', cluster: true })
  const send = async ({ api, version, body }: Case, user: string) =>
    textOf(await until(ask(api, version, body, as(user))))
  const root = broker.gateway('User:root')
  for (const tenant of ['acme', 'globex']) {
    const own = broker.gateway(`User:${tenant}/admin`)
    for (const topic of [`${tenant}.topic`, `${tenant}.hidden`]) {
      ok(await until(queuesOf(own).setup(`${tenant}.queue`, { topic, deadLetters: `dlq.${tenant}.letters` })))
      ok(await until(own.produce(topic, 0, [{ value: Buffer.from(`${tenant}-value`) }])))
      ok(await until(own.schedules.set(topic, 'tick', { cron: '0 0 29 2 *' }, { value: Buffer.from(tenant) })))
      // The operator has given each tenant's group an offset in the other's topic too.
      for (const group of ['acme.group', 'globex.group']) ok(await until(root.commit(group, topic, 0, 0 as Offset)))
      await allow({ user: 'acme/bob', operations, topic })
      await allow({ user: 'globex/bob', operations, topic })
    }
    await until(link({ ask }, `${tenant}.linked`, 1, `${tenant}/admin`))
    const transactionalId = `${tenant}.transaction`
    await until(ask(apis.initProducerId, 4, { transactionalId, transactionTimeoutMs: 60_000 }, as(`${tenant}/admin`)))
  }
  const about = (ofTopic: string, ofRest: string) =>
    requestsAbout(ofTopic, storage.topicByName(`${ofTopic}.topic`)!.id, ofRest)
  const reads = about('globex', 'globex').filter(({ api }) => /^(Describe|List|Count|OffsetFetch)/.test(api.name))
  const seenByGlobex = async () => {
    const all = []
    for (const read of reads)
      all.push((await send(read, 'globex/admin')).replace(/"(oldestAgeMs|connections)":\d+/g, ''))
    return all
  }
  const before = await seenByGlobex()
  assert.match(before.join(), /globex\.hidden/)

  const foreignId = storage.topicByName('globex.topic')!.id
  const foreign = [about('globex', 'globex'), about('acme', 'globex'), about('globex', 'acme')].flat()
  for (const user of ['acme/admin', 'acme/bob']) {
    for (const one of foreign) {
      const sent = encodeRequest(one.api, one.version, { correlationId: 0, clientId: null }, one.body)
      const request = Buffer.concat(sent.chunks)
      if (!request.includes('globex') && !request.includes(foreignId, 0, 'hex')) continue
      const response = await send(one, user)
      assert.ok(isDenied(response), `${user} ${one.api.name}: ${response}`)
      for (const [name] of response.matchAll(/globex[\w./-]*\w|globex/g))
        assert.ok(request.includes(name), `${user} ${one.api.name}: ${response}`)
    }
    for (const api of [...ofCluster, ...ofNoClient]) {
      const version = api.versions[1]
      const responses = []
      for (const body of fc.sample(draftsOf(api.request, version), { numRuns: 8, seed: 1 }))
        responses.push(await send({ api, version, body }, user))
      assert.doesNotMatch(responses.join(), /globex/, api.name)
      assert.doesNotMatch(responses.join(), /needs [^"]* on the cluster/, 'a tenant cannot follow this advice')
      assert.ok(!responses.some(one => errorsIn(one).includes('NONE')), `${api.name}: ${responses}`)
      assert.ok(ofNoClient.includes(api) || responses.some(isDenied), `${api.name}: ${responses}`)
    }
  }
  const denied = new Set<string>()
  for (const one of about('acme', 'acme')) {
    const response = await send(one, 'acme/admin')
    assert.doesNotMatch(response, new RegExp(`globex|${foreignId}|__consumer_offsets|root`), one.api.name)
    if (isDenied(response)) denied.add(one.api.name)
  }
  assert.deepEqual([...denied], ['ListNodes', 'ChangeNode', 'ChangeTenant'])
  assert.equal(storage.topicByName('acme.topic'), undefined)
  assert.deepEqual(await seenByGlobex(), before)
  assert.deepEqual(faults, [])
  await until(broker.close())
})

test("a tenant's users can access only names that begin with the tenant's name and a dot", async () => {
  const { broker, storage, ask, allow } = await world({}, { 'allow.everyone.if.no.acl.found': 'false' })
  const may = (user: string, rule = accessRules.produce, ...names: string[]) =>
    names.filter(name => broker.gateway(`User:${user}`).refusal(rule, name) === null)
  const names = [
    'acme.a',
    'dlq.acme.a',
    'acme',
    'acme-2.a',
    'acme_a',
    'dlq.acme',
    'dlq.acme-2.a',
    'dlq.dlq.acme.a',
    '*',
  ]
  assert.deepEqual(may('acme/admin', accessRules.produce, ...names), ['acme.a', 'dlq.acme.a'])
  assert.deepEqual(may('acme/admin', accessRules.joinGroup, ...names), ['acme.a'])
  assert.deepEqual(may('acme/bob', accessRules.produce, ...names), [])
  await allow({ user: 'acme/bob', operations: [3], topic: 'acme.', isPrefix: true })
  assert.deepEqual(may('acme/bob', accessRules.fetch, ...names), ['acme.a'])
  assert.deepEqual(may('acme/bob', accessRules.joinGroup, ...names), [], 'an ACL for topics gives no group')
  const idempotent = await ask(
    apis.initProducerId,
    4,
    { transactionalId: null, transactionTimeoutMs: 0 },
    as('acme/bob'),
  )
  assert.equal(errorIn(idempotent), 'NONE', 'without an ACL on the cluster')
  assert.notEqual(
    broker.gateway('User:CN=x', '', { alias: 'User:acme/admin' }).refusal(accessRules.produce, 'globex.a'),
    null,
  )

  const mayCreateAny = async (user: string) =>
    ok(
      await broker.gateway(`User:${user}`).withContext('test', async ({ deps, principal }) => ({
        error: 'NONE' as const,
        may: deps.access.checkAny?.(principal, accessRules.createTopics),
      })),
    ).may
  await allow({ user: 'acme/bob', operations: [5], topic: 'globex.a' })
  assert.deepEqual([await mayCreateAny('acme/admin'), await mayCreateAny('acme/bob')], [true, false])

  await addUsers(storage, 'kafka/host.example')
  await allow({ user: 'kafka/host.example', operations: [4], topic: 'orders' })
  assert.deepEqual(may('kafka/host.example', accessRules.produce, 'orders', 'kafka.a'), ['orders'])
})

test("a tenant's super user can create ACLs only for the tenant's own users and resources", async () => {
  const { ask } = await world()
  const add = async (spec: Partial<Parameters<typeof aclsOf>[0]>, by = 'acme/admin') => {
    const creations = aclsOf({ user: 'acme/bob', operations: [3], ...spec }).map(acl => ({
      ...acl,
      resourcePatternType: acl.patternType,
      permissionType: acl.permission,
    }))
    return errorIn((await ask(apis.createAcls, 3, { creations }, as(by))).results[0])
  }
  for (const spec of [{ topic: 'acme.', isPrefix: true }, { topic: 'dlq.acme.a' }, { transactionalId: 'acme.a' }])
    assert.equal(await add(spec), 'NONE')
  const foreign = [
    { topic: '*' },
    { topic: 'acme', isPrefix: true },
    { topic: 'dlq.', isPrefix: true },
    { cluster: true },
  ]
  for (const spec of [
    ...foreign,
    ...['*', 'root', 'acme-2/bob'].map(user => ({ user, topic: 'acme.a', isDenied: true })),
  ])
    assert.equal(await add(spec), 'CLUSTER_AUTHORIZATION_FAILED', JSON.stringify(spec))
  assert.equal(await add({ topic: 'acme.a' }, 'acme/bob'), 'CLUSTER_AUTHORIZATION_FAILED')
  const deletions = ['acme/admin', 'acme/bob'].map(name => ({ name, mechanism: 1 }))
  const { results } = await ask(apis.alterUserScramCredentials, 0, { deletions, upsertions: [] }, as('root'))
  assert.deepEqual(results.map(errorIn), ['NONE', 'NONE'], 'one request removes all users, in any order')
})

test('adding a tenant is refused if an existing group or super user already has its name as a prefix', async () => {
  const node = await testBroker({ 'super.users': 'User:ops/eve', 'offsets.topic.num.partitions': '1' })
  assert.match(await changeTenant(node, 'add', 'acme'), /tenants need ACLs/)
  await addUsers(node.storage, 'root')
  await node.storage.add('orders')
  ok(await node.broker.gateway('User:root').commit('acme.group', 'orders', 0, 0 as Offset))
  assert.match(await changeTenant(node, 'add', 'acme'), /the group acme\.group .*--adopt/)
  assert.match(await changeTenant(node, 'add', 'ops'), /super\.users names User:ops\/eve/)
  assert.match(await changeTenant(node, 'add', 'Acme'), /lowercase/)
  assert.equal(await changeTenant(node, 'add', 'acme', {}, true), 'NONE')
})

test('a tenant gets the subjects and group configs that have its prefix only with --adopt', async () => {
  const node = await testBroker({ 'offsets.topic.num.partitions': '1' })
  await addUsers(node.storage, 'root')
  for (const name of ['acme', 'globex']) assert.equal(await changeTenant(node, 'add', name), 'NONE')
  const deps = { storage: node.storage, configs: { given: new Map<string, string>() } }
  assert.equal(await setGroupConfigs(deps, 'acme.mail', { 'share.record.lock.duration.ms': '20000' }), null)
  const parameters = Buffer.from('{"subject":"globex.orders-value"}')
  const request = { operation: 'PUT /config/:subject', parameters, body: Buffer.from('{"compatibility":"NONE"}') }
  assert.equal(errorIn(await node.ask(registryApi, 0, request, as('root'))), 'NONE')
  for (const name of ['acme', 'globex']) assert.equal(await changeTenant(node, 'remove', name), 'NONE')
  assert.match(await changeTenant(node, 'add', 'acme'), /configs of the group acme\.mail .*--adopt/)
  assert.match(await changeTenant(node, 'add', 'globex'), /subject globex\.orders-value .*--adopt/)
  assert.equal(await changeTenant(node, 'add', 'glob'), 'NONE')
  for (const name of ['acme', 'globex']) assert.equal(await changeTenant(node, 'add', name, {}, true), 'NONE')
})

test("concurrent CreateTopics requests to three brokers do not exceed a tenant's partition limit", async () => {
  await using timed = await timedCluster(3)
  const nodes = [1, 2, 3].map(id => timed.cluster.node(id))
  const [first, second] = nodes as [(typeof nodes)[0], (typeof nodes)[0]]
  await addUsers(first.engine, 'root')
  assert.equal(await changeTenant(first, 'add', 'acme', { partitions: 5 }), 'NONE')
  await addUsers(first.engine, 'acme/admin')
  await Promise.all(nodes.map(({ engine }) => engine.catchUp()))
  const errors = await Promise.all(nodes.map((node, i) => create(node, `acme.t${i}`, 2)))
  assert.deepEqual(errors.toSorted(), ['NONE', 'NONE', 'POLICY_VIOLATION'])
  await second.engine.catchUp()
  const name = `acme.t${errors.indexOf('NONE')}`
  const grow = async (count: number, validateOnly = false) => {
    const request = { topics: [{ name, count, assignments: null }], timeoutMs: 5000, validateOnly }
    return errorIn((await second.ask(apis.createPartitions, 3, request, as('acme/admin'))).results[0])
  }
  assert.deepEqual(
    [await grow(4), await grow(4, true), await grow(3)],
    ['POLICY_VIOLATION', 'POLICY_VIOLATION', 'NONE'],
  )
  assert.equal(await create(second, 'dlq.acme.a', 1, true), 'POLICY_VIOLATION')
  assert.equal(await create(second, name, 1), 'TOPIC_ALREADY_EXISTS')
  const asked = { topics: [{ name }, { name: 'acme.auto' }], allowAutoTopicCreation: true }
  const { topics } = await second.ask(apis.metadata, 12, asked, as('acme/admin'))
  assert.deepEqual(topics.map(errorIn), ['NONE', 'POLICY_VIOLATION'], 'a topic that exists is served at the limit')
  ok(await second.broker.gateway('User:acme/admin').deleteTopic(name))
  assert.equal(await create(second, 'acme.next', 3), 'NONE')

  await timed.cluster.stop(3)
  const [info] = (await first.ask(describeTenantsApi, 0, { name: 'acme' }, as('root'))).tenants
  assert.equal(info?.partitions, 5)
  assert.deepEqual(
    info.nodes.map(({ connections }) => Math.sign(connections)),
    [1, 1, -1],
  )
})

test('a tenant at its storage limit cannot produce until it deletes records, but can still consume', async () => {
  const { broker, ask, storage, until, ...node } = await world({ partitions: 2, bytes: 2 * mebibyte })
  const own = broker.gateway('User:acme/admin')
  const settings = { deadLetters: 'dlq.acme.jobs', partitions: 1 }
  ok(await until(queuesOf(own).setup('acme.workers', { topic: 'acme.jobs', ...settings })))
  const produce = () => until(own.produce('acme.jobs', 0, [{ value: Buffer.alloc(300_000) }]))
  let stored = 0
  while (stored < 20 && (await produce()).error === 'NONE') stored++
  // Three segments of three records reach the limit. The record that began the fourth is the last.
  assert.equal(stored, 10)
  assert.match(textOf(await produce()), /POLICY_VIOLATION.*acme has reached its limit of 2(\.0+)? MiB/)
  const topicData = [{ name: 'acme.jobs', partitionData: [{ index: 0, records: batchOf(['x']) }] }]
  const { responses } = await ask(apis.produce, 9, { acks: 1, timeoutMs: 1000, topicData }, as('root'))
  assert.equal(errorIn(responses[0]?.partitionResponses[0]), 'POLICY_VIOLATION')
  await storage.add('globex.jobs')
  ok(await until(broker.gateway('User:globex/admin').produce('globex.jobs', 0, [{ value: Buffer.alloc(1) }])))

  const { records } = ok(
    await until(queuesOf(own).take({ groupId: 'acme.workers', topic: 'acme.jobs', recordsMax: 1 })),
  )
  await until(
    queuesOf(own).acknowledge('acme.workers', 'acme.jobs', [{ receipt: records[0]!.receipt, type: 'reject' }]),
  )
  ok(await until(own.schedules.set('acme.jobs', 'tick', { everyMs: 1000 }, { value: Buffer.from('x') })))
  await node.clock.run(3000)
  const ends = () => ['acme.jobs', 'dlq.acme.jobs'].map(name => storage.topicByName(name)!.partitions[0]!.highWatermark)
  assert.deepEqual(ends(), [10, 0])
  assert.match(textOf(await until(own.schedules.list())), /has reached its limit/)

  const trim = { topics: [{ name: 'acme.jobs', partitions: [{ partitionIndex: 0, offset: -1 }] }], timeoutMs: 5000 }
  await until(ask(apis.deleteRecords, 2, trim, as('acme/admin')))
  assert.equal(storage.security.state.tenants.usageOf('acme').bytes, 0)
  await node.clock.run(6000)
  assert.deepEqual([ends()[0]! > 10, ends()[1]], [true, 1], 'the schedule and the dead letter have waited')
  assert.equal(await changeTenant({ ...node, ask }, 'set', 'acme', { bytes: 8 * mebibyte }), 'NONE')
  assert.equal(storage.topicByName('acme.jobs')?.settings.segmentBytes, 4 * mebibyte)
  await until(broker.close())
})

test("a topic that is mirrored from another cluster is held to its tenant's partition and storage limits", async () => {
  const node = await world({ partitions: 1, bytes: mebibyte })
  assert.equal(errorIn(await link(node, 'acme.copy', 2)), 'POLICY_VIOLATION')
  const { topicId } = await link(node, 'acme.copy', 1)
  const errors = []
  for (let end = 0; end < 6; end++) {
    const records = batchOf(['x'.repeat(400_000)], { baseOffset: end as Offset })
    const partitions = [{ topicId, partition: 0, expectedEnd: end, sourceStart: 0, sourceEnd: 6, records }]
    errors.push(
      errorIn((await node.until(node.ask(copyBatchesApi, 0, { partitions }, as('acme/admin')))).partitions[0]),
    )
  }
  assert.deepEqual(errors, [...Array(5).fill('NONE'), 'POLICY_VIOLATION'])
  await link(node, 'globex.copy', 1, 'globex/admin')
  const hints = []
  for (const topic of ['acme.copy', 'globex.copy']) {
    const refusal = await node.until(node.broker.gateway('User:root').produce(topic, 0, [{ value: Buffer.alloc(1) }]))
    hints.push(refusal.error !== 'NONE' && problemOf(refusal).hint)
  }
  assert.deepEqual(hints, ['see docs/tenants.md', 'see docs/links.md'])
  await node.until(node.broker.close())
})

test('a group and its dead-letter topic must belong to the same tenant', async () => {
  const node = await world()
  const { broker, storage, until, clock } = node
  const root = broker.gateway('User:root')
  const setUp = async (groupId: string, deadLetters: string) =>
    (await until(queuesOf(root).setup(groupId, { topic: `${groupId}-jobs`, deadLetters }))).error
  for (const topic of ['dlq.globex.a', 'dlq.shared']) assert.equal(await setUp('acme.a', topic), 'INVALID_CONFIG')
  assert.equal(await setUp('plain', 'dlq.acme.a'), 'INVALID_CONFIG')
  assert.deepEqual(storage.created, [])

  assert.equal(await setUp('old.a', 'dlq.shared'), 'NONE')
  assert.equal(await changeTenant(node, 'add', 'old', {}, true), 'NONE')
  ok(await until(root.produce('old.a-jobs', 0, [{ value: Buffer.from('x') }])))
  const { records } = ok(await until(queuesOf(root).take({ groupId: 'old.a', topic: 'old.a-jobs' })))
  await until(queuesOf(root).acknowledge('old.a', 'old.a-jobs', [{ receipt: records[0]!.receipt, type: 'reject' }]))
  await clock.run(2000)
  assert.match(textOf(await until(queuesOf(root).describe('old.a'))), /must begin with 'dlq\.old\.'/)
  assert.equal(await setUp('old.a', 'dlq.old.a'), 'NONE')
  await clock.run(2000)
  const endOf = (name: string) => storage.topicByName(name)?.partitions[0]?.highWatermark
  assert.deepEqual([endOf('dlq.shared'), endOf('dlq.old.a')], [0, 1])
  await until(broker.close())
})

test("a rejected job is not written to a dead-letter topic outside the tenant of the job's topic", async () => {
  const { broker, storage, until, clock, ask } = await world()
  const root = broker.gateway('User:root')
  const pairs = [
    ['acme.a', 'globex.jobs'],
    ['plain', 'globex.jobs'],
    ['acme.b', 'jobs'],
  ] as const
  for (const [groupId, topic] of pairs) {
    const deadLetters = `dlq.${groupId}`
    ok(await until(queuesOf(root).setup(groupId, { topic: `${groupId}-own`, deadLetters })))
    ok(await until(queuesOf(root).setup(groupId, { topic })))
    ok(await until(root.produce(topic, 0, [{ value: Buffer.from('secret') }])))
    const { records } = ok(await until(queuesOf(root).take({ groupId, topic })))
    await until(
      queuesOf(root).acknowledge(groupId, topic, [{ receipt: records[0]!.receipt, type: 'reject', error: 'secret' }]),
    )
    await clock.run(2000)
    assert.equal(storage.topicByName(deadLetters)?.partitions[0]?.highWatermark, 0, groupId)
    assert.match(textOf(await until(queuesOf(root).describe(groupId))), /"deadLettersWaiting":1,[^}]*same tenant/)
    assert.match(
      textOf(await until(queuesOf(root).setup(`${groupId}2`, { topic, deadLetters }))),
      /INVALID_CONFIG.*same tenant/,
    )
  }
  const own = queuesOf(broker.gateway('User:acme/admin'))
  assert.doesNotMatch(textOf(ok(await until(own.describe('acme.a')))), /globex|secret/)
  assert.equal(
    (await own.list('acme.a', 'globex.jobs', { state: 'locked', limit: 1, resumeAt: null })).error,
    'TOPIC_AUTHORIZATION_FAILED',
  )

  const configs = [{ name: 'errors.deadletterqueue.topic.name', configOperation: 1, value: null }]
  const resources = [{ resourceType: 32, resourceName: 'plain', configs }]
  await until(ask(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false }, as('root')))
  await clock.run(3000)
  assert.doesNotMatch(
    textOf(ok(await until(queuesOf(root).describe('plain')))),
    /"deadLettersWaiting":1/,
    'the advice works',
  )
  await until(broker.close())
})

test("retrying a dead letter that a tenant has forged delivers no job from another tenant's topic", async () => {
  const { broker, until, ask, clock } = await world()
  const root = broker.gateway('User:root')
  const groupId = 'acme.a'
  ok(await until(queuesOf(root).setup(groupId, { topic: 'acme.jobs', deadLetters: 'dlq.acme.a' })))
  const delivered = []
  for (const topic of ['acme.jobs', 'globex.jobs']) {
    ok(await until(queuesOf(root).setup(groupId, { topic })))
    ok(await until(root.produce(topic, 0, [{ value: Buffer.from('job') }])))
    const { records } = ok(await until(queuesOf(root).take({ groupId, topic })))
    await until(queuesOf(root).acknowledge(groupId, topic, [{ receipt: records[0]!.receipt, type: 'accept' }]))
    const topics = [{ name: topic, partitions: [{ partitionIndex: 0, offset: -1 }] }]
    await until(ask(apis.deleteRecords, 2, { topics, timeoutMs: 5000 }, as('root')))
    await clock.run(2000)
    const facts = Object.entries({ group: groupId, topic, partition: '0', offset: '0' })
    const headers = facts.map(([name, value]) => [`__dlq.errors.${name}`, Buffer.from(value)] as const)
    ok(await until(broker.gateway('User:acme/admin').produce('dlq.acme.a', 0, [{ value: Buffer.from('x'), headers }])))
    ok(await until(queuesOf(root).retry(groupId)))
    delivered.push(ok(await until(queuesOf(root).take({ groupId, topic }))).records.length)
  }
  assert.deepEqual(delivered, [1, 0])
  await until(broker.close())
})

for (const rate of ['produceRate', 'consumeRate'] as const) {
  test(`a tenant with ten users is held to within 10% of its ${rate} over a minute`, async t => {
    const perSecond = 50_000
    const { broker, storage, clock, allow } = await world({ [rate]: perSecond })
    await allow({ user: '*', operations: [2], topic: '*' })
    await storage.add('acme.t')
    const value = 'x'.repeat(10_000)
    ok(await broker.gateway('User:root').produce('acme.t', 0, [{ value: Buffer.from(value) }]))
    const partitionData = [{ index: 0, records: batchOf([value]) }]
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }]
    const header = { correlationId: 1, clientId: 'c' }
    const request = () =>
      rate === 'produceRate'
        ? encodeRequest(apis.produce, 9, header, {
            acks: 1,
            timeoutMs: 1000,
            topicData: [{ name: 'acme.t', partitionData }],
          })
        : encodeRequest(apis.fetch, 11, header, {
            maxWaitMs: 0,
            minBytes: 0,
            topics: [{ topic: 'acme.t', partitions }],
          })
    const untilMs = clock.monotonicMs() + 60_000
    const sending = Array.from({ length: 10 }, async (_, i) => {
      const connection = { ...testConnection, ...as(`acme/user-${i}`) }
      let bytes = 0
      for (; clock.monotonicMs() < untilMs && bytes < 60 * perSecond; bytes += value.length) {
        const copy = ropeOf(Buffer.concat(request().chunks))
        const response = await broker.handle(sliceRope(copy, frameLengthBytes, copy.length), connection)
        // As the server does, which stops reading from the connection.
        await sleep(clock, 1 + (response?.throttleMs ?? 0))
      }
      return bytes
    })
    await clock.run(30_000)
    const quota = rate === 'produceRate' ? 'producer_byte_rate' : 'consumer_byte_rate'
    const isThrottled = (user: string) => broker.gateway(`User:${user}`).owedMs([quota]) > 0
    assert.deepEqual(['acme/bob', 'globex/bob', 'root'].map(isThrottled), [true, false, false], 'over other protocols')
    await clock.run(60_000)
    const shares = (await Promise.all(sending)).map(bytes => bytes / (60 * perSecond))
    const total = shares.reduce((sum, share) => sum + share)
    t.diagnostic(`${total.toFixed(3)} of the quota`)
    assert.ok(total > 0.9 && total < 1.1 && Math.min(...shares) > 0.08, String(shares))
  })
}
