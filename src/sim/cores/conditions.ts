/** The conditions under which a cluster of cores is simulated. */
import type { ClientOptions } from './clients.ts'
import type { DiskSettings } from './disk.ts'
import type { Troubles } from './nemesis.ts'
import type { NetworkSettings } from './network.ts'
import type { ClusterTuning } from './tuning.ts'

/** What a seed draws, unless a scenario says otherwise. */
export interface Conditions {
  readonly tuning: ClusterTuning
  readonly network: NetworkSettings
  readonly disk: DiskSettings
  readonly troubles: Troubles
  readonly clients: ClientOptions
  /** How long faults last. */
  readonly troubledMs: number
}
