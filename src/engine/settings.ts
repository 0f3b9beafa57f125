/** What a storage engine is opened with, and the sizes of its log. */

import type { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { InvariantViolation } from '../base/invariant.ts'
import type { NodeIdentity } from '../cluster/identity.ts'
import type { NodeRole } from '../cluster/record-tables.ts'
import type { CompactionSettings, ScrubSettings } from '../config/compaction-settings.ts'
import type { ArchiveSettings } from '../config/tiering-settings.ts'
import type { TopicSettings } from '../config/topic-settings.ts'
import type { Clock } from '../io/clock.ts'
import type { Compute } from '../io/compute.ts'
import type { Disk } from '../io/disk.ts'
import type { Network } from '../io/network.ts'
import type { ObjectStore } from '../io/object-store.ts'
import type { Random } from '../io/random.ts'
import type { Volume } from '../io/volume.ts'
import { commitPaceSettings } from '../log/commit-pace.ts'
import type { LogEvent, LogStoreSettings } from '../log/log-store.ts'
import type { PeerMessage } from '../node/peer-messages.ts'
import type { NodeSettings } from '../node/ports.ts'
import type { BrokerEvent } from './api/events.ts'
import type { ArchiveEvent } from './tiering/parts.ts'

export interface EngineIo {
  readonly disk: Disk
  readonly clock: Clock
  readonly random: Random
  readonly compute: Compute
  /** Where old records go; left out, or null, for nowhere. Whoever made it closes it. */
  readonly store?: ObjectStore | null
  /** As people write it, without secrets: the metadata keeps it. */
  readonly storeUrl?: string
  /** Nothing is done in the store before this, and the metadata do not hear of it: a start may yet refuse it. */
  readonly storeTried?: Promise<void>
  /** Of `--journal-store`. */
  readonly volume?: Volume | null
}

export interface EngineSettings {
  readonly log: LogStoreSettings
  /** How often retention and rolls by time are looked at. */
  readonly retentionCheckMs: number
  readonly producerIdExpirationMs: number
  /** What requests may hold in memory until they are answered; producers that wait for other nodes leave part of it. Left out for no bound. */
  readonly requestBytesMax?: number
  /** Partitions go back to their preferred leaders by themselves. Left out for yes. */
  readonly leadersGoBack?: boolean
  /** `tidelog.cluster.absence.ms`. Left out for the controller's own setting. */
  readonly absenceMs?: number
  /** Left out for the defaults. */
  readonly compaction?: CompactionSettings
  /** Left out for no scrubbing. */
  readonly scrub?: ScrubSettings
  /** Left out for the defaults. */
  readonly archive?: ArchiveSettings
  /** A topic's settings out of its overrides. */
  readonly topicSettings: (configs: ReadonlyMap<string, string>) => TopicSettings
}

export interface EngineHooks {
  /** What a person should hear of. */
  readonly report: (event: LogEvent) => void
  /** Told of what time takes from topics. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** Told of what becomes of records in the object store. */
  readonly onArchive?: (event: ArchiveEvent) => void
  /** Told of a missing majority, and of what a recovery or a restore has lost. */
  readonly onRecovery?: (message: string) => void
  /** Users may have been removed. */
  readonly onUsersGone?: () => void
  /** The node must stop: the disk failed, or an invariant is broken. Nothing is acknowledged after this. */
  readonly fail: (error: TidelogError | InvariantViolation) => void
}

const mib = 1 << 20

/** Sizes for a broker process of its own. */
export function nodeLogSettings(options: {
  readonly journalBytes: number
  readonly cacheBytes: number
  readonly openFilesMax: number
  readonly acceptDataLoss: boolean
  /** Members of a cluster write large runs once, too. Left out for no. */
  readonly clusterWritesOnce?: boolean
  /** Only where something else keeps the process alive, as the timer of a wait does not. Left out for no waits. */
  readonly commitIntervalMs?: number
}): LogStoreSettings {
  const fileBytes = Math.min(32 * mib, Math.max(4 * mib, Math.floor(options.journalBytes / 8 / 4096) * 4096))
  return {
    journal: {
      fileBytes,
      firstFileBytes: Math.min(4 * mib, fileBytes),
      bytesMax: options.journalBytes,
      // Many are freed at once when a quiet partition has held them, and under load the journal soon is as long again.
      sparesMax: 8,
      // Larger ones have left the processor's caches when they are written: a fifth more CPU, and more memory in flight.
      groupBytesMax: 2 * mib,
      markDelayMs: 25,
      pace: commitPaceSettings(options.commitIntervalMs ?? 0),
    },
    cacheBytes: options.cacheBytes,
    readAhead: { readBytesMin: 256 * 1024, bytesMax: Math.min(32 * mib, Math.floor(options.cacheBytes / 8)) },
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

/** What makes a node one of several. */
export interface ClusterPart {
  readonly identity: NodeIdentity
  readonly network: Network<PeerMessage>
  /** Every node that there may be. */
  readonly nodeIds: () => readonly NodeId[]
  readonly rack: string
  /** Left out for both. */
  readonly role?: NodeRole | undefined
  readonly settings: NodeSettings
}
