/**
 * Sources of credentials for an S3 server: the environment, or the source that the store's URL names with
 * `credentials=`. There is no default provider chain, so the broker tries no file or address that the operator did not
 * configure.
 *
 * Temporary credentials are renewed halfway through their time, so that an operator hears of a failing renewal long
 * before the outage. Requests use the old ones during the renewal.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import { readFailureOf } from '../../base/text-file.ts'
import type { Clock } from '../../io/clock.ts'
import { readText } from '../read-text.ts'

export interface Credentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken: string | null
}

export type Environment = Readonly<Record<string, string | undefined>>

export interface CredentialSource<T = Credentials> {
  /**
   * Rejects with `STORE_DENIED` if there are currently no credentials, or with `STORE_BUSY` if their source is
   * unavailable.
   */
  current(): T | Promise<T>
  /** Called when the store has refused a request, which new credentials may cure. */
  refused?(): void
  /** Why the credentials will stop working unless an operator acts, or null. */
  warning?(): string | null
}

interface Expiring {
  /** The expiry time by the local clock. Infinite if the credentials do not expire. */
  readonly endMs: number
  /** When the issuer wants the credentials renewed, by the local clock. */
  readonly renewAtMs?: number
}

export interface LoadedCredentials extends Credentials, Expiring {}

/** An OAuth access token, which a request carries instead of a signature. */
export interface BearerToken extends Expiring {
  readonly token: string
}

/** The pause after a failed renewal is a tenth of the time that the old credentials have left, within these bounds. */
const againMs = 1_000
const againMsMax = 60_000
/** The pause between renewals that refusals cause doubles up to this, because a missing permission causes them forever. */
const refusedPauseMsMax = 60_000
/** Credentials that cannot be renewed warn this long before they expire, as certificates do. */
const warnMsMax = 30 * 86_400_000

export function credentialsIn(environment: Environment, clock: Clock): CredentialSource {
  const accessKeyId = readVariable(environment, 'AWS_ACCESS_KEY_ID')
  const secretAccessKey = readVariable(environment, 'AWS_SECRET_ACCESS_KEY')
  const missing = [accessKeyId === '' && 'AWS_ACCESS_KEY_ID', secretAccessKey === '' && 'AWS_SECRET_ACCESS_KEY']
  const names = missing.filter(name => name !== false)
  if (names.length > 0) {
    throw new TidelogError(
      'CONFIG',
      `the store needs credentials: set ${names.join(' and ')} in the environment${roleHint(environment)}`,
    )
  }
  const credentials = {
    accessKeyId,
    secretAccessKey,
    sessionToken: readVariable(environment, 'AWS_SESSION_TOKEN') || null,
  }
  // `aws configure export-credentials` sets this variable beside temporary credentials.
  const endMs = Date.parse(readVariable(environment, 'AWS_CREDENTIAL_EXPIRATION'))
  return fixedCredentials(credentials, 'AWS_SESSION_TOKEN', { startMs: Number.NaN, endMs }, clock)
}

/**
 * Credentials from the environment variable `name`, which only a restart replaces. A time is NaN if it is not known.
 * Short-lived credentials warn during the last quarter of their time.
 */
export function fixedCredentials<T>(
  credentials: T,
  name: string,
  { startMs, endMs }: { readonly startMs: number; readonly endMs: number },
  clock: Clock,
): CredentialSource<T> {
  const warnsFromMs = endMs - Math.min(warnMsMax, (endMs - startMs) / 4 || warnMsMax)
  return {
    current: () => credentials,
    warning: () =>
      clock.nowMs() >= warnsFromMs
        ? `the store's credentials in ${name}${expiryText(endMs, clock)}: restart the node with new ones`
        : null,
  }
}

function expiryText(endMs: number, clock: Clock): string {
  const time: string | null = new Date(endMs).toJSON()
  return time === null ? ' do not expire' : ` ${endMs <= clock.nowMs() ? 'expired' : 'expire'} at ${time}`
}

function roleHint(environment: Environment): string {
  const has = (name: string) => readVariable(environment, name) !== ''
  const hint = (source: string) => `, or add &credentials=${source} to the store's URL to use the role that it names`
  if (has('AWS_WEB_IDENTITY_TOKEN_FILE')) return hint('web-identity')
  return has('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI') || has('AWS_CONTAINER_CREDENTIALS_FULL_URI')
    ? hint('container')
    : ", or name another source with &credentials= in the store's URL"
}

export const readVariable = (environment: Environment, name: string): string => (environment[name] ?? '').trim()

/** Reads the environment variables that a source requires. Throws `CONFIG` if any is missing. */
export function requireVariables<Name extends string>(
  environment: Environment,
  names: readonly Name[],
  source: string,
): Record<Name, string> {
  const missing = names.filter(name => readVariable(environment, name) === '')
  if (missing.length > 0)
    throw new TidelogError('CONFIG', `${source} needs ${missing.join(' and ')} in the environment`)
  return Object.fromEntries(names.map(name => [name, readVariable(environment, name)])) as Record<Name, string>
}

