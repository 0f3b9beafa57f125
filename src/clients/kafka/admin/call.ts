/** What `ping()` and the calls of the administration share: a deadline, a signal and retries. */
import { TidelogError } from '../../../base/errors.ts'
import { checkOptions, durationMs } from '../../shared/arguments.ts'
import type { CallOptions } from '../api/types.ts'
import { type Cluster, ConnectionPool } from '../connections/cluster.ts'
import { checkSignal } from '../core/arguments.ts'
import { type Reporter, retrying } from '../core/failures.ts'
import { within } from '../core/waits.ts'

export interface AdminDeps {
  readonly cluster: Cluster
  readonly reporter: Reporter
  /** Aborts when the client is closed. */
  readonly closed: AbortSignal
}

export interface AdminCall {
  /** For requests that a broker may hold back, because others must not wait for those. It ends with the call. */
  readonly pool: ConnectionPool
  /** Repeats `attempt` after passing errors, until the call's deadline. */
  retrying<T>(attempt: () => Promise<T>): Promise<T>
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
    return await within(host.clock, timeoutMs, given === undefined ? [closed] : [closed, given], signal =>
      work({ pool, retrying: attempt => retrying(reporter, signal, attempt) }),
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
