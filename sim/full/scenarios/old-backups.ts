/** Restores backups that are older than the object store, and takes the store over as the manual says. */
import { startLimitMs } from '../cluster.ts'
import { takeBackup } from '../restore.ts'
import type { NodesRun } from '../run.ts'
import { allServe } from './losses.ts'

/** The files of each node. */
export type Backups = ReadonlyMap<number, ReadonlyMap<string, Buffer>>

export async function backUpAll(run: NodesRun): Promise<Backups> {
  const all = new Map<number, ReadonlyMap<string, Buffer>>()
  for (const { nodeId, backups } of run.engines) {
    const files = (await run.complete(takeBackup(backups), startLimitMs))?.value ?? 'it does not end'
    if (typeof files === 'string') run.broken('refused backup', `node ${nodeId}: ${files}`)
    else all.set(nodeId, files)
  }
  return all
}

/** Leaves the nodes down. */
export async function restoreDisks(run: NodesRun, backups: Backups): Promise<void> {
  for (const nodeId of run.nodeIds) run.kill(nodeId)
  // Lets the dead nodes' requests to the store end.
  await run.pass(2000)
  run.forgetMetadata()
  for (const [nodeId, files] of backups) await run.machine(nodeId).restore(files)
}

/** Starts all nodes as with `--accept-data-loss --take-over`. */
export async function startTakingOver(run: NodesRun): Promise<void> {
  for (const machine of run.machines.values()) machine.acceptsDataLoss = machine.takesOver = true
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await allServe(run)
  for (const machine of run.machines.values()) machine.acceptsDataLoss = machine.takesOver = false
}
