/** An ACL or a new password takes effect, or our tools say that it does not. */
import assert from 'node:assert/strict'
import { after, it } from 'node:test'
import { startBroker } from '../../src/embed/broker.ts'
import { type Acl, operations, patternTypes, permissions, resourceTypes } from '../../src/security/acl.ts'
import { saltPassword } from '../../src/security/scram.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'

const broker = await startBroker({ http: true, users: { admin: 'secret' } })
after(() => broker.close())
await broker.createTopic('salaries')
const portOf = (address: string | null) => Number(/:(\d+)$/.exec(address ?? '')?.[1] ?? assert.fail('no address'))
const cli = new Cli(broker.bootstrap, { TIDELOG_CLIENT_USER: 'admin:secret' })

async function http(path: string, body?: object, login = 'admin:secret') {
  const headers = { authorization: `Basic ${btoa(login)}`, 'content-type': 'application/json' }
  const options = { headers, ...(body && { method: 'POST', body: JSON.stringify(body) }) }
  const { status, text } = await ask(portOf(broker.http), `/api/v1/${path}`, options)
  return { status, json: JSON.parse(text) }
}

const denial: Acl = {
  principal: 'User:a',
  host: '*',
  permission: permissions.DENY,
  operation: operations.READ,
  resourceType: resourceTypes.TOPIC,
  patternType: patternTypes.LITERAL,
  resourceName: 'salaries',
}
const inJson = { permission: 'deny', operation: 'read', resourceType: 'topic', resourceName: 'salaries' }
const stored = (field: 'principal' | 'host') => Array.from(broker.engine.security.state.acls.all(), acl => acl[field])

/** Replaces all ACLs, without the checks of our tools. */
async function store(...changes: Partial<Acl>[]): Promise<void> {
  const { security } = broker.engine
  const additions = changes.map(change => ({ ...denial, ...change }))
  await security.change({ do: 'changeAcls', removals: [...security.state.acls.all()], additions })
}

const account = 'system:serviceaccount:shop:billing'

it('`acl add` prefixes a user name that has colons with "User:", and removal also finds unprefixed ACLs', async () => {
  await store({ principal: 'User:*', permission: permissions.ALLOW }, { principal: account })
  const decision = `acls/decision?principal=${account}&operation=read&resourceType=topic&resourceName=salaries`
  assert.equal((await http(decision)).json.allowed, true, 'the earlier form denies nothing')
  await cli.text(['acl', 'add', account, 'read', '--deny', '--topic', 'salaries'])
  assert.deepEqual(stored('principal'), ['User:*', account, `User:${account}`])
  assert.equal((await http(decision)).json.allowed, false)

  const removals = [
    () => cli.text(['acl', 'rm', '--user', account, '--yes']),
    () => http('acls/delete', { acls: [{ ...inJson, principal: account }] }),
    () => broker.removeRule({ user: account, operations: 'read', topic: 'salaries', isDenied: true }),
  ]
  for (const remove of removals) {
    await store({ principal: account }, { principal: `User:${account}` })
    await remove()
    assert.deepEqual(stored('principal'), [])
  }
})

it('an ACL stored without the "User:" prefix can be removed without removing its prefixed equivalent', async () => {
  const exactly = () => http('acls/delete', { acls: [{ ...inJson, principal: account }], exact: true })
  for (const remove of [() => cli.text(['acl', 'rm', '--user', account, '--ineffective', '--yes']), exactly]) {
    await store({ principal: account }, { principal: `User:${account}` })
    await remove()
    await exactly()
    assert.deepEqual(stored('principal'), [`User:${account}`])
  }
})

it('tidelog tools refuse an ACL host that is no IP address or subnet, and normalize a valid one', async () => {
  await store()
  const add = (host: string) => cli.run(['acl', 'add', 'a', 'read', '--deny', '--topic', 'salaries', '--host', host])
  const { code, stderr } = await add('10.1.0.0/33')
  assert.deepEqual([code, /one IP address/.test(stderr)], [2, true])
  const rule = { user: 'a', operations: 'read', topic: 'salaries', isDenied: true } as const
  await assert.rejects(broker.addRule({ ...rule, host: 'localhost' }), { code: 'USAGE' })
  for (const wrong of [{ host: '0.0.0.0' }, { host: '10.1.2.3/16' }, { principal: 'user:a' }, { principal: 'User: a' }])
    assert.equal((await http('acls', { acls: [{ ...inJson, principal: 'a', ...wrong }] })).status, 400)
  await add('::1')
  await broker.addRule({ ...rule, host: '2001:DB8::0A' })
  await http('acls', { acls: [{ ...inJson, principal: 'a', host: '::ffff:192.0.2.1' }] })
  assert.deepEqual(stored('host'), ['0:0:0:0:0:0:0:1', '2001:db8:0:0:0:0:0:a', '192.0.2.1'])
  await broker.removeRule({ ...rule, host: '2001:DB8::0A' })
  await http('acls/delete', { acls: [{ ...inJson, principal: 'a', host: '::1' }] })
  assert.deepEqual(stored('host'), ['192.0.2.1'])
})

