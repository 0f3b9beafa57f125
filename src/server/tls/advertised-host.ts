/**
 * Chooses the host that a standalone broker advertises on a connection when no advertised address is configured.
 * Clients connect to that host next. With TLS they verify it against the certificate, which often has names but no IP
 * address.
 */
import type { X509Certificate } from 'node:crypto'
import { isIP, type Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { isLoopback, plainHost } from '../../platform/sockets/address.ts'

/**
 * Without TLS, returns the IP address that the client connected to. With TLS, returns a host name if the listener is
 * bound to a name, as in Kafka, or if the certificate lacks that IP address. The name is the one that the client
 * requested (SNI), or else the listener's, and must be in the certificate. Other names in the certificate are never
 * advertised, because the client may be unable to resolve them.
 */
export function advertisedHost(socket: Socket | TLSSocket, listenerHost: string): string {
  const address = plainHost(socket.localAddress ?? 'unknown')
  const certificate = 'encrypted' in socket ? socket.getX509Certificate() : undefined
  if (certificate === undefined) return address
  const isBoundToName = isIP(listenerHost) === 0 && !isLoopback(listenerHost)
  if (!isBoundToName && covers(certificate, address)) return address
  const names = [(socket as TLSSocket).servername || listenerHost, listenerHost]
  return names.find(name => isIP(name) === 0 && covers(certificate, name)) ?? address
}

/** Whether the certificate that this broker presents on the socket is valid for the host; false without TLS. */
export function isCertifiedAs(socket: Socket | TLSSocket, host: string): boolean {
  const certificate = 'encrypted' in socket ? socket.getX509Certificate() : undefined
  return certificate !== undefined && covers(certificate, host)
}

/**
 * Whether the certificate is valid for the host. The name's syntax is validated first because the client chooses the
 * name: OpenSSL treats a leading dot as a pattern, and Node throws for an invalid name.
 */
function covers(certificate: X509Certificate, host: string): boolean {
  try {
    if (isIP(host) !== 0) return certificate.checkIP(host) !== undefined
    return /^\w[\w.-]*$/.test(host) && certificate.checkHost(host) !== undefined
  } catch {
    return false
  }
}
