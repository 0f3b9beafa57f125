/** The configs that the topics of a run with all features share. */
import type { NodesCluster } from './cluster.ts'

/** Longer than any run, and shorter than the hour by which a clock may be wrong. */
const halfAnHourMs = 1_800_000

/**
 * Draws configs with short segments, mostly rotating writers, and usually tiered storage if the run has an object
 * store.
 */
export function drawTopicConfigs({ prng, plan }: NodesCluster): Record<string, string> {
  const isTiered = plan.hasStore && prng.chance(0.8)
  return {
    'retention.ms': String(halfAnHourMs),
    'file.delete.delay.ms': String(prng.pick([0, 100])),
    'tidelog.segment.records': String(prng.pick([15, 40])),
    'tidelog.segment.writer': prng.pick(['sticky', 'rotate', 'rotate']),
    ...(isTiered ? { 'remote.storage.enable': 'true', 'local.retention.ms': String(prng.pick([0, 0, 1000])) } : {}),
  }
}
