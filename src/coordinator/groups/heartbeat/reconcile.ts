/**
 * Computes one member's next step towards its target assignment (KIP-848). First the member revokes, in its old epoch,
 * the partitions that are not in its target. After it confirms that, it gets the target epoch and the new partitions
 * that are free. It gets the others as they become free.
 */
import { type Assignment, eachPartition, has, hold, isSame, nothing } from './assignment.ts'
import type { Progress } from './protocol.ts'

export interface Reconciliation {
  readonly target: Assignment
  readonly targetEpoch: number
  /** The member epoch that the member sent in its heartbeat. */
  readonly knownEpoch: number
  /**
   * The partitions that the member reports as owned. Null if it sent none, in which case it may still own all that it
   * was given.
   */
  readonly owned: Assignment | null
  readonly isFree: (key: string, index: number) => boolean
}

/** Returns `current` itself if the member cannot advance. */
export function reconcile(current: Progress, asked: Reconciliation): Progress {
  const { target, targetEpoch, knownEpoch, owned, isFree } = asked
  const stillOwns = (held: Progress['revoking']) =>
    [...eachPartition(held)].some(([key, index]) => owned === null || has(owned, key, index))
  if (stillOwns(current.revoking)) return current

  const assigned = new Map<string, Map<number, number>>()
  const revoking = new Map<string, Map<number, number>>()
  for (const [key, epochs] of current.assigned)
    for (const [index, epoch] of epochs) hold(has(target, key, index) ? assigned : revoking, key, index, epoch)
  if (stillOwns(revoking)) return { ...current, state: 'unrevoked', assigned, revoking }

  let state: Progress['state'] = 'stable'
  for (const [key, index] of eachPartition(target)) {
    if (has(assigned, key, index)) continue
    if (isFree(key, index)) hold(assigned, key, index, targetEpoch)
    else state = 'unreleased'
  }
  const isNewEpoch = current.epoch !== targetEpoch
  if (!isNewEpoch && state === current.state && isSame(assigned, current.assigned)) return current
  const previousEpoch = isNewEpoch ? knownEpoch : current.previousEpoch
  return { epoch: targetEpoch, previousEpoch, state, assigned, revoking: nothing }
}
