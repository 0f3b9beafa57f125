/** Sessions, the settings that restrict the console, the log of changes, and the routes of users and ACLs. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { join } from 'node:path'
import { json, text } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import type { AclDecision, AclList, NewSession, SessionInfo, UserList } from '../../src/server/http/access/types.ts'
import { startCluster } from '../../src/testing.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { ask } from '../support/http.ts'
import { type Api, apiAt, basic } from '../support/openapi.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually, slowestMsMax } from '../support/waiting.ts'

const users = { admin: 'admin-secret', ada: 'ada-secret' }
const asAdmin = basic('admin', users.admin)
const asAda = basic('ada', users.ada)
const portOf = ({ http }: Pick<EmbeddedBroker, 'http'>) => Number(http?.split(':')[1])
const infoOf = async (api: Api) => (await api<SessionInfo>('GET', '/api/v1/session')).body
const allowed = { allowed: true, reason: null }

/** Logs in, and returns the session's header. */
async function sessionAt(port: number, credentials: Record<string, string>): Promise<{ authorization: string }> {
  const { status, body } = await apiAt(port, credentials)<NewSession>('POST', '/api/v1/session', {})
  assert.equal(status, 200)
  return { authorization: `Session ${body.session}` }
}

const logIn = async (port: number, credentials: Record<string, string>) =>
  apiAt(port, await sessionAt(port, credentials))

async function outcome(answer: ReturnType<Api>): Promise<unknown> {
  const { status, body } = await answer
  return status === 200 ? 'OK' : (body as { code: string }).code
}
const listing = (api: Api) => outcome(api('GET', '/api/v1/topics'))

