/** Every request has an event or an exemption. `test/console/every-route.test.ts` does the same for the HTTP API. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import { beginBackupApi } from '../../broker/internal/messages.ts'
import { type Case, requestsAbout } from '../../broker/testing/tenant-requests.ts'
import { testBroker } from '../../broker/testing/test-broker.ts'
import { apis } from '../../wire/api-keys.ts'
import { isForTools } from '../../wire/internal/peer-api.ts'
import { promoteTopicApi } from '../links/messages.ts'
import { demoteUserApi } from '../principals/messages.ts'
import {
  cancelJobApi,
  changeJobApi,
  discardDeadJobsApi,
  retryDeadJobApi,
  retryDeadLettersApi,
} from '../queues/messages.ts'
import { removeScheduleApi } from '../queues/schedules/messages.ts'
import { queuesOf } from '../queues/service.ts'
import { registryApi } from '../registry/messages.ts'
import { changeTenantApi } from '../tenants/messages.ts'
import { parseCommand } from '../text/commands.ts'
import { TextService } from '../text/text-service.ts'
import { type Declared, eventsOfApis, eventsOfCommands, spyOnTrail } from './testing/coverage.ts'

const configs = {
  'tidelog.audit.topic.enable': 'true',
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:root',
}
const root = { principal: 'User:root' }

/** `check` compares the events since its previous call with those declared for a request. */
async function watched(t: TestContext) {
  const tested = await testBroker(configs)
  t.after(() => tested.broker.close())
  const recorded = spyOnTrail(t)
  const seen = new Set<string>()
  const check = (name: string, declared: Declared | undefined, listener: string) => {
    assert.ok(declared !== undefined, `${name} has neither an event nor an exemption`)
    for (const one of recorded().filter(one => one.listener !== 'internal')) {
      assert.ok(typeof declared !== 'string' && declared.includes(one.event), `${name}: ${one.event}`)
      assert.deepEqual([one.principal, one.address, one.listener], ['User:root', '192.0.2.1', listener], name)
      seen.add(name)
    }
  }
  const unseen = (table: Readonly<Record<string, Declared>>) =>
    Object.keys(table).filter(name => typeof table[name] !== 'string' && !seen.has(name))
  /** Lets time pass while the work waits. */
  const timed = async <T>(work: Promise<T>) => {
    let isDone = false
    const ending = work.finally(() => (isDone = true))
    for (await nextTurn(); !isDone; await nextTurn()) tested.clock.advance(10)
    return ending
  }
  return { ...tested, recorded, check, unseen, timed }
}

const nextTurn = () => new Promise(resolve => setImmediate(resolve))
const one = (api: Case['api'], body: object): Case => ({ api, version: api.versions[1], body })

test('every Kafka API records an audit event with the user and the address, or is listed as exempt', async t => {
  const { broker, storage, ask, check, unseen, timed } = await watched(t)
  const tools = broker.internalHandlers.map(({ api }) => api).filter(isForTools)
  assert.deepEqual([...Object.values(apis), ...tools].map(({ name }) => name).sort(), Object.keys(eventsOfApis).sort())

  const { id } = await storage.add('a.topic')
  const own = broker.ownGateway('User:tidelog')
  const queue = { groupId: 'jobs', topic: 'jobs' }
  const queues = queuesOf(own)
  await timed(queues.setup('jobs', { topic: 'jobs', partitions: 1, deadLetters: 'dlq.jobs' }))
  const job = { key: null, value: Buffer.from('v'), headers: [] }
  await timed(own.addRecords('jobs', [job, job, job, job, job]))
  const taken = await timed(queues.take({ ...queue, recordsMax: 3, waitMs: 1000 }))
  assert.ok(taken.error === 'NONE')
  await timed(
    queues.acknowledge(
      'jobs',
      'jobs',
      taken.records.map(({ receipt }) => ({ receipt, type: 'reject' })),
    ),
  )
  await timed(own.read({ topic: 'dlq.jobs', partition: 0, from: 2 as Offset, waitMs: 5000 }))
  await timed(own.schedules.set('jobs', 'tick', { everyMs: 3_600_000 }, job))
  await timed(own.commit('b', 'jobs', 0, 0 as Offset))
  const at = (offset: number) => ({ ...queue, partition: 0, offset, id: null })
  const commits = [{ name: 'jobs', partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: null }] }]
  const producer = await timed(
    ask(apis.initProducerId, 4, { transactionalId: 'x', transactionTimeoutMs: 60_000 }, root),
  )
  const marker = { producerId: 99, producerEpoch: 0, transactionResult: false, coordinatorEpoch: 0 }
  const protocols = [{ name: 'range', metadata: Buffer.alloc(0) }]
  const instance = { memberId: '', groupInstanceId: 'i' }
  const keys = { salt: Buffer.alloc(1), iterations: 4096, storedKey: Buffer.alloc(32), serverKey: Buffer.alloc(32) }
  const credentials = ['first', 'second'].map(user => ({ user, mechanism: 1, ...keys }))
  await timed(storage.security.change({ do: 'changeUsers', removals: [], credentials, isFirst: true }))
  const cases = [
    one(demoteUserApi, { user: 'first' }),
    one(retryDeadJobApi, at(0)),
    one(discardDeadJobsApi, { ...at(1), olderThanMs: 0 }),
    one(retryDeadLettersApi, queue),
    one(cancelJobApi, at(3)),
    one(changeJobApi, { ...at(4), change: 'cancel' }),
    one(removeScheduleApi, { topic: 'jobs', name: 'tick' }),
    { ...one(apis.txnOffsetCommit, { ...producer, transactionalId: 'x', groupId: 'c', topics: commits }), version: 5 },
    one(apis.writeTxnMarkers, { markers: [{ ...marker, topics: [{ name: 'jobs', partitionIndexes: [0] }] }] }),
    one(apis.joinGroup, {
      groupId: 'd',
      ...instance,
      sessionTimeoutMs: 10_000,
      rebalanceTimeoutMs: 10_000,
      protocolType: 'consumer',
      protocols,
    }),
    one(apis.leaveGroup, { groupId: 'd', members: [instance] }),
    ...[apis.alterConfigs, apis.incrementalAlterConfigs].map(api =>
      one(api, {
        resources: [
          {
            resourceType: 2,
            resourceName: 'a.topic',
            configs: [{ name: 'retention.ms', configOperation: 0, value: `${api.key}000000` }],
          },
        ],
        validateOnly: false,
      }),
    ),
    one(apis.alterClientQuotas, {
      entries: [
        {
          entity: [{ entityType: 'user', entityName: 'x' }],
          ops: [{ key: 'producer_byte_rate', value: 1, remove: false }],
        },
      ],
      validateOnly: false,
    }),
    one(changeTenantApi, { name: 'acme', action: 'add', limits: [], adopts: false }),
    one(beginBackupApi, {}),
    one(apis.deleteGroups, { groupsNames: ['b'] }),
    ...requestsAbout('a', id, 'a'),
    one(promoteTopicApi, { name: 'a.topic-copy' }),
  ]
  for (const { api, version, body } of cases) {
    await timed(ask(api, version, body, root))
    check(api.name, eventsOfApis[api.name], 'PLAINTEXT')
  }
  const ofClusters = [
    'ChangeNode',
    'UnregisterBroker',
    'SweepStore',
    'ElectLeaders',
    'AlterPartitionReassignments',
    'RecoverCluster',
    'ReplicateTopic',
  ]
  const afterLosses = ['GiveUp']
  // `cluster.test.ts` sends those of clusters, `test/audit.test.ts` the operations of the registry, and
  // `test/clients/tables.test.ts` the removal of a table.
  assert.deepEqual(unseen(eventsOfApis).sort(), [...ofClusters, ...afterLosses, registryApi.name, 'RemoveTable'].sort())
})

