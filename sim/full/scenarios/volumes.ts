/**
 * Scenarios with journals on volumes: one volume shared by all nodes, or one for each. No record may be lost while its
 * volume exists.
 */

import type { SimulatedBucket } from '../../../src/io/testing/object-store.ts'
import { isSeal } from '../../../src/objects/keys.ts'
import { SimulatedVolume } from '../../testing/volume.ts'
import { startLimitMs } from '../cluster.ts'
import { anyFault } from '../faults.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { storedTuning } from './diskless.ts'

const takeoverLimitMs = 60_000
const never = { until: new Promise<void>(() => {}), isAfter: false }

export const newVolume = (run: NodesRun) =>
  new SimulatedVolume(
    run.scheduler.clock(() => true),
    run.prng.fork(),
  )

export async function restart(run: NodesRun, nodeId: number, volume: SimulatedVolume | null): Promise<void> {
  run.kill(nodeId)
  run.machine(nodeId).volume = volume
  run.start(nodeId)
  await run.until(() => run.machine(nodeId).incarnation?.isServing === true, startLimitMs)
}

/** Adds `--journal-store` to the nodes in a rolling restart, as an operator would. */
export async function giveVolumes(run: NodesRun, isShared: boolean): Promise<void> {
  const shared = newVolume(run)
  for (const nodeId of run.nodeIds) {
    await run.stop(nodeId)
    await restart(run, nodeId, isShared ? shared : newVolume(run))
  }
}

/**
 * Waits for a node whose open journal is on its volume, and lets it write there for a while. Returns null if none
 * appears.
 */
async function writerOnVolume(run: NodesRun) {
  const find = () =>
    [...(run.metadata?.journals.records.values() ?? [])].filter(
      ({ state, store, nodeId }) => state === 'open' && store !== '' && store === run.machine(nodeId).volume?.id,
    )
  await run.poll(() => find().length > 0, 50, 3000)
  await run.pass(700 * run.prng.float())
  if (find().length === 0) return null
  const { nodeId, id } = run.prng.pick(find())
  run.count('faults of writers on volumes')
  return { nodeId, id, volume: run.machine(nodeId).volume as SimulatedVolume }
}

/** Cuts a writer's power. Some of its last puts to the volume were not synced, and are lost. */
async function losePower(run: NodesRun): Promise<void> {
  const writer = await writerOnVolume(run)
  if (writer === null) return
  writer.volume.intercept = ({ key }) => (key.includes(`/j/${writer.id}/`) && run.prng.chance(0.5) ? never : null)
  await run.pass(500 * run.prng.float())
  run.losePower(writer.nodeId)
  writer.volume.intercept = null
  await run.pass(run.prng.pick([0, 3000]))
  await restart(run, writer.nodeId, writer.volume)
}

/**
 * Restarts a writer without `--journal-store`, with an empty mount point, or with another volume. Later it restarts
 * with its own volume.
 */
async function startWithoutVolume(run: NodesRun): Promise<void> {
  const writer = await writerOnVolume(run)
  if (writer === null) return
  const other = run.prng.chance(0.3) ? null : newVolume(run)
  if (other !== null && run.prng.chance(0.4)) other.id = Buffer.from(run.prng.bytes(16)).toString('hex')
  await restart(run, writer.nodeId, other)
  await run.pass(3000 * run.prng.float())
  await run.stop(writer.nodeId)
  await restart(run, writer.nodeId, writer.volume)
}

/** Kills a writer, and swaps its volume with that of another node. */
async function reattach(run: NodesRun): Promise<void> {
  const writer = await writerOnVolume(run)
  if (writer === null) return
  const other = run.prng.pick(run.nodeIds.filter(nodeId => nodeId !== writer.nodeId))
  const { volume } = run.machine(other)
  run.kill(writer.nodeId)
  await restart(run, other, writer.volume)
  await restart(run, writer.nodeId, volume)
}

/**
 * Partitions a writer from the other nodes, while clients can still reach it. Its puts hang, and it resumes during or
 * after the takeover.
 */
