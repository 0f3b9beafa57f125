/** What a connection may do before, during and after its logins; with an authenticator that knows one word for each user. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { flattenRope, type Rope, ropeOf, sliceRope } from '../../base/rope.ts'
import type { ConnectionContext } from '../../broker/request/context.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import {
  AuthenticationBusy,
  AuthenticationFailed,
  type Authenticator,
  type Login,
} from '../../security/authentication.ts'
import { anonymous } from '../../security/principal.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { decodeResponse, encodeRequest } from '../../wire/exchange.ts'
import { frameLengthBytes } from '../../wire/frame.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { AuthenticationLog } from '../logging/authentication-log.ts'
import { KafkaSaslService } from './sasl.ts'

class Door {
  readonly clock = new ManualClock()
  readonly users = new Set(['alice', 'bob'])
  readonly connection: ConnectionContext = {
    principal: anonymous,
    clientHost: '/127.0.0.1',
    listener: 'SASL',
    advertised: { host: 'here', port: 1 },
    signal: new AbortController().signal,
  }
  readonly logins: KafkaSaslService
  /** Whether the connection ends with the last answer. */
  isShut = false

  constructor(options: Partial<ConstructorParameters<typeof KafkaSaslService>[0]> = {}) {
    const loginOf = (user: string): Login => ({ principal: `User:${user}`, mechanism: 'PLAIN', expiresAtMs: null })
    const authenticator: Authenticator = {
      mechanisms: ['PLAIN', 'SCRAM-SHA-256'],
      // In two steps: `who?`, then the name.
      begin: () => ({
        next: async message => {
          const text = message.toString()
          if (text === 'hello') return { toClient: Buffer.from('who?'), login: null }
          if (text === 'one too many') throw new AuthenticationBusy('too many')
          if (!this.users.has(text)) throw new AuthenticationFailed('nobody')
          return { toClient: Buffer.from('welcome'), login: loginOf(text) }
        },
      }),
      byPassword: () => assert.fail(),
      byToken: () => assert.fail(),
      isStillValid: ({ principal }) => this.users.has(principal.slice(5)),
    }
    this.logins = new KafkaSaslService({
      service: {
        responseSize: () => 'small',
        respond: async (_frame, { principal }) => ropeOf(Buffer.from(principal)),
      },
      authenticator,
      mechanisms: ['PLAIN', 'SCRAM-SHA-256'],
      isAlwaysAsked: true,
      isEncrypted: false,
      sessionMsMax: 0,
      clock: this.clock,
      log: new AuthenticationLog(pino({ level: 'silent' }), this.clock),
      ...options,
    })
  }

  async ask<A extends Api>(api: A, version: number, body: Draft<A['request']>) {
    const frame = encodeRequest(api, version, { correlationId: 7, clientId: null }, body)
    const answer = await this.send(sliceRope(frame, frameLengthBytes, frame.length))
    return decodeResponse(api, version, sliceRope(answer, frameLengthBytes, answer.length)).body
  }

  /** As whom the service sees who asks for something. */
  async who(): Promise<string> {
    return flattenRope(await this.send(heartbeat())).toString()
  }

  async send(frame: Rope): Promise<Rope> {
    const answer = await this.logins.respond(frame, this.connection)
    assert.ok(answer !== null)
    this.isShut = answer.isLast === true
    return answer
  }

  async logIn(user: string, mechanism = 'PLAIN') {
    await this.ask(apis.saslHandshake, 1, { mechanism })
    await this.ask(apis.saslAuthenticate, 1, { authBytes: Buffer.from('hello') })
    const answer = await this.ask(apis.saslAuthenticate, 1, { authBytes: Buffer.from(user) })
    return { ...answer, error: kafkaErrorName(answer.errorCode) }
  }
}

const refused = (message: RegExp) => ({ name: 'ProtocolError', message })

