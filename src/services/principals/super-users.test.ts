import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { EngineCluster } from '../../broker/testing/engine-cluster.ts'
import { errorIn } from '../../broker/testing/test-broker.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import { operations } from '../../security/acl.ts'
import { aclsOf } from '../../security/acl-spec.ts'
import { apis } from '../../wire/api-keys.ts'
import { spyOnTrail } from '../audit/testing/coverage.ts'
import { addSuperUserApi, demoteUserApi, describePrincipalsApi } from './messages.ts'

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
    async add(name: string, from = root) {
      const request = { deletions: [], upsertions: [{ name, ...password }] }
      const [result] = (await ask(apis.alterUserScramCredentials, 0, request, from)).results
      return [errorIn(result), result?.errorMessage ?? []].flat().join(': ')
    },
    addSuper: async (name: string, from = root) =>
      errorIn(await ask(addSuperUserApi, 0, { upsertions: [password], name }, from)),
    storedSupers: () => [...engine.security.state.users].flatMap(([name, { isSuper }]) => (isSuper ? name : [])),
    demote: async (user: string, from = root) => errorIn(await ask(demoteUserApi, 0, { user }, from)),
    async mayListAcls(user: string) {
      return errorIn(await ask(describePrincipalsApi, 0, {}, { principal: `User:${user}` })) === 'NONE'
    },
    logged: () => logged.filter(({ event }) => event === 'user promoted'),
    audited: () => recorded().flatMap(({ event, details }) => (/moted/.test(event) ? [[event, details]] : [])),
  }
}

for (const set of [superUsers, { ...authorizer, ...superUsers }]) {
  test(`with ${Object.keys(set)}, no user is promoted, and an application cannot be the first`, async t => {
    const { add, mayListAcls, logged, audited, storedSupers } = await world(t, set)
    assert.match(await add('mailer'), /^INVALID_REQUEST: .*user add NAME --super/)
    assert.deepEqual([await add('root'), await add('mailer')], ['NONE', 'NONE'])
    assert.deepEqual([await mayListAcls('mailer'), await mayListAcls('root')], [false, true])
    assert.deepEqual([logged(), audited(), storedSupers()], [[], [], []])
  })
}

const keys = { 'sasl.oauthbearer.jwks.endpoint.url': 'file:///keys' }
const tokens = { ...keys, 'sasl.oauthbearer.expected.audience': 'a', 'sasl.oauthbearer.expected.issuer': 'b' }
const prefixed = { ...tokens, 'tidelog.token.user.prefix': 'sso:' }
for (const [what, set, isAccepted] of [
  ['a token', { ...tokens, ...superUsers }, true],
  ['a name that no token has', { ...prefixed, ...superUsers }, false],
  ["a token's prefixed name", { ...prefixed, 'super.users': 'User:sso:ada' }, true],
  ['a group that is not read', { ...tokens, 'super.users': 'Group:ops' }, false],
  ['a group', { ...tokens, 'tidelog.groups.claim': 'g', 'super.users': 'Group:ops' }, true],
  ['ANONYMOUS, who must then log in', { 'super.users': 'User:ANONYMOUS;User:root' }, false],
  ['anyone, as there is no ACL', { ...superUsers, 'allow.everyone.if.no.acl.found': 'true' }, true],
] as const) {
  test(`an ordinary first user is ${isAccepted ? 'accepted' : 'refused'} if the administrator is ${what}`, async t => {
    const { add, storedSupers } = await world(t, set)
    assert.match(await add('mailer'), isAccepted ? /^NONE/ : /^INVALID_REQUEST/)
    assert.deepEqual(storedSupers(), [])
  })
}

test('an ordinary first user is accepted if an ACL lets it grant access', async t => {
  const { add, engine } = await world(t, { ...authorizer, ...superUsers })
  await engine.security.changeAcls([], aclsOf({ user: 'ada', operations: [operations.ALTER], cluster: true }))
  assert.match(await add('mailer'), /^INVALID_REQUEST/)
  assert.equal(await add('ada'), 'NONE')
})

test('if super.users names only ANONYMOUS, the first user becomes a super user, and the log and the audit trail say so once', async t => {
  const { add, mayListAcls, logged, audited } = await world(t, { 'super.users': 'User:ANONYMOUS' })
  for (const user of ['admin', 'admin', 'shop']) assert.equal(await add(user, { principal: 'User:ANONYMOUS' }), 'NONE')
  assert.deepEqual([await mayListAcls('admin'), await mayListAcls('shop')], [true, false])
  assert.deepEqual(logged(), [{ event: 'user promoted', user: 'admin' }])
  assert.deepEqual(audited(), [['user promoted', { user: 'admin' }]])
})

test('an administrator can add a super user, but not promote a user that exists', async t => {
  const { add, addSuper, storedSupers, audited } = await world(t, superUsers)
  assert.deepEqual([await addSuper('admin'), await add('shop')], ['NONE', 'NONE'])
  assert.equal(await addSuper('shop'), 'DUPLICATE_RESOURCE')
  assert.equal(await addSuper('other', { principal: 'User:shop' }), 'CLUSTER_AUTHORIZATION_FAILED')
  assert.deepEqual(storedSupers(), ['admin'])
  assert.deepEqual(audited()[0], ['user promoted', { user: 'admin' }])
})

test("super.users alone does not keep a tenant's first user from being its super user", async t => {
  const { add, engine, storedSupers } = await world(t, superUsers)
  await add('root')
  await engine.security.change({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: false })
  assert.equal(await add('acme/ada'), 'NONE')
  assert.deepEqual(storedSupers(), ['acme/ada'])
})

test('an existing super user stays until an admin demotes it', async t => {
  const tested = await world(t, { ...authorizer, ...superUsers })
  const { add, demote, mayListAcls, audited } = tested
  await tested.addSuper('mailer')
  for (const user of ['mailer', 'shop', 'root']) assert.equal(await add(user), 'NONE')
  assert.equal(await demote('mailer', { principal: 'User:shop' }), 'CLUSTER_AUTHORIZATION_FAILED')
  assert.deepEqual(
    [await demote('nobody'), await demote('root'), await demote('shop')],
    ['RESOURCE_NOT_FOUND', 'INVALID_REQUEST', 'NONE'],
  )
  assert.equal(await mayListAcls('mailer'), true)
  assert.equal(await demote('mailer'), 'NONE')
  assert.equal(await mayListAcls('mailer'), false)
  assert.deepEqual(audited().slice(1), [['user demoted', { user: 'mailer' }]])
})

test('the last super user can be demoted only if a principal of super.users can log in', async t => {
  const tested = await world(t, superUsers)
  for (const user of ['a', 'b']) await tested.addSuper(user)
  assert.deepEqual([await tested.demote('a'), await tested.demote('b')], ['NONE', 'INVALID_REQUEST'])
  await tested.add('root')
  assert.equal(await tested.demote('b'), 'NONE')
})

test('a user that super.users names cannot be deleted while it is the only administrator', async t => {
  const { add, addSuper, ask } = await world(t, superUsers)
  const request = { deletions: [{ name: 'root', mechanism: 1 }], upsertions: [] }
  const remove = async () => errorIn((await ask(apis.alterUserScramCredentials, 0, request, root)).results[0])
  for (const user of ['root', 'mailer']) await add(user)
  assert.deepEqual([await remove(), await addSuper('admin'), await remove()], ['INVALID_REQUEST', 'NONE', 'NONE'])
})
