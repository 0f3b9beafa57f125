/** A config for access or for the audit trail takes effect, or the broker says that it does not. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { auditTopicName } from '../../src/cluster/commands.ts'
import { type EmbeddedBroker, startBroker } from '../../src/embed/broker.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { putUser } from '../../src/embed/users.ts'
import { spyOnTrail } from '../../src/services/audit/testing/coverage.ts'
import { Cli } from '../support/cli.ts'
import { apiAt, basic } from '../support/openapi.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually, slowestMsMax } from '../support/waiting.ts'

const dir = await tempDir()
after(() => dir[Symbol.asyncDispose]())
const issuer = new TokenIssuer('key')
await writeFile(join(dir.path, 'keys.json'), issuer.keySet)
const configs = {
  'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(join(dir.path, 'keys.json')).href,
  'tidelog.token.user.prefix': 'sso:',
}
const audited = { 'tidelog.audit.topic.enable': true }
const common = { http: true, users: { admin: 'secret' } }

type Node = Pick<EmbeddedBroker, 'http' | 'bootstrap'>
const http = (at: Node, login: Record<string, string> = basic('admin', 'secret')) =>
  apiAt(Number(/\d+$/.exec(at.http ?? '')?.[0]), login)
const cliOf = (at: Node) => new Cli(at.bootstrap, { TIDELOG_CLIENT_USER: 'admin:secret' })

async function notes(at: Node, wanted: string): Promise<string[]> {
  const { notes } = JSON.parse((await http(at)('GET', '/api/v1/health')).text)
  return (notes as { code: string; message: string }[]).flatMap(({ code, message }) => (code === wanted ? message : []))
}

it('the health report names each access config that differs between nodes, and which nodes differ', async () => {
  const same = { ...configs, ...audited, 'super.users': 'User:a;User:b' }
  await using cluster = await startCluster({ brokers: 1, ...common, configs: same })
  const first = cluster.broker(1)
  await cluster.add({ configs: { ...same, 'super.users': 'User:b;User:a', 'tidelog.groups.separator': 'none' } })
  assert.deepEqual(await notes(first, 'CONFIGS_DIFFER'), [])
  const other = {
    'allow.everyone.if.no.acl.found': true,
    'sasl.oauthbearer.sub.claim.name': 'email',
    'super.users': 'User:hidden',
    'tidelog.audit.retention.ms': -1,
    'tidelog.groups.claim': 'group',
    'tidelog.groups.separator': 'comma',
    'tidelog.token.user.prefix': 'idp:',
  }
  const third = cluster.broker(await cluster.add({ configs: { ...same, ...other } }))
  for (const at of [first, third]) {
    const found = await notes(at, 'CONFIGS_DIFFER')
    assert.deepEqual(found.map(message => message.split(' ')[0]).sort(), Object.keys(other))
    for (const message of found) assert.match(message, /one value on nodes 1, 2 and another on node 3/)
    assert.doesNotMatch(found.join(), /hidden/)
  }
  await cluster.add({ configs: { ...same, 'tidelog.audit.topic.enable': false } })
  assert.match((await notes(first, 'CONFIGS_DIFFER')).join(), /audit\.topic\.enable [^:]* on node 4/)
})

it("the audit topic's retention has a minimum, and a change of it is audited", async t => {
  const start = (ms: number) =>
    startBroker({
      storage: { dir: join(dir.path, 'retention') },
      configs: { ...audited, 'tidelog.audit.retention.ms': ms },
    })
  await assert.rejects(
    start(90).then(broker => broker.close()),
    /milliseconds.*at least 86400000/,
  )
  await (await start(-1)).close()
  const recorded = spyOnTrail(t)
  await (await start(86_400_000)).close()
  assert.deepEqual(
    recorded().flatMap(({ event, details }) => (event === 'topic configured' ? details : [])),
    [{ topic: auditTopicName, configs: { 'retention.ms': '86400000' } }],
  )
})

it("the broker writes no audit events while a client-created topic has the audit topic's name", async () => {
  const storage = { dir: join(dir.path, 'foreign') }
  {
    await using earlier = await startBroker({ storage })
    await earlier.engine.createTopic({ name: auditTopicName, partitions: 1, replicationFactor: 1, configs: new Map() })
  }
  await using broker = await startBroker({ storage, ...common, configs: audited })
  const topic = () => broker.engine.topicByName(auditTopicName)
  assert.match((await notes(broker, 'AUDIT_TOPIC_BEHIND')).join(), /a client created.*tidelog topic rm/)
  assert.deepEqual([topic()?.configs.size, topic()?.partitions[0]?.highWatermark], [0, 0])
  await cliOf(broker).text(['topic', 'rm', auditTopicName, '--yes'])
  await eventually(slowestMsMax, 'the events', async () => (topic()?.partitions[0]?.highWatermark ?? 0) > 1)
  assert.deepEqual([topic()?.internal, await notes(broker, 'AUDIT_TOPIC_BEHIND')], [true, []])
})

it('health warns of a deny ACL whose user name can match no password, token or certificate user', async () => {
  const denied = ['sso:acme/al', 'ada', 'acme/sso:al', 'sso:ada', 'bob', 'ANONYMOUS', '*']
  for (const [tls, count] of [
    [false, 2],
    [{ clientAuth: 'requested' }, 1],
  ] as const) {
    await using broker = await startBroker({ configs, users: { admin: 'secret', bob: 'secret' }, http: !tls, tls })
    for (const user of denied) await broker.addRule({ user, operations: 'read', topic: 's', isDenied: true })
    assert.match(JSON.stringify((await broker.engine.health.askNodes()).nodeNotes), RegExp(`"${count} deny ACL`))
    if (tls) continue
    const expected = /sso:acme\/al.*acme\/sso:al.*ada.*sso:ada/s
    assert.match(await cliOf(broker).text(['acl', 'ls', '--ineffective']), expected)
    assert.equal((await http(broker)('GET', '/api/v1/acls')).text.match(/"warning":"/g)?.length, 2)
  }
})

it('the CLI and the APIs refuse to add a password user whose name has `tidelog.token.user.prefix`', async () => {
  await using broker = await startBroker({ ...common, configs })
  const password = join(dir.path, 'password')
  const file = join(dir.path, 'users.yaml')
  await writeFile(password, 'secret')
  await writeFile(file, 'users:\n  - { name: "sso:boss", passwordFile: password }\n')
  const add = (name: string) => cliOf(broker).run(['user', 'add', name, '--password-file', password])
  for (const { stderr } of [await add('sso:boss'), await cliOf(broker).run(['apply', file])])
    assert.match(stderr, /tidelog\.token\.user\.prefix/)
  assert.equal((await http(broker)('POST', '/api/v1/users', { name: 'sso:boss', password: 'secret' })).status, 400)
  await assert.rejects(broker.addUser('acme/sso:boss', 'secret'), { code: 'USAGE' })
  assert.deepEqual([broker.engine.security.state.users.size, await notes(broker, 'USER_HAS_PREFIX')], [1, []])
  await putUser(broker.engine.security, 'sso:boss', 'secret')
  assert.equal((await notes(broker, 'USER_HAS_PREFIX')).length, 1)
})

it('`user add` warns that a user with a colon in the name cannot authenticate over HTTP', async () => {
  await using broker = await startBroker(common)
  const password = join(dir.path, 'password')
  await writeFile(password, 'secret')
  const { code, stderr } = await cliOf(broker).run(['user', 'add', 'a:b', '--password-file', password])
  assert.deepEqual([code, /colon.*HTTP/.test(stderr)], [0, true])
})

it('health reports OAuth token keys that cannot be loaded', async t => {
  const provider = createServer((_, response) => response.writeHead(404).end())
  await once(provider.listen(0, '127.0.0.1'), 'listening')
  t.after(() => provider.close().closeAllConnections())
  const url = `http://127.0.0.1:${(provider.address() as AddressInfo).port}/`
  await using broker = await startBroker({ ...common, configs: { 'sasl.oauthbearer.jwks.endpoint.url': url } })
  await http(broker, { authorization: `Bearer ${issuer.token({})}` })('GET', '/api/v1/topics')
  assert.match((await notes(broker, 'TOKEN_KEYS_FAILING')).join(), /^node 1: .*no token is accepted/)
})

it('the audit trail has the cause of a refused token', async t => {
  await using broker = await startBroker({ ...common, configs: { ...configs, ...audited } })
  const recorded = spyOnTrail(t)
  await http(broker, { authorization: `Bearer ${issuer.token({ sub: 'ada', exp: 1 })}` })('GET', '/api/v1/topics')
  assert.match(JSON.stringify(recorded()), /"login failed".*ERR_JWT_EXPIRED, claim exp/)
})

const named = {
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:ANONYMOUS;User:root',
}

it('`user add` and `apply` refuse a first user that leaves no administrator, and `--super` makes one', async () => {
  await using broker = await startBroker({ configs: { 'super.users': named['super.users'] } })
  const cli = new Cli(broker.bootstrap, { PASSWORD: 'secret' })
  const plan = (name: string) =>
    cli.run(['apply', '-', '--dry-run', '--allow', 'first-user'], `users: [{ name: ${name}, passwordEnv: PASSWORD }]`)
  for (const { code, stderr } of [await plan('mailer'), await cli.run(['user', 'add', 'mailer'], 'secret')])
    assert.deepEqual([code === 0, /user add NAME --super/.test(stderr)], [false, true], stderr)
  assert.match((await plan('root')).stdout, /a super user/)
  assert.match((await cli.run(['user', 'add', 'admin', '--super'], 'secret')).stderr, /added as a super user/)
  await cliOf(broker).text(['user', 'ls'])
})

it('`user add` and `apply` call a first user no super user if the configs name other ones', async () => {
  await using dir = await tempDir()
  const set = { listeners: 'PLAINTEXT://127.0.0.1:0', 'super.users': named['super.users'] }
  await using broker = await Tidelog.start({ dataDir: dir.path, set })
  const cli = new Cli(broker.address, { PASSWORD: 'secret' })
  const file = 'users: [{ name: mailer, passwordEnv: PASSWORD }]'
  assert.match(
    await cli.text(['apply', '-', '--dry-run', '--allow', 'first-user'], file),
    /the first user; all clients/,
  )
  assert.match(
    (await cli.run(['user', 'add', 'mailer'], 'secret')).stderr,
    /added, with only the permissions that ACLs give it/,
  )
})

it("an embedded broker's `addUser` promotes nobody if super.users names the administrators", async () => {
  await using broker = await startBroker({ configs: { 'super.users': 'User:root' } })
  await broker.addUser('mailer', 'secret')
  assert.equal(broker.engine.security.state.users.get('mailer')?.isSuper, false)
})

it('`user demote` ends the rights of a super user', async () => {
  await using broker = await startBroker({ configs: named, users: { admin: 'secret', root: 'secret' } })
  assert.equal((await cliOf(broker).run(['user', 'demote', 'nobody'])).code, 5)
  await cliOf(broker).text(['user', 'demote', 'admin'])
  assert.equal((await cliOf(broker).run(['user', 'ls'])).code, 4)
})
