/**
 * Finds SASL listeners at which no client can authenticate. The broker opens them anyway, because users can be added
 * while it runs.
 */
import { isLoopback } from '../../platform/sockets/address.ts'
import { isSaslProtocol, type KafkaListener } from '../settings/kafka-listeners.ts'
import type { Settings } from '../settings/types.ts'

/** Returns one warning for each SASL listener at which no client can authenticate. */
export function unusableListeners(settings: Pick<Settings, 'listeners' | 'broker'>, hasUsers: boolean): string[] {
  return (settings.listeners ?? []).flatMap(listener => {
    const why = isSaslProtocol(listener.protocol) ? whyUnusable(listener, settings.broker, hasUsers) : null
    return why === null ? [] : [`no client can authenticate at the listener ${listener.name}${why}`]
  })
}

function whyUnusable(listener: KafkaListener, { settings }: Settings['broker'], hasUsers: boolean): string | null {
  const enabled = listener.mechanisms ?? settings.saslMechanisms
  if (enabled.includes('OAUTHBEARER') && settings.tokens !== null) return null
  const byPassword = enabled.filter(mechanism => mechanism !== 'OAUTHBEARER')
  if (byPassword.length === 0) return ': OAUTHBEARER needs sasl.oauthbearer.jwks.endpoint.url'
  if (!hasUsers) return ': there are no users; add --first-user-file, or list users in sasl.jaas.config'
  if (byPassword.some(mechanism => mechanism !== 'PLAIN') || listener.tls !== null || isLoopback(listener.host))
    return null
  return ' from another host: PLAIN needs TLS; use SASL_SSL, or add SCRAM-SHA-512 to sasl.enabled.mechanisms (the same users work)'
}
