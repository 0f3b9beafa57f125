/** HTTPS_PROXY for the requests of the command line. The proxy is on loopback, and connects only to the test's own server. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, type Server, type Socket } from 'node:net'
import { it, type TestContext } from 'node:test'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { askText } from '../src/cli/client/http-api.ts'
import { requestToken } from '../src/cli/client/oauth/sources.ts'
import { SourceRegistry } from '../src/cli/schema/source-registry.ts'
import { TestAuthority } from './support/certificates.ts'
import { tempDir } from './support/temp-dir.ts'

async function listen(t: TestContext, server: Server): Promise<number> {
  const sockets = new Set<Socket>()
  await once(server.on('connection', socket => sockets.add(socket)).listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return (server.address() as AddressInfo).port
}

/** A server that returns its request's authorization, and redirects `/moved` to the URL in the query. */
async function world(t: TestContext, environment: Record<string, string> = {}, refusal = '') {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const known = getCACertificates('default')
  setDefaultCACertificates([authority.certificate])
  t.after(() => setDefaultCACertificates(known))
  const { certificate: cert, key } = authority.issue('server')
  const serve = () =>
    createHttpsServer({ cert, key }, ({ url = '', headers }, response) => {
      const [path, location = ''] = url.split('?')
      if (path === '/moved') response.writeHead(307, { location })
      response.end(JSON.stringify({ authorization: headers.authorization ?? null }))
    })
  const ports = [await listen(t, serve()), await listen(t, serve())] as const
  let tunnels = 0
  const proxy = createServer().on('connect', (request, socket: Socket) => {
    tunnels++
    if (refusal !== '') return void socket.end(`HTTP/1.1 ${refusal}\r\n\r\n`)
    const other = connect(ports.find(port => request.url === `127.0.0.1:${port}`)!, '127.0.0.1').on('error', () => {})
    socket.on('error', () => {}).on('close', () => other.destroy())
    socket.write('HTTP/1.1 200 OK\r\n\r\n')
    socket.pipe(other).pipe(socket)
  })
  t.mock.property(process, 'env', { HTTPS_PROXY: `http://me:hush@127.0.0.1:${await listen(t, proxy)}`, ...environment })
  const url = `https://127.0.0.1:${ports[0]}`
  const client = { url: new URL(url), id: 'a', secret: 'b', isEncoded: false, parameters: {}, tls: {} }
  return { ports, url, tunnels: () => tunnels, token: () => requestToken(client, 20_000) }
}

for (const [environment, expected] of [
  [{}, 2],
  [{ NO_PROXY: '127.0.0.1' }, 0],
] as const) {
  it(`a request for a token and \`schema import\` open ${expected} tunnels with ${JSON.stringify(environment)}`, async t => {
    const { url, token, tunnels } = await world(t, environment)
    assert.deepEqual(JSON.parse(await token()), { authorization: `Basic ${btoa('a:b')}` })
    const registry = new SourceRegistry(url, 'token')
    for (const path of ['/a', '/b']) assert.deepEqual(await registry.get(path), { authorization: 'Bearer token' })
    assert.equal(tunnels(), expected)
  })
}

it("a refused tunnel is reported without the proxy's password", async t => {
  const { token } = await world(t, {}, '407 Proxy Authentication Required')
  await assert.rejects(token(), /^Error: the proxy 127.0.0.1:\d+ refused the tunnel \(HTTP 407\)$/)
})

it('`schema import` follows a redirect, and gives its credentials to no other origin', async t => {
  const { url, ports } = await world(t)
  const registry = new SourceRegistry(url, 'token')
  assert.deepEqual(await registry.get('/moved?/here'), { authorization: 'Bearer token' })
  assert.deepEqual(await registry.get(`/moved?https://127.0.0.1:${ports[1]}/`), { authorization: null })
})

it('a request to a broker does not use the proxy', async t => {
  const { ports, tunnels } = await world(t)
  assert.equal((await askText({ host: '127.0.0.1', port: ports[0] }, '/readyz')).status, 200)
  assert.equal(tunnels(), 0)
})
