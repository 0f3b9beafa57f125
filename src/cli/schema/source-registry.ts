/** Requests to the registry that `schema import` copies. */
import type { Agent } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { exitCodes } from '../../base/errors.ts'
import { sendRequest, tunnelMsMax, type WholeResponse } from '../../platform/store/http-request.ts'
import { agentFor, proxyFor } from '../../platform/store/proxy.ts'
import { isObject, parsed } from '../client/http-api.ts'
import { CliError, everyError } from '../terminal/failure.ts'

const attemptsMax = 6
const responseMsMax = 20_000
const responseBytesMax = 256 << 20
const redirectStatuses = [301, 302, 303, 307, 308]
const redirectsMax = 20
/** A page shorter than this is assumed to be the last, which saves two requests for most subjects. */
const pageLengthMin = 10

export class SourceRegistry {
  /** Without credentials, so that messages can show it. */
  readonly url: string
  readonly #headers: Record<string, string> = {
    accept: 'application/vnd.schemaregistry.v1+json, application/json',
    // Confluent's clients ask for newer fields, such as the GUID, in this way.
    'confluent-accept-unknown-properties': 'true',
  }

  /** Keeps the connection to the registry, which gets several requests for each schema. */
  #agent: Agent | undefined

  /** `credentials` is USER:PASSWORD or a bearer token. */
  constructor(from: string, credentials?: string) {
    const url = URL.parse(from)
    if (url === null || !/^https?:$/.test(url.protocol))
      throw new CliError(exitCodes.usage, '--from must be a URL, as in http://registry:8081')
    this.url = url.origin + url.pathname.replace(/\/+$/, '')
    const secret = credentials ?? (url.username && decodeURIComponent(`${url.username}:${url.password}`))
    if (/\p{Cc}/u.test(secret))
      throw new CliError(exitCodes.usage, 'the credentials must be one line: USER:PASSWORD or a token')
    if (secret === '') return
    this.#headers['authorization'] = secret.includes(':')
      ? `Basic ${Buffer.from(secret).toString('base64')}`
      : `Bearer ${secret}`
  }

  /** A registry may cut a long list, and another ignores `offset`. So a long list is continued until nothing is new. */
  async list<T>(path: string, mayLack = false): Promise<{ readonly items: T[]; readonly ignoresOffset: boolean }> {
    const all = new Set<T>()
    for (;;) {
      const { size } = all
      const page =
        (await this.get(size === 0 ? path : `${path}${path.includes('?') ? '&' : '?'}offset=${size}`, mayLack)) ?? []
      if (!Array.isArray(page)) throw this.unexpected(path)
      for (const one of page) all.add(one)
      if (page.length < pageLengthMin || all.size === size)
        return { items: [...all], ignoresOffset: page.length > 0 && all.size === size }
    }
  }

  /** With `mayLack`, the registry's own 404 gives null. That of a proxy does not say that something is missing. */
  async get(path: string, mayLack = false, headers: Readonly<Record<string, string>> = {}): Promise<unknown> {
    for (let attempt = 1; ; attempt++) {
      const { status, text } = await this.#send(path, headers)
      const body = parsed(text)
      if (status === 200 && body !== null) return body
      if (status === 404 && mayLack && isObject(body) && 'error_code' in body) return null
      if (status === 401 || status === 403)
        throw new CliError(
          exitCodes.denied,
          `${new URL(this.url + path)} responds with status ${status}; give --from-credentials of a user who may read all subjects`,
        )
      if (status !== 0 && status !== 429 && status < 500) throw this.unexpected(path, ` (status ${status})`)
      if (attempt === attemptsMax)
        throw new CliError(
          exitCodes.unreachable,
          `${new URL(this.url + path)} failed (${status === 0 ? text : `status ${status}`}); nothing was imported`,
        )
      await sleep(100 * 2 ** attempt)
    }
  }

  /** Without a response, the status is 0 and the text says why. */
  async #send(path: string, headers: object): Promise<{ readonly status: number; readonly text: string }> {
    try {
      const { status, body } = await this.#follow(new URL(this.url + path), { ...this.#headers, ...headers })
      return { status, text: new TextDecoder().decode(body) }
    } catch (error) {
      return { status: 0, text: everyError(error).at(-1)?.message ?? String(error) }
    }
  }

  /** Follows redirects. As in a browser, the credentials go to no other origin. */
  async #follow(first: URL, all: Readonly<Record<string, string>>): Promise<WholeResponse> {
    const { authorization: _, ...withoutCredentials } = all
    const signal = AbortSignal.timeout(responseMsMax)
    let url = first
    for (let redirects = 0; ; redirects++) {
      const proxy = proxyFor(url, process.env)
      const isOwn = url.origin === first.origin
      if (isOwn) this.#agent ??= agentFor(url, proxy, { keepAlive: true, timeout: tunnelMsMax })
      const own = isOwn ? { headers: all, agent: this.#agent } : { headers: withoutCredentials }
      const response = await sendRequest(url, { ...own, proxy, signal, responseBytesMax })
      const { location } = response.headers
      if (!redirectStatuses.includes(response.status) || !location || redirects === redirectsMax) return response
      url = new URL(location, url)
    }
  }

  unexpected(path: string, detail = ''): CliError {
    return new CliError(
      exitCodes.runtime,
      `${new URL(this.url + path)}${detail} does not respond as a schema registry does; nothing was imported`,
    )
  }
}
