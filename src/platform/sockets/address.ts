/** Parses and formats host and port, as users write them and as sockets report them. */
import { isIPv4, isIPv6 } from 'node:net'

export interface Address {
  /** A name or an address, IPv6 without brackets. */
  readonly host: string
  readonly port: number
}

/** Parses `host:port`. Returns null if the text is malformed or the port is not between 1 and 65535. */
export function parseAddress(text: string): Address | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]/]+)):(\d{1,5})$/.exec(text)
  const [, v6, plain, digits] = match ?? []
  const host = v6 ?? plain
  const port = Number(digits)
  if (host === undefined || port === 0 || port > 65_535 || (v6 !== undefined && !isIPv6(v6))) return null
  return { host, port }
}

export function addressText({ host, port }: Address): string {
  return isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`
}

/**
 * Whether the host is reachable only from this machine. A name other than `localhost` could resolve to any address, so
 * it does not count.
 */
export function isLoopback(host: string): boolean {
  if (isIPv4(host)) return host.startsWith('127.')
  return host.toLowerCase() === 'localhost' || host === '::1'
}

/**
 * Unwraps an IPv4-mapped address. A dual-stack socket reports IPv4 peers as `::ffff:1.2.3.4`, a form that cannot be
 * advertised to clients.
 */
export function plainHost(host: string): string {
  const mapped = /^::ffff:(\d+\.\d+\.\d+\.\d+)$/i.exec(host)?.[1]
  return mapped ?? host
}

/** Formats an address as Java prints it, and therefore as Kafka reports it: `/192.0.2.1`, `/2001:db8:0:0:0:0:0:1`. */
export function kafkaHost(host: string): string {
  if (!isIPv6(host)) return `/${host}`
  const [address = '', zone] = host.split('%')
  const [head = [], tail = []] = address.split('::').map(part => part.split(':').filter(Boolean))
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => '0')
  return `/${[...head, ...zeros, ...tail].join(':')}${zone === undefined ? '' : `%${zone}`}`
}
