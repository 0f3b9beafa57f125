/** Tokens while the identity provider is away, and after it has changed its keys. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import { pino } from 'pino'
import { tempDir } from '../../../test/support/temp-dir.ts'
import { TokenIssuer } from '../../../test/support/tokens.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { OAuthTokenValidator } from './tokens.ts'

const first = new TokenIssuer('first')
const second = new TokenIssuer('second')
const hourMs = 3_600_000

function brokerWith(url: string) {
  const clock = new ManualClock()
  const lines: string[] = []
  const { tokens: settings } = brokerConfigs({
    'sasl.oauthbearer.jwks.endpoint.url': url,
    'sasl.oauthbearer.allow.unverified.audience': 'true',
    'sasl.oauthbearer.allow.unverified.issuer': 'true',
  }).settings
  assert.ok(settings !== null)
  const tokens = new OAuthTokenValidator(settings, clock, pino({}, { write: line => void lines.push(line) }))
  /** The principal, or the name of the error. */
  const outcome = (issuer: TokenIssuer) =>
    tokens.check(issuer.token({ sub: 'alice', exp: clock.nowMs() / 1000 + 60 })).then(
      ({ principal }) => principal,
      (error: Error) => error.name,
    )
  return { clock, lines, outcome }
}

/** It responds with 503 while `keySet` is null. */
async function providerOf(t: TestContext, keySet: string | null) {
  const server = createServer((_, response) => {
    provider.requests++
    response.writeHead(provider.keySet === null ? 503 : 200).end(provider.keySet)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const provider = { server, keySet, requests: 0, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/` }
  return provider
}

it('the broker loads the OAuth signing keys before the first token arrives', async t => {
  const provider = await providerOf(t, first.keySet)
  brokerWith(provider.url)
  await once(provider.server, 'request')
  assert.equal(provider.requests, 1)
})

it('the broker keeps using its cached OAuth signing keys while the identity provider is down', async t => {
  const provider = await providerOf(t, first.keySet)
  const { clock, lines, outcome } = brokerWith(provider.url)
  assert.equal(await outcome(first), 'User:alice')
  provider.keySet = null
  for (let hour = 0; hour < 3; hour++) {
    clock.advance(hourMs)
    assert.equal(await outcome(first), 'User:alice')
    assert.equal(await outcome(second), 'AuthenticationBusy')
  }
  assert.equal(provider.requests, 4)
  assert.equal(lines.length, 1)
  assert.match(lines.join(), /jwks\.endpoint\.url cannot be loaded .*the last keys stay in use/)
  provider.keySet = second.keySet
  clock.advance(10_000)
  assert.equal(await outcome(second), 'User:alice')
  assert.equal(await outcome(first), 'AuthenticationFailed')
})

it('OAuth clients get a retriable failure until the broker has loaded the signing keys', async t => {
  const provider = await providerOf(t, null)
  const { clock, outcome } = brokerWith(provider.url)
  assert.equal(await outcome(first), 'AuthenticationBusy')
  provider.keySet = first.keySet
  clock.advance(10_000)
  assert.equal(await outcome(first), 'User:alice')
})

it('an OAuth signing key that the identity provider has withdrawn is refused after ten minutes', async t => {
  const provider = await providerOf(t, first.keySet)
  const { clock, outcome } = brokerWith(provider.url)
  for (let i = 0; i < 5; i++) assert.equal(await outcome(second), 'AuthenticationFailed')
  assert.equal(provider.requests, 1)
  provider.keySet = second.keySet
  clock.advance(600_000)
  assert.equal(await outcome(first), 'AuthenticationFailed')
})

it('the cached OAuth signing keys stay in use while the key file is only half written', async () => {
  await using dir = await tempDir()
  const path = join(dir.path, 'keys.json')
  await writeFile(path, first.keySet)
  const { clock, outcome } = brokerWith(pathToFileURL(path).href)
  assert.equal(await outcome(first), 'User:alice')
  await writeFile(path, second.keySet.slice(0, 20))
  clock.advance(hourMs)
  assert.equal(await outcome(first), 'User:alice')
})