describe('a console session', () => {
  it('begins with a password, acts as its user, and ends with the logout', async () => {
    await using broker = await startBroker({ http: true, users })
    const port = portOf(broker)
    const before = {
      user: null,
      displayName: null,
      tenant: null,
      groups: null,
      authentication: 'required',
      methods: ['password'],
      expiresAtMs: null,
      managesSessions: false,
      altersCluster: false,
      readsAuditTopic: false,
    }
    assert.deepEqual(await infoOf(apiAt(port)), { ...before, changes: allowed, records: allowed })
    for (const wrong of [{}, basic('ada', 'wrong'), basic('nobody', 'wrong'), { authorization: 'Session made-up' }])
      assert.equal(await outcome(apiAt(port, wrong)('POST', '/api/v1/session', {})), 'LOGIN_REQUIRED')

    const ada = await logIn(port, asAda)
    const other = await logIn(port, asAda)
    const { user, authentication, expiresAtMs } = await infoOf(ada)
    assert.deepEqual([user, authentication, typeof expiresAtMs], ['ada', 'session', 'number'])
    assert.equal(await outcome(ada('GET', '/api/v1/users')), 'NOT_ALLOWED')
    assert.equal(await outcome(ada('POST', '/api/v1/session', {})), 'BAD_REQUEST', 'a session cannot renew itself')
    assert.equal(await outcome(ada('DELETE', '/api/v1/session')), 'OK')
    assert.deepEqual([await listing(ada), await listing(other)], ['LOGIN_REQUIRED', 'OK'])
    assert.equal((await infoOf(ada)).authentication, 'required')
  })

  it('uses no cookie, and only clients other than the console are challenged for Basic authentication', async () => {
    await using broker = await startBroker({ http: true, users })
    const port = portOf(broker)
    assert.equal((await apiAt(port, asAda)('POST', '/api/v1/session', {})).headers['set-cookie'], undefined)
    for (const [method, path] of [
      ['GET', '/api/v1/topics'],
      ['POST', '/api/v1/session'],
    ] as const) {
      const challenge = async (headers = {}) => (await apiAt(port, headers)(method, path)).headers['www-authenticate']
      assert.match((await challenge()) ?? '', /^Basic /)
      assert.match((await challenge({ 'x-tidelog-console': '1' })) ?? '', /^Session /)
    }
  })

  it('is valid at every node, survives a rolling restart, and ends with a logout at any node', async () => {
    await using cluster = await startCluster({ http: true, users })
    const at = (id: number, headers: Record<string, string>) => apiAt(portOf(cluster.broker(id)), headers)
    const everywhere = (session: Record<string, string>) => Promise.all([1, 2, 3].map(id => listing(at(id, session))))
    const ada = await sessionAt(portOf(cluster.broker(1)), asAda)
    const other = await sessionAt(portOf(cluster.broker(2)), asAda)
    assert.deepEqual(await everywhere(ada), ['OK', 'OK', 'OK'])
    for (const id of [1, 2, 3]) {
      await cluster.kill(id)
      assert.equal(await listing(at((id % 3) + 1, ada)), 'OK')
      await cluster.restart(id)
      assert.deepEqual(await everywhere(ada), ['OK', 'OK', 'OK'])
    }
    assert.equal(await outcome(at(3, ada)('DELETE', '/api/v1/session')), 'OK')
    assert.deepEqual(await everywhere(ada), ['LOGIN_REQUIRED', 'LOGIN_REQUIRED', 'LOGIN_REQUIRED'])
    assert.deepEqual(await everywhere(other), ['OK', 'OK', 'OK'])
  })

  it('is valid at every stateless node, even one whose disk was wiped, until the password changes', async () => {
    await using cluster = await startCluster({ http: true, users, stateless: true })
    const at = (id: number, headers: Record<string, string>) => apiAt(portOf(cluster.broker(id)), headers)
    const ada = await sessionAt(portOf(cluster.broker(1)), asAda)
    const everywhere = async () => String(await Promise.all([1, 2, 3].map(id => listing(at(id, ada)))))
    await cluster.wipe(1)
    assert.equal(await everywhere(), 'OK,OK,OK')
    assert.equal(await outcome(at(2, asAdmin)('PUT', '/api/v1/users/ada/password', { password: 'new' })), 'OK')
    const ended = 'LOGIN_REQUIRED,LOGIN_REQUIRED,LOGIN_REQUIRED'
    await eventually(slowestMsMax, 'the end of the session', async () => (await everywhere()) === ended)
  })

  it('can begin and end on either side of a network partition, and both sides agree when it heals', async () => {
    await using cluster = await startCluster({ http: true, users })
    const one = portOf(cluster.broker(1))
    const three = portOf(cluster.broker(3))
    const first = await sessionAt(three, asAda)
    const second = await sessionAt(one, asAda)
    cluster.partition([1, 2], [3])
    assert.equal(await outcome(apiAt(one, first)('DELETE', '/api/v1/session')), 'OK')
    const unconfirmed = await apiAt(three, second)('DELETE', '/api/v1/session')
    assert.match(`${unconfirmed.status} ${unconfirmed.text}`, /^503 .*ended at this node.*log out at another node/)
    const third = await sessionAt(three, asAda)
    assert.equal((await infoOf(apiAt(three, third))).user, 'ada')
    cluster.heal()
    const seen = async () => [
      await listing(apiAt(three, first)),
      await listing(apiAt(one, second)),
      await listing(apiAt(one, third)),
    ]
    await eventually(
      slowestMsMax,
      'the exchange',
      async () => String(await seen()) === 'LOGIN_REQUIRED,LOGIN_REQUIRED,OK',
    )
  })

  it('ends when its user is deleted or given a new password at another node', async () => {
    await using cluster = await startCluster({ brokers: 2, http: true, users })
    const one = portOf(cluster.broker(1))
    const two = portOf(cluster.broker(2))
    const admin = await logIn(one, asAdmin)
    const session = await sessionAt(two, asAda)
    const ada = apiAt(two, session)
    assert.deepEqual([await listing(apiAt(one, session)), await listing(ada)], ['OK', 'OK'])
    assert.equal(await outcome(admin('PUT', '/api/v1/users/ada/password', { password: 'new' })), 'OK')
    assert.equal(await listing(apiAt(one, session)), 'LOGIN_REQUIRED')
    await eventually(slowestMsMax, 'the end of the session', async () => (await listing(ada)) === 'LOGIN_REQUIRED')

    const again = await logIn(two, basic('ada', 'new'))
    assert.equal(await outcome(admin('DELETE', '/api/v1/users/ada')), 'OK')
    assert.equal(await outcome(admin('POST', '/api/v1/users', { name: 'ada', password: 'new' })), 'OK')
    // This route waits for the node's metadata.
    await apiAt(two, asAdmin)('GET', '/api/v1/users')
    assert.deepEqual([await listing(again), await listing(admin)], ['LOGIN_REQUIRED', 'OK'])
  })

  it('aborts its running export of records when the user logs out', async () => {
    await using broker = await startBroker({ http: true, users })
    await broker.createTopic('large')
    // Far more than the sockets' buffers hold.
    for (let count = 0; count < 64; count++) await broker.produce('large', [{ value: 'x'.repeat(900_000) }])
    const { session } = (await apiAt(portOf(broker), asAdmin)<NewSession>('POST', '/api/v1/session', {})).body
    const headers = { authorization: `Session ${session}` }
    const response = await fetch(`http://${broker.http}/api/v1/topics/large/export`, { headers })
    assert.equal(response.status, 200)
    assert.equal(await outcome(apiAt(portOf(broker), headers)('DELETE', '/api/v1/session')), 'OK')
    await assert.rejects(response.arrayBuffer())
  })

  it('can begin with an OAuth token, and expires with that token', async () => {
    await using dir = await tempDir()
    const issuer = new TokenIssuer('key')
    const keys = join(dir.path, 'keys.json')
    await writeFile(keys, issuer.keySet)
    const configs = { 'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(keys).href }
    await using broker = await startBroker({ http: true, configs })
    const exp = Math.floor(Date.now() / 1000) + 600
    const api = await logIn(portOf(broker), { authorization: `Bearer ${issuer.token({ sub: 'eve', exp })}` })
    const { user, methods, expiresAtMs } = await infoOf(api)
    assert.deepEqual([user, methods, expiresAtMs], ['eve', ['token'], exp * 1000])
    // The second has only just expired, which the Kafka port forgives.
    for (const token of ['nonsense', issuer.token({ sub: 'eve', exp: exp - 602 })]) {
      const headers = { authorization: `Bearer ${token}`, 'content-type': 'application/json' }
      const refused = await ask(portOf(broker), '/api/v1/session', { method: 'POST', headers, body: '{}' })
      assert.match(`${refused.status} ${refused.text}`, /^401 .*get a new token/)
    }
  })

  it('is refused with an explanation if the browser lacks a required client certificate', async () => {
    await using dir = await tempDir()
    const authority = await TestAuthority.make(dir.path)
    const files = await authority.files('node', { hosts: ['node.localhost'] })
    const flags = [...tlsFlags(files, authority), '--advertise', 'node.localhost:9092']
    const set = { 'ssl.client.auth': 'required' }
    await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), flags, set, httpPort: 0 })
    const [, servername, port] = await tidelog.logs(/the console is at https:\/\/([^:]+):(\d+)\//)
    const options = { servername, ca: authority.certificate, headers: { accept: 'text/html' }, agent: false }
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(`https://127.0.0.1:${port}/`, options, resolve).on('error', reject),
    )
    assert.deepEqual([response.statusCode, response.headers['www-authenticate']], [401, undefined])
    assert.match(await text(response), /^The tidelog console cannot be shown: .*client certificate/s)
  })

  it('is not needed with a client certificate, or on a broker without users', async () => {
    await using broker = await startBroker({ http: true, users, tls: { clientAuth: 'requested' } })
    const options = { ...broker.tlsFor('ada'), agent: false }
    const info = await new Promise<unknown>((resolve, reject) =>
      get(`https://${broker.http}/api/v1/session`, options, response => resolve(json(response))).on('error', reject),
    )
    assert.partialDeepStrictEqual(info, { authentication: 'certificate' })
    assert.match((info as SessionInfo).user ?? '', /ada/)

    await using open = await startBroker({ http: true })
    assert.partialDeepStrictEqual(await infoOf(apiAt(portOf(open))), {
      user: null,
      authentication: 'none',
      methods: [],
    })
    assert.equal(await outcome(apiAt(portOf(open), asAda)('POST', '/api/v1/session', {})), 'BAD_REQUEST')
  })
})

