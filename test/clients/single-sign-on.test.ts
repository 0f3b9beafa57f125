/** The node's side of single sign-on, against a real provider that is set up in the ways that providers differ, or fails. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { rm, writeFile } from 'node:fs/promises'
import type { ServerResponse } from 'node:http'
import { join } from 'node:path'
import { it } from 'node:test'
import { promisify } from 'node:util'
import { brokerConfigs } from '../../src/config/configs.ts'
import { startBroker } from '../../src/embed/broker.ts'
import { spyOnTrail } from '../../src/services/audit/testing/coverage.ts'
import { ask } from '../support/http.ts'
import { clientSecret, type ProviderOptions, startProvider } from '../support/identity-provider.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually } from '../support/waiting.ts'

const consoleUrl = 'https://console.example/kafka/'
const guids = Array.from({ length: 700 }, (_, at) => String(at).padStart(36, '0'))
const users = {
  ada: { groups: ['a', 'b'], name: 'Ada Lovelace', email: 'ada@example.com', email_verified: true },
  bo: { groups: 'one group', email: 'ada@example.com', email_verified: false },
  many: { groups: guids },
  more: { _claim_names: { groups: 'src1' }, _claim_sources: { src1: { endpoint: 'unused' } } },
}

async function world(options: Partial<ProviderOptions> = {}, more: Record<string, string> = {}) {
  await using opened = new AsyncDisposableStack()
  const provider = opened.use(await startProvider({ consoleUrl, users, ...options }))
  const secretFile = join(opened.use(await tempDir()).path, 'secret')
  await writeFile(secretFile, clientSecret)
  const configs = {
    'tidelog.sso.issuer': provider.issuer,
    'tidelog.sso.client.id': 'console',
    'tidelog.sso.client.secret.file': secretFile,
    'tidelog.sso.console.url': consoleUrl,
    'tidelog.groups.claim': 'groups',
    'connection.failed.authentication.delay.ms': 0,
    ...more,
  }
  const broker = opened.use(await startBroker({ http: true, configs }))
  const call = async (path: string, authorization?: string, method = 'GET') => {
    const headers = {
      host: 'console.example',
      'content-type': 'application/json',
      ...(authorization && { authorization }),
    }
    const { port } = new URL(`http://${broker.http}`)
    const { status, text } = await ask(Number(port), `/api/v1/${path}`, {
      method,
      headers,
      ...(method === 'POST' && { body: '{}' }),
    })
    return { status, ...JSON.parse(text) }
  }
  const visit = async (name: string) => {
    const { login } = await call('session/sso')
    return { secret: login.secret as string, query: await provider.visit(login.url, name) }
  }
  /** Returns the session's description, or the refusal. */
  const finish = async ({ secret, query }: { secret: string; query: string }) => {
    const made = await call('session', `OpenID ${secret}?${query}`, 'POST')
    return made.status === 200 ? { ...made, ...(await call('session', `Session ${made.session}`)) } : made
  }
  const logIn = async (name: string) => finish(await visit(name))
  const owned = opened.move()
  return { provider, broker, secretFile, call, visit, finish, logIn, [Symbol.asyncDispose]: () => owned.disposeAsync() }
}

it('a single sign-on session lasts 8 hours, and has no permissions unless an ACL grants them', async () => {
  await using w = await world()
  assert.partialDeepStrictEqual(await w.call('session'), { authentication: 'required', methods: ['sso'] })
  const { user, groups, expiresAtMs, session } = await w.logIn('ada')
  assert.deepEqual([user, groups, Math.round((expiresAtMs - Date.now()) / 3_600_000)], ['ada', ['a', 'b'], 8])
  assert.equal((await w.call('acls', `Session ${session}`)).status, 403)
})

it('successful and failed single sign-on logins are recorded in the audit trail', async t => {
  await using w = await world({}, { 'tidelog.audit.topic.enable': 'true' })
  const recorded = spyOnTrail(t)
  const visit = await w.visit('ada')
  await w.finish(visit)
  await w.finish(visit)
  const cause = 'the identity provider responded with invalid_grant: the login has expired or was finished before'
  assert.partialDeepStrictEqual(recorded(), [
    {
      event: 'logged in',
      principal: 'User:ada',
      address: '127.0.0.1',
      details: { mechanism: 'openid', displayName: 'Ada Lovelace', groups: ['a', 'b'] },
    },
    { event: 'login failed', principal: null, address: '127.0.0.1', details: { mechanism: 'openid', cause } },
  ])
  await w.logIn('more')
  await w.logIn('many')
  assert.partialDeepStrictEqual(recorded(), [
    { event: 'login failed', principal: 'User:more' },
    { event: 'logged in', details: { groups: guids.slice(0, 50), moreGroups: 650 } },
  ])
  assert.equal((await w.logIn('ada')).displayName, 'Ada Lovelace')
})

