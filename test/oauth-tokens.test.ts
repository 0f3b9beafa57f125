/** Where commands get OAuth tokens, and when they renew them. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Sasl, securityIn, tokenOf } from '../src/cli/client/client-config.ts'
import { loginOf } from '../src/cli/client/login.ts'
import { Tokens } from '../src/cli/client/oauth/tokens.ts'
import type { Send } from '../src/clients/kafka/connections/login.ts'
import { nodeHost } from '../src/clients/kafka/node/host.ts'
import { TestAuthority } from './support/certificates.ts'
import { tempDir } from './support/temp-dir.ts'
import { tokenEndpoint } from './support/token-endpoint.ts'
import { TokenIssuer } from './support/tokens.ts'
import { within } from './support/waiting.ts'

const saslOf = (...lines: string[]) =>
  securityIn('client', ['security.protocol=SASL_PLAINTEXT', 'sasl.mechanism=OAUTHBEARER', ...lines].join('\n'))
    .sasl as Sasl
const o = 'sasl.oauthbearer'
const jaas = 'sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required'
/** Its base64 has both characters that the URL-safe alphabet replaces. */
const secret = '>>>???+%:'
const clientAt = (url: string, ...more: string[]) =>
  saslOf(`${o}.token.endpoint.url=${url}`, `${o}.client.id=link`, `${o}.client.secret=${secret}`, ...more)
const granted = [200, { access_token: 'opaque', token_type: 'Bearer', expires_in: '3599' }] as const

/** Logs in at a broker that responds with this session lifetime and challenge. */
async function logIn(sasl: Sasl, sessionLifetimeMs: number, challenge = '') {
  let sent = ''
  const send = async (_: unknown, { authBytes }: { readonly authBytes?: Buffer }) => {
    if (authBytes === undefined) return { errorCode: 0 }
    sent = authBytes.toString()
    return { errorCode: 0, authBytes: Buffer.from(challenge), sessionLifetimeMs }
  }
  const session = await loginOf(nodeHost(false), sasl).run(send as Send, 'broker')
  return { sent, ...session }
}

describe('the OAuth client credentials of the CLI', () => {
  for (const [dialect, lines] of Object.entries({
    'Kafka 3': `${o}.token.endpoint.url=URL\n${jaas} clientId="link" clientSecret="${secret}" scope="a b" extension_logicalCluster="c" extension_identityPoolId="p";`,
    'Kafka 4': `${o}.token.endpoint.url=URL\n${o}.client.credentials.client.id=link\n${o}.client.credentials.client.secret=${secret}\n${o}.scope=a b\n${jaas} extension_logicalCluster=c extension_identityPoolId=p;`,
    librdkafka: `${o}.method=oidc\n${o}.token.endpoint.url=URL\n${o}.client.id=link\n${o}.client.secret=${secret}\n${o}.scope=a b\n${o}.extensions=logicalCluster=c,identityPoolId=p`,
    Strimzi: `${jaas} oauth.token.endpoint.uri="URL" oauth.client.id="link" oauth.client.secret="${secret}" oauth.scope="a b" oauth.sasl.extension.logicalCluster="c" oauth.sasl.extension.identityPoolId="p";`,
  })) {
    it(`are read from a properties file written for ${dialect}, and two connections share one token`, async () => {
      using provider = await tokenEndpoint(() => granted)
      const sasl = saslOf(lines.replace('URL', provider.url))
      for (const { sent } of await Promise.all([logIn(sasl, 60_000), logIn(sasl, 60_000)]))
        assert.equal(sent, 'n,,\x01auth=Bearer opaque\x01logicalCluster=c\x01identityPoolId=p\x01\x01')
      const authorization = `Basic ${btoa(`link:${secret}`)}`
      assert.deepEqual(provider.requests, [{ authorization, body: 'grant_type=client_credentials&scope=a+b' }])
    })
  }

  it('are URL-encoded if configured, and the error for refused credentials suggests that setting', async () => {
    const encoded = `Basic ${btoa('link:%3E%3E%3E%3F%3F%3F%2B%25%3A')}`
    const refusal = [401, { error: 'invalid_client', error_description: `not ${secret}` }] as const
    using provider = await tokenEndpoint((): readonly [number, unknown] =>
      provider.requests.at(-1)?.authorization === encoded ? granted : refusal,
    )
    await assert.rejects(
      tokenOf(clientAt(provider.url)),
      /status 401, invalid_client, not …; .*header\.urlencode=true$/,
    )
    assert.equal(await tokenOf(clientAt(provider.url, `${o}.header.urlencode=true`)), 'opaque')
  })

  it('are sent in the body if the provider refuses them in the header', async () => {
    using provider = await tokenEndpoint((): readonly [number, unknown] => {
      const { authorization, body } = provider.requests.at(-1) ?? assert.fail()
      const isRight = authorization === undefined && new URLSearchParams(body).get('client_secret') === secret
      return isRight ? granted : [400, { error: 'invalid_grant' }]
    })
    assert.equal(await tokenOf(clientAt(provider.url)), 'opaque')
  })

  const badClient = [401, { error: 'invalid_client' }] as const
  const badScope = [400, { error: 'invalid_scope', error_description: 'kafak' }] as const
  for (const [cause, inHeader, inBody, message] of [
    [
      'an invalid scope, after credentials in the header were refused',
      badClient,
      badScope,
      /token: status 400, invalid_scope, kafak$/,
    ],
    [
      'an invalid scope, before credentials in the body are refused',
      badScope,
      badClient,
      /token: status 400, invalid_scope, kafak$/,
    ],
    ['an invalid scope, with status 200', [200, badScope[1]], badClient, /token: status 200, invalid_scope, kafak$/],
    [
      'different errors for credentials in the header and in the body',
      badClient,
      [400, { error: 'invalid_request' }],
      /header: .*invalid_client; .*body: .*invalid_request/,
    ],
    [
      'an error for credentials in the header, and only a status for those in the body',
      badClient,
      [403, {}],
      /header: .*invalid_client; .*body: status 403/,
    ],
    [
      'an error that repeats the secret, which is hidden',
      badClient,
      [400, { error: encodeURIComponent(secret) }],
      /body: status 400, …/,
    ],
  ] as const)
    it(`are refused with an error that gives the provider's response: ${cause}`, async () => {
      using provider = await tokenEndpoint((): readonly [number, unknown] =>
        provider.requests.at(-1)?.authorization === undefined ? inBody : inHeader,
      )
      await assert.rejects(tokenOf(clientAt(provider.url)), message)
    })

  it('are sent only to a provider with a trusted certificate', async () => {
    await using dir = await tempDir()
    const authority = await TestAuthority.make(dir.path)
    const { certificate: cert, key } = authority.issue('provider', { hosts: ['127.0.0.1'] })
    using provider = await tokenEndpoint(() => granted, { cert, key })
    await assert.rejects(tokenOf(clientAt(provider.url)), /set https\.ca\.location/)
    assert.equal(provider.requests.length, 0)
    for (const line of [
      `https.ca.location=${authority.caFile}`,
      `${jaas} ssl.truststore.location="${authority.caFile}";`,
    ])
      assert.equal(await tokenOf(clientAt(provider.url, line)), 'opaque')
  })

  for (const [response, message, requests] of [
    [[429, {}], /status 429/, 3],
    [[307, {}], /status 307/, 1],
    [[200, '<html>'], /neither a bare token nor JSON/, 1],
    [[200, 'x'.repeat(1 << 20)], /too long/, 3],
  ] as const) {
    it(`yield the error ${message} if the provider's response is unusable`, async () => {
      using provider = await tokenEndpoint(() => response)
      await assert.rejects(tokenOf(clientAt(provider.url)), message)
      assert.equal(provider.requests.length, requests)
    })
  }
})

