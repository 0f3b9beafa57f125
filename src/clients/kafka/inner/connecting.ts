/**
 * This folder is the inner API, for the command line, which needs exact outcomes and errors in its own words. Programs
 * cannot import it. It has a file for each job, so that a command loads only what it uses.
 */
import type { Address, Host } from '../api/host.ts'
import type { ConnectOptions } from '../api/types.ts'
import { Cluster } from '../connections/cluster.ts'
import { Connection } from '../connections/connection.ts'
import type { Login } from '../connections/login.ts'
import { Reporter } from '../core/failures.ts'
import { checkedOptions } from '../core/settings.ts'

export type { Cluster, ConnectionPool, TopicMetadata } from '../connections/cluster.ts'
export type { Connection, RequestBody } from '../connections/connection.ts'
export { type Login, SaslLogin, type Send } from '../connections/login.ts'
export { isPassing } from '../core/failures.ts'

export interface ClusterOptions extends ConnectOptions {
  /** Until the broker's first response. */
  readonly connectTimeoutMs: number
  readonly login: Login | undefined
}

/** Connects on first use. The caller closes its `pool`. */
export function openCluster(
  host: Host,
  seeds: readonly Address[],
  { connectTimeoutMs, login, ...options }: ClusterOptions,
): Cluster {
  return new Cluster(host, { ...checkedOptions(options), seeds, connectTimeoutMs }, login)
}

/** A connection outside the pool. The caller closes it. */
export async function openConnection(cluster: Cluster, address: Address): Promise<Connection> {
  const connection = new Connection(cluster, address, () => {})
  await connection.whenReady()
  return connection
}

/** A command reports only the failure at which it gives up. `onRetry` sees all, and so can decide that. */
export function silentReporter({ host }: Cluster, onRetry: Reporter['onRetry'] = null): Reporter {
  return Object.assign(new Reporter(host, () => {}), { onRetry })
}
