import assert from 'node:assert/strict'
import { generateKeyPairSync, type KeyObject, sign } from 'node:crypto'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { pino } from 'pino'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { OAuthTokenValidator } from './tokens.ts'

const url = 'sasl.oauthbearer.jwks.endpoint.url'
const unverified = {
  'sasl.oauthbearer.allow.unverified.audience': 'true',
  'sasl.oauthbearer.allow.unverified.issuer': 'true',
}
const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
const stranger = generateKeyPairSync('ec', { namedCurve: 'P-256' })
const keySet = JSON.stringify({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: 'one', alg: 'ES256' }] })

/** Made by hand, so that what is wrong can be anything. */
function tokenOf(claims: object, header: object = { alg: 'ES256', kid: 'one' }, key: KeyObject | null = privateKey) {
  const signed = [header, claims].map(part => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  const signature = key === null ? '' : sign('sha256', Buffer.from(signed), { key, dsaEncoding: 'ieee-p1363' })
  return `${signed}.${Buffer.from(signature).toString('base64url')}`
}

function tokensWith(configs: Record<string, string>, clock: ManualClock) {
  const { tokens } = brokerConfigs({ ...unverified, ...configs }).settings
  assert.ok(tokens !== null)
  return new OAuthTokenValidator(tokens, clock, pino({ level: 'silent' }))
}

test('a token authenticates its subject until it expires, if signature, issuer and audience are right', async () => {
  const path = join(tmpdir(), `keys-${process.pid}.json`)
  await writeFile(path, keySet)
  try {
    const clock = new ManualClock()
    const tokens = tokensWith(
      {
        [url]: pathToFileURL(path).href,
        'sasl.oauthbearer.expected.issuer': 'https://issuer.example',
        'sasl.oauthbearer.expected.audience': 'tidelog',
      },
      clock,
    )
    const exp = Math.floor(clock.nowMs() / 1000) + 60
    const claims = { sub: 'alice', exp, iss: 'https://issuer.example', aud: ['tidelog', 'other'] }
    assert.deepEqual(await tokens.check(tokenOf(claims)), { principal: 'User:alice', expiresAtMs: exp * 1000 })
    const refused = {
      'ran out': tokenOf({ ...claims, exp: exp - 100 }),
      'never runs out': tokenOf({ ...claims, exp: undefined }),
      'is of nobody': tokenOf({ ...claims, sub: undefined }),
      'names no text': tokenOf({ ...claims, sub: 5 }),
      'is for others': tokenOf({ ...claims, aud: 'other' }),
      'is of another issuer': tokenOf({ ...claims, iss: 'https://other.example' }),
      'is signed by a stranger': tokenOf(claims, undefined, stranger.privateKey),
      'is not signed': tokenOf(claims, { alg: 'none' }, null),
      'is signed with a secret': tokenOf(claims, { alg: 'HS256', kid: 'one' }),
      'is none': 'abc',
      'is too long': `${tokenOf(claims)}${'a'.repeat(20_000)}`,
    }
    for (const [why, token] of Object.entries(refused)) {
      await assert.rejects(tokens.check(token), { name: 'AuthenticationFailed' }, why)
    }
    const personOf = (token: string) => tokens.check(token).catch(error => error.person?.principal)
    assert.equal(await personOf(refused['ran out']), 'User:alice')
    assert.equal(await personOf(refused['is for others']), 'User:alice')
    assert.equal(await personOf(tokenOf({ ...claims, exp: exp - 100 }, undefined, stranger.privateKey)), undefined)
  } finally {
    await rm(path)
  }
})

test('the OAuth signing keys are fetched from the JWKS URL once, not for each token', async () => {
  let asked = 0
  const server = createServer((_request, response) => {
    asked++
    response.setHeader('content-type', 'application/json').end(keySet)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  try {
    const clock = new ManualClock()
    const { port } = server.address() as AddressInfo
    const tokens = tokensWith(
      { [url]: `http://127.0.0.1:${port}/keys`, 'sasl.oauthbearer.sub.claim.name': 'name' },
      clock,
    )
    const exp = Math.floor(clock.nowMs() / 1000) + 60
    for (const name of ['a', 'b']) {
      assert.equal((await tokens.check(tokenOf({ name, exp }))).principal, `User:${name}`)
    }
    assert.equal(asked, 1)
  } finally {
    server.close()
    server.closeAllConnections()
  }
})

test('the JWKS URL must be a file, HTTPS or a loopback address, and have no credentials', () => {
  for (const place of [
    'http://issuer.example/keys',
    'ftp://127.0.0.1/x',
    'keys.json',
    'https://user:word@issuer.example/',
  ]) {
    assert.throws(() => brokerConfigs({ ...unverified, [url]: place }), { code: 'CONFIG' }, place)
  }
  assert.equal(
    brokerConfigs({ ...unverified, [url]: 'https://issuer.example/keys' }).settings.tokens?.keysUrl.host,
    'issuer.example',
  )
})
