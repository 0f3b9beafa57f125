/** The differences between a broker in its own process and one embedded in a program (`embed/`). */

import type { AssembledBroker } from '../assembly/broker.ts'
import type { InterceptQueueCall } from '../broker/request/intercept.ts'
import { nodeLogSettings } from '../engine/settings.ts'
import type { Clock } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import type { LogManagerSettings } from '../log/log-manager.ts'
import { nodeClock } from '../platform/clock.ts'
import { CpuShortage } from '../platform/cpu-shortage.ts'
import { openFilesLimit } from '../platform/open-files.ts'
import { type EnterCluster, enterCluster } from './cluster.ts'
import { kafkaService } from './kafka/dispatch.ts'
import type { QueueCallGate } from './net/queue-call.ts'
import type { Service } from './net/service.ts'
import type { Settings } from './settings/types.ts'

export interface Host {
  /** A disk to use instead of the configured data directory. Null to use that directory. */
  readonly disk: Disk | null
  /** The clock for the engine and the broker. Listeners always use the machine's clock. */
  readonly clock: Clock
  readonly sizes: LogManagerSettings
  /** Whether the add-ons in C may be compiled and loaded. */
  readonly usesAddOns: boolean
  /** Whether a job can crash this process, and be delivered again after a restart. */
  readonly hostsWorkers?: boolean
  /**
   * Creates the service between Kafka connections and the broker. It takes a getter, because `Server.swap` may replace
   * the broker.
   */
  readonly service: (broker: () => AssembledBroker) => Service
  /**
   * Runs each command of the text protocol and each HTTP write, so that an embedding program can intercept it, as
   * `service` allows for Kafka requests.
   */
  readonly pass: QueueCallGate
  readonly interceptQueueCall?: InterceptQueueCall
  readonly enterCluster: EnterCluster
  /** False if the other nodes are in this process. */
  readonly peersUseSockets: boolean
}

export function processHost(
  { broker, acceptDataLoss }: Settings,
  journalBytes = broker.settings.journalBytesMax,
): Host {
  return {
    disk: null,
    clock: nodeClock,
    sizes: nodeLogSettings({
      journalBytes,
      cacheBytes: broker.settings.logCacheBytesMax,
      // Storage may use half of the file descriptors. The other half is for sockets.
      openFilesMax: Math.floor(openFilesLimit() / 2),
      acceptDataLoss,
      clusterWritesOnce: broker.settings.clusterWritesOnce,
      commitIntervalMs: broker.settings.commitIntervalMs,
      // An interval that the operator has set applies without a shortage too.
      isCpuShort: broker.given.has('tidelog.commit.interval.ms') ? undefined : new CpuShortage().isShort,
    }),
    usesAddOns: true,
    service: kafkaService,
    pass: work => work(),
    enterCluster,
    peersUseSockets: true,
  }
}
