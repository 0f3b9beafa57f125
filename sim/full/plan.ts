/** The parameters that a seed draws for a whole-node run: the number of nodes, their size limits and their timeouts. */

import type { NodeId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { defaultControllerSettings } from '../../src/cluster/control/controller.ts'
import { defaultLivenessSettings } from '../../src/cluster/control/liveness.ts'
import type { NodeRole } from '../../src/cluster/state/record-schemas.ts'
import {
  type CompactionSettings,
  compactionSettings,
  type ScrubSettings,
} from '../../src/config/compaction-settings.ts'
import { type TieringSettings, tieringSettings } from '../../src/config/tiering-settings.ts'
import type { NodeSettings } from '../../src/node/ports.ts'
import { nodeSettings } from '../../src/node/settings.ts'
import { commitPaceOf, drawTuning, type NodeTuning } from '../single/tuning.ts'

/** The options that a scenario can set. */
export interface ScenarioOptions {
  /** Adds transactional clients. */
  readonly hasTransactions?: boolean
  /** Spreads the nodes over three racks, and adds consumers of the transactional topic in each rack. */
  readonly hasRacks?: boolean
  /** Adds consumer groups. */
  readonly hasGroups?: boolean
  /** The protocols from which each consumer of `tidelog/kafka` draws. If omitted, all are classic. */
  readonly groupProtocols?: readonly ('classic' | 'consumer')[]
  /** The consumers and the reader of `tidelog/kafka` also get a backlog of hundreds of partitions. */
  readonly hasWideTopic?: boolean
  /** Some handlers of `tidelog/kafka` block their process for up to this share of the session. */
  readonly blockedShareMax?: number
  /** The nodes run with `--stateless`, which implies an object store. */
  readonly isStateless?: boolean
  /** Spreads the nodes over three zones, and configures each node's listener with its zone. */
  readonly hasZones?: boolean
  /** All nodes advertise one address, and each request there may reach any of them. */
  readonly hasOneAddress?: boolean
  /** The scenario has no faults and fast disks, so no transactional producer may get a retriable error. */
  readonly isCalm?: boolean
  /** Avoids slow disks and the smallest files, with which repairs could not keep up with frequent rolls. */
  readonly rollsOften?: boolean
  /** Adds a compacted topic. */
  readonly hasTable?: boolean
  /** Adds a topic that needs all nodes to be in sync, and makes the journals small. */
  readonly hasStrict?: boolean
  /**
   * Combines transactions, compaction, retention, consumer groups and rotating writers, and verifies every "healthy"
   * result of the health check.
   */
  readonly hasEverything?: boolean
  /** Uses long tick intervals, as `hasEverything` does. For runs that wait for many seconds. */
  readonly isUnhurried?: boolean
  /** The fraction of runs with an object store. Defaults to 0. */
  readonly storeShare?: number
  /** The fraction of runs with five nodes instead of three. Defaults to 0. */
  readonly fiveShare?: number
  /** Node 1 begins standalone, with one replica of each topic; the scenario starts the others. */
  readonly beginsAlone?: boolean
  /** Whether a client may delete records of the main topic. Defaults to true. */
  readonly trims?: boolean
  /** The role of each initial node, starting with node 1. If omitted, there are three or five nodes with both roles. */
  readonly roles?: (prng: Prng) => readonly NodeRole[]
  /** Overrides the tuning that the seed draws. */
  readonly tuning?: (prng: Prng) => Partial<NodeTuning>
  /** Broker configs of all nodes. */
  readonly configs?: Readonly<Record<string, string>>
  /** Makes the coordinators rewrite their logs after a few kilobytes, at the thresholds in `tuning`. */
  readonly rewritesSoon?: boolean
  /** If omitted, the seed draws the timeout. */
  readonly transactionTimeoutMs?: number
}

export interface Plan {
  readonly wishes: ScenarioOptions
  readonly nodeIds: readonly NodeId[]
  readonly roles: readonly NodeRole[] | null
  /** The partition count of the main topic. */
  readonly partitions: number
  readonly settings: NodeSettings
  readonly tuning: NodeTuning
  readonly scrub: ScrubSettings | null
  /** The baseline factor on disk latencies. */
  readonly slowness: number
  readonly hasStore: boolean
}

export function drawPlan(prng: Prng, seed: number, wishes: ScenarioOptions): Plan {
  const {
    isCalm = false,
    rollsOften = false,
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
      ...(hasEverything || isCalm || rollsOften ? fewerCalls(prng) : {}),
      ...(hasStore ? { tiering: drawTiering(prng) } : {}),
      ...wishes.tuning?.(prng),
    },
    // Small journals cause data to be written more than once, so the slowest disks could not keep up with the load.
    slowness: prng.pick(hasStrict || hasEverything || isCalm || rollsOften ? [1, 1, 2, 5] : [1, 1, 5, 20]),
    hasStore,
    scrub: hasEverything ? { bytesPerSecond: 1 << 30, intervalMs: 4000 } : null,
  }
}