describe('a connection that requires SASL', () => {
  it("serves no ordinary request before authentication, and uses the user's principal afterwards", async () => {
    const listener = new Door()
    assert.ok(listener.logins.isUnauthenticated(listener.connection))
    await assert.rejects(listener.who(), refused(/before authenticating/))
    assert.equal((await listener.logIn('alice')).error, 'NONE')
    assert.ok(!listener.logins.isUnauthenticated(listener.connection))
    assert.equal(await listener.who(), 'User:alice')
  })

  it('is authenticating from each handshake to the end of its exchange', async () => {
    const listener = new Door()
    const isAuthenticating = () => listener.logins.isAuthenticating(listener.connection)
    for (const user of ['alice', 'alice', 'nobody']) {
      assert.ok(!isAuthenticating())
      await listener.ask(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
      for (const message of ['hello', user]) {
        assert.ok(isAuthenticating())
        await listener.ask(apis.saslAuthenticate, 1, { authBytes: Buffer.from(message) })
      }
    }
    assert.ok(!isAuthenticating())
  })

  it('may use SaslHandshake v0, after which SASL messages come without a Kafka request header', async () => {
    const listener = new Door()
    await listener.ask(apis.saslHandshake, 0, { mechanism: 'PLAIN' })
    const say = async (text: string) => flattenRope(await listener.send(ropeOf(Buffer.from(text)))).toString('latin1')
    assert.equal(await say('hello'), '\0\0\0\x04who?')
    assert.equal(await say('bob'), '\0\0\0\x07welcome')
    assert.equal(await listener.who(), 'User:bob')
  })

  it('is closed without an error code if authentication fails after SaslHandshake v0', async () => {
    const listener = new Door()
    await listener.ask(apis.saslHandshake, 0, { mechanism: 'PLAIN' })
    assert.equal((await listener.send(ropeOf(Buffer.from('mallory')))).length, 0)
    assert.ok(listener.isShut)
  })

  it('is closed after a failed authentication, and cannot try again', async () => {
    const listener = new Door()
    assert.equal((await listener.logIn('mallory')).error, 'SASL_AUTHENTICATION_FAILED')
    assert.ok(listener.isShut)
    const again = await listener.ask(apis.saslAuthenticate, 1, { authBytes: Buffer.from('alice') })
    assert.equal(kafkaErrorName(again.errorCode), 'ILLEGAL_SASL_STATE')
    await assert.rejects(listener.logIn('alice'), refused(/an authentication that had already ended/))
  })

  it('is closed without an error code if the broker is too busy to check the credentials', async () => {
    const listener = new Door()
    await listener.ask(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    const frame = encodeRequest(
      apis.saslAuthenticate,
      1,
      { correlationId: 7, clientId: null },
      { authBytes: Buffer.from('one too many') },
    )
    assert.equal((await listener.send(sliceRope(frame, frameLengthBytes, frame.length))).length, 0)
    assert.ok(listener.isShut)
  })

  it('can reauthenticate as the same user, but not as another', async () => {
    const listener = new Door({ sessionMsMax: 60_000 })
    assert.equal((await listener.logIn('alice')).sessionLifetimeMs, 60_000)
    listener.clock.advance(50_000)
    assert.equal((await listener.logIn('alice')).error, 'NONE')
    listener.clock.advance(50_000)
    assert.equal(await listener.who(), 'User:alice')
    assert.equal((await listener.logIn('bob')).error, 'SASL_AUTHENTICATION_FAILED')
    assert.ok(listener.isShut)
  })

  it('cannot begin a second handshake during an authentication', async () => {
    const listener = new Door()
    await listener.ask(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    const { errorCode } = await listener.ask(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    assert.deepEqual([kafkaErrorName(errorCode), listener.isShut], ['ILLEGAL_SASL_STATE', true])
  })

  it('is not served after its session has expired', async () => {
    const listener = new Door({ sessionMsMax: 1_000 })
    await listener.logIn('alice')
    listener.clock.advance(1_000)
    await assert.rejects(listener.who(), refused(/its session expired/))
  })

  it('ends when its user is deleted', async () => {
    const listener = new Door()
    await listener.logIn('alice')
    assert.equal(listener.logins.closeReason(listener.connection), null)
    listener.users.delete('alice')
    assert.match(
      listener.logins.closeReason(listener.connection) ?? '',
      /the credentials of User:alice are no longer valid/,
    )
  })

  it('refuses a SASL message that is too long', async () => {
    const listener = new Door()
    await listener.ask(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    const long = listener.ask(apis.saslAuthenticate, 1, { authBytes: Buffer.alloc(70_000) })
    await assert.rejects(long, refused(/SASL message is too long/))
  })
})

function heartbeat(): Rope {
  const frame = encodeRequest(
    apis.heartbeat,
    0,
    { correlationId: 7, clientId: null },
    { generationId: 0, groupId: '', memberId: '' },
  )
  return sliceRope(frame, frameLengthBytes, frame.length)
}
