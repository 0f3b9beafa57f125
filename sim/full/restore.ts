/**
 * Backs up every node at a different moment, destroys all disks, and restores each node from its backup (`tidelog
 * restore --all-nodes`). All nodes must run again, with everything that was acknowledged before the first backup. Only
 * the main topic's clients keep running between the backups, because only their oracle can be told what may be lost.
 */

import { leastLeaderEpoch } from '../../src/cluster/generations.ts'
import type { BackupService } from '../../src/restore/backup/backups.ts'
import { padded } from '../single/scenarios/backup.ts'
import { startLimitMs } from './cluster.ts'
import { type NodesRun, topicName } from './run.ts'

export type Backup = ReadonlyMap<string, Buffer>

/** Time for the markers of the last transactions to be written. */
const settleMs = 500

/** With `between`, the same backups are restored a second time after it. */
export async function restoreFromBackups(run: NodesRun, between?: () => Promise<void>): Promise<void> {
  const { prng, scheduler } = run
  await run.pauseClients()
  await run.mustBeHealthy(prng.pick(run.nodeIds))
  await run.pass(settleMs)
  const safe = [...Array(run.partitions).keys()].map(index =>
    Math.max(...run.engines.map(engine => engine.topicByName(topicName)?.partitions[index]?.highWatermark ?? 0)),
  )
  const backups = new Map<number, Backup>()
  for (const nodeId of run.shuffledNodeIds()) {
    const engine = run.machine(nodeId).incarnation?.engine
    const taken = engine == null ? null : await run.complete(takeBackup(engine.backups), startLimitMs)
    if (run.isBroken) return
    const backup = taken?.value ?? 'it does not end'
    if (typeof backup === 'string') return run.broken('refused backup', `node ${nodeId}: ${backup}`)
    scheduler.note('backed up', `node ${nodeId}`, 0, 0)
    run.noteBackup()
    backups.set(nodeId, backup)
    await run.pass(prng.pick([50, 1000, 2500]) * prng.float())
  }
  await restoreAll(run, backups, safe)
  await between?.()
  if (between !== undefined && !run.isBroken) await restoreAll(run, backups, safe)
}

/** `safe` has, for each partition of the main topic, the offset below which every backup has the records. */
export async function restoreAll(
  run: NodesRun,
  backups: ReadonlyMap<number, Backup>,
  safe: readonly number[],
  late?: number,
): Promise<void> {
  const { prng, scheduler } = run
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  // Lets the last responses arrive.
  await run.pass(100)
  const belowLeaderEpoch = leastLeaderEpoch(0, scheduler.wallMs)
  for (const [partition, from] of safe.entries()) {
    const lost = { partition, from, to: Number.POSITIVE_INFINITY, belowLeaderEpoch }
    run.history.note({ type: 'destroyed', atMs: scheduler.nowMs, ...lost, what: 'everything' })
  }
  run.forgetMetadata()
  run.count('clusters restored')
  for (const [nodeId, backup] of backups) await run.machine(nodeId).restore(backup)
  const order = run.shuffledNodeIds().toSorted((a, b) => Number(a === late) - Number(b === late))
  for (const nodeId of order) {
    if (nodeId === late || (nodeId === order.at(-1) && prng.chance(0.4))) await startLate(run)
    run.start(nodeId)
    await run.pass(prng.pick([1, 1500]) * prng.float())
  }
  if (!(await run.until(() => run.engines.length === run.nodeIds.length, startLimitMs)) && !run.isBroken) {
    run.broken('no start', `not all nodes run after the restore: ${run.state}`)
  }
  run.isPaused = false
}

/**
 * Delays the last node until the others have stopped waiting for it and run without it. Its backup may be the newest.
 */
async function startLate(run: NodesRun): Promise<void> {
  run.count('restored nodes that start late')
  await run.until(() => run.engines.length === run.nodeIds.length - 1, startLimitMs)
  await run.pass(1000 * run.prng.float())
}

/** Returns the backup's files, or the reason why the node refused the backup. */
export async function takeBackup(backups: BackupService): Promise<Backup | string> {
  const moment = await backups.begin()
  if ('refusal' in moment) return moment.refusal
  const files = new Map<string, Buffer>()
  for (const [file, known] of moment.files.entries()) {
    for (let content = Buffer.alloc(0); ; ) {
      const pieces = await backups.read(moment.id, [{ file, position: content.length }])
      if ('refusal' in pieces) return pieces.refusal
      const [piece] = pieces
      if (piece === undefined) continue
      content = Buffer.concat([content, piece.bytes])
      if (content.length < piece.end && piece.bytes.length > 0) continue
      if (piece.end >= 0) files.set(known.path, padded(known, content))
      break
    }
  }
  await backups.end(moment.id)
  return files
}
