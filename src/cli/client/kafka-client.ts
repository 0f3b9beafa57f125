/** Sets up the Kafka client's connections with the client id, TLS settings and login of a command. */
import type { Host } from '../../clients/kafka/api/host.ts'
import type { ConnectOptions } from '../../clients/kafka/api/types.ts'
import { type Cluster, openCluster } from '../../clients/kafka/inner/connecting.ts'
import { nodeHost } from '../../clients/kafka/node/host.ts'
import type { Clock } from '../../io/clock.ts'
import { chainTimeouts, nodeClock } from '../../platform/clock.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { type ClientSecurity, kafkaSecurity } from './client-config.ts'
import { loginOf } from './login.ts'

/** The machine's clock, with timers that keep the process alive. Each request in flight has one. */
export const clock: Clock = { ...nodeClock, setTimer: (delayMs, task) => chainTimeouts(startTimer, delayMs, task) }

function startTimer(delayMs: number, task: () => void) {
  const timer = setTimeout(task, delayMs)
  return { cancel: () => clearTimeout(timer) }
}

export interface ClusterOptions extends ConnectOptions {
  /** Until the broker's first response. */
  readonly connectTimeoutMs?: number
  /** By default, that of the command. */
  readonly security?: ClientSecurity
}

/** Connects on first use. The caller closes its `pool`. */
export function clusterAt(
  seeds: readonly Address[],
  { connectTimeoutMs = 5_000, security = kafkaSecurity(), ...options }: ClusterOptions = {},
): Cluster {
  const { tls = false, sasl } = security
  const host: Host = { ...nodeHost(tls), clock }
  const login = sasl && loginOf(host, sasl)
  return openCluster(host, seeds, { clientId: 'tidelog-cli', tls, ...options, connectTimeoutMs, login })
}