describe('a broker process', () => {
  it('logs each change made over HTTP once, with the user and without secrets', async () => {
    await using dir = await tempDir()
    const options = { dataDir: dir.path, httpPort: 0, env: { TIDELOG_FIRST_USER: `admin:${users.admin}` } }
    await using node = await Tidelog.start(options)
    const { session } = (await apiAt(node.httpPort, asAdmin)<NewSession>('POST', '/api/v1/session', {})).body
    const asSession = { authorization: `Session ${session}` }
    const page = apiAt(node.httpPort, { ...asSession, 'x-tidelog-console': '1' })
    const program = apiAt(node.httpPort, asAdmin)
    const acl = { principal: 'ada', operation: 'read', resourceType: 'topic', resourceName: 'mail' }
    const records = [{ key: 'key-secret', value: 'value-secret' }]
    await page('POST', '/api/v1/users', { name: 'ada', password: users.ada })
    await page('POST', '/api/v1/users', { name: '', password: users.ada })
    await page('POST', '/api/v1/acls/preview', { create: [acl] })
    await page('POST', '/api/v1/acls', { acls: [acl] })
    await program('POST', '/api/v1/groups/senders/setup', { topic: 'mail' })
    await program('POST', '/api/v1/topics/mail/records', { records })
    await program('POST', '/api/v1/groups/senders/take', { topic: 'mail' })
    await page('POST', '/api/v1/topics/mail/records', { records })
    await apiAt(node.httpPort, asAda)('DELETE', '/api/v1/users/admin')
    await node.stop()
    const lines = node.stderr.split('\n').filter(line => line.includes('"component":"changes"'))
    assert.deepEqual(
      lines.map(line => JSON.parse(line)).map(({ user, msg, about }) => [user, msg, about]),
      [
        ['User:admin', 'log in', {}],
        ['User:admin', 'create user', { name: 'ada' }],
        ['User:admin', 'create ACLs', { acls: ['allow User:ada read on literal topic mail from *'] }],
        ['User:admin', 'set up queue', { name: 'senders' }],
        ['User:admin', 'produce', { name: 'mail', records: 1 }],
        ['User:ada', 'delete user: denied', { name: 'admin' }],
      ],
    )
    assert.doesNotMatch(node.stderr, /-secret/)
    assert.ok(!node.stderr.includes(session))

    await using restarted = await Tidelog.start({ ...options, env: { TIDELOG_CONSOLE: 'read-only' } })
    assert.equal(await listing(apiAt(restarted.httpPort, asSession)), 'LOGIN_REQUIRED')
    const admin = await logIn(restarted.httpPort, asAdmin)
    assert.match((await infoOf(admin)).changes.reason ?? '', /--console read-only/)
    assert.equal(await outcome(admin('DELETE', '/api/v1/session')), 'OK')
  })
})