it('`acl ls`, the HTTP API and the health report point out stored ACLs that have no effect', async () => {
  const notes = async () => JSON.stringify((await http('cluster')).json.notes)
  await store({}, { host: '10.1.0.0/16', permission: permissions.ALLOW })
  assert.doesNotMatch(await notes(), /DENY_INEFFECTIVE/)
  await store({}, { host: '10.1.0.0/16' }, { principal: 'Group:staff' }, { principal: 'User:admin' })
  assert.match(await notes(), /DENY_INEFFECTIVE.*3 deny ACLs/)
  const expected = /^,.*give it effect,.*tidelog\.groups\.claim.*,.*super user/
  const warningsOf = (rows: unknown) => (rows as { warning: string }[]).map(({ warning }) => warning).join()
  assert.match(warningsOf((await http('acls')).json.acls), expected)
  assert.match(warningsOf(await cli.json(['acl', 'ls', '-o', 'json'])), expected)
  assert.match(await cli.text(['acl', 'ls']), /WARNING.*\n.*everywhere\n.*10\.1\.0\.0\/16 +\w/)
})

it('`user rm`, `user add` and `apply` report the ACLs that already exist for the user name', async () => {
  await broker.addUser('bob', 'first')
  await store({ principal: 'User:bob', permission: permissions.ALLOW })
  const named = /1 ACL.*\nallow User:bob read topic salaries\n/
  assert.match((await cli.run(['user', 'rm', 'bob', '--yes'])).stderr, named)
  const applying = new Cli(broker.bootstrap, { TIDELOG_CLIENT_USER: 'admin:secret', BOB: 'second' })
  const plan = await applying.text(['apply', '-', '--dry-run'], 'users: [{ name: bob, passwordEnv: BOB }]')
  assert.match(plan, /user bob: .*1 ACL/)
  const { stderr } = await cli.run(['user', 'add', 'bob'], 'second')
  assert.match(stderr, named)
  assert.doesNotMatch(stderr, /without permissions/)
})

it('after the password of one SCRAM mechanism changes, HTTP accepts only the new password', async () => {
  await broker.addUser('ada', 'leaked')
  await using client = await KafkaClient.connect(portOf(broker.bootstrap))
  await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
  await client.call(apis.saslAuthenticate, 1, { authBytes: Buffer.from('\0admin\0secret') })
  const how = { salt: Buffer.from('salt'), iterations: 4096 }
  const upsertions = [
    { name: 'ada', mechanism: 2, ...how, saltedPassword: await saltPassword('SCRAM-SHA-512', 'new', how) },
  ]
  const logins = async () => [
    (await http('topics', undefined, 'ada:leaked')).status,
    (await http('topics', undefined, 'ada:new')).status,
  ]
  assert.deepEqual(await logins(), [200, 401])
  await client.call(apis.alterUserScramCredentials, 0, { deletions: [], upsertions })
  assert.deepEqual(await logins(), [401, 200])
  assert.match(await cli.text(['user', 'ls']), /ada +SCRAM-SHA-256 \(earlier password\), SCRAM-SHA-512\n/)
  assert.equal((await http('users?q=ada')).json.users[0].earlierPassword, 'SCRAM-SHA-256')

  const applying = new Cli(broker.bootstrap, { TIDELOG_CLIENT_USER: 'admin:secret', ADA: 'new' })
  await applying.text(['apply', '-', '--allow', 'password-change'], 'users: [{ name: ada, passwordEnv: ADA }]')
  assert.equal((await http('users?q=ada')).json.users[0].earlierPassword, null)
})

it('a subnet ACL stored by an earlier release takes effect once it is added again', async () => {
  await broker.addUser('a', 'secret')
  const subnets = ['127.0.0.0/8', '::/127']
  const again = [
    () =>
      cli.text([
        'acl',
        'add',
        'a',
        'read',
        '--deny',
        '--topic',
        'salaries',
        ...subnets.flatMap(one => ['--host', one]),
      ]),
    () => http('acls', { acls: subnets.map(host => ({ ...inJson, principal: 'a', host })) }),
    async () => {
      for (const host of subnets)
        await broker.addRule({ user: 'a', operations: 'read', topic: 'salaries', isDenied: true, host })
    },
    () => {
      const input = `acls: [{ user: a, operations: [read], topic: salaries, deny: true, host: ${JSON.stringify(subnets)} }]`
      return cli.text(['apply', '-', '--allow', 'less-access'], input)
    },
  ]
  const asUser = new Cli(broker.bootstrap, { TIDELOG_CLIENT_USER: 'a:secret' })
  const mayRead = async () => [
    (await http('topics/salaries/records', undefined, 'a:secret')).status === 200,
    (await asUser.run(['consume', 'salaries', '--from-beginning', '--max-messages', '1'])).code === 0,
  ]
  await broker.produce('salaries', { value: 'one' })
  for (const add of again) {
    await store({ permission: permissions.ALLOW }, ...subnets.map(host => ({ host })))
    if (add === again[0]) assert.deepEqual(await mayRead(), [true, true])
    await add()
    assert.deepEqual(await mayRead(), [false, false])
    assert.deepEqual(await cli.json(['acl', 'ls', '--ineffective', '-o', 'json']), [])
  }
  await cli.text(['acl', 'rm', '--host', '::/127', '--yes'])
  assert.deepEqual(stored('host'), ['*', '127.0.0.0/8'])
  await store()
  await broker.removeUser('a')
})
