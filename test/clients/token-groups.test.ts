/** ACLs for the groups in a token, and the prefix for its name, at each listener and across the nodes of a cluster. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { WebSocket } from 'ws'
import { type ClusterBroker, startCluster } from '../../src/embed/cluster/cluster.ts'
import { operations } from '../../src/security/acl.ts'
import { type AclSpec, aclsOf } from '../../src/security/acl-spec.ts'
import { spyOnTrail } from '../../src/services/audit/testing/coverage.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { apiAt } from '../support/openapi.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TokenIssuer } from '../support/tokens.ts'

const cleanups = new AsyncDisposableStack()
after(() => cleanups.disposeAsync())
const dir = cleanups.use(await tempDir())
const issuer = new TokenIssuer('key')
await writeFile(join(dir.path, 'keys.json'), issuer.keySet)
const configs = {
  'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(join(dir.path, 'keys.json')).href,
  'tidelog.groups.claim': 'realm_access.roles',
  'tidelog.token.user.prefix': 'sso:',
  'super.users': 'Group:root',
  'offsets.topic.num.partitions': 1,
  'tidelog.audit.topic.enable': true,
}
const cluster = cleanups.use(
  await startCluster({ brokers: 2, oneAddress: true, http: true, text: true, users: { admin: 'secret' }, configs }),
)
const first = cluster.broker(1)
const second = cluster.broker(2)
for (const topic of ['orders', 'acme.orders']) await first.createTopic(topic)
await first.produce('orders', { value: 'one' })
await first.engine.security.change({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: true })
const rules: AclSpec[] = [
  { user: 'Group:staff', operations: [operations.ALL], topic: '*', group: '*' },
  { user: 'Group:interns', operations: [operations.ALL], topic: 'orders', group: 'billing', isDenied: true },
]
await first.engine.security.change({ do: 'changeAcls', removals: [], additions: rules.flatMap(aclsOf) })
await second.engine.catchUp()

const staff = ['staff']
const intern = ['staff', 'interns']
const tokenOf = (roles: string[], sub = 'ada') =>
  issuer.token({ sub, exp: Date.now() / 1000 + 600, realm_access: { roles } })
const bearer = (roles: string[], sub?: string) => `Bearer ${tokenOf(roles, sub)}`
const portOf = (address: string | null) => Number(/:(\d+)$/.exec(address ?? '')?.[1] ?? assert.fail('no address'))

function call(at: ClusterBroker, authorization: string, path: string, body?: object) {
  const headers = { authorization, 'content-type': 'application/json' }
  return ask(portOf(at.http), `/api/v1/${path}`, {
    headers,
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  })
}

async function topicsOf(at: ClusterBroker, authorization: string): Promise<string[]> {
  const { topics } = JSON.parse((await call(at, authorization, 'topics')).text) as { topics: { name: string }[] }
  return topics.map(({ name }) => name).filter(name => !name.startsWith('__'))
}

async function logIn(client: KafkaClient, roles: string[]): Promise<void> {
  await client.call(apis.saslHandshake, 1, { mechanism: 'OAUTHBEARER' })
  const authBytes = Buffer.from(`n,,\x01auth=${bearer(roles)}\x01\x01`)
  assert.equal((await client.call(apis.saslAuthenticate, 1, { authBytes })).errorCode, 0)
}

it('a Kafka connection is authorized by the user groups in its latest OAuth token, even for forwarded requests', async () => {
  // The balancer takes the nodes in turn, and only one of them is the coordinator.
  for (const _ of [first, second]) {
    await using client = await KafkaClient.connect(portOf(cluster.brokers[0] as string))
    const errors = []
    for (const roles of [staff, intern, [], staff]) {
      await logIn(client, roles)
      const { topics } = await client.call(apis.metadata, 1, { topics: [{ name: 'orders' }] })
      await client.call(apis.findCoordinator, 1, { key: 'billing' })
      const beat = await client.call(apis.heartbeat, 1, { groupId: 'billing', generationId: 1, memberId: 'm' })
      errors.push([kafkaErrorName(topics[0]!.errorCode), kafkaErrorName(beat.errorCode)])
    }
    const allowed = ['NONE', 'UNKNOWN_MEMBER_ID']
    const denied = ['TOPIC_AUTHORIZATION_FAILED', 'GROUP_AUTHORIZATION_FAILED']
    assert.deepEqual(errors, [allowed, denied, denied, allowed])
  }
})

it("HTTP and the text protocol authorize two OAuth tokens of the same user by each token's own groups", async () => {
  const outcomes = []
  for (const roles of [staff, intern]) {
    const written = await call(first, bearer(roles), 'topics/orders/records', { records: [{ value: 'x' }] })
    const socket = new WebSocket(`ws://127.0.0.1:${portOf(first.http)}/text`, {
      headers: { authorization: bearer(roles) },
    })
    await once(socket, 'open')
    socket.send('PUT orders x')
    const [reply] = await once(socket, 'message')
    socket.terminate()
    outcomes.push([await topicsOf(first, bearer(roles)), written.status, String(reply).startsWith('OK')])
  }
  assert.deepEqual(outcomes, [
    [['acme.orders', 'orders'], 200, true],
    [['acme.orders'], 403, false],
  ])
})

it('a web console session has the user groups of its OAuth token on every node', async () => {
  const authorization = `Session ${JSON.parse((await call(first, bearer(intern), 'session', {})).text).session}`
  assert.deepEqual(await topicsOf(second, authorization), ['acme.orders'])
  assert.partialDeepStrictEqual(JSON.parse((await call(second, authorization, 'session')).text), {
    user: 'sso:ada',
    groups: ['interns', 'staff'],
  })
})

it('an OAuth token gets super user rights from a group in `super.users`, but not from the subject "admin"', async () => {
  assert.deepEqual(await topicsOf(first, bearer([], 'admin')), [])
  assert.deepEqual(await topicsOf(first, bearer(['root', 'interns'])), ['acme.orders', 'orders'])
  for (const roles of [staff, ['root']])
    assert.deepEqual(await topicsOf(first, bearer(roles, 'acme/bo')), ['acme.orders'])
})

it("the HTTP endpoint that explains ACL decisions takes a user's groups into account", async () => {
  const decide = async (question: Record<string, string>) => {
    const query = new URLSearchParams({ operation: 'read', resourceType: 'topic', resourceName: 'orders', ...question })
    const { allowed, acl } = JSON.parse((await call(first, bearer(['root']), `acls/decision?${query}`)).text)
    return [allowed, acl?.principal]
  }
  assert.deepEqual(await decide({ principal: 'ada' }), [false, undefined])
  assert.deepEqual(await decide({ principal: 'ada', groups: 'staff' }), [true, 'Group:staff'])
  assert.deepEqual(await decide({ principal: 'ada', groups: 'staff\ninterns' }), [false, 'Group:interns'])
  assert.deepEqual(await decide({ principal: 'Group:staff' }), [true, 'Group:staff'])
})

it('`apply` and `acl add` accept a "Group:" principal in place of a user', async () => {
  const file = join(dir.path, 'acls.yaml')
  await writeFile(file, 'acls:\n  - user: Group:/shop/Order Desk\n    operations: read\n    topic: orders\n')
  const cli = new Cli(cluster.brokers[0] as string, { TIDELOG_CLIENT_USER: 'admin:secret' })
  await cli.text(['apply', file])
  await cli.text(['acl', 'add', 'Group:CN=a,OU=b', 'read', '--topic', 'acme.orders'])
  await first.engine.catchUp()
  assert.deepEqual(await topicsOf(first, bearer(['/shop/Order Desk', 'CN=a,OU=b'])), ['acme.orders', 'orders'])
})

it("a node without `tidelog.groups.claim` ignores a token's groups, and health reports the differing configs", async () => {
  const notesAt = async (at: ClusterBroker) => {
    const { text } = await call(at, `Basic ${btoa('admin:secret')}`, 'health')
    return (JSON.parse(text).notes as { code: string; message: string }[]).filter(
      ({ code }) => code === 'CONFIGS_DIFFER',
    )
  }
  assert.deepEqual(await notesAt(first), [])
  const third = cluster.broker(
    await cluster.add({ configs: { ...configs, 'tidelog.groups.claim': '', 'tidelog.token.user.prefix': '' } }),
  )
  assert.deepEqual(await topicsOf(third, bearer(staff)), [])
  for (const at of [first, third]) {
    const notes = await notesAt(at)
    assert.deepEqual(
      notes.map(({ message }) => message.split(' ')[0]),
      ['tidelog.token.user.prefix', 'tidelog.groups.claim'],
    )
    for (const { message } of notes) assert.match(message, / another on node 3,/)
  }
  const session = `Session ${JSON.parse((await call(third, bearer([], 'admin'), 'session', {})).text).session}`
  assert.equal((await call(first, session, 'topics')).status, 401)
})

it("super users list and end login sessions on all nodes, but a tenant's super users only within their tenant", async t => {
  const as = (at: ClusterBroker, authorization: string) => apiAt(portOf(at.http), { authorization })
  const begin = async (sub: string, roles: string[]) => {
    const token = issuer.token({ sub, name: `Name of ${sub}`, exp: Date.now() / 1000 + 600, realm_access: { roles } })
    return `Session ${(await as(first, `Bearer ${token}`)('POST', '/api/v1/session', {})).body['session']}`
  }
  const dismissed = await begin('x-1', ['root'])
  const ofTenant = await begin('acme/x-2', staff)
  await begin('x-1', ['root'])
  const root = as(second, bearer(['root']))
  const tenantRoot = as(second, bearer(['root'], 'acme/boss'))
  const listed = async (api: typeof root) => (await api('GET', '/api/v1/sessions?q=name+of')).body
  assert.partialDeepStrictEqual(await listed(root), {
    users: [
      { name: 'acme/sso:x-2', superUser: false, sessions: 1 },
      { name: 'sso:x-1', displayName: 'Name of x-1', groups: ['root'], superUser: true, sessions: 2 },
    ],
  })
  assert.doesNotMatch(JSON.stringify(await listed(tenantRoot)), /x-1/)
  assert.deepEqual((await root('GET', '/api/v1/users')).body['otherSuperUsers'], ['Group:root'])
  assert.deepEqual((await tenantRoot('GET', '/api/v1/users')).body['otherSuperUsers'], [])

  const end = (api: typeof root, user: string) => api('DELETE', `/api/v1/users/${encodeURIComponent(user)}/sessions`)
  for (const api of [as(second, bearer(staff)), as(second, ofTenant)]) {
    assert.equal((await api('GET', '/api/v1/sessions')).status, 403)
    assert.equal((await end(api, 'acme/sso:x-2')).status, 403)
  }
  const recorded = spyOnTrail(t)
  assert.equal((await end(tenantRoot, 'sso:x-1')).status, 403)
  assert.deepEqual((await end(root, 'sso:x-1')).body, { ended: 2, unreachedNodes: [] })
  assert.partialDeepStrictEqual(recorded(), [
    { event: 'access denied', principal: 'User:acme/sso:boss' },
    { event: 'sessions ended', principal: 'User:sso:ada', details: { user: 'sso:x-1', sessions: 2 } },
  ])
  assert.equal((await call(first, dismissed, 'topics')).status, 401)
  assert.equal((await call(first, ofTenant, 'topics')).status, 200)
  assert.equal((await end(tenantRoot, 'acme/sso:x-2')).body['ended'], 1)
  assert.equal((await call(first, ofTenant, 'topics')).status, 401)
})
