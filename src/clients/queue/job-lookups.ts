/**
 * Finds jobs by their ids, and waits for their results. A program may ask for thousands at once, but the broker limits
 * the requests of a client. So only some calls wait at the broker, and the others take turns with brief requests.
 */
import { TidelogError } from '../../base/errors.ts'
import type { FoundJob } from '../../wire/queue-operations.ts'
import { parseJson } from '../shared/json.ts'
import { CallLimiter, type QueueDeps, RetryBackoff, retryCall } from './retries.ts'
import type { UnfinishedState } from './transport.ts'

export interface ResultOptions {
  /** Throws `TIMED_OUT` if the job has not ended after this time. The job goes on. No limit by default. */
  readonly waitMs?: number
  /** Ends the wait, which then throws the signal's reason. */
  readonly signal?: AbortSignal
}

export const unfinishedStates: readonly UnfinishedState[] = ['ready', 'delayed', 'blocked', 'locked']

const longPollsMax = 16
const pollMsMax = 10_000
/** The more calls poll, the less often each does, so that they leave the broker time for the jobs. */
const pauseMsPerWait = 10
const pauseMsMax = 5_000

export class JobLookups {
  readonly #deps: QueueDeps
  readonly #waits = new Set<AbortController>()
  readonly #turns = new CallLimiter()
  #longPolls = 0

  constructor(deps: QueueDeps) {
    this.#deps = deps
  }

  find(id: string, signal?: AbortSignal): Promise<FoundJob | null> {
    return this.#turns.run(() => retryCall(this.#deps, () => this.#request(id, 0, signal)))
  }

  async result(
    id: string,
    waitMs: number,
    given: AbortSignal | undefined,
    earlier: () => Promise<void>,
  ): Promise<unknown> {
    given?.throwIfAborted()
    const wait = new AbortController()
    const signal = given === undefined ? wait.signal : AbortSignal.any([wait.signal, given])
    const { promise, resolve, reject } = Promise.withResolvers<FoundJob | null>()
    const onAbort = () => reject(signal.reason)
    signal.addEventListener('abort', onAbort)
    this.#waits.add(wait)
    earlier()
      .then(() => this.#awaitEnd(id, waitMs, signal))
      .then(resolve, reject)
    try {
      return resultOf(id, await promise)
    } finally {
      signal.removeEventListener('abort', onAbort)
      this.#waits.delete(wait)
    }
  }

  close(reason: TidelogError): void {
    for (const wait of this.#waits) wait.abort(reason)
  }

  async #awaitEnd(id: string, waitMs: number, signal: AbortSignal): Promise<FoundJob | null> {
    const { clock, timeoutMs } = this.#deps
    const untilMs = clock.monotonicMs() + waitMs
    const pauses = new RetryBackoff(this.#deps)
    for (;;) {
      const beganMs = clock.monotonicMs()
      // A request has half of the timeout.
      const pollMs = Math.ceil(Math.max(Math.min(untilMs - beganMs, timeoutMs / 4, pollMsMax), 0))
      const isLong = this.#longPolls < longPollsMax
      const job = await (isLong ? this.#longPoll(id, pollMs, signal) : this.find(id, signal))
      if (job === null || !unfinishedStates.some(state => state === job.state)) return job
      const nowMs = clock.monotonicMs()
      if (nowMs >= untilMs)
        throw new TidelogError('TIMED_OUT', `The job ${id} is still ${job.state} after ${waitMs} ms.`)
      const pauseMs = Math.min(this.#waits.size * pauseMsPerWait, pauseMsMax, untilMs - nowMs)
      if (!isLong) await pauses.pause(pauseMs, signal)
      else if (nowMs - beganMs < pollMs / 2) await pauses.backOff(signal)
    }
  }

  #longPoll(id: string, waitMs: number, signal: AbortSignal): Promise<FoundJob | null> {
    this.#longPolls++
    return retryCall(this.#deps, () => this.#request(id, waitMs, signal)).finally(() => this.#longPolls--)
  }

  async #request(id: string, waitMs: number, signal: AbortSignal | undefined): Promise<FoundJob | null> {
    const { transport, name } = this.#deps
    if (signal?.aborted === true) throw new TidelogError('CLOSED', 'The wait has ended.')
    return (await transport.control(name.group, 'job', { topic: name.topic, id, waitMs }, signal)).job
  }
}

function resultOf(id: string, job: FoundJob | null): unknown {
  if (job === null) {
    throw new TidelogError(
      'NOT_FOUND',
      `No job with the id ${id} is unfinished, and none has a result. Results are kept only if the queue has keepResultsMs, and for that long.`,
    )
  }
  if (job.state === 'dead')
    throw new TidelogError('JOB_FAILED', `The job ${id} is dead: ${job.error ?? 'no error was given'}`)
  if (job.state !== 'completed') {
    const why = 'it was cancelled or has expired, or its end could not be stored'
    throw new TidelogError('NOT_FOUND', `The job ${id} has ended without a result: ${why}.`)
  }
  if (job.error !== null)
    throw new TidelogError('TOO_LARGE', `The job ${id} is completed, without its result: ${job.error}`)
  try {
    return job.result === null ? undefined : parseJson(job.result)
  } catch (error) {
    throw new TidelogError(
      'CORRUPT',
      `The job ${id} is completed, but its result is not JSON: ${job.result?.slice(0, 200)}`,
      error,
    )
  }
}
