/** Derives the options with which the engine starts its `Node`, from the engine's settings and the node's identity. */
import type { NodeId } from '../base/ids.ts'
import { type NodeIdentity, sameEra } from '../cluster/identity.ts'
import { ClusterClock } from '../node/cluster-clock.ts'
import type { NodeSettings } from '../node/ports.ts'
import { nodeSettings } from '../node/settings.ts'
import { skewTexts } from './health/clock-skew.ts'
import type { ClusterConfig, EngineHooks, EngineIo, EngineSettings } from './settings.ts'

/** A standalone broker is a cluster of one node, without a network. */
export function standaloneConfig(identity: NodeIdentity): ClusterConfig {
  return {
    identity,
    network: { send: () => {} },
    nodeIds: () => [],
    rack: '',
    settings: { ...nodeSettings, raft: { ...nodeSettings.raft, trailingEntries: 0 } },
  }
}

/**
 * Creates the cluster clock. `others` returns the other nodes, or undefined until this node's `Node` exists; the
 * configured nodes are used until then.
 */
export function clusterClockOf(
  io: EngineIo,
  hooks: EngineHooks,
  cluster: ClusterConfig,
  others: () => readonly NodeId[] | undefined,
): ClusterClock {
  return new ClusterClock({
    clock: io.clock,
    nodeId: cluster.identity.nodeId as NodeId,
    network: cluster.network,
    others: () => others() ?? cluster.nodeIds().filter(nodeId => nodeId !== cluster.identity.nodeId),
    onSkew: skew => hooks.onEvent?.({ event: 'clocks', problems: skewTexts(skew) }),
  })
}

/** Returns the node's settings, with some overridden by broker configs. */
export function nodeSettingsOf(
  cluster: ClusterConfig,
  engine: EngineSettings,
  segmentWriter: NodeSettings['controller']['segmentWriter'],
): NodeSettings {
  const { absenceMs = cluster.settings.controller.absenceMs } = engine
  const leadsBack = engine.leadersGoBack ?? true
  const { slowdown, liveness } = cluster.settings
  const ms = slowdown && engine.clusterTimeoutMs
  return {
    ...cluster.settings,
    slowdown: ms ? { min: ms.min / liveness.sessionMs, max: Math.max(ms.min, ms.max) / liveness.sessionMs } : slowdown,
    controller: { ...cluster.settings.controller, segmentWriter, leadsBack, absenceMs },
  }
}

/**
 * Reports how the previous process ended: cleanly, or with a restore from a backup. `storedMemberCount` is the size of
 * the stored Raft membership, or 0 for a standalone broker.
 */
export function bootOf(identity: NodeIdentity, { nodeIds }: ClusterConfig, storedMemberCount: number) {
  // Check the stored Raft membership too: a node that began standalone and was then joined by others has no other node
  // in its settings.
  const wasOneOfSeveral = storedMemberCount > 1
  const isRestored = identity.newLife === sameEra && (nodeIds().length > 0 || wasOneOfSeveral)
  // A restored backup counts as a clean stop. Every backup may lack acknowledged records; if that disqualified its
  // replicas, no segment with relaxed flushing could be recovered.
  const wasClean = identity.wasStopped || isRestored
  return { identity, wasClean, isRestored, takesBack: identity.takesBack >= 0 }
}