it('an authorization code works once, and only with the secret of the browser that requested it', async () => {
  await using w = await world()
  const own = await w.visit('ada')
  const other = await w.visit('bo')
  assert.match((await w.finish({ ...own, query: other.query })).message, /"state"/)
  const swapped = new URLSearchParams(own.query)
  swapped.set('code', new URLSearchParams(other.query).get('code')!)
  assert.match((await w.finish({ ...own, query: `${swapped}` })).message, /invalid_grant/)
  assert.equal((await w.finish(own)).user, 'ada')
  assert.match((await w.finish(own)).message, /invalid_grant/)
  swapped.set('error', '\x1b[2J forged')
  assert.match((await w.finish({ ...own, query: `${swapped}` })).message, /responded with an error$/)
  for (const header of ['OpenID x', 'OpenID ?', 'OpenID a?%'])
    assert.equal((await w.call('session', header, 'POST')).status, 401)
})

it("an ID token for another login, or one that the provider's keys do not verify, is refused", async () => {
  await using w = await world()
  const { login } = await w.call('session/sso')
  const query = await w.provider.visit(login.url.replace('nonce=', 'nonce=x'), 'ada')
  assert.match((await w.finish({ secret: login.secret, query })).message, /"nonce"/)
  const oldKeys = await (await fetch(`${w.provider.issuer}/jwks`)).text()
  w.provider.rotateKeys()
  assert.equal((await w.logIn('ada')).user, 'ada')
  w.provider.intercept = ({ url }, response) =>
    url === '/jwks' && Boolean(response.setHeader('content-type', 'application/json').end(oldKeys))
  assert.equal((await w.logIn('ada')).status, 401)
})

for (const [place, conformIdTokenClaims] of [
  ['UserInfo', true],
  ['the ID token', false],
] as const) {
  it(`reads a user's groups from ${place}`, async () => {
    await using w = await world({ configuration: { conformIdTokenClaims } })
    assert.deepEqual((await w.logIn('bo')).groups, ['one group'])
    assert.deepEqual((await w.logIn('many')).groups, guids)
    assert.match((await w.logIn('more')).message, /left the groups out/)
  })
}

it('reads groups that are only in the access token, and works without a client secret', async () => {
  const resourceIndicators = {
    defaultResource: () => 'urn:tidelog',
    useGrantedResource: () => true,
    getResourceServerInfo: () => ({ scope: '', accessTokenFormat: 'jwt' as const }),
  }
  await using w = await world(
    {
      client: { token_endpoint_auth_method: 'none' },
      configuration: { features: { resourceIndicators }, extraTokenClaims: () => ({ realm_access: { roles: ['r'] } }) },
    },
    { 'tidelog.groups.claim': 'realm_access.roles', 'tidelog.sso.client.secret.file': '' },
  )
  assert.deepEqual((await w.logIn('ada')).groups, ['r'])
})

function replaceAccessToken(response: ServerResponse, access_token: string): void {
  const end = response.end.bind(response)
  response.end = (body: unknown) => {
    response.removeHeader('content-length')
    return end(JSON.stringify({ ...JSON.parse(String(body)), access_token }))
  }
}

it('a login whose groups are only in the access token is refused unless that token matches the ID token', async () => {
  await using w = await world({ users: { ...users, eve: {} } })
  // Okta's access tokens have the login name in `sub`, and the ID token's `sub` in `uid`.
  const logInWith = (claims: object, userInfo = {}) => {
    const access_token = new TokenIssuer('key').token({ iss: w.provider.issuer, sub: 'eve@example.com', ...claims })
    w.provider.intercept = ({ url }, response) => {
      response.setHeader('content-type', 'application/json')
      if (url === '/me') return Boolean(response.end(JSON.stringify({ sub: 'eve', ...userInfo })))
      if (url === '/token') replaceAccessToken(response, access_token)
      return false
    }
    return w.logIn('eve')
  }
  const groups = ['contractors']
  assert.partialDeepStrictEqual(await logInWith({ uid: 'eve', groups }), { user: 'eve', groups })
  for (const claims of [
    { uid: 'ada', groups },
    { uid: 'eve', iss: 'other', groups },
    { uid: 'eve', hasgroups: true },
  ])
    assert.match((await logInWith(claims)).message, /groups are only in an access token/)
  assert.equal((await logInWith({ groups }, { groups: [] })).status, 401)
  assert.deepEqual((await logInWith({ groups }, { groups: ['own'] })).groups, ['own'])
  assert.deepEqual((await logInWith({ uid: 'ada', groups: [] })).groups, [])
})

