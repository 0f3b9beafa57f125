/**
 * Decides when merges may raise the feature level. No operator asks for a merge, and an upgraded cluster may have many
 * that are due at once. So the first one waits, and a downgrade stays possible for the first hours.
 */
import { merges } from '../../base/feature-levels.ts'
import type { Metadata } from '../../cluster/metadata.ts'
import type { Clock } from '../../io/clock.ts'
import { outdatedNodes } from '../api/propose-at-level.ts'

/** With the default of `tidelog.store.roll.ms` this is half a day, which a node that restarts daily still reaches. */
const rollsWaited = 12
const rollMsMax = 3_600_000

/** Returns a function that says whether this node may propose `mergeSealed`. `rollMs` is -1 if nothing sets it. */
export function mergePermission(clock: Clock, metadata: () => Metadata, rollMs: () => number): () => boolean {
  let upgradedMs = clock.monotonicMs()
  return () => {
    if (metadata().featureLevel >= merges) return true
    if (outdatedNodes(metadata(), merges).length > 0) {
      upgradedMs = clock.monotonicMs()
      return false
    }
    return clock.monotonicMs() - upgradedMs >= rollsWaited * (rollMs() < 0 ? rollMsMax : Math.min(rollMs(), rollMsMax))
  }
}
