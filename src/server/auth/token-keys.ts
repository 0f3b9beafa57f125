/**
 * The identity provider's keys for verifying OAuth tokens: a JWK set in a file or at a URL. The set is loaded at
 * startup, and again when it is old or lacks a token's key. If loading fails, the last keys stay in use, so that an
 * outage of the identity provider does not lock out valid tokens.
 */
import {
  createLocalJWKSet,
  createRemoteJWKSet,
  customFetch,
  errors,
  type JSONWebKeySet,
  type JWTVerifyGetKey,
} from 'jose'
import type { Clock } from '../../io/clock.ts'
import { readText } from '../../platform/read-text.ts'
import { AuthenticationBusy } from '../../security/authentication.ts'
import type { Logger } from '../logging/log.ts'
import { ProviderClient } from './provider-client.ts'

const fileAgeMsMax = 10_000
const remoteAgeMsMax = 10 * 60_000
/** The minimum time between two loads, so that tokens with unknown keys do not flood the identity provider. */
const pauseMs = 10_000

export class JwksCache {
  readonly #load: () => Promise<JSONWebKeySet>
  readonly #ageMsMax: number
  readonly #clock: Clock
  readonly #log: Logger
  #keys: JWTVerifyGetKey | null = null
  #loading: Promise<void> | null = null
  #triedAtMs = Number.NEGATIVE_INFINITY
  #isFailing = false

  constructor(url: URL, clock: Clock, log: Logger) {
    const isFile = url.protocol === 'file:'
    const client = new ProviderClient(process.env, clock, log)
    this.#load = isFile ? async () => JSON.parse(await readText(url)) as JSONWebKeySet : () => fetchKeys(url, client)
    this.#ageMsMax = isFile ? fileAgeMsMax : remoteAgeMsMax
    this.#clock = clock
    this.#log = log
    void this.#refreshAfter(0)
  }

  /**
   * Finds the key that verifies a token. Rejects with the retriable `AuthenticationBusy` if the key is unknown and the
   * JWK set cannot be loaded now.
   */
  readonly find: JWTVerifyGetKey = async (...token) => {
    // During an outage of the identity provider, reload in the background, so that a token with a known key does not
    // wait for a timeout.
    if (this.#isFailing) void this.#refreshAfter(pauseMs)
    else if (this.#keys === null || this.#ageMs >= this.#ageMsMax) await this.#refreshAfter(0)
    try {
      if (this.#keys !== null) return await this.#keys(...token)
    } catch (error) {
      if (!(error instanceof errors.JWKSNoMatchingKey)) throw error
    }
    await this.#refreshAfter(pauseMs)
    if (this.#keys !== null && !this.#isFailing) return this.#keys(...token)
    throw new AuthenticationBusy('The keys that sign tokens cannot be loaded; try again later')
  }

  /**
   * The health problem if the last load of the keys failed, or else null. Also retries the load, so that health
   * recovers even if no token arrives.
   */
  problem(): string | null {
    if (!this.#isFailing) return null
    void this.#refreshAfter(pauseMs)
    return this.#failure("the node's log has the cause")
  }

  #failure(cause: string): string {
    const effect = this.#keys === null ? 'no token is accepted until they are' : 'the last keys stay in use'
    return `the keys of sasl.oauthbearer.jwks.endpoint.url cannot be loaded (${cause}); ${effect}`
  }

  get #ageMs(): number {
    return this.#clock.monotonicMs() - this.#triedAtMs
  }

  /** Waits for the JWK set load in progress, or starts one if the last ended at least `ms` ago. Never rejects. */
  async #refreshAfter(ms: number): Promise<void> {
    if (this.#ageMs >= ms) {
      this.#loading ??= this.#refresh().finally(() => {
        this.#loading = null
        this.#triedAtMs = this.#clock.monotonicMs()
      })
    }
    await this.#loading
  }

  async #refresh(): Promise<void> {
    try {
      this.#keys = createLocalJWKSet(await this.#load())
      if (this.#isFailing) this.#log.info('loaded the keys of sasl.oauthbearer.jwks.endpoint.url again')
      this.#isFailing = false
    } catch (error) {
      if (!this.#isFailing) this.#log.warn(this.#failure(causeOf(error)))
      this.#isFailing = true
    }
  }
}

/** Fetches the JWK set. The JOSE library limits the request to five seconds, and follows no redirect. */
async function fetchKeys(url: URL, client: ProviderClient): Promise<JSONWebKeySet> {
  const remote = createRemoteJWKSet(url, { [customFetch]: client.fetch })
  await remote.reload()
  return remote.jwks() as JSONWebKeySet
}

/**
 * Describes why loading the keys failed. A syntax error's message is omitted, because it quotes the file, which may
 * hold a private key by mistake.
 */
function causeOf(error: unknown): string {
  if (error instanceof SyntaxError) return 'not JSON'
  const { message, cause } = error as Error
  const code = (cause as NodeJS.ErrnoException | undefined)?.code
  return typeof code === 'string' ? `${message}: ${code}` : message
}
