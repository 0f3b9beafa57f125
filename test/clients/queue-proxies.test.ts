/** `tidelog/queue` behind nginx, haproxy and gateways that speak for an absent broker. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { FrameSocket } from '../../src/clients/queue/frame-socket.ts'
import { connect, type Queue } from '../../src/queue.ts'
import { startHttpHaproxy } from '../support/haproxy.ts'
import { startNginx } from '../support/nginx.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 60_000
const bulk = Array.from({ length: 300 }, (_, index) => ({ value: `${index} ${'ü"'.repeat(2_500)}` }))

const owned = new AsyncDisposableStack()
let address: string
before(async () => {
  const dataDir = owned.use(await tempDir()).path
  const broker = owned.use(await Tidelog.start({ dataDir, flags: ['--http-writes', 'any'], httpPort: 0 }))
  address = `127.0.0.1:${broker.httpPort}`
})
after(() => owned.disposeAsync())

interface Proxy {
  readonly passesUpgrades: boolean
  /** `bytesMax` limits the body of a request. */
  start(dir: string, port: number, node: string, bytesMax?: number): Promise<AsyncDisposable>
  startWithoutRoute(dir: string, port: number): Promise<AsyncDisposable>
}

/** The lines of the manual. */
const nginxUpgrades =
  'proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;'

const nginx = (passesUpgrades: boolean): Proxy => ({
  passesUpgrades,
  start: (dir, port, node, bytesMax) =>
    startNginx(dir, port, [
      bytesMax === undefined ? '' : `client_max_body_size ${bytesMax};`,
      passesUpgrades
        ? `${nginxUpgrades} location = /api/v1/frames { proxy_pass http://${node}; proxy_read_timeout 3s; }`
        : '',
      `location / { proxy_pass http://${node}; }`,
    ]),
  startWithoutRoute: (dir, port) => startNginx(dir, port, ['return 404;']),
})

const haproxy = (passesUpgrades: boolean): Proxy => ({
  passesUpgrades,
  start: (dir, port, node, bytesMax = 1_000_000) =>
    startHttpHaproxy(dir, port, [
      'option abortonclose',
      passesUpgrades ? 'timeout tunnel 3s' : 'http-request del-header upgrade',
      `http-request deny deny_status 413 if { req.hdr_val(content-length) gt ${bytesMax} }`,
      `server node ${node}`,
    ]),
  startWithoutRoute: (dir, port) => startHttpHaproxy(dir, port, ['http-request deny deny_status 404']),
})

const proxies = {
  nginx: nginx(false),
  'nginx-upgrading': nginx(true),
  haproxy: haproxy(false),
  'haproxy-upgrading': haproxy(true),
}