it("health shows why the identity provider refused the broker's client credentials, but no text sent by a browser", async () => {
  await using w = await world()
  const notes = () => w.broker.engine.health.ownNotes().flatMap(one => (one.code === 'SSO_FAILING' ? one.message : []))
  const begun = await w.visit('ada')
  const forged = new URLSearchParams(begun.query)
  forged.set('error', 'invalid_client')
  forged.set('error_description', 'forged')
  assert.match((await w.finish({ ...begun, query: `${forged}` })).message, /invalid_client/)
  await w.finish({ ...begun, query: begun.query.replace('code=', 'code=x') })
  assert.deepEqual(notes(), [])

  const body = JSON.stringify({
    error: 'invalid_client',
    error_description: `AADSTS7000222: ${clientSecret} has expired`,
  })
  for (const challenge of [{}, { 'www-authenticate': 'Basic realm="provider"' }]) {
    await writeFile(w.secretFile, clientSecret)
    const headers = { 'content-type': 'application/json', ...challenge }
    w.provider.intercept = ({ url }, response) =>
      url === '/token' && Boolean(response.writeHead(401, headers).end(body))
    assert.doesNotMatch((await w.logIn('ada')).message, /AADSTS/)
    assert.match(notes().join(), /^node 1: .*invalid_client: AADSTS7000222: … has expired/)
    await writeFile(w.secretFile, 'another')
    await eventually(30_000, 'the end of the note', () => notes().length === 0)
  }
  await writeFile(w.secretFile, clientSecret)
  await w.logIn('ada')
  assert.equal(notes().length, 1)
  w.provider.intercept = () => false
  await w.logIn('ada')
  assert.deepEqual(notes(), [])
})

it('an e-mail address is accepted as the user name unless the provider marks it as unverified', async () => {
  await using w = await world({}, { 'sasl.oauthbearer.sub.claim.name': 'email' })
  assert.equal((await w.logIn('ada')).user, 'ada@example.com')
  assert.match((await w.logIn('bo')).message, /not verified/)
})

it('a wrong OpenID client secret is reported without being shown, and correcting it needs no restart', async () => {
  await using w = await world({ configuration: { clientAuthMethods: ['client_secret_basic'] } })
  await writeFile(w.secretFile, 'mistyped')
  const { message } = await w.logIn('ada')
  assert.match(message, /invalid_client: check .*secret\.file$/)
  assert.doesNotMatch(message, /mistyped/)
  await writeFile(w.secretFile, clientSecret)
  assert.equal((await w.logIn('ada')).user, 'ada')
})

it('health names a secret file that is empty or missing, until it has a secret again', async () => {
  await using w = await world()
  const notes = () => w.broker.engine.health.ownNotes().flatMap(one => (one.code === 'SSO_FAILING' ? one.message : []))
  const begun = await w.visit('ada')
  for (const [spoil, cause] of [
    [() => writeFile(w.secretFile, '\n'), /is empty/],
    [() => rm(w.secretFile), /ENOENT/],
  ] as const) {
    await spoil()
    assert.match((await w.finish(begun)).message, cause)
    assert.match(notes().join(), cause)
    await writeFile(w.secretFile, clientSecret)
    await eventually(30_000, 'the end of the note', () => notes().length === 0)
  }
})

it('an empty list of groups in the ID token does not hide those of the access token', async () => {
  await using w = await world({
    users: { ...users, eve: { groups: [] } },
    configuration: { conformIdTokenClaims: false },
  })
  const access_token = new TokenIssuer('key').token({ iss: w.provider.issuer, sub: 'eve', groups: ['contractors'] })
  w.provider.intercept = ({ url }, response) => {
    if (url === '/token') replaceAccessToken(response, access_token)
    return false
  }
  assert.deepEqual((await w.logIn('eve')).groups, ['contractors'])
})

