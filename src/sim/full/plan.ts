/** What a seed draws for a run of whole nodes: how many nodes there are, their sizes and their timeouts. */

import type { NodeId } from '../../base/ids.ts'
import type { Prng } from '../../base/prng.ts'
import { defaultControllerSettings } from '../../cluster/control/controller.ts'
import { defaultLivenessSettings } from '../../cluster/control/liveness.ts'
import type { NodeRole } from '../../cluster/record-tables.ts'
import { type CompactionSettings, compactionSettings, type ScrubSettings } from '../../config/compaction-settings.ts'
import { type ArchiveSettings, archiveSettings } from '../../config/tiering-settings.ts'
import type { NodeSettings } from '../../node/ports.ts'
import { nodeSettings } from '../../node/settings.ts'
import { commitPaceOf, drawTuning, type NodeTuning } from '../single/tuning.ts'

/** What a scenario asks for. */
export interface Wishes {
  /** There are transactional clients, too. */
  readonly hasTransactions?: boolean
  /** The nodes are in three racks, and so are consumers of the transactional topic. */
  readonly hasRacks?: boolean
  /** There are consumer groups, too. */
  readonly hasGroups?: boolean
  /** The nodes run with `--stateless`, and so have a store. */
  readonly isStateless?: boolean
  /** The nodes are in three zones, and the listener of each has its zone. */
  readonly hasZones?: boolean
  /** All nodes advertise one address, and each request there may reach any of them. */
  readonly hasOneAddress?: boolean
  /** Nothing fails, and the disks keep up: no transactional producer may get a retriable error. */
  readonly isCalm?: boolean
  /** There is a compacted topic, too. */
  readonly hasTable?: boolean
  /** There is a topic that wants all nodes, too, and the journals are short. */
  readonly hasStrict?: boolean
  /** Transactions, compaction, retention, groups and rotating writers together, and every answer of the health check is judged. */
  readonly hasEverything?: boolean
  /** Few ticks, as with all features: for runs that wait for many seconds. */
  readonly isUnhurried?: boolean
  /** The share of runs with an object store. Left out for none. */
  readonly storeShare?: number
  /** The share of runs with five nodes instead of three. Left out for none. */
  readonly fiveShare?: number
  /** Node 1 begins standalone, with one replica of each topic; the scenario starts the others. */
  readonly beginsAlone?: boolean
  /** Whether a client may delete records of the main topic. Left out for yes. */
  readonly trims?: boolean
  /** The role of each node that the cluster begins with, from node 1 on. Left out for three or five with both. */
  readonly roles?: (prng: Prng) => readonly NodeRole[]
  /** In place of what is drawn. */
  readonly tuning?: (prng: Prng) => Partial<NodeTuning>
  /** Broker configs of all nodes. */
  readonly configs?: Readonly<Record<string, string>>
  /** The coordinators rewrite their logs after a few kilobytes, as `tuning` says. */
  readonly rewritesSoon?: boolean
  /** Left out to draw one. */
  readonly transactionTimeoutMs?: number
}

export interface Plan {
  readonly wishes: Wishes
  readonly nodeIds: readonly NodeId[]
  readonly roles: readonly NodeRole[] | null
  /** Of the main topic. */
  readonly partitions: number
  readonly settings: NodeSettings
  readonly tuning: NodeTuning
  readonly scrub: ScrubSettings | null
  /** Of the disks, on a good day. */
  readonly slowness: number
  readonly hasStore: boolean
}

export function drawPlan(prng: Prng, seed: number, wishes: Wishes): Plan {
  const {
    isCalm = false,
    hasTable = false,
    hasStrict = false,
    hasEverything = false,
    storeShare = 0,
    fiveShare = 0,
  } = wishes
  const hasStore = prng.chance(storeShare) || wishes.isStateless === true
  const roles = wishes.roles?.(prng) ?? null
  return {
    wishes,
    roles,
    nodeIds:
      roles?.map((_, i) => (i + 1) as NodeId) ?? ((prng.chance(fiveShare) ? [1, 2, 3, 4, 5] : [1, 2, 3]) as NodeId[]),
    partitions: prng.pick(hasEverything ? [1, 2] : [1, 2, 3]),
    settings: hasEverything || wishes.isUnhurried === true ? drawUnhurriedSettings(prng) : drawSettings(prng),
    tuning: {
      ...sizesOf(drawTuning(prng), seed),
      ...(hasTable || hasEverything ? { compaction: drawCompaction(prng) } : {}),
      ...(hasStrict ? shortJournal : {}),
      ...(hasEverything || isCalm ? fewerCalls(prng) : {}),
      ...(hasStore ? { archive: drawArchive(prng) } : {}),
      ...wishes.tuning?.(prng),
    },
    // Short journals are written more than once: the slowest disks would not get through with what comes.
    slowness: prng.pick(hasStrict || hasEverything || isCalm ? [1, 1, 2, 5] : [1, 1, 5, 20]),
    hasStore,
    scrub: hasEverything ? { bytesPerSecond: 1 << 30, intervalMs: 4000 } : null,
  }
}

