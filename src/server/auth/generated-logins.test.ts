/** Generated tokens and SASL exchanges: each is refused in a way that ends at most its connection. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { pino } from 'pino'
import { type TempDir, tempDir } from '../../../test/support/temp-dir.ts'
import { TokenIssuer } from '../../../test/support/tokens.ts'
import { Prng } from '../../base/prng.ts'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import fc from '../../base/testing/fast-check.ts'
import { testConnection } from '../../broker/testing/test-broker.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { keysOf } from '../../security/scram.ts'
import { type Tokens, UserAuthenticator, type UserCredentials } from '../../security/users.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { KafkaSaslService } from '../kafka/sasl.ts'
import { AuthenticationLog } from '../logging/authentication-log.ts'
import { OAuthTokenValidator } from './tokens.ts'

const clock = new ManualClock()
const silent = pino({ level: 'silent' })
const issuer = new TokenIssuer('one')
const claims = { sub: 'alice', aud: 'tidelog', exp: Math.floor(clock.nowMs() / 1000) + 60 }
const mechanisms = ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER'] as const
const bearer = (token: string) => Buffer.from(`n,,\x01auth=Bearer ${token}\x01\x01`)

let dir: TempDir
let signed: Tokens
let credentials: UserCredentials
before(async () => {
  dir = await tempDir()
  const path = join(dir.path, 'keys.json')
  await writeFile(path, issuer.keySet)
  const { tokens } = brokerConfigs({
    'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(path).href,
    'sasl.oauthbearer.allow.unverified.issuer': 'true',
    'sasl.oauthbearer.expected.audience': 'tidelog',
  }).settings
  assert.ok(tokens !== null)
  signed = new OAuthTokenValidator(tokens, clock, silent)
  credentials = Object.fromEntries((await keysOf('right', new Prng(1))).map(keys => [keys.mechanism, keys]))
})
after(() => dir[Symbol.asyncDispose]())

function frameOf<A extends Api>(api: A, version: number, body: Draft<A['request']>): Rope {
  const frame = encodeRequest(api, version, { correlationId: 1, clientId: null }, body)
  return sliceRope(frame, frameLengthBytes, frame.length)
}

/** Sends frames on one connection, then a request. Any error but `ProtocolError` would end the process, and fails the test. */
async function converse(frames: readonly Rope[], tokens = signed) {
  const refusals: string[] = []
  let principal: string | null = null
  const users = new Map([['alice', { credentials }]])
  const onRefusal = (_: string, why: string) => void refusals.push(why)
  const parts = { users: () => users, clock, random: new Prng(1), failureDelayMs: 0, tokens, onRefusal }
  const logins = new KafkaSaslService({
    service: {
      responseSize: () => 'small',
      async respond(frame, connection) {
        if (flattenRope(frame).readInt16BE() !== apis.apiVersions.key) principal = connection.principal
        return null
      },
    },
    authenticator: new UserAuthenticator(parts),
    mechanisms,
    isAlwaysAsked: true,
    isEncrypted: true,
    sessionMsMax: 0,
    clock,
    log: new AuthenticationLog(silent, clock),
  })
  const connection = { ...testConnection }
  for (const frame of [...frames, frameOf(apis.metadata, 1, { topics: [] })]) {
    await logins.respond(frame, connection).catch(error => {
      if (!(error instanceof ProtocolError)) throw error
    })
  }
  return { principal, faults: refusals.filter(why => why.includes('could not be checked')) }
}

const byToken = (token: string) => [
  frameOf(apis.saslHandshake, 1, { mechanism: 'OAUTHBEARER' }),
  frameOf(apis.saslAuthenticate, 2, { authBytes: bearer(token) }),
]
const refused = { principal: null, faults: [] }

it('a valid OAuth token is accepted', async () => {
  assert.deepEqual(await converse(byToken(issuer.token(claims))), { principal: 'User:alice', faults: [] })
})

