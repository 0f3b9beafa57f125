/**
 * Applies `HTTPS_PROXY` and `NO_PROXY` to all requests except those to a tidelog broker. Node's agent opens the tunnel.
 * This file decides whether to use the proxy, because Node does not handle subdomains or CIDR ranges in `NO_PROXY` as
 * other programs do.
 *
 * Plain HTTP is never proxied: a store without TLS is on the local network, and so is a container's credentials agent.
 */
import type { Agent, AgentOptions } from 'node:http'
import { BlockList, isIP } from 'node:net'
import { TidelogError } from '../../base/errors.ts'
import { type Environment, readVariable } from './credentials.ts'

/**
 * Returns null for a direct connection. Throws `CONFIG` for an invalid `HTTPS_PROXY`, without quoting the value, which
 * may hold a password.
 */
export function proxyFor(target: URL, environment: Environment, nodeVersion = process.versions.node): URL | null {
  const read = (name: string) => readVariable(environment, name.toLowerCase()) || readVariable(environment, name)
  const text = read('HTTPS_PROXY')
  if (target.protocol !== 'https:' || text === '') return null
  const exceptions = read('NO_PROXY')
    .toLowerCase()
    .split(/[\s,]+/)
  if (exceptions.some(entry => covers(entry, target))) return null
  const proxy = URL.parse(text.includes('://') ? text : `http://${text}`)
  if (proxy === null || !/^https?:$/.test(proxy.protocol) || !isDecodable(`${proxy.username}:${proxy.password}`)) {
    const form = 'http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special characters percent-encoded'
    throw new TidelogError('CONFIG', `HTTPS_PROXY must have the form ${form}`)
  }
  // These versions ignore the agent's proxy, and would connect directly.
  if (/^(?:23\.|24\.[0-4]\.)/.test(nodeVersion)) {
    const advice = `use Node.js 24.5 or newer, or put ${target.hostname} into NO_PROXY to reach it directly`
    throw new TidelogError('CONFIG', `Node.js ${nodeVersion} cannot use HTTPS_PROXY: ${advice}`)
  }
  return proxy
}

export function agentFor(target: URL, proxy: URL | null, options: AgentOptions = {}): Agent {
  if (target.protocol !== 'https:') return new (process.getBuiltinModule('node:http').Agent)(options)
  const https = process.getBuiltinModule('node:https')
  return new https.Agent(proxy === null ? options : { ...options, proxyEnv: { HTTPS_PROXY: proxy.href } })
}

/**
 * Rewords the error of a proxied request so that it names the proxy. Node's own message may quote the proxy's password.
 */
export function proxyFailure(error: NodeJS.ErrnoException & { statusCode?: number }, proxy: URL): Error {
  const { code, statusCode, syscall } = error
  if (statusCode !== undefined) {
    const message = `the proxy ${proxy.host} refused the tunnel (HTTP ${statusCode})`
    return statusCode === 403 || statusCode === 407 ? new TidelogError('STORE_DENIED', message) : new Error(message)
  }
  if (code === 'ERR_PROXY_TUNNEL') return new Error(`the proxy ${proxy.host} opened no tunnel`)
  if (syscall === 'connect' || syscall === 'getaddrinfo')
    return new Error(`no connection to the proxy ${proxy.host} (${code})`)
  return error
}

/**
 * Whether a `NO_PROXY` entry matches the target. An entry is `*`, a CIDR range, an IP address or a domain (with its
 * subdomains), with or without a port.
 */
function covers(entry: string, target: URL): boolean {
  if (entry === '*') return true
  const host = target.hostname.replace(/^\[|\]$|\.$/g, '')
  const [, name = entry, port] = /^\[(.*)\](?::(\d+))?$/.exec(entry) ?? /^([^:]*):(\d+)$/.exec(entry) ?? []
  if (port !== undefined && port !== (target.port || '443')) return false
  if (isIP(host) !== 0) return isInRange(host, name)
  const domain = name.replace(/^\*?\.|\.$/g, '')
  return domain !== '' && `.${host}`.endsWith(`.${domain}`)
}

function isInRange(address: string, range: string): boolean {
  const [family, bitsMax] = isIP(address) === 4 ? (['ipv4', 32] as const) : (['ipv6', 128] as const)
  const [, network = '', bits = bitsMax] = /^([^/]*)(?:\/(\d+))?$/.exec(range) ?? []
  if (isIP(network) !== isIP(address) || Number(bits) > bitsMax) return false
  const list = new BlockList()
  list.addSubnet(network, Number(bits), family)
  return list.check(address, family)
}

function isDecodable(text: string): boolean {
  try {
    decodeURIComponent(text)
    return true
  } catch {
    return false
  }
}
