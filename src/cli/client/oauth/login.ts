/**
 * The OAUTHBEARER exchange (RFC 7628), in place of the client library's. That one takes Kafka's refusal of a token, which
 * is a challenge without an error code, for success.
 */
import type { SASLOptions } from '@platformatic/kafka'
import { TokenError } from '../../terminal/failure.ts'
import { excerptOf } from './sources.ts'
import type { Tokens } from './tokens.ts'

type Authenticate = NonNullable<SASLOptions['authenticate']>

/** The library authenticates again after 80 % of a session. Kafka refuses that twice in a second. */
const sessionMsMin = 1300
/** A longer timer would fire at once. */
const sessionMsMax = 2 ** 31 - 1

/** Each of the `extensions` is `NAME=VALUE`. */
export function bearerLogin(tokens: Tokens, extensions: readonly string[]): SASLOptions {
  const logIn = async (connection: Parameters<Authenticate>[1], api: Parameters<Authenticate>[2]) => {
    const { text, expiresAtMs } = await tokens.current()
    const message = ['n,,', `auth=Bearer ${text}`, ...extensions, '', ''].join('\x01')
    const response = await api.async(connection, Buffer.from(message))
    if (response.authBytes.length > 0)
      throw new TokenError(`the broker rejected the OAuth token: ${excerptOf(response.authBytes.toString())}`)
    const sessionMs = Number(response.sessionLifetimeMs)
    if (sessionMs > 0) {
      tokens.renewWithin(sessionMs / 2)
      return { ...response, sessionLifetimeMs: BigInt(bounded(sessionMs)) }
    }
    // A broker without re-authentication keeps the connection, but its authorizer may deny an expired token everything.
    const { socket } = connection
    const timer = setTimeout(() => socket.destroy(), bounded((expiresAtMs - Date.now()) * 0.9)).unref()
    socket.once('close', () => clearTimeout(timer))
    return response
  }
  return {
    mechanism: 'OAUTHBEARER',
    token: async () => (await tokens.current()).text,
    authenticate(_mechanism, connection, api, _username, _password, _token, done) {
      // The library emits a failed login as an error, even when it has given up on the connection and does not listen.
      connection.off('error', ignore).on('error', ignore)
      const isAgain = connection.status === 'reauthenticating'
      logIn(connection, api).then(
        response => done(null, response),
        error => {
          tokens.renewWithin(0)
          // The new token may name another principal, as at Amazon MSK, which a broker accepts only on a new connection.
          // Without the broker's error code, the library opens one.
          done(isAgain ? new Error('the SASL session was not renewed') : error)
        },
      )
    },
  }
}

/** Null for another mechanism. Call it before connecting, so that a slow provider does not count as a silent broker. */
export async function tokenOf(sasl: SASLOptions | undefined): Promise<string | null> {
  return typeof sasl?.token === 'function' ? await sasl.token() : null
}

const bounded = (ms: number) => Math.min(Math.max(ms, sessionMsMin), sessionMsMax)
const ignore = () => undefined
