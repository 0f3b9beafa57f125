/** The lasting connection of queue clients: its guards at the broker, and when `tidelog/queue` uses or leaves it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { type AddressInfo, connect as connectSocket, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { FrameSocket } from '../../src/clients/queue/frame-socket.ts'
import { startBroker } from '../../src/index.ts'
import { nodeClock } from '../../src/platform/clock.ts'
import { connect } from '../../src/queue.ts'
import { listLimits } from '../../src/security/tenants.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { encodeFrame } from '../../src/wire/queue-frames.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const basic = (user: string, password = 'secret') => ({ authorization: `Basic ${btoa(`${user}:${password}`)}` })
const job = { records: [{ value: 'x' }] }

/** Rejects with the broker's error. */
function upgrade(address: string | null, more: object = {}): Promise<Socket> {
  const headers = { connection: 'Upgrade', upgrade: 'tidelog-frames.1', 'content-type': 'application/json', ...more }
  return new Promise((resolve, reject) => {
    request(`http://${address}/api/v1/frames`, { method: 'POST', headers, agent: false })
      .on('upgrade', (_, socket) => resolve(socket.on('error', () => {})))
      .on('response', response => json(response).then(reject))
      .on('error', reject)
      .end()
  })
}

/** Returns a function that sends a frame, and gives the code of its response. */
async function framesTo(address: string | null, headers?: object) {
  const frames = new FrameSocket(await upgrade(address, headers), 'the broker', nodeClock)
  return async (path: string, body: object) => {
    const response = await frames.send({ path: `api/v1/${path}`, body: JSON.stringify(body), timeoutMs: waitMsMax })
    return response.status === 200 ? 'OK' : (response.body as { code: string }).code
  }
}

