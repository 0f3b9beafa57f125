import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import { apis } from '../../wire/api-keys.ts'
import { spyOnTrail } from '../audit/testing/coverage.ts'
import { demoteUserApi, describePrincipalsApi } from './messages.ts'

const authorizer = { 'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer' }
const superUsers = { 'super.users': 'User:root' }
const root = { principal: 'User:root' }

async function world(t: TestContext, set: Record<string, string>) {
  const logged: BrokerEvent[] = []
  const onEvent = (_: number, event: BrokerEvent) => void logged.push(event)
  const cluster = await EngineCluster.start(1, { set: { ...set, 'tidelog.audit.topic.enable': 'true' }, onEvent })
  t.after(() => cluster[Symbol.asyncDispose]())
  const recorded = spyOnTrail(t)
  const { ask, engine } = cluster.node(1)
  const password = { mechanism: 1, iterations: 4096, salt: Buffer.alloc(8), saltedPassword: Buffer.alloc(32) }
  return {
    ask,
    engine,
    async add(name: string) {
      const request = { deletions: [], upsertions: [{ name, ...password }] }
      return errorIn((await ask(apis.alterUserScramCredentials, 0, request, root)).results[0])
    },
    demote: async (user: string, from = root) => errorIn(await ask(demoteUserApi, 0, { user }, from)),
    async mayListAcls(user: string) {
      return errorIn(await ask(describePrincipalsApi, 0, {}, { principal: `User:${user}` })) === 'NONE'
    },
    logged: () => logged.filter(({ event }) => event === 'user promoted'),
    audited: () => recorded().flatMap(({ event, details }) => (/moted/.test(event) ? [[event, details]] : [])),
  }
}

test("with an authorizer and super.users, Kafka's API gives the first user no rights", async t => {
  const { add, mayListAcls, logged, audited } = await world(t, { ...authorizer, ...superUsers })
  assert.deepEqual([await add('mailer'), await add('shop')], ['NONE', 'NONE'])
  assert.deepEqual([await mayListAcls('mailer'), await mayListAcls('root')], [false, true])
  assert.deepEqual([logged(), audited()], [[], []])
})

test('with only super.users, the first user becomes a super user, and the log and the audit trail say so once', async t => {
  const { add, mayListAcls, logged, audited } = await world(t, superUsers)
  for (const user of ['admin', 'admin', 'shop']) assert.equal(await add(user), 'NONE')
  assert.deepEqual([await mayListAcls('admin'), await mayListAcls('shop')], [true, false])
  assert.deepEqual(logged(), [{ event: 'user promoted', user: 'admin' }])
  assert.deepEqual(audited(), [['user promoted', { user: 'admin' }]])
})

/** Creates a super user, as `--first-user-file` does. */
function addSuperUser({ engine }: Awaited<ReturnType<typeof world>>, user: string) {
  const keys = { salt: Buffer.alloc(8), iterations: 4096, storedKey: Buffer.alloc(32), serverKey: Buffer.alloc(32) }
  const credentials = [{ user, mechanism: 1, ...keys }]
  return engine.security.change({ do: 'changeUsers', removals: [], credentials, isFirst: true })
}

test('an existing super user stays until an admin demotes it', async t => {
  const tested = await world(t, { ...authorizer, ...superUsers })
  const { add, demote, mayListAcls, audited } = tested
  await addSuperUser(tested, 'mailer')
  for (const user of ['mailer', 'shop', 'root']) assert.equal(await add(user), 'NONE')
  assert.equal(await demote('mailer', { principal: 'User:shop' }), 'CLUSTER_AUTHORIZATION_FAILED')
  assert.deepEqual(
    [await demote('nobody'), await demote('root'), await demote('shop')],
    ['RESOURCE_NOT_FOUND', 'INVALID_REQUEST', 'NONE'],
  )
  assert.equal(await mayListAcls('mailer'), true)
  assert.equal(await demote('mailer'), 'NONE')
  assert.equal(await mayListAcls('mailer'), false)
  assert.deepEqual(audited(), [['user demoted', { user: 'mailer' }]])
})

test('without an authorizer, the last super user cannot be demoted', async t => {
  const tested = await world(t, superUsers)
  await addSuperUser(tested, 'a')
  assert.equal(await tested.demote('a'), 'INVALID_REQUEST')
  await addSuperUser(tested, 'b')
  assert.equal(await tested.demote('a'), 'NONE')
})
