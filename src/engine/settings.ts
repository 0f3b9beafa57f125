/** The dependencies and settings with which a storage engine is opened, and the default sizes of its log. */

import type { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { InvariantViolation } from '../base/invariant.ts'
import { withinBudget } from '../base/memory-budget.ts'
import type { NodeIdentity } from '../cluster/identity.ts'
import type { NodeRole } from '../cluster/state/record-schemas.ts'
import type { CompactionSettings, ScrubSettings } from '../config/compaction-settings.ts'
import type { ErasureSettings } from '../config/erasure-settings.ts'
import type { SharedConfig } from '../config/shared-configs.ts'
import type { TieringSettings } from '../config/tiering-settings.ts'
import type { TopicSettings } from '../config/topic-settings.ts'
import type { Clock } from '../io/clock.ts'
import type { Compute } from '../io/compute.ts'
import type { Disk } from '../io/disk.ts'
import type { Network } from '../io/network.ts'
import type { ObjectStore } from '../io/object-store.ts'
import type { Random } from '../io/random.ts'
import type { Volume } from '../io/volume.ts'
import { commitPaceSettings } from '../log/journal/group-commit-policy.ts'
import type { LogEvent } from '../log/log-hooks.ts'
import type { LogManagerSettings } from '../log/log-manager.ts'
import type { PeerMessage } from '../node/peer-messages.ts'
import type { NodeSettings } from '../node/ports.ts'
import type { BrokerEvent } from './api/events.ts'
import type { TieringEvent } from './tiering/deps.ts'

export interface EngineIo {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly compute: Compute
  /** The object store for tiered storage; omitted or null for none. The caller that created it closes it. */
  readonly store?: ObjectStore | null
  /** The store's URL as the operator wrote it, without secrets, because it is saved in the metadata. */
  readonly storeUrl?: string
  /** The prefix of object keys in the URLs that readers of tables use. */
  readonly readerUrl?: string
  /**
   * Resolves when the object store has passed its startup test. Until then the engine neither uses the store nor
   * records it in the metadata, because the store may still fail that test.
   */
  readonly storeTried?: Promise<void>
  /** The volume given by `--journal-store`. */
  readonly volume?: Volume | null
}

export interface EngineSettings {
  readonly log: LogManagerSettings
  /** Whether a queue's workers may run in this process. The next start must then know if this one has crashed. */
  readonly hostsWorkers?: boolean | undefined
  /** The interval between checks for retention and time-based rolls. */
  readonly retentionCheckMs: number
  /** The capacity of the schema registry, for a note in the cluster's health. */
  readonly schemasBytesMax?: number
  /** Health compares these between the nodes. */
  readonly sharedConfigs?: readonly SharedConfig[]
  /** Whether a listener accepts client certificates, which may give a client any name. */
  readonly takesCertificates?: boolean
  /** `super.users`. Health warns of a deny for one of them. */
  readonly superUsers?: ReadonlySet<string>
  readonly producerIdExpirationMs: number
  /**
   * The memory limit for requests in flight. Producers that wait for other nodes may use only part of it. Unlimited if
   * omitted.
   */
  readonly requestBytesMax?: number
  /** Whether leadership automatically returns to the preferred leaders. Defaults to true. */
  readonly leadersGoBack?: boolean
  /** `tidelog.cluster.absence.ms`. Defaults to the controller's own setting. */
  readonly absenceMs?: number
  /** `tidelog.cluster.timeout.ms` and its bound. Defaults to the node's own setting. */
  readonly clusterTimeoutMs?: { readonly min: number; readonly max: number }
  /** If omitted, the defaults apply. */
  readonly compaction?: CompactionSettings
  /** If omitted, the bytes of deleted records have no deadline. */
  readonly erasure?: ErasureSettings | undefined
  /** If omitted, scrubbing is disabled. */
  readonly scrub?: ScrubSettings
  /** If omitted, the defaults apply. */
  readonly tiering?: TieringSettings
  /** Computes a topic's settings from its config overrides. */
  readonly topicSettings: (configs: ReadonlyMap<string, string>) => TopicSettings
}

export interface EngineHooks {
  /** Receives storage events that the operator should see. */
  readonly report: (event: LogEvent) => void
  /** Receives broker events, such as deletions by retention. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** Receives tiered storage events. */
  readonly onTiering?: (event: TieringEvent) => void
  /** Receives warnings about a missing quorum, and about data that a recovery or a restore has lost. */
  readonly onRecovery?: (message: string) => void
  /** Called when users may have been removed. */
  readonly onUsersGone?: () => void
  /** The node must stop: the disk failed, or an invariant is broken. Nothing is acknowledged after this. */
  readonly fail: (error: TidelogError | InvariantViolation) => void
}

const mib = 1 << 20

/** The log sizes for a broker that has its own process. */
export function nodeLogSettings(options: {
  readonly journalBytes: number
  readonly cacheBytes: number
  readonly openFilesMax: number
  readonly acceptDataLoss: boolean
  /**
   * Whether large batches bypass the journal on cluster nodes too, so that they are written only once. Defaults to
   * false.
   */
  readonly clusterWritesOnce?: boolean
  /**
   * How long a commit may wait for further batches; by default it does not wait. Set it only if something else keeps
   * the process alive, because the wait's timer does not.
   */
  readonly commitIntervalMs?: number
  /** If given, a commit waits only during a shortage of CPU time or of syncs. */
  readonly isCpuShort?: (() => boolean) | undefined
}): LogManagerSettings {
  const aheadBytes = Math.min(32 * mib, Math.floor(options.cacheBytes / 8))
  const fileBytes = Math.min(32 * mib, Math.max(4 * mib, Math.floor(options.journalBytes / 8 / 4096) * 4096))
  return {
    journal: {
      fileBytes,
      firstFileBytes: Math.min(4 * mib, fileBytes),
      bytesMax: options.journalBytes,
      // Spare journal files are kept for reuse. An idle partition can pin many files that are then freed at once, and
      // under load the journal soon needs them again.
      sparesMax: 8,
      // Larger commit groups have left the CPU caches by the time they are written, which costs a fifth more CPU and
      // more memory in flight.
      groupBytesMax: 2 * mib,
      markDelayMs: 25,
      pace: commitPaceSettings(options.commitIntervalMs ?? 0, options.isCpuShort),
    },
    cacheBytes: options.cacheBytes,
    readAhead: {
      readBytesMin: 256 * 1024,
      bytesMax: aheadBytes,
      sharedBytesMax: Math.max(withinBudget('readAhead', 3 * aheadBytes) - aheadBytes, 0),
    },
    flush: {
      runBytes: Math.min(4 * mib, Math.floor(options.cacheBytes / 16)),
      runBytesMax: 8 * mib,
      thinBytes: 64 * 1024,
      idleMs: 2000,
    },
    straight: {
      bytesMin: 64 * 1024,
      runBytesMax: 4 * mib,
      waitingBytesMin: 4 * mib,
      inCluster: options.clusterWritesOnce === true,
    },
    openFilesMax: options.openFilesMax,
    acceptDataLoss: options.acceptDataLoss,
  }
}

/** The configuration that makes a node part of a multi-node cluster. */
export interface ClusterConfig {
  readonly identity: NodeIdentity
  readonly network: Network<PeerMessage>
  /** The ids of all nodes that may be in the cluster. */
  readonly nodeIds: () => readonly NodeId[]
  readonly rack: string
  /** Omitted for a node that is both a broker and a storage node. */
  readonly role?: NodeRole | undefined
  readonly settings: NodeSettings
}