describe('the `console` setting', () => {
  const record = { records: [{ value: 'a' }] }

  it('"read-only" refuses produce requests from web pages, but accepts them from programs', async () => {
    await using broker = await startBroker({ http: true, console: 'read-only' })
    await broker.createTopic('mail')
    const produce = (headers = {}) =>
      outcome(apiAt(portOf(broker), headers)('POST', '/api/v1/topics/mail/records', record))
    assert.equal(await produce({ origin: `http://${broker.http}` }), 'WRITES_DISABLED')
    assert.equal(await produce({ 'x-tidelog-console': '1' }), 'WRITES_DISABLED')
    assert.equal(await produce(), 'OK')
  })

  it('"off" serves no web page, even to a browser', async () => {
    await using broker = await startBroker({ http: true, console: 'off' })
    const { headers } = await ask(portOf(broker), '/', { headers: { accept: 'text/html' } })
    assert.match(headers['content-type'] ?? '', /^application\/json/)
  })

  it('refuses values other than "on", "read-only" and "off"', async () => {
    await assert.rejects(startBroker({ console: false as never }), /console must be one of on, read-only, off/)
  })
})

describe('users', () => {
  it('are created, listed and deleted over HTTP, and the first user turns authentication on', async () => {
    await using broker = await startBroker({ http: true })
    const anyone = apiAt(portOf(broker))
    for (const name of ['', 'User:ada', 'ANONYMOUS', '*', '..', ' ada', 'a\nb', 7])
      assert.equal(await outcome(anyone('POST', '/api/v1/users', { name, password: 'p' })), 'BAD_REQUEST', String(name))
    assert.equal(await outcome(anyone('POST', '/api/v1/users', { name: 'admin', password: '' })), 'BAD_REQUEST')
    assert.equal(await outcome(anyone('POST', '/api/v1/users', { name: 'admin', password: users.admin })), 'OK')
    assert.equal(await listing(anyone), 'LOGIN_REQUIRED')

    const admin = apiAt(portOf(broker), asAdmin)
    const odd = { name: 'Zoë/<b> %', password: 'pä:ss' }
    assert.equal(await outcome(admin('POST', '/api/v1/users', odd)), 'OK')
    assert.equal(await outcome(admin('POST', '/api/v1/users', { ...odd, password: 'other' })), 'CONFLICT')
    assert.equal(await listing(await logIn(portOf(broker), basic(odd.name, odd.password))), 'OK')
    const list = async (query = '') =>
      (await admin<UserList>('GET', `/api/v1/users${query}`)).body.users.map(user => [user.name, user.superUser])
    assert.deepEqual(await list(), [
      [odd.name, false],
      ['admin', true],
    ])
    assert.deepEqual(await list('?q=ADM&limit=1'), [['admin', true]])
    assert.match((await admin('DELETE', '/api/v1/users/admin')).text, /the last super user stays/)
    assert.equal(await outcome(admin('DELETE', `/api/v1/users/${encodeURIComponent(odd.name)}`)), 'OK')
    assert.equal(await outcome(admin('DELETE', '/api/v1/users/nobody')), 'UNKNOWN_USER')
    assert.equal(await outcome(admin('PUT', '/api/v1/users/nobody/password', { password: 'p' })), 'UNKNOWN_USER')
    assert.deepEqual(await list(), [['admin', true]])
  })
})

