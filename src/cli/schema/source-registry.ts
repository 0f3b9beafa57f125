/** Reads everything from the registry that `schema import` copies, with only the routes that all registries have. */
import { setTimeout as sleep } from 'node:timers/promises'
import { forEachConcurrently } from '../../base/concurrently.ts'
import { exitCodes } from '../../base/errors.ts'
import { isObject, parsed } from '../client/http-api.ts'
import { CliError, everyError } from '../terminal/failure.ts'

export interface SourceVersion {
  readonly subject: string
  readonly version: number
  readonly id: number
  readonly isDeleted: boolean
  readonly references?: readonly { readonly subject: string; readonly version: number }[] | null
  readonly metadata?: unknown
}

export interface SourceContents {
  readonly versions: readonly SourceVersion[]
  /** By subject. The registry's own level has the empty name. */
  readonly levels: ReadonlyMap<string, unknown>
}

const attemptsMax = 6
const responseMsMax = 20_000

export class SourceRegistry {
  /** Without credentials, so that messages can show it. */
  readonly #url: string
  readonly #headers: Record<string, string> = {
    accept: 'application/vnd.schemaregistry.v1+json, application/json',
    // Confluent's clients ask for newer fields, such as the GUID, in this way.
    'confluent-accept-unknown-properties': 'true',
  }

  /** `credentials` is USER:PASSWORD or a bearer token. */
  constructor(from: string, credentials?: string) {
    const url = URL.parse(from)
    if (url === null || !/^https?:$/.test(url.protocol))
      throw new CliError(exitCodes.usage, '--from must be a URL, as in http://registry:8081')
    this.#url = url.origin + url.pathname.replace(/\/+$/, '')
    const secret = credentials ?? (url.username && decodeURIComponent(`${url.username}:${url.password}`))
    if (/\p{Cc}/u.test(secret))
      throw new CliError(exitCodes.usage, 'the credentials must be one line: USER:PASSWORD or a token')
    if (secret === '') return
    this.#headers['authorization'] = secret.includes(':')
      ? `Basic ${Buffer.from(secret).toString('base64')}`
      : `Bearer ${secret}`
  }

  async read(): Promise<SourceContents> {
    const subjects = await this.#list<string>('/subjects?deleted=true')
    const versions: SourceVersion[] = []
    const levels = new Map<string, unknown>()
    await forEachConcurrently(4, ['', ...subjects], async subject => {
      const name = encodeURIComponent(subject)
      const config = await this.#get(subject === '' ? '/config' : `/config/${name}`, true)
      if (isObject(config) && config['compatibilityLevel']) levels.set(subject, config['compatibilityLevel'])
      if (subject === '') return
      // In this order, a version that is registered meanwhile is not taken for a deleted one.
      const all = await this.#list<number>(`/subjects/${name}/versions?deleted=true`)
      const live = new Set(await this.#list<number>(`/subjects/${name}/versions`, true))
      for (const version of all) {
        const path = `/subjects/${name}/versions/${version}?deleted=true`
        const found = await this.#get(path)
        if (!isObject(found) || !Number.isInteger(found['id'])) throw this.#unexpected(path)
        versions.push({ ...found, id: found['id'] as number, subject, version, isDeleted: !live.has(version) })
      }
    })
    return { versions, levels }
  }

  /** A registry may cut a long list, and another ignores `offset`. So a long list is continued until nothing is new. */
  async #list<T>(path: string, mayLack = false): Promise<T[]> {
    const all = new Set<T>()
    for (;;) {
      const { size } = all
      const page =
        (await this.#get(size === 0 ? path : `${path}${path.includes('?') ? '&' : '?'}offset=${size}`, mayLack)) ?? []
      if (!Array.isArray(page)) throw this.#unexpected(path)
      for (const one of page) all.add(one)
      if (page.length < 100 || all.size === size) return [...all]
    }
  }

  /** With `mayLack`, the registry's own 404 gives null. That of a proxy does not say that something is missing. */
  async #get(path: string, mayLack = false): Promise<unknown> {
    for (let attempt = 1; ; attempt++) {
      const { status, text } = await this.#send(path)
      const body = parsed(text)
      if (status === 200 && body !== null) return body
      if (status === 404 && mayLack && isObject(body) && 'error_code' in body) return null
      if (status === 401 || status === 403)
        throw new CliError(
          exitCodes.denied,
          `${this.#url}${path} responds with status ${status}; give --from-credentials of a user who may read all subjects`,
        )
      if (status !== 0 && status !== 429 && status < 500) throw this.#unexpected(`${path} (status ${status})`)
      if (attempt === attemptsMax)
        throw new CliError(
          exitCodes.unreachable,
          `${this.#url}${path} failed (${status === 0 ? text : `status ${status}`}); nothing was imported`,
        )
      await sleep(100 * 2 ** attempt)
    }
  }

  /** Without a response, the status is 0 and the text says why. */
  async #send(path: string): Promise<{ readonly status: number; readonly text: string }> {
    try {
      const response = await fetch(this.#url + path, {
        headers: this.#headers,
        signal: AbortSignal.timeout(responseMsMax),
      })
      return { status: response.status, text: await response.text() }
    } catch (error) {
      return { status: 0, text: everyError(error).at(-1)?.message ?? String(error) }
    }
  }

  #unexpected(path: string): CliError {
    return new CliError(
      exitCodes.runtime,
      `${this.#url}${path} does not respond as a schema registry does; nothing was imported`,
    )
  }
}
