/**
 * Validates the Host header against DNS rebinding. A web page can make a browser send requests to this machine under a
 * name that the page's author owns, and then read the responses as same-origin. So only known host names are served. An
 * IP address cannot be rebound, and is always allowed.
 */
import { isIP } from 'node:net'
import { isLoopback } from '../../platform/sockets/address.ts'

export class AllowedHosts {
  readonly #names: ReadonlySet<string>

  constructor(names: Iterable<string>) {
    this.#names = new Set([...names].map(normal))
  }

  /**
   * Whether the Host header is allowed. It may include a port, and has IPv6 addresses in brackets. A request without
   * the header is allowed, since it is not from a browser.
   */
  allows(header: string | undefined): boolean {
    if (header === undefined) return true
    const host = hostOf(header)
    return host !== null && this.#allowsName(host)
  }

  /**
   * Validates the Origin header, which web pages send and programs do not. The page must come from loopback, from the
   * `host` that it requests, or from a name or address that the operator has configured. Other IP addresses are not
   * trusted, because any site can be served from one.
   */
  allowsPage(origin: string | undefined, host: string | undefined): boolean {
    if (origin === undefined) return true
    const page = hostOf(authorityOf(origin))
    if (page === null) return false
    return isLocalName(page) || this.#names.has(page) || (page === hostOf(host ?? '') && this.#allowsName(page))
  }

  #allowsName(host: string): boolean {
    if (host.startsWith('[')) return isIP(host.slice(1, -1)) === 6
    return isIP(host) === 4 || host === 'localhost' || host.endsWith('.localhost') || this.#names.has(host)
  }
}

export const isLocalName = (name: string): boolean =>
  isLoopback(name) || name === '[::1]' || name.endsWith('.localhost')

/** The host and port of an Origin header. Empty for the origin `null` of a sandboxed page or a file. */
export const authorityOf = (origin: string): string => /^https?:\/\/([^/?#@]+)$/.exec(origin.toLowerCase())?.[1] ?? ''

/** Returns the host without its port, or null if the header is malformed. */
export function hostOf(header: string): string | null {
  const host = /^(\[[0-9a-f:.]+\]|[^:@/\\?#\s]+)(?::\d{0,5})?$/i.exec(header.trim())?.[1]
  return host === undefined ? null : normal(host)
}

/** Lowercases a name and removes the trailing dot of a fully qualified one. */
function normal(name: string): string {
  return name.toLowerCase().replace(/\.$/, '')
}
