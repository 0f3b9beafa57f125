/** The OAuth token that all connections to a cluster share, and when it is renewed. */
import { setTimeout as sleep } from 'node:timers/promises'
import { LoginError } from '../../terminal/failure.ts'

export interface Token {
  readonly text: string
  /** Infinite if it is not known. */
  readonly expiresAtMs: number
}

export interface TokenSource {
  /** For messages, without secrets. */
  readonly name: string
  /** Returns a token, or the JSON of a token response (RFC 6749, section 5.1). */
  read(): Promise<string>
}

/** For tokens without a readable expiry. Those of Amazon MSK last for 15 minutes. */
const opaqueReuseMs = 60_000
/** A failure or a refusal on many connections must not flood the provider. */
const pauseMs = 1000
/** How long a login waits for a renewal while the previous token is valid. */
const renewalWaitMs = 1000

export class Tokens {
  readonly #source: TokenSource
  readonly #warn: (text: string) => void
  readonly #nowMs: () => number
  #token: Token | null = null
  #problem = ''
  #readAtMs = 0
  #renewAtMs = 0
  #renewal: Promise<void> | null = null

  constructor(source: TokenSource, warn: (text: string) => void, nowMs = Date.now) {
    this.#source = source
    this.#warn = warn
    this.#nowMs = nowMs
  }

  /** Returns a token that has not expired, or rejects with a `LoginError`. */
  async current(): Promise<Token> {
    if (this.#nowMs() >= this.#renewAtMs) {
      this.#renewal ??= this.#renew().finally(() => {
        this.#renewal = null
      })
      await Promise.race([this.#renewal, sleep(renewalWaitMs, null, { ref: false })])
      if (this.#valid() === null) await this.#renewal
    }
    const token = this.#valid()
    if (token === null) throw new LoginError(this.#problem || `the token from ${this.#source.name} has expired`)
    return token
  }

  /** For a broker that refuses the token, or ends its session before the token says so. */
  renewWithin(delayMs: number): void {
    this.#renewAtMs = Math.min(this.#renewAtMs, Math.max(this.#nowMs() + delayMs, this.#readAtMs + pauseMs))
  }

  #valid(): Token | null {
    return this.#token !== null && this.#token.expiresAtMs > this.#nowMs() ? this.#token : null
  }

  async #renew(): Promise<void> {
    let reuseMs = pauseMs
    try {
      this.#token = tokenIn(await this.#source.read(), this.#nowMs())
      this.#problem = ''
      // A connection authenticates again after 80 % of its session, and must find a newer token by then.
      const leftMs = this.#token.expiresAtMs - this.#nowMs()
      reuseMs = Number.isFinite(leftMs) ? leftMs / 2 : opaqueReuseMs
    } catch (error) {
      const problem = `no OAuth token from ${this.#source.name}: ${(error as Error).message}`
      if (this.#problem === '' && this.#valid() !== null) this.#warn(`${problem}; the previous one stays in use`)
      this.#problem = problem
    }
    this.#readAtMs = this.#nowMs()
    this.#renewAtMs = this.#readAtMs + reuseMs
  }
}

function tokenIn(output: string, nowMs: number): Token {
  const { access_token: text = output.trim(), expires_in: seconds } = fieldsOf(output)
  if (typeof text !== 'string' || !/^[\w.~+/=-]+$/.test(text))
    throw new Error('it gave neither a bare token nor JSON with access_token')
  const { exp } = fieldsOf(Buffer.from(text.split('.')[1] ?? '', 'base64url').toString())
  // The earlier one counts, because a saved response keeps its first `expires_in`. Some providers send that as a string.
  const expiresAtMs = Math.min(
    ...(Number(seconds) > 0 ? [nowMs + Number(seconds) * 1000] : []),
    ...(typeof exp === 'number' ? [exp * 1000] : []),
  )
  if (expiresAtMs > nowMs) return { text, expiresAtMs }
  throw new Error(`its token expired at ${new Date(expiresAtMs).toISOString()}, by this machine's clock`)
}

/** Empty if the text is not a JSON object. */
export function fieldsOf(text: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(text))
  } catch {
    return {}
  }
}
