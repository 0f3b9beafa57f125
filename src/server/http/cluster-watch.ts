/**
 * Supplies the health checks with the cluster's problems from a cached view, so that no check has to scan all
 * partitions.
 */

import type { Engine } from '../../engine/engine.ts'
import { type ClusterView, viewCluster, whyNotCaughtUp } from '../../engine/health/cluster-view.ts'
import { corruptionProblems } from '../../engine/health/corruption-report.ts'
import { doOthersServe, hungText } from '../../engine/health/disk-problems.ts'
import type { Clock } from '../../io/clock.ts'
import { servicesFailing } from '../../wire/internal/cluster-findings.ts'
import type { NodeReadiness } from './health.ts'

/**
 * How long the view of cluster health is cached while the metadata and the controller stay the same. It must still
 * expire, because connections between nodes change independently of both.
 */
const viewMsMax = 1_000

export function watchCluster(health: NodeReadiness, engine: Engine, clock: Clock): void {
  let known: { readonly view: ClusterView; readonly applied: number; readonly untilMs: number } | null = null
  const view = () => {
    const nowMs = clock.monotonicMs()
    const { applied } = engine.node
    const controller = engine.quorum().leaderId
    if (known?.applied !== applied || (known.view.controller ?? -1) !== controller || nowMs >= known.untilMs) {
      known = { view: viewCluster(engine, engine.topics(), 0), applied, untilMs: nowMs + viewMsMax }
    }
    return known.view
  }
  // A standalone broker has no peers, so it has no replication problems to report.
  const isStandalone = () => engine.node.others.length === 0
  health.watchCluster(() =>
    isStandalone()
      ? [
          ...corruptionProblems(engine.health.ownCorruption(), false),
          ...servicesFailing(engine.nodeId, engine.health.serviceFailures),
        ]
      : view().problems,
  )
  health.watchDisks(() => {
    const hung = engine.health.hungDisks.map(
      disk => ({ code: 'DISK_HUNG', message: hungText(disk, engine.nodeId) }) as const,
    )
    return { hung, isReplaced: hung.length > 0 && (!engine.isLeased || doOthersServe(engine.node)) }
  })
  health.watchReplicas(() => (isStandalone() ? [] : whyNotCaughtUp(view(), engine.nodeId)))
}