describe('ACLs', () => {
  const read = { principal: 'ada', operation: 'read', resourceType: 'topic', resourceName: 'orders' }
  const onCluster = { principal: 'ada', resourceType: 'cluster', resourceName: 'kafka-cluster' }

  it('are created atomically, and deleted by exact match', async () => {
    await using broker = await startBroker({ http: true, users })
    const admin = apiAt(portOf(broker), asAdmin)
    const list = async (query = '') => (await admin<AclList>('GET', `/api/v1/acls${query}`)).body.acls
    for (const wrong of [{ resourceName: '' }, { host: '10.0.0.0/33' }, { operation: 'any' }, { patternType: 'match' }])
      assert.equal(await outcome(admin('POST', '/api/v1/acls', { acls: [read, { ...read, ...wrong }] })), 'BAD_REQUEST')
    assert.deepEqual(await list(), [])
    const all = { ...read, resourceName: '*' }
    await admin('POST', '/api/v1/acls', { acls: [read, all, { ...read, resourceName: 'mail', host: '::1' }] })
    const shown = { ...read, principal: 'User:ada', permission: 'allow', patternType: 'literal', host: '*' }
    assert.deepEqual(await list('?q=Mail'), [
      { ...shown, resourceName: 'mail', host: '0:0:0:0:0:0:0:1', warning: null },
    ])
    const { body } = await admin('POST', '/api/v1/acls/delete', { acls: [all, { ...read, operation: 'write' }] })
    assert.deepEqual([body, (await list()).map(acl => acl.resourceName)], [{ deleted: 1 }, ['orders', 'mail']])
  })

  it('cannot be created while the broker does not enforce ACLs', async () => {
    await using broker = await startBroker({ http: true })
    const api = apiAt(portOf(broker))
    assert.equal(await outcome(api('POST', '/api/v1/acls', { acls: [read] })), 'CONFLICT')
    const { body } = await api('GET', `/api/v1/acls/decision?${new URLSearchParams(read)}`)
    assert.deepEqual(body, { allowed: true, reason: 'not-enforced', acl: null })
  })

  it('are evaluated by /api/v1/acls/decision as for real requests, which also names the deciding ACL', async () => {
    await using broker = await startBroker({ http: true, users })
    const admin = apiAt(portOf(broker), asAdmin)
    const write = { ...read, operation: 'write' }
    const acls = [
      { ...write, patternType: 'prefixed' },
      { ...write, resourceName: 'orders-eu', principal: '*', permission: 'deny' },
      { ...write, resourceName: 'local', host: '127.0.0.1' },
      { ...write, resourceName: 'remote', host: '192.0.2.7' },
    ]
    await admin('POST', '/api/v1/acls', { acls })
    const decide = async (question: Record<string, string>) => {
      const query = new URLSearchParams({ ...write, host: '127.0.0.1', ...question })
      const { allowed, reason, acl } = (await admin<AclDecision>('GET', `/api/v1/acls/decision?${query}`)).body
      return [allowed, reason, acl?.resourceName]
    }
    const expected = {
      'orders-us': [true, 'acl', 'orders'],
      'orders-eu': [false, 'acl', 'orders-eu'],
      local: [true, 'acl', 'local'],
      remote: [false, 'no-matching-acl', undefined],
      mail: [false, 'resource-without-acls', undefined],
    }
    for (const [resourceName, decision] of Object.entries(expected)) {
      await broker.createTopic(resourceName)
      assert.deepEqual(await decide({ resourceName }), decision)
      const produced = apiAt(portOf(broker), asAda)('POST', `/api/v1/topics/${resourceName}/records`, {
        records: [{ value: 'a' }],
      })
      assert.equal(await outcome(produced), decision[0] ? 'OK' : 'NOT_ALLOWED')
    }
    assert.deepEqual(await decide({ resourceName: 'orders-eu', operation: 'describe' }), [true, 'acl', 'orders'])
    assert.deepEqual(await decide({ resourceName: 'orders-eu', principal: 'admin' }), [true, 'super-user', undefined])
  })

  it('can be previewed before a change, which lists the permissions that the caller would lose', async () => {
    await using broker = await startBroker({ http: true, users })
    const admin = apiAt(portOf(broker), asAdmin)
    const ada = apiAt(portOf(broker), asAda)
    const alter = { ...onCluster, operation: 'alter' }
    const denyAll = { ...onCluster, principal: '*', operation: 'all', permission: 'deny' }
    await admin('POST', '/api/v1/acls', { acls: [alter] })
    const lost = async (api: Api, change: object) => (await api('POST', '/api/v1/acls/preview', change)).body['lost']
    assert.deepEqual(await lost(ada, { delete: [alter] }), ['describe', 'alter'])
    assert.deepEqual(await lost(ada, { create: [{ ...alter, permission: 'deny', host: '127.0.0.1' }] }), ['alter'])
    assert.deepEqual(await lost(ada, { create: [read, { ...denyAll, host: '192.0.2.7' }] }), [])
    assert.deepEqual(await lost(admin, { create: [denyAll] }), [])
    assert.equal((await ada<AclList>('GET', '/api/v1/acls')).body.total, 1)
  })
})
