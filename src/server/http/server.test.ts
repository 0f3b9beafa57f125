import assert from 'node:assert/strict'
import { once } from 'node:events'
import { afterEach, describe, it } from 'node:test'
import { pino } from 'pino'
import { WebSocket } from 'ws'
import type { Clock } from '../../io/clock.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { AuthenticationLog } from '../logging/authentication-log.ts'
import { RateLimitedLog } from '../logging/log.ts'
import type { HttpAuthenticator } from './authenticator.ts'
import { NodeReadiness } from './health.ts'
import { AllowedHosts } from './hosts.ts'
import { problem } from './problem.ts'
import { HttpServer } from './server.ts'

describe('the HTTP server', () => {
  const opened: HttpServer[] = []

  async function open(health = new NodeReadiness(), clock: Clock = nodeClock): Promise<HttpServer> {
    const silent = pino({ level: 'silent' })
    const logs = {
      log: new RateLimitedLog(silent, nodeClock),
      authenticationLog: new AuthenticationLog(silent, nodeClock),
    }
    const hosts = new AllowedHosts([])
    const server = await HttpServer.open({ host: '127.0.0.1', port: 0, hosts, health, clock, ...logs })
    opened.push(server)
    return server
  }

  function readyHealth(): NodeReadiness {
    const health = new NodeReadiness()
    health.ready()
    return health
  }

  it('stays ready on a full disk, so that consumers are still served, and warns of it', async () => {
    const health = new NodeReadiness()
    const server = await open(health)
    const asked = async () => {
      const response = await fetch(`http://127.0.0.1:${server.port}/readyz`)
      return [response.status, await response.json()]
    }
    const full = { code: 'DISK_FULL', message: 'the disk is full (ENOSPC): writes wait for free space' }
    health.diskFull('ENOSPC')
    const [status, { reasons }] = (await asked()) as [number, { reasons: { code: string }[] }]
    assert.deepEqual([status, reasons.map(({ code }) => code)], [503, ['RECOVERING', 'DISK_FULL']])
    health.ready()
    assert.deepEqual(await asked(), [200, { status: 'ready', warnings: [full] }])
    health.diskFull(null)
    assert.deepEqual(await asked(), [200, { status: 'ready' }])
  })

  it('returns 503 to a client without a certificate during startup, when the users are not loaded yet', async () => {
    const health = new NodeReadiness()
    const server = await open(health)
    const callers = { certificateRefusal: () => problem('LOGIN_REQUIRED', 'no certificate', ''), isOpenTo: () => false }
    server.serve(
      async () => (_, response) => response.end('a route'),
      callers as Partial<HttpAuthenticator> as HttpAuthenticator,
    )
    const status = async () => (await fetch(`http://127.0.0.1:${server.port}/api/v1/node`)).status
    assert.equal(await status(), 503)
    health.ready()
    assert.equal(await status(), 401)
  })

  it('reports "not ready" without a metadata quorum, but still serves API requests', async () => {
    const health = readyHealth()
    const server = await open(health)
    server.serve(async () => (_, response) => response.end('a route'))
    const ask = (path: string) => fetch(`http://127.0.0.1:${server.port}${path}`)
    const noQuorum = { code: 'NO_QUORUM', message: 'no majority' } as const
    const down = { code: 'NODE_DOWN', message: 'node 3 is down' } as const
    health.watchCluster(() => [noQuorum, down])
    const alone = await ask('/readyz')
    assert.equal(alone.status, 503)
    assert.deepEqual(await alone.json(), { status: 'not ready', reasons: [noQuorum], warnings: [down] })
    assert.equal(await (await ask('/api/v1/cluster')).text(), 'a route')
    health.watchCluster(() => [down])
    const together = await ask('/readyz')
    assert.equal(together.status, 200)
    assert.deepEqual(await together.json(), { status: 'ready', warnings: [down] })
  })

  /** Echoes what it hears. */
  function mountEcho(server: HttpServer): void {
    server.webSocket('/echo', {
      messageBytesMax: 100,
      onConnection: (socket, remote) => {
        assert.equal(remote.host, '127.0.0.1')
        socket.on('message', data => socket.send(String(data)))
      },
    })
  }

  /** How a refused client hears of it. */
  async function statusOf(url: string, headers: Record<string, string> = {}): Promise<number | undefined> {
    const client = new WebSocket(url, { headers })
    client.on('error', () => undefined)
    const [, response] = await once(client, 'unexpected-response')
    response.destroy()
    return response.statusCode
  }

  const urlOf = ({ port }: HttpServer, path = '/echo') => `ws://127.0.0.1:${port}${path}`

  afterEach(async () => {
    for (const server of opened.splice(0)) await server.close()
  })

  it('accepts a WebSocket at a registered path, and closes it after a message that is too large', async () => {
    const server = await open(readyHealth())
    mountEcho(server)
    const client = new WebSocket(urlOf(server, '/echo?x=1'))
    await once(client, 'open')
    client.send('hello')
    const [heard] = await once(client, 'message')
    assert.equal(String(heard), 'hello')
    client.send('x'.repeat(101))
    const [code] = await once(client, 'close')
    assert.equal(code, 1009)
  })

  it('refuses a WebSocket for an unknown path, for a foreign origin or host, or during startup', async () => {
    const server = await open(readyHealth())
    mountEcho(server)
    assert.equal(await statusOf(urlOf(server, '/other')), 404)
    assert.equal(await statusOf(urlOf(server), { origin: 'http://evil.example' }), 403)
    assert.equal(await statusOf(urlOf(server), { host: 'evil.example' }), 403)
    const starting = await open()
    mountEcho(starting)
    assert.equal(await statusOf(urlOf(starting)), 503)
  })

  it('still serves health checks when the limit of WebSockets is reached', async () => {
    const server = await open(readyHealth())
    mountEcho(server)
    const clients = Array.from({ length: 256 }, () => new WebSocket(urlOf(server)))
    await Promise.all(clients.map(client => once(client, 'open')))
    const response = await fetch(`http://127.0.0.1:${server.port}/livez`)
    assert.equal(response.status, 200)
    assert.equal(await statusOf(urlOf(server)), 503)
    assert.ok(clients.every(({ readyState }) => readyState === WebSocket.OPEN))
  })

  it('closes all its connections when it is closed', async () => {
    // Time stands still: nobody has to be waited for.
    const server = await open(readyHealth(), new ManualClock())
    mountEcho(server)
    const client = new WebSocket(urlOf(server))
    client.on('error', () => undefined)
    await once(client, 'open')
    const closed = once(client, 'close')
    await server.close()
    await closed
  })

  it('loads its routes at the first request, and tries again if that failed', async () => {
    const server = await open(readyHealth())
    let builds = 0
    server.serve(async () => {
      if (builds++ === 0) throw new Error('not this time')
      return (_request, response) => response.end('here')
    })
    const ask = async () => {
      const response = await fetch(`http://127.0.0.1:${server.port}/x`)
      return [response.status, (await response.text()).slice(0, 4)]
    }
    assert.equal(builds, 0)
    assert.deepEqual(await ask(), [500, '{"co'])
    assert.deepEqual(await ask(), [200, 'here'])
    assert.deepEqual(await ask(), [200, 'here'])
    assert.equal(builds, 2)
    server.stop()
    assert.equal((await ask())[0], 503)
  })
})