test('every command of the text protocol records an audit event, or is listed as exempt', async t => {
  const { broker, storage, clock, check, unseen, timed } = await watched(t)
  const { nodeId, clusterId } = storage
  const deps = { clock, nodeId, clusterId, raft: () => ({}) as never, address: () => '' }
  const service = new TextService({ gateway: broker.ownGateway('User:cursors'), ...deps })
  const gateway = broker.gateway('User:root', '/192.0.2.1', {}, 'text')
  for (const line of [
    'REGISTER a',
    'PUT a x',
    'LATER a 1 x',
    'GET a',
    'SKIP a',
    'FETCH a 1 0',
    'TAKE a g',
    'STATE a',
  ]) {
    const command = parseCommand(line)
    await timed(service.run(command, gateway))
    check(command.do, eventsOfCommands[command.do], 'text')
  }
  await timed(service.close())
  assert.deepEqual(unseen(eventsOfCommands), [])
})

test('a request that ACLs refuse is audited as a denial, but a listing that ACLs only filter is not', async t => {
  const { storage, ask, recorded, timed } = await watched(t)
  const { id } = await storage.add('a.topic')
  await timed(
    ask(
      apis.offsetCommit,
      9,
      requestsAbout('a', id, 'a').find(({ api }) => api === apis.offsetCommit)?.body as never,
      root,
    ),
  )
  recorded()
  const stranger = { principal: 'User:eve' }
  await ask(apis.metadata, 9, { topics: null, includeClusterAuthorizedOperations: true }, stranger)
  await ask(apis.describeTopicPartitions, 0, { topics: [] }, stranger)
  await timed(ask(apis.listGroups, 4, {}, stranger))
  assert.deepEqual(recorded(), [])
  for (const { api, version, body } of requestsAbout('a', id, 'a')) {
    const response = await timed(ask(api, version, body, stranger))
    const isRefused = /"\w*[eE]rrorCode":(29|30|31|53)\b/.test(JSON.stringify(response))
    const events = new Set(recorded().map(({ event, principal }) => `${event} ${principal}`))
    assert.deepEqual([...events], isRefused ? ['access denied User:eve'] : [], api.name)
  }
})

test('an ACL change that may or may not have been applied is audited with the outcome "unknown"', async t => {
  const { storage, ask, recorded } = await watched(t)
  t.mock.method(storage.security, 'change', () => Promise.reject(new Error('no result')))
  const { id } = await storage.add('a.topic')
  const { body } = requestsAbout('a', id, 'a').find(({ api }) => api === apis.createAcls) as Case
  await ask(apis.createAcls, 3, body as never, root)
  assert.partialDeepStrictEqual(recorded(), [{ event: 'acl created', principal: 'User:root', outcome: 'unknown' }])
})

test('docs/audit.md lists every audit event', () => {
  const text = (path: string) => readFileSync(new URL(path, import.meta.url), 'utf8')
  const declarations = text('../../broker/audit/events.ts').matchAll(/Of<((?:'[a-z ]+'(?: \| )?)+)/g)
  const events = [...declarations].flatMap(([, names = '']) => names.replaceAll("'", '').split(' | '))
  const page = text('../../../docs/audit.md')
  assert.ok(events.length > 50)
  assert.deepEqual(
    events.filter(event => !page.includes(`\`${event}\``)),
    [],
  )
})
