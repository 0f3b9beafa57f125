/**
 * Which backups `--keep` deletes. It counts sound and damaged backups apart, so damaged ones neither fill the volume nor
 * push out sound ones. It then spares those that have the last good copy of something.
 */
import { hasBegunSince } from '../../cluster/generations.ts'
import { type BackupChecks, damagedIn } from './checks.ts'
import type { History } from './coverage.ts'
import { type Backup, nodesOf, partsOf, type Summary } from './folder.ts'

export interface Pruning {
  /** Oldest first. */
  readonly doomed: readonly Backup[]
  /** The backups that stay although they are beyond the count, each with the reason. */
  readonly spared: ReadonlyMap<Backup, string>
}

/** Whether a run that makes `made` counts `other`. A set also replaces the one-node backups of the job that takes it. */
export function isSameSeries(made: Summary, other: Backup): boolean {
  if (other.clusterId === '' || other.clusterId !== made.clusterId) return false
  if (other.scope !== 'node') return other.scope === made.scope
  return nodesOf(other)[0] === (made.scope === 'node' ? nodesOf(made)[0] : made.namedNodeId)
}

/** `earlier` is the rest of the series, newest first. */
export async function planPruning(
  made: Backup,
  earlier: readonly Backup[],
  count: number,
  checks: BackupChecks,
): Promise<Pruning> {
  const spared = new Map<Backup, string>()
  const surplus = earlier.length < count ? new Set<Backup>() : await beyondCount(made, earlier, count, checks)
  if (surplus.size === 0) return { doomed: [], spared }
  for (const period of await betweenRestores([made, ...earlier], checks)) {
    if (!period.some(backup => surplus.has(backup))) continue
    const isCurrent = period[0] === made
    const needed = isCurrent && isSound(made) ? newestVerified(period) : await lastGoodCopies(period, made, checks)
    for (const [backup, why] of needed)
      if (surplus.has(backup)) spared.set(backup, isCurrent ? why : `${why} from before a restore`)
  }
  return { doomed: [...surplus].filter(backup => !spared.has(backup)).reverse(), spared }
}

/** By the stored verdict. */
const isSound = ({ problems }: Backup) => problems?.length === 0

export const isVerifiedSound = (backup: Backup): boolean => isSound(backup) && backup.isVerified === true

async function beyondCount(made: Backup, earlier: readonly Backup[], count: number, checks: BackupChecks) {
  const surplus = new Set<Backup>()
  let sound = isSound(made) ? 1 : 0
  let damaged = 1 - sound
  for (const backup of earlier) {
    if (isSound(made) && sound === count) surplus.add(backup)
    else if ((await checks.wasSound(backup)) ?? (!made.isVerified || (await checks.isSound(backup)))) sound++
    else if (++damaged > count) surplus.add(backup)
  }
  return surplus
}

function newestVerified(period: readonly Backup[]): Map<Backup, string> {
  const newest = period.find(isVerifiedSound)
  return new Map(newest && [[newest, 'the newest verified backup']])
}

/**
 * Walks back to the newest backup that is sound today, since a stored verdict does not show later corruption. On the
 * way it collects each node's newest part, its newest sound part, and good copies of the files that the newest lack.
 */
async function lastGoodCopies(period: readonly Backup[], made: Backup, checks: BackupChecks) {
  const needed = new Map<Backup, string>()
  const lost = new Set(period[0]?.lost)
  /** For each node, the bad files of its newest part that have no good copy yet. */
  const wanted = new Map<number, Set<string>>()
  const haveSoundPart = new Set<number>()
  for (const backup of period) {
    if (backup.scope === made.scope && (await checks.isSound(backup)))
      return needed.set(backup, 'the newest sound backup')
    for (const part of await partsOf(backup)) {
      const { nodeId, files } = part.manifest
      const bad = backup === made ? damagedIn(made, part) : await checks.badFiles(backup, part)
      const ofNode = wanted.get(nodeId)
      if (ofNode === undefined) {
        wanted.set(nodeId, new Set(bad))
        needed.set(backup, `the newest part of node ${nodeId}`)
      }
      for (const { path } of files) {
        if (bad.has(path) || !(lost.has(path) || ofNode?.has(path))) continue
        lost.delete(path)
        ofNode?.delete(path)
        needed.set(backup, `the last good copy of ${path}`)
      }
      if (bad.size > 0 || haveSoundPart.has(nodeId)) continue
      haveSoundPart.add(nodeId)
      needed.set(backup, `the newest sound part of node ${nodeId}`)
    }
  }
  return needed
}

/** Splits a series, newest first, wherever the cluster went back to an earlier state. */
async function betweenRestores(series: readonly Backup[], checks: BackupChecks): Promise<Backup[][]> {
  const periods: Backup[][] = [[]]
  let newer: { readonly restores: number | undefined; readonly history: History } | null = null
  for (const backup of series) {
    const { restores } = backup
    const history = await checks.historyOf(backup)
    if (newer !== null && history !== null) {
      const areCounted = restores !== undefined && newer.restores !== undefined
      if (areCounted ? restores !== newer.restores : wasRestored(history, newer.history)) periods.push([])
    }
    periods.at(-1)?.push(backup)
    if (history !== null) newer = { restores, history }
  }
  return periods
}

/**
 * The value of `restores` for a new backup. It is stored, because a cluster's ids soon pass those that it abandoned.
 * Backups of earlier releases lack it, so a restore may lie anywhere between now and the newest backup that has it.
 */
export async function restoresAfter(
  earlier: readonly Backup[],
  now: History | null,
  checks: Pick<BackupChecks, 'historyOf'>,
) {
  const restores = earlier.find(backup => backup.restores !== undefined)?.restores ?? 0
  let after = now
  for (const backup of earlier) {
    const before = await checks.historyOf(backup)
    if (before === null) continue
    if (after !== null && wasRestored(before, after)) return restores + 1
    if (backup.restores !== undefined) break
    after = before
  }
  return restores
}

/**
 * Not every way back is recorded as a restore. The others show in the segment ids, which go back, or skip far more than
 * the new Raft entries can have issued.
 */
function wasRestored(before: History, after: History): boolean {
  if (after.restoredAtMs !== before.restoredAtMs || after.nextSegmentId < before.nextSegmentId) return true
  return hasBegunSince(before.nextSegmentId + Math.max(after.index - before.index, 0), after)
}
