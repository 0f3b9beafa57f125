/** What `ping()` and the calls of the administration share: a deadline, a signal and retries. */
import { TidelogError } from '../../../base/errors.ts'
import type { Clock } from '../../../io/clock.ts'
import type { Retries } from '../../../io/waits.ts'
import { checkOptions, durationMs } from '../../shared/arguments.ts'
import type { CallOptions } from '../api/admin-types.ts'
import { type Cluster, ConnectionPool } from '../connections/cluster.ts'
import { checkSignal } from '../core/arguments.ts'
import { isPassing, type Reporter, retryPassing } from '../core/failures.ts'
import { pause, withDeadline } from '../core/waits.ts'

export interface AdminDeps {
  readonly cluster: Cluster
  readonly reporter: Reporter
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal
}

export interface AdminCall {
  /** Aborts at the deadline, with the caller's signal, and when the client is closed. */
  readonly signal: AbortSignal
  /** For requests that a broker may hold back, because others must not wait for those. It ends with the call. */
  readonly pool: ConnectionPool
  /** Repeats `attempt` after passing errors, until the call's deadline. */
  retrying<T>(attempt: () => Promise<T>): Promise<T>
  /** Repeats `attempt` until its result `isFinal`. After a few seconds, or at the deadline, the latest result counts. */
  settling<T>(attempt: () => Promise<T>, isFinal: (result: T) => boolean): Promise<T>
}

/** A change of the metadata takes a moment to reach all brokers. */
const settle = { msMax: 3000, gapMs: 100 }

/** Follows a leader that is moving. */
export function whileSettling(clock: Clock): Retries {
  const untilMs = clock.monotonicMs() + settle.msMax
  return { gapMs: settle.gapMs, mayRetry: error => isPassing(error) && clock.monotonicMs() < untilMs }
}

export const callOptionNames = ['timeoutMs', 'signal']

export async function ping(deps: AdminDeps, options: CallOptions): Promise<void> {
  checkOptions(options, callOptionNames, 'ping()')
  await runCall(deps, options, call => call.retrying(() => deps.cluster.describe([])))
}

export async function runCall<T>(
  { cluster, reporter, closed }: AdminDeps,
  options: CallOptions,
  work: (call: AdminCall) => Promise<T>,
): Promise<T> {
  const { host, settings } = cluster
  const timeoutMs = durationMs('timeoutMs', options.timeoutMs ?? settings.timeoutMs)
  const given = checkSignal(options.signal)
  const pool = new ConnectionPool(cluster)
  const release = host.keepAlive()
  try {
    return await withDeadline(host.clock, timeoutMs, given === undefined ? [closed] : [closed, given], signal =>
      work({
        signal,
        pool,
        retrying: attempt => retryPassing(reporter, signal, attempt),
        settling: (attempt, isFinal) => settling(host.clock, signal, attempt, isFinal),
      }),
    )
  } catch (error) {
    throw given?.aborted && error === given.reason
      ? new TidelogError('CANCELLED', 'The signal aborted the call.', error)
      : error
  } finally {
    pool.close()
    release()
  }
}

async function settling<T>(
  clock: Clock,
  signal: AbortSignal,
  attempt: () => Promise<T>,
  isFinal: (result: T) => boolean,
): Promise<T> {
  const untilMs = clock.monotonicMs() + settle.msMax
  let result = await attempt()
  while (!isFinal(result) && clock.monotonicMs() < untilMs) {
    await pause(clock, settle.gapMs, signal)
    try {
      result = await attempt()
    } catch (error) {
      if ((error as TidelogError | undefined)?.code !== 'TIMED_OUT') throw error
      break
    }
  }
  return result
}
