/**
 * Who may be meant by a request's Host header. A page in somebody's browser can be made to ask this machine under a name
 * that its author owns (DNS rebinding), and would then read the answers as its own: so that only names of ours are answered
 * to. An address cannot be rebound, and is always one.
 */
import { isIP } from 'node:net'
import { isLoopback } from '../../platform/sockets/address.ts'

export class AllowedHosts {
  readonly #names: ReadonlySet<string>

  constructor(names: Iterable<string>) {
    this.#names = new Set([...names].map(normal))
  }

  /** `header` with or without a port; IPv6 in brackets. What has no Host header comes from no browser. */
  allows(header: string | undefined): boolean {
    if (header === undefined) return true
    const host = hostOf(header)
    return host !== null && this.#allowsName(host)
  }

  /**
   * The rule for web pages, which name themselves in the Origin header; programs send none. A page must come from loopback, from the
   * `host` that its request asks for, or from a name or address that the operator has given. Any site can be served from an address.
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

/** Empty for the origin `null` of a sandboxed page or a file. */
export const authorityOf = (origin: string): string => /^https?:\/\/([^/?#@]+)$/.exec(origin.toLowerCase())?.[1] ?? ''

/** Without its port; null for what is none. */
export function hostOf(header: string): string | null {
  const host = /^(\[[0-9a-f:.]+\]|[^:@/\\?#\s]+)(?::\d{0,5})?$/i.exec(header.trim())?.[1]
  return host === undefined ? null : normal(host)
}

/** A name may end with the root's dot. */
function normal(name: string): string {
  return name.toLowerCase().replace(/\.$/, '')
}
