/**
 * Sends the broker's host name in the TLS handshake (SNI), as other Kafka clients do. Brokers and proxies use it to
 * choose the advertised address and the route.
 */
import { subscribe } from 'node:diagnostics_channel'
import { isIP } from 'node:net'
import type { ConnectionOptions } from 'node:tls'

/**
 * The client library publishes the host on this diagnostics channel, and reads its TLS options later in the same call.
 */
const connecting = 'tracing:plt:kafka:connections:connects:start'

/**
 * Returns TLS options that send SNI for host names only. The library's own `tlsServerName` also sends IP addresses,
 * which TLS forbids and Node warns about. One cluster may advertise both host names and IP addresses.
 */
export function withServerName(tls: ConnectionOptions): ConnectionOptions {
  const options = { ...tls }
  subscribe(connecting, message => {
    const { host } = message as { readonly host: string }
    options.servername = serverNameOf(host)
  })
  return options
}

export const serverNameOf = (host: string) => (isIP(host) === 0 ? host : '')
