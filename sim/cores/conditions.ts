/** The conditions under which a cluster of cores is simulated. */
import type { ClientOptions } from './clients.ts'
import type { DiskSettings } from './disk.ts'
import type { FaultIntervals } from './nemesis.ts'
import type { NetworkSettings } from './network.ts'
import type { ClusterTuning } from './tuning.ts'

/** The parameters of a run. They are drawn from the seed unless a scenario overrides them. */
export interface Conditions {
  readonly tuning: ClusterTuning
  readonly network: NetworkSettings
  readonly disk: DiskSettings
  readonly troubles: FaultIntervals
  readonly clients: ClientOptions
  /** How long faults last. */
  readonly troubledMs: number
}