it('an OAuth token is accepted if its expiry is in the far future or is not a whole millisecond', async () => {
  for (const exp of [2 ** 63, claims.exp + 0.0005]) {
    const token = issuer.token({ ...claims, exp })
    assert.deepEqual(await converse(byToken(token)), { principal: 'User:alice', faults: [] })
  }
})

it('an OAuth token with random claims is accepted only if it has a subject, an expiry and the right audience', async () => {
  const changes = (...names: string[]) => fc.dictionary(fc.constantFrom(...names), fc.jsonValue(), { maxKeys: 2 })
  const ofClaims = changes('sub', 'aud', 'exp', 'nbf', 'iat')
  const ofHeader = changes('alg', 'kid', 'crit', 'b64', 'jwk')
  const property = fc.asyncProperty(ofClaims, ofHeader, async (changed, header) => {
    const all = { ...claims, ...changed }
    const { principal, faults } = await converse(byToken(issuer.token(all, { alg: 'ES256', kid: 'one', ...header })))
    assert.deepEqual(faults, [])
    if (principal === null) return
    assert.deepEqual([principal, typeof all.sub, all.aud], [`User:${all.sub}`, 'string', 'tidelog'])
    assert.ok(all.exp * 1000 > clock.nowMs() - 31_000)
  })
  await fc.assert(property, { numRuns: 100 })
})

it('a token that was changed after it was signed is refused', async () => {
  const token = issuer.token(claims)
  const property = fc.asyncProperty(fc.nat(token.lastIndexOf('.')), fc.string(), async (at, text) => {
    const changed = token.slice(0, at) + text + token.slice(at + 1)
    fc.pre(changed !== token)
    assert.deepEqual(await converse(byToken(changed)), refused)
  })
  await fc.assert(property)
})

it('no random sequence of SASL messages authenticates a client that lacks the password', async () => {
  const words = [
    'n,,',
    'n=alice',
    'n=',
    'a=',
    ',r=x',
    'c=biws',
    ',p=AAAA',
    ',',
    '=2C',
    '=',
    '\0',
    'alice',
    '\x01',
    'auth=Bearer ',
  ]
  const message = fc.oneof(
    fc
      .array(fc.oneof(fc.constantFrom(...words), fc.string({ unit: 'binary', maxLength: 3 })))
      .map(parts => Buffer.from(parts.join(''))),
    fc.constantFrom('n,,n=alice,r=x', 'c=biws,r=x,p=AAAA', '\0alice\0wrong').map(text => Buffer.from(text)),
    fc.uint8Array().map(bytes => Buffer.from(bytes)),
  )
  const handshake = fc
    .tuple(fc.nat(1), fc.constantFrom(...mechanisms, 'GSSAPI', ''))
    .map(([version, mechanism]) => frameOf(apis.saslHandshake, version, { mechanism }))
  const step = fc
    .tuple(fc.nat(2), message)
    .map(([version, authBytes]) => frameOf(apis.saslAuthenticate, version, { authBytes }))
  const truncated = fc
    .tuple(step, fc.nat(30))
    .map(([frame, length]) => sliceRope(frame, 0, Math.min(length, frame.length)))
  const rest = fc.array(
    fc.oneof(
      step,
      message.map(bytes => ropeOf(bytes)),
      truncated,
      handshake,
    ),
    { maxLength: 5 },
  )
  const property = fc.asyncProperty(handshake, rest, async (first, frames) => {
    assert.deepEqual(await converse([first, ...frames]), refused)
  })
  await fc.assert(property, { numRuns: 200 })
})

it('an internal error in token validation refuses that client, and is logged without the token', async () => {
  const faulty = { check: (token: string) => Promise.reject(new TypeError(`cannot read ${token}`)) }
  assert.deepEqual(await converse(byToken('secret'), faulty), {
    principal: null,
    faults: ['The credentials could not be checked (TypeError); try again later'],
  })
})