async function freeze(run: NodesRun): Promise<void> {
  const { prng } = run
  const writer = await writerOnVolume(run)
  if (writer === null) return
  const woken = Promise.withResolvers<void>()
  const share = prng.pick([0, 0.3, 1])
  writer.volume.intercept = request => {
    const isOfWriter = request.key.includes(`/j/${writer.id}/`) && !isSeal({ ...request, size: request.bytes })
    const isHeld = request.kind === 'put' && isOfWriter && prng.chance(share)
    return isHeld ? { until: woken.promise, isAfter: prng.chance(0.3) } : null
  }
  run.part([writer.nodeId])
  await run.pass(4000 * prng.float())
  writer.volume.intercept = null
  woken.resolve()
  await run.pass(1000 * prng.float())
  run.heal()
}

/**
 * Makes some or all puts to a volume fail. The journal then moves to the object store, and the node may die at any step
 * of the move.
 */
async function failVolume(run: NodesRun): Promise<void> {
  const { prng } = run
  const writer = await writerOnVolume(run)
  if (writer === null) return
  const { volume, nodeId } = writer
  if (prng.chance(0.5)) volume.trouble = prng.pick(['STORE_BUSY', 'STORE_DENIED', 'silent'] as const)
  else volume.intercept = ({ kind }) => (kind === 'put' && prng.chance(0.3) ? never : null)
  await run.pass(prng.pick([300, 5000]) * prng.float())
  if (volume.trouble !== null && prng.chance(0.5)) await run.mustTake(takeoverLimitMs)
  run.kill(nodeId)
  volume.heal()
  volume.intercept = null
  await restart(run, nodeId, volume)
}

/** Stops a writer gracefully and replaces its volume. After a graceful shutdown, the old volume must not be needed. */
async function stopAndReplaceVolume(run: NodesRun): Promise<void> {
  await run.mustTake(takeoverLimitMs)
  const writer = await writerOnVolume(run)
  if (writer === null) return
  const isAwaited = () =>
    [...(run.metadata?.journals.records.values() ?? [])].some(one => one.state === 'closed' && one.store !== '')
  await run.poll(() => !isAwaited(), 100, takeoverLimitMs)
  await run.stop(writer.nodeId)
  await restart(run, writer.nodeId, newVolume(run))
}

/** Wipes all disks. The metadata log in the store may be lagging, and may not even have a journal's latest move. */
async function loseAllDisks(run: NodesRun): Promise<void> {
  const { prng } = run
  const bucket = run.bucket as SimulatedBucket
  const writer = await writerOnVolume(run)
  if (prng.chance(0.7)) {
    bucket.intercept = ({ kind, key }) => (kind === 'put' && /\/[lm]\//.test(key) ? never : null)
    if (writer !== null && prng.chance(0.7)) writer.volume.trouble = 'STORE_BUSY'
    await run.pass(2500 * prng.float())
  }
  for (const nodeId of run.nodeIds) run.wipe(nodeId)
  bucket.intercept = null
  writer?.volume.heal()
  for (const nodeId of run.nodeIds) run.start(nodeId)
  await run.mustTake(takeoverLimitMs)
}

function troubles(faults: readonly ((run: NodesRun) => Promise<void>)[], countMax: number): NodesScenario['run'] {
  return async run => {
    // Lets the creation of the topics be confirmed before the node that handles it stops.
    await run.pass(1000)
    await giveVolumes(run, run.prng.chance(0.5))
    for (let count = run.prng.between(2, countMax); count > 0 && !run.isBroken; count--) {
      await run.prng.pick(faults)(run)
      if (run.prng.chance(0.5)) await run.mustTake(takeoverLimitMs)
    }
  }
}

const stored = { storeShare: 1, isUnhurried: true, transactionTimeoutMs: 4000, tuning: storedTuning }

export const volumeScenarios: readonly NodesScenario[] = [
  {
    ...stored,
    name: 'nodes-volumes',
    title:
      'diskless journals are on volumes that fail, hang, are missing at startup, or move to another node; with transactions',
    hasTransactions: true,
    run: troubles([losePower, startWithoutVolume, reattach, freeze, failVolume, stopAndReplaceVolume, anyFault], 6),
  },
  {
    ...stored,
    name: 'stateless-volumes',
    title: 'all disks of a stateless cluster are lost while its journals are on volumes, or are leaving them',
    isStateless: true,
    hasTransactions: true,
    hasGroups: true,
    run: troubles([loseAllDisks], 3),
  },
]