/**
 * Reads a file of keys or with a token. Call it for each renewal, because platforms replace such files. The error has
 * the `name` of the variable and not the path, which may be the secret itself by mistake.
 */
export async function readSecretFile(path: string, name: string): Promise<string> {
  const text = await readText(path).catch(error => {
    const hint = error instanceof TidelogError ? '' : '; it must be the path of a file, not its content'
    throw new Error(`the file in ${name} cannot be read (${readFailureOf(error)})${hint}`)
  })
  return text.trim()
}

/** Parses a JSON object. Returns an empty object for any other text. */
export function fieldsOf(text: string): Readonly<Record<string, unknown>> {
  try {
    const value: unknown = JSON.parse(text)
    return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {}
  } catch {
    return {}
  }
}

/**
 * Parses the JSON of a `credential_process` or of a container's agent. The two differ only in the field name of the
 * session token.
 */
export function credentialsInJson(
  fields: Readonly<Record<string, unknown>>,
  tokenName: 'SessionToken' | 'Token',
): LoadedCredentials | null {
  const { AccessKeyId, SecretAccessKey, Expiration, [tokenName]: token } = fields
  const endMs = Expiration === undefined ? Number.POSITIVE_INFINITY : Date.parse(String(Expiration))
  if (typeof AccessKeyId !== 'string' || typeof SecretAccessKey !== 'string' || Number.isNaN(endMs)) return null
  const sessionToken = typeof token === 'string' && token !== '' ? token : null
  return { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey, sessionToken, endMs }
}

/**
 * Caches expiring credentials and renews them. The errors of `load` must explain the failure and contain no secrets.
 */
export class RefreshingCredentialSource<T extends Expiring = LoadedCredentials> implements CredentialSource<T> {
  readonly #load: () => Promise<T>
  readonly #clock: Clock
  #loaded: T | null = null
  #renewAtMs = Number.NEGATIVE_INFINITY
  #loading: Promise<T> | null = null
  /** The error of the last renewal, if it failed. */
  #failure: TidelogError | null = null
  /** When a refusal last caused a renewal, by the monotonic clock, and for how long further refusals cause none. */
  #refusal = { atMs: Number.NEGATIVE_INFINITY, pauseMs: 0 }

  constructor(load: () => Promise<T>, clock: Clock) {
    this.#load = load
    this.#clock = clock
  }

  current(): T | Promise<T> {
    const now = this.#clock.nowMs()
    if (now >= this.#renewAtMs) this.#renew()
    const loaded = this.#loaded
    if (loaded !== null && now < loaded.endMs) return loaded
    return this.#loading ?? Promise.reject(this.#failure)
  }

  /** Keeps the refused credentials until new ones arrive, because the refusal may have another cause. */
  refused(): void {
    const { atMs, pauseMs } = this.#refusal
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - atMs < pauseMs) return
    const isRepeated = nowMs - atMs < 10 * refusedPauseMsMax
    this.#refusal = { atMs: nowMs, pauseMs: isRepeated ? nextBackoffMs(pauseMs, refusedPauseMsMax) : againMs }
    this.#renew()
  }

  /** Also retries the renewal, so that the warning ends on a node that sends no requests. */
  warning(): string | null {
    if (this.#failure === null || this.#loaded === null) return null
    if (this.#clock.nowMs() >= this.#renewAtMs) this.#renew()
    const why = (this.#failure.cause as Error).message
    return `the store's credentials${expiryText(this.#loaded.endMs, this.#clock)}, and cannot be renewed: ${why}`
  }

  #renew(): void {
    if (this.#loading !== null) return
    const loading = this.#load().then(
      loaded => {
        const now = this.#clock.nowMs()
        this.#loaded = loaded
        this.#failure = null
        const wantedMs = Math.max(loaded.renewAtMs ?? Number.POSITIVE_INFINITY, now + againMsMax)
        this.#renewAtMs = Math.min((now + loaded.endMs) / 2, wantedMs)
        return loaded
      },
      error => {
        const now = this.#clock.nowMs()
        const leftMs = (this.#loaded?.endMs ?? now) - now
        this.#renewAtMs = now + Math.min(Math.max(leftMs / 10, againMs), againMsMax)
        const message = `there are no credentials for the store: ${error.message}`
        this.#failure = new TidelogError(error.code === 'STORE_BUSY' ? 'STORE_BUSY' : 'STORE_DENIED', message, error)
        throw this.#failure
      },
    )
    this.#loading = loading
    const settled = () => {
      this.#loading = null
    }
    // Callers do not wait for the renewal while the old credentials are still valid.
    loading.then(settled, settled)
  }
}