it('a token provider or token command that hangs times out', async () => {
  using provider = await tokenEndpoint(() => null)
  const limit = 'sasl.login.read.timeout.ms=50'
  await assert.rejects(tokenOf(clientAt(provider.url, limit)), /within 50 ms/)
  await assert.rejects(tokenOf(saslOf('tidelog.oauthbearer.token.command=sleep 600 | cat', limit)), /within 50 ms/)
})

it('incomplete OAuth settings are refused with the name of the missing setting', () => {
  assert.throws(() => saslOf(), /needs sasl\.oauthbearer\.token\.endpoint\.url/)
  assert.throws(() => saslOf(`${o}.token.endpoint.url=http://127.0.0.1:0`), /needs .*client\.id/)
  assert.throws(() => saslOf(`${o}.extensions=auth=x`), /SASL extension/)
  assert.throws(() => saslOf('sasl.mechanism=AWS_MSK_IAM'), /token\.command/)
})

describe('an OAuth token of the CLI', () => {
  function scene(seconds?: number) {
    const state = { nowMs: 0, reads: 0, failure: null as null | (() => Promise<string>), warnings: [] as string[] }
    const read = async () => {
      state.reads++
      return state.failure?.() ?? JSON.stringify({ access_token: `t${state.reads}`, expires_in: seconds })
    }
    const tokens = new Tokens(
      { name: 'it', read },
      text => state.warnings.push(text),
      () => state.nowMs,
    )
    const at = async (second: number) => {
      state.nowMs = second * 1000
      return (await tokens.current()).text
    }
    return { state, at, sasl: { mechanism: 'OAUTHBEARER', tokens, extensions: [] } as const }
  }

  it('is renewed after half its lifetime, or after a minute if its lifetime is unknown', async () => {
    for (const { at } of [scene(120), scene()])
      assert.deepEqual([await at(0), await at(59), await at(60)], ['t1', 't1', 't2'])
  })

  it('stays in use until it expires if no new token can be obtained', async () => {
    const { at, state } = scene(100)
    await at(0)
    state.failure = async () => ''
    assert.deepEqual([await at(60), await at(60.5), await at(70)], ['t1', 't1', 't1'])
    assert.deepEqual([state.reads, state.warnings.length], [3, 1])
    const hanging = Promise.withResolvers<string>()
    state.failure = () => hanging.promise
    assert.equal(await within(60_000, 'the previous token', at(80)), 't1')
    hanging.resolve(new TokenIssuer('key').token({ exp: 90 }))
    await assert.rejects(at(100), /its token expired at 1970-01-01T00:01:30/)
  })

  it("is renewed before the SASL session ends, if the session is shorter than the token's lifetime", async () => {
    const { at, sasl } = scene(900)
    await logIn(sasl, 100_000)
    assert.equal(await at(80), 't2')
  })

  it('is renewed after the broker has rejected it', async () => {
    const { at, sasl } = scene(900)
    await assert.rejects(logIn(sasl, 0, '{"status":"invalid_token"}'), /rejected the OAuth token: .*invalid_token/)
    assert.equal(await at(1), 't2')
  })

  it('causes no re-authentication loop if the SASL session lasts a millisecond', async () => {
    assert.ok((await logIn(scene().sasl, 1)).lifetimeMs * 0.8 > 1000)
  })

  it('makes the client reconnect before its expiry if the broker does not support re-authentication', async () => {
    const { sasl, state } = scene(100)
    state.nowMs = Date.now()
    const { lifetimeMs, isRenewable } = await logIn(sasl, 0)
    assert.ok(lifetimeMs > 1300 && lifetimeMs <= 100_000 && !isRenewable)
  })
})
