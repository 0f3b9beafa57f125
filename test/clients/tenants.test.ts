/** Tenants on a real broker: the manual's session, every listener, the limit on connections, and a restored backup. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { WebSocket } from 'ws'
import { startBroker } from '../../src/index.ts'
import { listLimits } from '../../src/security/tenants.ts'
import { startCluster } from '../../src/testing.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { commandsOf } from '../operations/page.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { ConnectionClosed, KafkaClient } from '../support/kafka-client.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { TextClient } from '../support/text-client.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const basic = (user: string) => ({ authorization: `Basic ${btoa(`${user}:secret`)}` })

describe('tenants', () => {
  let dir: TempDir
  let tidelog: Tidelog
  const file = (name: string) => join(dir.path, name)
  const as = (user: string) =>
    new Cli(`localhost:${tidelog.port}`, { TIDELOG_CLIENT_CONFIG: file(`${user}.properties`) })
  const start = async (dataDir: string) => {
    const env = { TIDELOG_FIRST_USER: 'admin:secret' }
    const flags = ['--metrics-port', '0']
    const set = { 'offsets.topic.num.partitions': 1 }
    tidelog = await Tidelog.start({ dataDir: file(dataDir), env, flags, set, httpPort: 0, textPort: 0 })
  }
  before(async () => {
    dir = await tempDir()
    for (const name of ['alice', 'billing']) await writeFile(file(name), 'secret\n')
    for (const user of ['admin', 'acme/alice']) {
      const config = `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=${user}\nsasl.password=secret\n`
      await writeFile(file(`${user.split('/').at(-1)}.properties`), config)
    }
    await start('data')
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  async function logIn(user: string): Promise<KafkaClient> {
    const client = await KafkaClient.connect(tidelog.port)
    await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    const { errorCode } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0secret`) })
    assert.equal(errorCode, 0)
    return client
  }

  async function webSocket(user: string) {
    const socket = new WebSocket(`ws://localhost:${tidelog.httpPort}/text`, { headers: basic(user) })
    await once(socket, 'open')
    const say = async (command: string) => {
      socket.send(command)
      return String((await once(socket, 'message'))[0])
    }
    return { say, [Symbol.dispose]: () => socket.terminate() }
  }

  it('can be set up with the commands in docs/tenants.md', async () => {
    const typed = commandsOf('docs/tenants.md')
    assert.ok(typed.length >= 6)
    for (const { command, output } of typed) {
      const [, ...words] = command.split(' ')
      const withPaths = words.map((word, i) => (/-(file|config)$/.test(words[i - 1] ?? '') ? file(word) : word))
      const { code, stdout, stderr } = await new Cli(`localhost:${tidelog.port}`).run(withPaths)
      assert.equal(code, 0, stderr)
      if (output) assert.equal(stdout + stderr, output)
    }
  })

  it('see only their own topics in the CLI, and errors tell them which name prefix to use', async () => {
    await as('admin').text(['tenant', 'add', 'globex'])
    await as('admin').text(['produce', '--create', 'globex.orders'], 'theirs\n')
    await as('alice').text(['produce', 'acme.orders'], 'ours\n')
    assert.equal(await as('alice').text(['consume', 'acme.orders']), 'ours\n')
    assert.match(await as('alice').text(['topic', 'ls']), /^.*\nacme\.orders .*\n$/)
    assert.match(await as('alice').text(['topic', 'info', 'acme.orders']), /acme\.orders/)
    const refusals: [user: string, words: string, code: number, message: RegExp][] = [
      ['alice', 'topic create orders', 4, /only names that begin with 'acme\.'/],
      ['alice', 'topic create acme.large --partitions 489', 1, /has 12 of its 500 partitions/],
      ['alice', `user add bob --password-file ${file('alice')}`, 4, /begin with 'acme\/'/],
      ['alice', 'tenant set acme --bytes none', 4, /users of a tenant have no access to the cluster/],
      ['alice', 'tenant info globex', 4, /can describe only their own tenant/],
      ['alice', `backup ${file('refused')}`, 4, /users of a tenant have no access to the cluster/],
      ['admin', 'tenant info initech', 5, /there is no tenant initech/],
      ['admin', 'tenant add Initech', 2, /lowercase/],
      ['admin', 'tenant rm acme --yes', 1, /still has users and topics, such as acme\.orders/],
    ]
    for (const [user, words, expected, message] of refusals) {
      const { code, stderr } = await as(user).run(words.split(' '))
      assert.match(stderr, message)
      assert.equal(code, expected, stderr)
    }
  })

  it('reach only their own topics and groups through the text protocol, WebSockets and the metrics port', async () => {
    await using line = await TextClient.connect(tidelog.textPort)
    assert.equal(await line.say('AUTH acme/alice secret'), 'OK')
    using socket = await webSocket('acme/alice')
    for (const [i, client] of [line, socket].entries()) {
      const own = `acme.t${i}`
      const other = 'globex.orders'
      for (const command of [`REGISTER ${own}`, `PUT ${own} x`]) assert.equal(await client.say(command), 'OK')
      assert.equal(await client.say(`GET ${own} acme.readers`), 'OK x')
      const foreign = [
        ...['REGISTER new', `PUT ${other} x`, `LATER ${other} 5 x`, `FETCH ${other} 1 0`, `STATE ${other}`, 'METRICS'],
        ...['GET', 'SKIP', 'TAKE'].flatMap(verb => [`${verb} ${other} acme.g`, `${verb} ${own} globex.g`]),
        ...[`GET ${own}`, `ACCEPT ${other} globex.g 0-0-0-0`],
      ]
      for (const command of foreign) assert.match(await client.say(command), /^ERR Not authorised.*'acme\.'/, command)
    }
    const scrape = async (user: string) => (await ask(tidelog.metricsPort, '/metrics', { headers: basic(user) })).text
    assert.match(await scrape('admin'), /^tidelog_tenant_partitions\{tenant="globex"\} 1$/m)
    const page = await scrape('acme/billing')
    assert.match(page, /^# TYPE tidelog_tenant_produced_bytes_total counter\n.*\{tenant="acme"\} [1-9]/m)
    assert.match(page, /^tidelog_tenant_limit\{tenant="acme",limit="partitions"\} 500$/m)
    assert.match(page, /^kafka_topic_partitions\{topic="acme.orders"\} 12$/m)
    assert.deepEqual(
      page.split('\n').filter(one => !/^#|^$|="acme[."]/.test(one)),
      [],
    )
  })

  it('have one connection limit across all listeners, and a closed connection no longer counts', async () => {
    await as('admin').text(['tenant', 'set', 'acme', '--connections', '4'])
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    const post = (by: Agent | false) =>
      new Promise<number | undefined>((resolve, reject) => {
        const headers = { ...basic('acme/alice'), 'content-type': 'application/json' }
        const path = '/api/v1/topics/acme.orders/records'
        request({ host: '127.0.0.1', port: tidelog.httpPort, method: 'POST', path, headers, agent: by }, response =>
          response.resume().on('end', () => resolve(response.statusCode)),
        )
          .on('error', reject)
          .end('{"records":[{"value":"v"}]}')
      })
    const counted = (wanted: number) =>
      eventually(30_000, `${wanted} connections`, async () => {
        const info = (await as('admin').json(['tenant', 'info', 'acme', '-o', 'json'])) as {
          nodes: [{ connections: number }]
        }
        return info.nodes[0].connections === wanted || null
      })
    {
      await using _idle = await logIn('acme/billing')
      await using line = await TextClient.connect(tidelog.textPort)
      assert.equal(await line.say('AUTH acme/alice secret'), 'OK')
      using socket = await webSocket('acme/alice')
      assert.equal(await socket.say('PUT acme.orders x'), 'OK')
      assert.deepEqual([await post(agent), await post(agent)], [200, 200])
      await counted(4)

      await assert.rejects(logIn('acme/alice'), ConnectionClosed)
      await tidelog.logs(/acme has reached its limit of 4 connections/)
      await using late = await TextClient.connect(tidelog.textPort)
      assert.match(await late.say('AUTH acme/alice secret'), /^ERR .*limit of 4 connections/)
      using lateSocket = await webSocket('acme/alice')
      assert.match(await lateSocket.say('PUT acme.orders x'), /^ERR .*limit of 4 connections/)
      assert.equal(await post(false), 503)
      const { stderr } = await as('alice').run(['topic', 'ls'])
      assert.match(stderr, /limit on connections/)
      assert.doesNotMatch(stderr, /--client-config|tidelog start/)

      assert.equal(await line.say('AUTH admin secret'), 'OK')
      assert.equal(await late.say('AUTH acme/alice secret'), 'OK')
      agent.destroy()
    }
    await counted(0)
    await as('admin').text(['tenant', 'set', 'acme', '--connections', 'none'])
  })

  it("that reach their byte limit show in the health report, except in another tenant's view of it", async () => {
    await as('admin').text(['tenant', 'add', 'full', '--partitions', '1', '--bytes', '1M'])
    await as('admin').text(['topic', 'create', 'full.t', '--partitions', '1'])
    await as('admin').text(['user', 'add', 'full/fay', '--password-file', file('alice')])
    const api = (user: string, path: string, body?: object) =>
      fetch(`http://127.0.0.1:${tidelog.httpPort}/api/v1/${path}`, {
        headers: { ...basic(user), 'content-type': 'application/json' },
        ...(body && { method: 'POST', body: JSON.stringify(body) }),
      }).then(response => response.text())
    const refusal = await eventually(30_000, 'a refusal', async () => {
      const text = await api('full/fay', 'topics/full.t/records', { records: [{ value: 'x'.repeat(400_000) }] })
      return text.includes('has reached its limit') ? text : null
    })
    assert.match(refusal, /"hint":"see docs\/tenants\.md"/)
    assert.match(await as('admin').text(['cluster', 'health']), /^note: the tenant full has reached its limit/m)
    for (const user of ['admin', 'full/fay']) assert.match(await api(user, 'health'), /"healthy".*TENANT_FULL/)
    assert.match(await api('acme/alice', 'health'), /"notes":\[\]/)
    await as('admin').text(['topic', 'rm', 'full.t', '--yes'])
    assert.doesNotMatch(await api('admin', 'health'), /TENANT_FULL/)
    await as('admin').text(['user', 'rm', 'full/fay', '--yes'])
    await as('admin').text(['tenant', 'rm', 'full', '--yes'])
  })

  it('survive a backup and restore, and can be removed once they are empty', async () => {
    // The restored broker seals the open segments, which then count.
    const list = async () => (await as('admin').text(['tenant', 'ls', '-o', 'yaml'])).replace(/^ {2}bytes: .*/gm, '')
    const listed = await list()
    await as('admin').text(['backup', file('backups')])
    await tidelog.stop()
    await new Cli('').text(['restore', file('backups'), '--data-dir', file('restored')])
    await start('restored')
    assert.equal(await list(), listed)
    assert.doesNotMatch(await as('alice').text(['topic', 'ls']), /globex/)
    await as('admin').text(['topic', 'rm', 'globex.orders', '--yes'])
    await as('admin').text(['tenant', 'rm', 'globex', '--yes'])
    assert.match(await as('admin').text(['tenant', 'info', 'acme']), /^1 .* of 10 MiB\/s/m)
    assert.equal(await as('admin').text(['tenant', 'ls', '-o', 'name']), 'acme\n')
  })
})