/** Draws either the production settings, or short timeouts that detect failures quickly. */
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

/**
 * Settings with long tick intervals, because idle ticks dominate the cost of a long run. Writers rotate often, and
 * repairs may be slow.
 */
function drawUnhurriedSettings(prng: Prng): NodeSettings {
  return {
    ...nodeSettings,
    tickMs: 25,
    // A repair reads only when the log cache has capacity for a whole message, and the cache here is far smaller than
    // production allows.
    chain: { ...nodeSettings.chain, appendBytesMax: 1 << 15 },
    liveness: { ...defaultLivenessSettings, sessionMs: prng.pick([600, defaultLivenessSettings.sessionMs]) },
    controller: {
      ...defaultControllerSettings,
      repeatMs: 200,
      recoveryMs: 1000,
      growPauseMs: 300,
      repairMs: 2000,
      rotationPauseMs: 500,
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

function drawTiering(prng: Prng): TieringSettings {
  return {
    ...tieringSettings,
    taskIntervalMs: prng.pick([100, 300]),
    blockCacheBytes: 1 << 20,
    objectBytes: prng.pick([1000, 1 << 20]),
    rollMs: prng.pick([-1, 2000]),
    metadataMs: 300,
    scrubMs: Number.POSITIVE_INFINITY,
  }
}

/** Avoids the smallest files and flush sizes, because a run with all features has enough work already. */
function fewerCalls(prng: Prng): Partial<NodeTuning> {
  return {
    journalFileBytes: 65_536,
    journalFirstFileBytes: 65_536,
    groupBytesMax: 8 << 20,
    markDelayMs: 50,
    flushRunBytes: 4096,
    flushRunBytesMax: 1 << 20,
    openFilesMax: 1000,
    flushIdleMs: prng.pick([300, 2000]),
    retentionCheckMs: prng.pick([200, 500]),
  }
}

/**
 * A journal that would fill up within seconds if no space were released. The flusher keeps up, however slow the disk
 * is.
 */
const shortJournal = {
  journalFileBytes: 16_384,
  journalFirstFileBytes: 16_384,
  journalBytes: 8 * 16_384,
  flushRunBytes: 4096,
  flushRunBytesMax: 1 << 20,
}

/**
 * Makes the journal large enough that a full journal does not become an extra fault. Half of each scenario's runs set
 * `clusterWritesOnce`, so that batches bypass the journal where they can.
 */
function sizesOf(drawn: NodeTuning, seed: number): NodeTuning {
  const clusterWritesOnce = Math.floor(seed / 4) % 2 === 1
  return {
    ...drawn,
    journalBytes: Math.max(drawn.journalBytes, 1 << 20),
    cacheBytes: Math.max(drawn.cacheBytes, 1 << 18),
    clusterWritesOnce,
    commitPace: commitPaceOf(seed),
    // Batches are small here, so the threshold is low: nearly all batches, or the longer ones, go straight to segment
    // files. Some of them should then get truncated.
    straightBytesMin: clusterWritesOnce && drawn.straightBytesMin === 0 ? 400 : Math.min(drawn.straightBytesMin, 128),
  }
}