describe('upgraded HTTP connections of queue clients', () => {
  it('pass the same access checks as HTTP writes, and serve only queue calls', async () => {
    await using broker = await startBroker({ http: true, configs: { 'max.connections': 1 } })
    await assert.rejects(upgrade(broker.http, { host: 'other.example' }), { code: 'FOREIGN_HOST' })
    await assert.rejects(upgrade(broker.http, { origin: 'http://localhost:1' }), { code: 'FOREIGN_ORIGIN' })
    await assert.rejects(upgrade(broker.http, { via: '1.1 proxy' }), { code: 'WRITES_DISABLED' })
    const send = await framesTo(broker.http)
    await assert.rejects(upgrade(broker.http), { code: 'BUSY' })
    assert.equal(await send('users', { name: 'eve', password: 'secret' }), 'UNKNOWN_PATH')
    assert.equal(await send('groups/%ff/setup', { topic: 't' }), 'BAD_REQUEST')
    assert.equal(await send('groups/g/setup', { topic: 't' }), 'OK')
    await broker.addUser('admin', 'secret')
    assert.equal(await send('topics/t/records', job), 'LOGIN_REQUIRED')
  })

  it('are refused with --http-writes off and at the metrics port', async () => {
    await using dir = await tempDir()
    const flags = ['--http-writes', 'off', '--metrics-port', '0']
    await using node = await Tidelog.start({ dataDir: dir.path, flags, httpPort: 0 })
    await assert.rejects(upgrade(`127.0.0.1:${node.httpPort}`), { code: 'WRITES_DISABLED' })
    await assert.rejects(upgrade(`127.0.0.1:${node.metricsPort}`), { code: 'UNKNOWN_PATH' })
  })

  it('are subject to ACL, user and password changes that happen while they are open', async () => {
    await using broker = await startBroker({ http: true, users: { admin: 'secret', app: 'secret' } })
    const queue = await broker.queue('t')
    await assert.rejects(upgrade(broker.http), { code: 'LOGIN_REQUIRED' })
    await assert.rejects(upgrade(broker.http, basic('app', 'wrong')), { code: 'LOGIN_REQUIRED' })
    const send = await framesTo(broker.http, basic('app'))
    const take = (waitMs = 0) => send('groups/t/take', { topic: 't', waitMs })
    assert.equal(await take(), 'NOT_ALLOWED')
    await broker.addRule({ user: 'app', operations: 'read', topic: 't' })
    await broker.addRule({ user: 'app', operations: 'read', group: 't' })
    const waiting = take(30_000)
    assert.equal(await take(), 'OK')
    await broker.removeUser('app')
    await queue.add({ value: 1 })
    assert.deepEqual([await waiting, await take()], ['LOGIN_REQUIRED', 'LOGIN_REQUIRED'])
    await broker.addUser('app', 'another')
    assert.equal(await take(), 'LOGIN_REQUIRED')
    assert.equal((await queue.take({ waitMs: waitMsMax }))[0]?.attempt, 1)
  })

  it('refuse writes that come through a proxy once authentication is no longer enabled', async () => {
    await using broker = await startBroker({ http: true })
    const empty = await broker.snapshot()
    await broker.addUser('admin', 'secret')
    const send = await framesTo(broker.http, { ...basic('admin'), via: '1.1 proxy' })
    await broker.reset(empty)
    assert.equal(await send('groups/g/setup', { topic: 't' }), 'WRITES_DISABLED')
  })

  it("restrict a tenant's user to the tenant's topics, and count against its connection limit", async () => {
    await using broker = await startBroker({ http: true, users: { admin: 'secret' } })
    const limits = listLimits({ connections: 1 })
    await broker.engine.security.change({ do: 'changeTenant', name: 'acme', action: 'add', limits, adopts: false })
    await broker.addUser('acme/alice', 'secret')
    await broker.createTopic('other')
    const send = await framesTo(broker.http, basic('acme/alice'))
    assert.equal(await send('topics/other/records', job), 'NOT_ALLOWED')
    await assert.rejects(upgrade(broker.http, basic('acme/alice')), { code: 'BUSY', message: /tenant acme/ })
  })

  it('are throttled by quotas, and respond to a waiting `take` when the broker shuts down', async () => {
    await using dir = await tempDir()
    await using node = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
    const send = await framesTo(`127.0.0.1:${node.httpPort}`)
    for (const topic of ['t', 'empty']) await send('groups/g/setup', { topic })
    await node.logs(/"action":"set up queue"/)
    const waiting = send('groups/g/take', { topic: 'empty', waitMs: 30_000 })
    await using client = await KafkaClient.connect(node.port)
    const ops = [{ key: 'producer_byte_rate', value: 100, remove: false }]
    const entries = [{ entity: [{ entityType: 'user', entityName: null }], ops }]
    await client.call(apis.alterClientQuotas, 1, { entries, validateOnly: false })
    const produce = () => send('topics/t/records', { records: [{ value: 'x'.repeat(50_000) }] })
    assert.deepEqual([await produce(), await produce()], ['OK', 'TOO_MANY'])
    node.signal('SIGTERM')
    assert.deepEqual([await waiting, (await node.exited).code], ['OK', 0])
  })

  it('leave no lock and no memory behind when the broker disconnects a client', async () => {
    await using broker = await startBroker({ http: true })
    const queue = await broker.queue('t')
    const socket = await upgrade(broker.http)
    const take = (id: number) => encodeFrame(id, 'api/v1/groups/t/take', '{"topic":"t","waitMs":30000}')
    socket.write(take(0))
    await eventually(waitMsMax, 'that the take waits', async () => (await queue.info()).hasBegun)
    socket.write(Buffer.concat(Array.from({ length: 100 }, (_, at) => take(at + 1))))
    await new Promise(resolve => socket.resume().on('close', resolve))
    await queue.add({ value: 1 })
    assert.equal((await queue.take({ waitMs: 10_000 }))[0]?.attempt, 1)
    assert.match(await (await fetch(`http://${broker.http}/metrics`)).text(), /^tidelog_request_bytes 0$/m)
  })
})

const ways = [
  'passes it',
  'never answers it',
  'closes the connection',
  'passes nothing after it',
  'answers it with 200 and keeps a tunnel',
] as const
type Way = (typeof ways)[number]