it('survive a reset of an embedded broker to a snapshot, and see only warning codes in /readyz', async () => {
  await using keys = await tempDir()
  await writeFile(join(keys.path, 'keys.json'), '{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}')
  // Without an audience for tokens, the health check has a warning.
  const configs = { 'sasl.oauthbearer.jwks.endpoint.url': `file://${keys.path}/keys.json` }
  await using broker = await startBroker({ http: true, users: { admin: 'secret' }, configs })
  await broker.engine.security.change({ do: 'changeTenant', name: 'acme', action: 'add', limits: [], adopts: false })
  await broker.addUser('acme/alice', 'secret')
  await broker.reset(await broker.snapshot())
  const get = async (path: string, user: string) =>
    (await ask(Number(broker.http?.split(':').at(-1)), path, { headers: basic(user) })).text
  assert.match(await get('/api/v1/session', 'acme/alice'), /"tenant":"acme"/)
  assert.match(await get('/readyz', 'admin'), /"ANY_AUDIENCE","message"/)
  assert.match(await get('/readyz', 'acme/alice'), /"ANY_AUDIENCE"\}/)
})

it("every node refuses records at a tenant's byte limit, and accepts them again once the limit is raised", async () => {
  await using cluster = await startCluster({ brokers: 3, users: { admin: 'secret' } })
  const brokers = [1, 2, 3].map(id => cluster.broker(id))
  const limit = async (action: string, mebibytes: number) => {
    const limits = listLimits({ partitions: 1, bytes: mebibytes << 20 })
    await cluster.broker(1).engine.security.change({ do: 'changeTenant', name: 'acme', action, limits, adopts: false })
    await Promise.all(brokers.map(({ engine }) => engine.catchUp()))
  }
  const produce = (broker: (typeof brokers)[number]) =>
    broker.withGateway(gateway => gateway.produce('acme.t', 0, [{ value: Buffer.alloc(400_000) }]))
  await limit('add', 1)
  await cluster.broker(1).createTopic('acme.t', { partitions: 1 })
  // Two segments of two records reach the limit. The record that began the third is the last.
  for (let i = 0; i < 5; i++) assert.equal((await produce(brokers[i % 3]!)).error, 'NONE')
  for (const broker of brokers)
    assert.match(JSON.stringify(await produce(broker)), /POLICY_VIOLATION.*reached its limit/)
  await limit('set', 8)
  const offsets = []
  for (const broker of brokers)
    offsets.push(await produce(broker).then(done => (done.error === 'NONE' ? done.baseOffset : done)))
  assert.deepEqual(offsets, [5, 6, 7])

  // In a cluster, the newest sealed segment stays in the chain after its records are deleted.
  const { engine } = cluster.broker(cluster.broker(1).engine.topicByName('acme.t')!.partitions[0]!.leader)
  const partition = engine.topicByName('acme.t')!.partitions[0]!
  await partition.deleteRecords(partition.highWatermark)
  assert.equal(engine.security.state.tenants.usageOf('acme').bytes, 0)
})
