/** Which errors the client retries, how long it waits in between, and when it tells the program. */
import { backoffMs } from '../../../base/backoff.ts'
import { BoundedMap } from '../../../base/bounded-map.ts'
import { asError, type ErrorCode, TidelogError } from '../../../base/errors.ts'
import { type ErrorDetails, KafkaError } from '../api/errors.ts'
import type { Host } from '../api/host.ts'
import type { ConsumerStatus, ErrorListener, Logger, RecordPlace } from '../api/types.ts'
import { pause, unlessAborted } from './waits.ts'

const passingCodes: ReadonlySet<ErrorCode> = new Set(['UNREACHABLE', 'NOT_FOUND', 'TIMED_OUT', 'OVERLOADED', 'CORRUPT'])
/** A leader's move or a reconnect that ends sooner than this is not worth a report. */
const quietMs = 1000
const repeatMs = 30_000
/** Many partitions may meet one failure. The logger gets it once in this time. */
const logRepeatMs = 1000

export const isPassing = (error: unknown): error is TidelogError =>
  error instanceof TidelogError && passingCodes.has(error.code)

/** A logger that throws or rejects must not stop the client. */
export function log(host: Host, logger: Logger | undefined, level: keyof Logger, message: string): void {
  if (logger !== undefined) new Promise(resolve => resolve(logger[level](message))).catch(error => host.warn(error))
}

/** Gives errors to an `onError`, or else to the logger or the host. */
export class Reporter {
  readonly host: Host
  readonly listener: ErrorListener | undefined
  last: ConsumerStatus['lastError'] = null
  /** Sees each failure that the client is about to retry, however briefly it has lasted. */
  onRetry: ((error: TidelogError, lastedMs: number) => void) | null = null
  readonly #reportedMs = new BoundedMap<string, number>(100)
  readonly #loggedMs = new BoundedMap<string, number>(100)
  readonly #logger: Logger | undefined

  constructor(host: Host, listener: ErrorListener | undefined, logger?: Logger) {
    this.#logger = logger
    this.host = host
    this.listener = listener
  }

  report(thrown: unknown, record?: RecordPlace): void {
    const { host, listener } = this
    const error = errorOf(thrown)
    this.last = { error, atMs: host.clock.nowMs() }
    if (listener !== undefined) {
      // A listener that throws or rejects must not stop the client.
      new Promise(resolve => resolve(listener(error, record))).catch(failure => host.warn(failure))
    } else if (record === undefined || error instanceof KafkaError) this.#warn(error)
    else {
      const message = `The handler failed for ${placeText(record)}: ${messageOf(error)}`
      this.#warn(new KafkaError('HANDLER_FAILED', message, { ...record, cause: error }))
    }
  }

  /** For an error that many partitions or retries meet. */
  reportSparingly(error: Error): void {
    const nowMs = this.host.clock.monotonicMs()
    this.last = { error, atMs: this.host.clock.nowMs() }
    if (nowMs - (this.#reportedMs.get(error.message) ?? Number.NEGATIVE_INFINITY) < repeatMs) return
    this.#reportedMs.set(error.message, nowMs)
    this.report(error)
  }

  log(level: keyof Logger, message: string): void {
    log(this.host, this.#logger, level, message)
  }

  logRetry({ message }: Error): void {
    const nowMs = this.host.clock.monotonicMs()
    if (nowMs - (this.#loggedMs.get(message) ?? Number.NEGATIVE_INFINITY) < logRepeatMs) return
    this.#loggedMs.set(message, nowMs)
    this.log('debug', `Retrying: ${message}`)
  }

  #warn(error: Error): void {
    if (this.#logger === undefined) this.host.warn(error)
    else this.log('warn', error.message)
  }
}

export const placeText = ({ topic, partition, offset }: RecordPlace): string =>
  `offset ${offset} of ${topic}-${partition}`

/** A handler can throw anything, even what cannot be turned into text. */
function errorOf(thrown: unknown): Error {
  try {
    const error = asError(thrown)
    if (error === thrown) return error
    const { message } = Object(thrown)
    return new Error(typeof message === 'string' ? message : error.message, { cause: thrown })
  } catch {
    return new Error('The error cannot be shown as text.', { cause: thrown })
  }
}

export const messageOf = (thrown: unknown): string => errorOf(thrown).message

/** The failures in a row of one activity. */
export class Failures {
  readonly #reporter: Reporter
  last: TidelogError | null = null
  /** The activity waits until then. */
  retryAtMs = 0
  #count = 0
  #sinceMs = 0

  constructor(reporter: Reporter) {
    this.#reporter = reporter
  }

  get lastedMs(): number {
    return this.#count === 0 ? 0 : this.#reporter.host.clock.monotonicMs() - this.#sinceMs
  }

  /** `beganMs` is when the failed attempt began, so that one long timeout is reported too. */
  note(error: TidelogError, beganMs?: number): void {
    const { clock, random } = this.#reporter.host
    const nowMs = clock.monotonicMs()
    if (this.#count === 0) this.#sinceMs = beganMs ?? nowMs
    const jitter = 0.75 + random.bytes(1).readUInt8() / 512
    this.retryAtMs = nowMs + backoffMs(this.#count++, 20, 1000) * jitter
    this.last = error
    this.#reporter.logRetry(error)
    this.#reporter.onRetry?.(error, this.lastedMs)
    if (this.lastedMs >= quietMs) this.#reporter.reportSparingly(error)
  }

  reset(): void {
    this.#count = 0
    this.last = null
    this.retryAtMs = 0
  }
}

/** Repeats `attempt` after passing errors. When the signal aborts, it rejects with the signal's reason. */
export async function retryPassing<T>(reporter: Reporter, signal: AbortSignal, attempt: () => Promise<T>): Promise<T> {
  const { clock } = reporter.host
  const failures = new Failures(reporter)
  while (!signal.aborted) {
    const beganMs = clock.monotonicMs()
    try {
      return await unlessAborted(attempt(), signal)
    } catch (error) {
      if (signal.aborted) break
      if (!isPassing(error)) throw error
      failures.note(error, beganMs)
    }
    await pause(clock, failures.retryAtMs - clock.monotonicMs(), signal)
  }
  const { reason } = signal
  throw reason?.code === 'TIMED_OUT' && failures.last !== null ? timedOut(reason.message, failures.last) : reason
}

/** The error for a deadline. It quotes the failure that the client was retrying, which names the cause. */
export function timedOut(message: string, last: TidelogError | null, details: ErrorDetails = {}): KafkaError {
  const { brokerError } = (last ?? {}) as ErrorDetails
  const why = last?.message ?? 'The broker has not responded yet.'
  return new KafkaError('TIMED_OUT', `${message} ${why}`, { brokerError, cause: last ?? undefined, ...details })
}

export const closedError = (): TidelogError => new TidelogError('CLOSED', 'The client is closed.')