for (const [name, proxy] of Object.entries(proxies)) {
  describe(`a queue client behind ${name}`, { skip: skipWithout(name.replace('-upgrading', '')) }, () => {
    it(proxy.passesUpgrades ? 'upgrades its connection, and survives idle timeouts' : 'uses plain HTTP', async t => {
      await using dir = await tempDir()
      const port = await steadyPort()
      await using _ = await proxy.start(dir.path, port, address)
      await using connection = connect(`http://127.0.0.1:${port}`)
      const { mock: sent } = t.mock.method(FrameSocket.prototype, 'send')
      const framed = (action: string) => sent.calls.find(call => call.arguments[0].path.endsWith(action))
      const errors: unknown[] = []
      const queue = await connection.queue(`idle-${name}`, { onError: error => void errors.push(error) })
      const { promise: ran, resolve } = Promise.withResolvers()
      const worker = queue.work(job => resolve(job.attempt))
      if (proxy.passesUpgrades) {
        const take = await eventually(waitMsMax, 'a take in a frame', () => framed('take') ?? null)
        await assert.rejects(async () => take.result, { code: 'OVERLOADED' })
      }
      await queue.add({ value: 1 })
      assert.equal(await ran, 1)
      await worker.stop()
      assert.deepEqual([errors, sent.callCount() > 0], [[], proxy.passesUpgrades])
    })

    it('keeps its worker running while the proxy has no route or cannot reach the broker', async () => {
      await using dir = await tempDir()
      const port = await steadyPort()
      await using connection = connect(`http://127.0.0.1:${port}`)
      const errors: string[] = []
      const seen: unknown[] = []
      const onError = (error: unknown) => void errors.push(String(error))
      const restart = (node = address) => proxy.start(dir.path, port, node)
      let queue: Queue<string>
      {
        await using _ = await restart()
        queue = await connection.queue(`outage-${name}`, { timeoutMs: 1_000, onError })
      }
      const worker = queue.work(job => void seen.push(job.value))
      const closedPort = await steadyPort()
      for (const [status, start] of [
        [/status 404/, () => proxy.startWithoutRoute(dir.path, port)],
        [/status 50[23]/, () => restart(`127.0.0.1:${closedPort}`)],
      ] as const) {
        await using _ = await start()
        await eventually(waitMsMax, `an error with ${status}`, () => errors.some(error => status.test(error)))
      }
      await using _ = await restart()
      await (await connection.queue(queue.topic)).add({ value: 'after' })
      await Promise.race([worker.done, eventually(waitMsMax, 'that the job runs', () => seen.includes('after'))])
      await worker.stop()
    })

    for (const bytesMax of [undefined, 64_000]) {
      it(`adds megabytes of jobs in order and without duplicates, at a proxy body limit of ${bytesMax ?? 'a megabyte'}`, async () => {
        await using dir = await tempDir()
        const port = await steadyPort()
        await using _ = await proxy.start(dir.path, port, address, bytesMax)
        await using connection = connect(`http://127.0.0.1:${port}`)
        const queue = await connection.queue(`bulk-${name}-${bytesMax}`, { codec: 'string' })
        const places = await queue.add(bulk)
        assert.deepEqual(
          places.map(({ offset }) => offset),
          [...bulk.keys()],
        )
        if (name === 'nginx' && bytesMax === undefined) {
          assert.doesNotMatch(readFileSync(join(dir.path, 'access.log'), 'utf8'), /" 413 /)
        }
        const large = queue.add({ value: '"'.repeat(600_000) })
        const small = queue.add({ value: 'small' })
        await assert.rejects(large, { code: 'TOO_LARGE', message: /proxy/ })
        assert.equal((await small).offset, bulk.length)
      })
    }

    it('leaves no pending request that would lock a job after its worker has stopped', async () => {
      await using dir = await tempDir()
      const port = await steadyPort()
      await using _ = await proxy.start(dir.path, port, address)
      await using connection = connect(`http://127.0.0.1:${port}`)
      const queue = await connection.queue(`stopped-${name}`)
      const worker = queue.work(() => {})
      await eventually(waitMsMax, 'that the worker waits', async () => (await queue.info()).hasBegun)
      await worker.stop()
      await queue.add({ value: 1 })
      assert.equal((await queue.take({ waitMs: 5_000 }))[0]?.attempt, 1)
    })
  })
}

interface Asked {
  readonly action: string
  readonly body: Record<string, unknown>
  /** Counts the gateway's connections from 0. */
  readonly connection: number
}

/**
 * Passes requests on to the broker, unless `intercept` returns a status and a body for them. `isLost` replaces the
 * broker's response with a 502.
 */
async function startGateway(
  intercept: (asked: Asked) => readonly [number, unknown] | null | Promise<never>,
  isLost = () => false,
) {
  const sockets: unknown[] = []
  const server = createServer(async (request, response) => {
    if (request.headers.upgrade !== undefined) return void response.writeHead(404).end()
    const body = (await json(request)) as Asked['body']
    const action = request.url?.split('/').at(-1) ?? ''
    let reply = await intercept({ action, body, connection: sockets.indexOf(request.socket) })
    if (reply === null) {
      const options = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
      const passed = await fetch(`http://${address}${request.url}`, options)
      reply = [passed.status, await passed.json()]
      if (isLost()) reply = [502, 'Bad Gateway']
    }
    response.writeHead(reply[0], { 'content-type': 'application/json' }).end(JSON.stringify(reply[1]))
  })
  server.on('connection', socket => sockets.push(socket))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const connection = connect(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
  return {
    queue: connection.queue,
    async [Symbol.asyncDispose]() {
      await connection.close()
      server.close().closeAllConnections()
    },
  }
}

const problem = (status: number, code: string, message: string) => [status, { code, message, hint: 'none' }] as const

describe('a queue client behind an API gateway', () => {
  it('retries if the gateway itself responds with 404, 429, 500 or 200, and fails on 403', async () => {
    const replies = [404, 429, 500, 200, 403].map(status => [status, { code: 'NO_ROUTE', message: 'No.' }] as const)
    await using gateway = await startGateway(() => replies.shift() ?? null)
    const queue = await gateway.queue('gateway')
    await assert.rejects(queue.info(), { code: 'REFUSED', message: /status 403/ })
  })

  it('stores each job once, even if responses are lost and oversized requests must be split', async () => {
    let responses = 0
    await using gateway = await startGateway(
      ({ body }) => (JSON.stringify(body).length > 300_000 ? [413, 'Too large'] : null),
      () => ++responses % 3 === 0,
    )
    const queue = await gateway.queue('lossy', { partitions: 3, codec: 'string' })
    const places = await queue.add(bulk.map((job, index) => (index % 2 === 0 ? job : { ...job, key: `k${index}` })))
    const distinct = new Set(places.map(({ partition, offset }) => `${partition} ${offset}`))
    assert.deepEqual([distinct.size, (await queue.info()).ready], [bulk.length, bulk.length])
  })

  it('drops all its connections to a node that is not ready or hangs, and retries on a new one', async () => {
    let bad: Parameters<typeof startGateway>[0] = () => null
    let opened = 0
    await using gateway = await startGateway(asked => {
      opened = Math.max(opened, asked.connection + 1)
      return bad(asked)
    })
    const queue = await gateway.queue('service', { timeoutMs: 4_000 })
    for (const fault of [() => problem(503, 'NOT_READY', 'stopping'), () => new Promise<never>(() => {})]) {
      await Promise.all([queue.info(), queue.info(), queue.info()])
      const tied = opened
      let faults = 0
      bad = ({ connection }) => (connection < tied && ++faults > 0 ? fault() : null)
      await queue.info()
      assert.equal(faults, 1)
    }
  })

  it('stops waiting for its `token` callback when the call times out or is aborted', async () => {
    let token: Promise<string> = Promise.resolve('unused')
    await using connection = connect(`http://${address}`, { token: () => token })
    const brief = await connection.queue('token', { timeoutMs: 1_000 })
    const patient = await connection.queue('token')
    token = new Promise(() => {})
    const worker = patient.work(() => {})
    assert.deepEqual(await patient.take({ waitMs: 600_000, signal: AbortSignal.timeout(20) }), [])
    await worker.stop()
    await assert.rejects(brief.add({ value: 1 }), { code: 'TIMED_OUT', message: /token function/ })
  })
})