it('logins fail while an endpoint of the provider fails, and existing sessions stay valid', async () => {
  await using w = await world()
  const { session } = await w.logIn('ada')
  for (const path of ['/token', '/jwks', '/me']) {
    w.provider.intercept = ({ url }, response) => url === path && Boolean(response.writeHead(502).end('<html>'))
    assert.partialDeepStrictEqual(await w.logIn('ada'), {
      code: 'BUSY',
      message: 'The identity provider is not available (HTTP status 502)',
    })
  }
  w.provider.intercept = ({ url }, response) =>
    url === '/token' && Boolean(response.setHeader('content-type', 'application/json').end('hidden-token'))
  assert.doesNotMatch((await w.logIn('ada')).message, /hidden/)
  assert.equal((await w.call('session', `Session ${session}`)).user, 'ada')
})

it('at most 32 logins wait for a provider that hangs', async () => {
  await using w = await world()
  const begun = await w.visit('ada')
  const held: { destroy(): void }[] = []
  w.provider.intercept = ({ url, socket }) => url === '/token' && held.push(socket) > 0
  const waiting = Array.from({ length: 32 }, () => w.finish(begun))
  await eventually(30_000, 'the calls', () => held.length === waiting.length)
  assert.match((await w.finish(begun)).message, /Too many logins/)
  for (const socket of held) socket.destroy()
  for (const { code } of await Promise.all(waiting)) assert.equal(code, 'BUSY')
  w.provider.intercept = () => false
  assert.equal((await w.finish(begun)).user, 'ada')
})

it('a node starts while its provider is down, and offers logins once it is back', async () => {
  using provider = await startProvider({ consoleUrl, users })
  provider.intercept = (_, response) => Boolean(response.writeHead(404).end())
  const configs = {
    'tidelog.sso.issuer': provider.issuer,
    'tidelog.sso.client.id': 'console',
    'tidelog.sso.console.url': consoleUrl,
  }
  await using broker = await startBroker({ http: true, configs })
  const begin = async () => (await fetch(`http://${broker.http}/api/v1/session/sso`)).text()
  assert.match(await begin(), /tidelog.sso.issuer cannot be loaded \(HTTP status 404\)/)
  const codes = () => broker.engine.health.ownNotes().map(({ code }) => code)
  assert.deepEqual(codes(), ['SSO_FAILING'])
  provider.intercept = () => false
  assert.match(await begin(), /code_challenge_method=S256/)
  assert.deepEqual(codes(), [])
  await assert.rejects(startBroker({ configs: { ...configs, 'tidelog.sso.client.secret.file': 'low-water' } }), {
    message: 'tidelog.sso.client.secret.file must name a readable file that holds the secret.',
  })
})

it('a node loads the libraries for single sign-on only if it is configured', async () => {
  using provider = await startProvider({ consoleUrl, users })
  const configs = {
    'tidelog.sso.issuer': provider.issuer,
    'tidelog.sso.client.id': 'console',
    'tidelog.sso.console.url': consoleUrl,
  }
  const program = `
    const seen = new Set()
    require('node:module').registerHooks({ resolve: (name, context, next) => (seen.add(name), next(name, context)) })
    import('${import.meta.resolve('../../src/embed/broker.ts')}').then(async ({ startBroker }) => {
      for (const configs of [{}, ${JSON.stringify(configs)}]) {
        const broker = await startBroker({ http: true, configs })
        await fetch('http://' + broker.http + '/api/v1/session/sso')
        console.log(['jose', 'openid-client'].filter(name => seen.has(name)).length)
        await broker.close()
      }
    })`
  const { stdout } = await promisify(execFile)(process.execPath, ['-e', program])
  assert.match(stdout, /^0\n2\n$/)
})

it('single sign-on configs that are incomplete, or have an unencrypted remote URL, are refused', () => {
  const whole = {
    'tidelog.sso.issuer': 'https://id.example',
    'tidelog.sso.client.id': 'a',
    'tidelog.sso.console.url': consoleUrl,
  }
  for (const [name, value] of [
    ...Object.keys(whole).map(name => [name, ''] as const),
    ['tidelog.sso.issuer', 'http://id.example'],
    ['tidelog.sso.issuer', 'https://id.example:port'],
    ['tidelog.sso.issuer', 'https://id.example/.well-known/openid-configuration'],
    ['tidelog.sso.console.url', 'http://localhost.example/'],
    ['tidelog.sso.console.url', 'https://console.example/kafka'],
  ] as const) {
    assert.throws(() => brokerConfigs({ ...whole, [name]: value }), { code: 'CONFIG', message: new RegExp(name) })
  }
  assert.throws(() => brokerConfigs({ 'tidelog.groups.claim': 'groups' }), /has no effect without/)
})