/** As in production, or with the waits of a cluster in which failures are noticed soon. */
function drawSettings(prng: Prng): NodeSettings {
  if (prng.chance(0.3)) return nodeSettings
  return {
    ...nodeSettings,
    raftTickMs: 20,
    controlMs: 20,
    liveness: { ...defaultLivenessSettings, renewMs: 50, sessionMs: 400, stallMs: 100 },
    controller: { ...defaultControllerSettings, repeatMs: 200, recoveryMs: 1000, growPauseMs: 300, repairMs: 2000 },
  }
}

/** Idle ticks are most of what a long run costs, so there are few of them. Writers rotate often, and repairs may be slow. */
function drawUnhurriedSettings(prng: Prng): NodeSettings {
  return {
    ...nodeSettings,
    tickMs: 25,
    // A repair reads only when the log cache has room for a whole message, and the cache is far smaller here than it can be set.
    chain: { ...nodeSettings.chain, appendBytesMax: 1 << 15 },
    liveness: { ...defaultLivenessSettings, sessionMs: prng.pick([600, defaultLivenessSettings.sessionMs]) },
    controller: {
      ...defaultControllerSettings,
      ...{ repeatMs: 200, recoveryMs: 1000, growPauseMs: 300, repairMs: 2000, rotationPauseMs: 500 },
      absenceMs: prng.pick([2000, defaultControllerSettings.absenceMs]),
      repairsPerNodeMax: prng.pick([2, defaultControllerSettings.repairsPerNodeMax]),
    },
  }
}

function drawCompaction(prng: Prng): CompactionSettings {
  return {
    ...compactionSettings,
    isOn: true,
    silentMsMax: 1_000,
    idleMs: prng.pick([20, 200]),
    mapBytesMax: prng.pick([1000, 1 << 20]),
  }
}

function drawArchive(prng: Prng): ArchiveSettings {
  return {
    ...archiveSettings,
    taskIntervalMs: prng.pick([100, 300]),
    blockCacheBytes: 1 << 20,
    objectBytes: prng.pick([1000, 1 << 20]),
    rollMs: prng.pick([-1, 2000]),
    metadataMs: 300,
    scrubMs: Number.POSITIVE_INFINITY,
  }
}

/** With all features there is enough to do without the smallest files and runs. */
function fewerCalls(prng: Prng): Partial<NodeTuning> {
  return {
    ...{ journalFileBytes: 65_536, journalFirstFileBytes: 65_536, groupBytesMax: 8 << 20, markDelayMs: 50 },
    ...{ flushRunBytes: 4096, flushRunBytesMax: 1 << 20, openFilesMax: 1000 },
    flushIdleMs: prng.pick([300, 2000]),
    retentionCheckMs: prng.pick([200, 500]),
  }
}

/** Full after some seconds, were nothing let go. The flusher keeps up, however slow the disk is. */
const shortJournal = {
  ...{ journalFileBytes: 16_384, journalFirstFileBytes: 16_384, journalBytes: 8 * 16_384 },
  ...{ flushRunBytes: 4096, flushRunBytesMax: 1 << 20 },
}

/** Room enough that a journal that is full is no fault of its own here. Half of the runs of each scenario write what they can once. */
function sizesOf(drawn: NodeTuning, seed: number): NodeTuning {
  const clusterWritesOnce = Math.floor(seed / 4) % 2 === 1
  return {
    ...drawn,
    journalBytes: Math.max(drawn.journalBytes, 1 << 20),
    cacheBytes: Math.max(drawn.cacheBytes, 1 << 18),
    clusterWritesOnce,
    commitPace: commitPaceOf(seed),
    // Batches are short here, and what goes straight to files is to be cut off now and then: nearly all that there is, or the longer ones.
    straightBytesMin: clusterWritesOnce && drawn.straightBytesMin === 0 ? 400 : Math.min(drawn.straightBytesMin, 128),
  }
}
