/** How commands log in: with the Kafka client's SASL, tokens that they renew themselves, and errors in their own words. */
import { KafkaError } from '../../clients/kafka/api/errors.ts'
import type { Host } from '../../clients/kafka/api/host.ts'
import { type Login, SaslLogin, type Send } from '../../clients/kafka/inner/connecting.ts'
import { isConnectionFailure, LoginError } from '../terminal/failure.ts'
import { mountedLoginAdvice, type Sasl } from './client-config.ts'
import { excerptOf } from './oauth/sources.ts'
import type { Tokens } from './oauth/tokens.ts'

/** A connection logs in again after 80 % of a session. Kafka refuses that twice in a second. */
const sessionMsMin = 1300

/** A refusal has a `LoginError` among its causes. */
export function loginOf(host: Host, sasl: Sasl): Login {
  const login =
    sasl.mechanism === 'OAUTHBEARER'
      ? bearerLogin(host, sasl.tokens, sasl.extensions)
      : new SaslLogin(host, { user: sasl.username, password: sasl.password, mechanism: sasl.mechanism }, true)
  return {
    run: (send, broker) =>
      login.run(send, broker).catch(error => {
        if (!(error instanceof KafkaError) || isConnectionFailure(error) || error.code === 'CLOSED') throw error
        const { code, brokerError, reason = error.message, cause } = error
        if (cause instanceof LoginError) throw error
        const refusal = new LoginError(`the broker rejected the credentials: ${reason}${mountedLoginAdvice()}`)
        throw new KafkaError(code, refusal.message, { brokerError, cause: refusal })
      }),
  }
}

function bearerLogin(host: Host, tokens: Tokens, extensions: readonly string[]): Login {
  let expiresAtMs = 0
  const token = async () => {
    const current = await tokens.current()
    expiresAtMs = current.expiresAtMs
    return current.text
  }
  const login = new SaslLogin(host, { token, extensions: [...extensions] }, true)
  return {
    async run(send, broker) {
      // Kafka gives its reason for a refusal in a challenge.
      const sendChecked: Send = async (request, body) => {
        const response = await send(request, body)
        const { authBytes } = response as { readonly authBytes?: Buffer }
        if (!authBytes?.length) return response
        const cause = new LoginError(`the broker rejected the OAuth token: ${excerptOf(authBytes.toString())}`)
        throw new KafkaError('REFUSED', cause.message, { cause })
      }
      const { lifetimeMs, isRenewable } = await login.run(sendChecked, broker).catch(error => {
        tokens.renewWithin(0)
        throw error
      })
      if (isRenewable) tokens.renewWithin(lifetimeMs / 2)
      // A broker without re-authentication keeps the connection, but its authorizer may deny an expired token everything.
      const leftMs = isRenewable ? lifetimeMs : expiresAtMs - Date.now()
      return { lifetimeMs: Math.max(leftMs, sessionMsMin), isRenewable }
    },
  }
}