/** A TCP proxy that treats an upgrade in that way. `posts` has the last word of each HTTP request's path. */
async function startRelay(address: string | null, way: Way = 'passes it') {
  const posts: string[] = []
  const clients: Socket[] = []
  const forgotten = new Set<Socket>()
  const server = createServer(client => {
    const broker = connectSocket(Number(address?.split(':')[1]), '127.0.0.1')
    clients.push(client)
    client.on('data', chunk => {
      const word = /^POST \S+\/(\w+) HTTP/.exec(chunk.toString('latin1', 0, 200))?.[1]
      if (word !== undefined) posts.push(word)
      if (word === 'frames' && way === 'closes the connection') client.destroy()
      if (word === 'frames' && way === 'never answers it') forgotten.add(client)
      if (word === 'frames' && way === 'answers it with 200 and keeps a tunnel') {
        client.write('HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n')
        forgotten.add(client)
      }
      if (!forgotten.has(client)) broker.write(chunk)
      if (word === 'frames' && way === 'passes nothing after it') forgotten.add(client)
    })
    broker.on('error', () => client.destroy()).pipe(client)
    client.on('error', () => {}).on('close', () => broker.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    posts,
    clients,
    forget() {
      for (const client of clients) forgotten.add(client)
    },
    /** Repeats a call until it needs no HTTP request. */
    untilFramed: (call: () => Promise<unknown>) =>
      eventually(waitMsMax, 'a call in frames', async () => {
        const before = posts.length
        await call()
        return posts.length === before
      }),
    [Symbol.dispose]() {
      server.close()
      for (const client of clients) client.destroy()
    },
  }
}

describe('the tidelog/queue client', () => {
  it('sends its calls over an upgraded connection, and uses plain HTTP for large or excess requests', async () => {
    await using broker = await startBroker({ http: true })
    using relay = await startRelay(broker.http)
    await using connection = connect(relay.url)
    const queue = await connection.queue('t')
    await relay.untilFramed(() => queue.info())
    relay.posts.length = 0
    assert.deepEqual(await queue.take({ waitMs: waitMsMax, signal: AbortSignal.timeout(50) }), [])
    for (const value of ['ü', '€'.repeat(30_000)]) {
      const [[taken]] = await Promise.all([queue.take({ waitMs: waitMsMax }), queue.add({ value })])
      assert.deepEqual([taken?.value, taken?.attempt], [value, 1])
      await taken?.renew()
      await taken?.accept()
    }
    await Promise.all(Array.from({ length: 66 }, () => queue.info()))
    assert.deepEqual(relay.posts, ['records', 'info', 'info'])
    await connection.close()
    await eventually(waitMsMax, 'the end of all connections', () => relay.clients.every(({ closed }) => closed))
  })

  it('upgrades its HTTP connection over TLS too', async t => {
    await using broker = await startBroker({ http: true, tls: true, users: { admin: 'secret' } })
    await using connection = connect(`https://${broker.http}`, {
      user: 'admin',
      password: 'secret',
      tls: broker.tlsFor(),
    })
    const { mock: sent } = t.mock.method(FrameSocket.prototype, 'send')
    const queue = await connection.queue('t')
    const { result } = await eventually(waitMsMax, 'a call in a frame', async () => {
      await queue.info()
      return sent.calls.find(call => call.arguments[0].path.endsWith('info')) ?? null
    })
    assert.equal((await result)?.status, 200)
  })

  it('explains a URL with the wrong scheme or path', async () => {
    await using plain = await startBroker({ http: true })
    await using secure = await startBroker({ http: true, tls: true })
    for (const [url, message] of [
      [`https://${plain.http}`, /does not use TLS.* http:\/\//],
      [`http://${secure.http}`, /HTTP port.* https:\/\//],
      [`http://${plain.http}/api/v1`, /URL.* another port or path/],
    ] as const) {
      await using connection = connect(url)
      await assert.rejects(connection.queue('t', { timeoutMs: 2_000 }), { message })
    }
  })

  it('stays on plain HTTP with `upgrade: false`', async () => {
    await using broker = await startBroker({ http: true })
    using relay = await startRelay(broker.http)
    await using connection = connect(relay.url, { upgrade: false })
    await (await connection.queue('t')).info()
    assert.deepEqual(relay.posts, ['setup', 'info'])
  })

  for (const way of ways) {
    it(`tries the connection upgrade only once, and finishes its jobs, if a proxy ${way}`, async () => {
      await using broker = await startBroker({ http: true })
      using relay = await startRelay(broker.http, way)
      const program = `
        ;(await import('node:test')).mock.timers.enable()
        const { connect } = await import('${pathToFileURL(join(root, 'src', 'queue.ts'))}')
        const queue = await connect('${relay.url}').queue('t')
        for (const value of [1, 2, 3]) await queue.add({ value })
        const worker = queue.work(job => void (job.value === 3 && worker.stop()))
        await worker.done
        const { ready, locked } = await queue.info()
        console.log(JSON.stringify([ready, locked]))`
      // The timeout is below that of an idle connection.
      const ran = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program], {
        timeout: 45_000,
      })
      assert.deepEqual([ran.stdout, relay.posts.filter(word => word === 'frames')], ['[0,0]\n', ['frames']])
      assert.doesNotMatch(ran.stderr, /tidelog (queue|job)/)
    })
  }

  it('sends no further request on a connection whose upgrade failed', async () => {
    await using broker = await startBroker({ http: true })
    using relay = await startRelay(broker.http, 'answers it with 200 and keeps a tunnel')
    await using connection = connect(relay.url)
    const queue = await connection.queue('t')
    await queue.info()
    await queue.info()
    assert.deepEqual(relay.posts, ['setup', 'frames', 'info', 'info'])
  })

  it('abandons a connection that a proxy has silently dropped, and upgrades a new one', async () => {
    await using broker = await startBroker({ http: true })
    using relay = await startRelay(broker.http)
    await using connection = connect(relay.url)
    const queue = await connection.queue('t', { timeoutMs: 6_000 })
    await relay.untilFramed(() => queue.info())
    relay.forget()
    const { promise: ran, resolve } = Promise.withResolvers()
    queue.work(({ attempt }) => resolve(attempt), { onError: () => {} })
    assert.deepEqual([(await queue.add({ value: 1 })).offset, await ran], [0, 1])
    await relay.untilFramed(() => queue.info())
  })

  it('gets LOGIN_REQUIRED when its OAuth token expires, and upgrades a new connection with a new token', async () => {
    await using dir = await tempDir()
    const issuer = new TokenIssuer('key')
    const keys = pathToFileURL(join(dir.path, 'keys.json'))
    await writeFile(keys, issuer.keySet)
    const configs = {
      'sasl.oauthbearer.jwks.endpoint.url': keys.href,
      'sasl.oauthbearer.clock.skew.seconds': 0,
      'super.users': 'User:app',
    }
    await using broker = await startBroker({ http: true, configs })
    using relay = await startRelay(broker.http)
    const issue = (seconds: number) => issuer.token({ sub: 'app', exp: Math.ceil(Date.now() / 1000) + seconds })
    let token: string | null = null
    await using connection = connect(relay.url, { token: () => token ?? issue(600) })
    const queue = await connection.queue('t')
    await queue.info()
    assert.deepEqual(relay.posts, ['setup', 'info'])
    for (const seconds of [600, 5]) {
      token = issue(seconds)
      await relay.untilFramed(() => queue.info())
    }
    const refusal = await eventually(waitMsMax, 'a refusal', () => queue.info().then(() => null, String), 200)
    assert.match(refusal, /LOGIN_REQUIRED/)
    token = issue(600)
    await relay.untilFramed(() => queue.info())
    assert.equal(relay.posts.filter(word => word === 'frames').length, 3)
  })
})
