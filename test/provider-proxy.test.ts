/** HTTPS_PROXY for the identity provider. Both are on loopback, and the proxy connects only to that provider. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, type Server, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { it, type TestContext } from 'node:test'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { pino } from 'pino'
import { brokerConfigs } from '../src/config/configs.ts'
import { ManualClock } from '../src/io/testing/clock.ts'
import { OpenIdLogin } from '../src/server/auth/single-sign-on.ts'
import { OAuthTokenValidator } from '../src/server/auth/tokens.ts'
import { TestAuthority } from './support/certificates.ts'
import { tempDir } from './support/temp-dir.ts'
import { TokenIssuer } from './support/tokens.ts'

async function listen(t: TestContext, server: Server): Promise<number> {
  const sockets = new Set<Socket>()
  await once(server.on('connection', socket => sockets.add(socket)).listen(0, '127.0.0.1'), 'listening')
  t.after(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return (server.address() as AddressInfo).port
}

type OnTunnel = (socket: Socket, pass: () => void, clock: ManualClock) => void

/** Checks a token and finishes a login. Returns the number of tunnels, the provider's requests and the warnings. */
async function logIn(t: TestContext, onTunnel: OnTunnel, environment: Record<string, string> = {}, isTrusted = true) {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const known = getCACertificates('default')
  if (isTrusted) setDefaultCACertificates([authority.certificate])
  t.after(() => setDefaultCACertificates(known))
  const clock = new ManualClock()
  const signer = new TokenIssuer('key')
  const tokenOf = (claims: object) =>
    signer.token({ iss: issuer, aud: 'console', sub: 'ada', iat: Math.floor(Date.now() / 1000), exp: 9e9, ...claims })
  const requests: string[] = []
  const { certificate: cert, key } = authority.issue('provider')
  const provider = createHttpsServer({ cert, key }, async (request, response) => {
    requests.push(request.url ?? '')
    const nonce = new URLSearchParams(await text(request)).get('code')
    const endpoints = { authorization_endpoint: issuer, token_endpoint: `${issuer}/token`, jwks_uri: `${issuer}/keys` }
    const bodies: Record<string, object> = {
      '/keys': JSON.parse(signer.keySet),
      '/token': { token_type: 'Bearer', access_token: 'opaque', id_token: tokenOf({ nonce }) },
    }
    const metadata = { issuer, ...endpoints, id_token_signing_alg_values_supported: ['ES256'] }
    response.setHeader('content-type', 'application/json').end(JSON.stringify(bodies[request.url ?? ''] ?? metadata))
  })
  const port = await listen(t, provider)
  const issuer = `https://127.0.0.1:${port}`

  let tunnels = 0
  const proxy = createServer().on('connect', (_, socket: Socket) => {
    tunnels++
    const pass = () => {
      const other = connect(port, '127.0.0.1').on('error', () => {})
      socket.on('close', () => other.destroy()).write('HTTP/1.1 200 OK\r\n\r\n')
      socket.pipe(other).pipe(socket)
    }
    onTunnel(
      socket.on('error', () => {}),
      pass,
      clock,
    )
  })
  const HTTPS_PROXY = `http://me:hush@127.0.0.1:${await listen(t, proxy)}`
  t.mock.property(process, 'env', { HTTPS_PROXY, ...environment })

  const warnings: string[] = []
  const log = pino({ level: 'warn' }, { write: line => warnings.push(JSON.parse(line).msg) })
  const { tokens, singleSignOn } = brokerConfigs({
    'sasl.oauthbearer.jwks.endpoint.url': `${issuer}/keys`,
    'sasl.oauthbearer.allow.unverified.audience': 'true',
    'sasl.oauthbearer.allow.unverified.issuer': 'true',
    'tidelog.sso.issuer': issuer,
    'tidelog.sso.client.id': 'console',
    'tidelog.sso.console.url': 'http://localhost/',
  }).settings
  assert.ok(tokens !== null && singleSignOn !== null)
  if (!isTrusted) {
    await assert.rejects(new OpenIdLogin(singleSignOn, clock, log).begin())
    return { tunnels, warnings }
  }
  assert.equal((await new OAuthTokenValidator(tokens, clock, log).check(tokenOf({}))).principal, 'User:ada')
  const login = new OpenIdLogin(singleSignOn, clock, log)
  const { url, secret } = await login.begin()
  const asked = new URL(url).searchParams
  const query = `code=${asked.get('nonce')}&state=${asked.get('state')}`
  assert.equal((await login.finish(secret, query)).principal, 'User:ada')
  assert.deepEqual(requests, ['/keys', '/.well-known/openid-configuration', '/token', '/keys'])
  assert.doesNotMatch(warnings.join(), /hush/)
  return { tunnels, warnings }
}

it("the broker's requests for OAuth signing keys and for single sign-on all go through HTTPS_PROXY", async t => {
  assert.deepEqual(await logIn(t, (_, pass) => pass()), { tunnels: 4, warnings: [] })
})

it('an identity provider with an untrusted certificate causes a warning about its CA, not about the proxy', async t => {
  const { warnings } = await logIn(t, (_, pass) => pass(), {}, false)
  assert.match(warnings.join('\n'), /^[^\n]*NODE_EXTRA_CA_CERTS[^\n]*$/)
})

it('an identity provider that is listed in NO_PROXY is reached without the proxy', async t => {
  assert.deepEqual(await logIn(t, (_, pass) => pass(), { NO_PROXY: '127.0.0.0/8' }), { tunnels: 0, warnings: [] })
})

const faults: readonly (readonly [string, OnTunnel, RegExp, Record<string, string>?])[] = [
  ['refuses the tunnel', socket => socket.end('HTTP/1.1 403 Forbidden\r\n\r\n'), /refused the tunnel \(HTTP 403\)/],
  ['hangs up', socket => socket.end(), /without the proxy/],
  ['hangs', (_, __, clock) => clock.advance(1_000), /opened no tunnel within/],
  ['setting is invalid', () => {}, /HTTPS_PROXY must have the form/, { HTTPS_PROXY: 'socks5://me:hush@127.0.0.1' }],
]
for (const [fault, onTunnel, cause, environment] of faults) {
  it(`if the proxy ${fault}, token validation and single sign-on each warn once and connect directly`, async t => {
    const { warnings } = await logIn(t, onTunnel, environment)
    assert.deepEqual(
      warnings.map(warning => cause.test(warning)),
      [true, true],
      warnings.join('\n'),
    )
  })
}
