/** Scenarios in which a disk returns with less data than it had confirmed, returns after it was replaced, or hangs. */
import { loadIdentity, type NodeIdentity, saveIdentity } from '../../../src/cluster/identity.ts'
import { MemoryDisk } from '../../../src/io/testing/disk.ts'
import type { FileSystem } from '../../../src/io/testing/file-system.ts'
import { journalFolder } from '../../../src/log/disk/paths.ts'
import { rejoin } from '../../../src/restore/rejoin/rejoin.ts'
import { leftOverFolder } from '../../../src/restore/rejoin/take-back.ts'
import { startLimitMs } from '../cluster.ts'
import { takeDown } from '../operator.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { allServe, beginLedger, giveUpLostSegments, mustHeal, recoverPartitions } from './losses.ts'

const wishes = { fiveShare: 0.3, storeShare: 0.3, isUnhurried: true, hasOwnClients: true }

const rolledBack: NodesScenario = {
  ...wishes,
  name: 'nodes-rolled-back',
  title:
    'a running node is rolled back to a disk snapshot: the cluster refuses it at once, and it rejoins with the data that it has',
  run: async run => {
    const ledger = await beginLedger(run)
    const nodeId = run.prng.pick(run.nodeIds)
    const takenMs = run.scheduler.nowMs
    await rollBack(run, nodeId)
    await acceptLosses(run)
    ledger.stop()
    await ledger.check(({ replicas }, { atMs }) =>
      replicas > 1 ? 'it has other replicas' : atMs < takenMs ? 'the snapshot has it' : null,
    )
    await mustHeal(run)
  },
}

const rolledBackWithFeatures: NodesScenario = {
  hasEverything: true,
  name: 'nodes-rolled-back-features',
  title:
    'a node is rolled back to a disk snapshot under transactions, groups and compaction; then another node loses its journal',
  run: async run => {
    const [first = 1, second = 2] = run.shuffledNodeIds()
    await run.pass(2000 * run.prng.float())
    await run.mustBeHealthy(first)
    await rollBack(run, first)
    await run.mustBeHealthy(first)
    await loseJournal(run, second)
  },
}

const journalLost: NodesScenario = {
  ...wishes,
  name: 'nodes-lost-journal',
  title: 'the power fails everywhere, and one node has lost its journal: no replicated record is lost',
  run: async run => {
    const ledger = await beginLedger(run)
    const [nodeId = 1, ...others] = run.shuffledNodeIds()
    for (const one of [nodeId, ...others]) run.kill(one)
    for (const other of others) run.start(other)
    await loseJournal(run, nodeId)
    await acceptLosses(run)
    ledger.stop()
    await ledger.check(({ replicas, isRelaxed }) => (replicas > 1 && !isRelaxed ? 'it has other replicas' : null))
    await mustHeal(run)
  },
}

const emptyMount: NodesScenario = {
  ...wishes,
  name: 'nodes-empty-mount',
  title:
    'a node runs once without its disk; when the disk is back, the cluster recovers the records that only this disk has',
  run: async run => {
    const { prng } = run
    const ledger = await beginLedger(run)
    const machine = run.machine(prng.pick(run.nodeIds))
    const { nodeId, files } = machine
    await takeDown(run, nodeId)
    ledger.stop()
    await run.format(nodeId, 'joins')
    run.start(nodeId)
    await allServe(run)
    await run.pass(3000 * prng.float())
    const accepted = prng.pick(['nothing', 'nothing', 'sealed segments', 'everything'] as const)
    if (accepted === 'everything') await recoverPartitions(run, run.nodeIds)
    if (accepted !== 'nothing') await giveUpLostSegments(run)
    await takeDown(run, nodeId)
    await rejoinRefused(run, nodeId, files)
    // After a kill, a replica with `tidelog.flush=relaxed` cannot vouch for its data, so its partition needs a
    // recovery.
    await recoverPartitions(run, run.nodeIds)
    const isSaved = (name: string) => files.walk(leftOverFolder).some(path => path.includes(`/${name}.`))
    await ledger.check(({ name }) => (accepted === 'everything' && isSaved(name) ? null : 'the old disk has it'))
    await mustHeal(run)
  },
}

const diskHangs: NodesScenario = {
  name: 'nodes-hung-disk',
  title:
    'the disk of a node, perhaps the controller, stops responding: the node counts as down, and its partitions move',
  run: async run => {
    await run.pass(1000)
    const controller = run.engines.find(({ node }) => node.isLeader)?.nodeId ?? 1
    const machine = run.machine(run.prng.chance(0.5) ? controller : run.prng.pick(run.nodeIds))
    const other = run.engines.find(({ nodeId }) => nodeId !== machine.nodeId)
    machine.slowness = 1e9
    other?.createTopic({ name: 'more', partitions: 1, replicationFactor: 1, configs: new Map() }).catch(() => {})
    const isDown = () => other?.node.metadata.nodes.get(machine.nodeId)?.isUp === false
    if (!(await run.poll(isDown, 100, startLimitMs)) && !run.isBroken)
      return run.broken('stuck node is up', `node ${machine.nodeId}: ${run.state}`)
    await run.mustTake(startLimitMs)
    run.kill(machine.nodeId)
  },
}

export const refusedDiskScenarios = [rolledBack, rolledBackWithFeatures, journalLost, emptyMount, diskHangs]

async function rollBack(run: NodesRun, nodeId: number): Promise<void> {
  const snapshot = run.machine(nodeId).files.copy()
  await run.pass(1000 + 3000 * run.prng.float())
  run.kill(nodeId)
  run.count('disks rolled back')
  await run.pass(run.prng.pick([1, 3000]) * run.prng.float())
  await rejoinRefused(run, nodeId, snapshot)
}

/** Deletes a node's journal. The node then rejoins as `--accept-data-loss` makes it do while another node is intact. */
async function loseJournal(run: NodesRun, nodeId: number): Promise<void> {
  if (run.isBroken) return
  run.kill(nodeId)
  run.count('journals lost')
  const machine = run.machine(nodeId)
  for (const path of machine.files.walk(journalFolder)) machine.files.remove(path)
  machine.acceptsDataLoss = machine.mayReportDamage = true
  const disk = new MemoryDisk({ files: machine.files, prng: run.prng.fork() })
  await saveIdentity(disk, { ...((await loadIdentity(disk)) as NodeIdentity), hasLostState: true })
  await startAsNewDisk(run, nodeId)
}

/**
 * Starts the node on `files`, expects the cluster to refuse it, and runs the `tidelog rejoin` that the refusal
 * recommends.
 */
export async function rejoinRefused(run: NodesRun, nodeId: number, files: FileSystem): Promise<void> {
  if (run.isBroken) return
  const machine = run.machine(nodeId)
  await machine.mount(files)
  machine.mayBeRefused = true
  machine.refusal = null
  run.start(nodeId)
  await run.until(() => machine.refusal !== null || machine.incarnation?.isServing === true, startLimitMs)
  const refusal = machine.refusal as string | null
  if (refusal?.includes('tidelog rejoin') !== true) {
    if (!run.isBroken) run.broken('outdated disk accepted', `node ${nodeId}: ${refusal ?? run.state}`)
    return
  }
  run.kill(nodeId)
  machine.mayBeRefused = false
  await startAsNewDisk(run, nodeId)
}

/** Rejoins the node with a new disk id. Its first start is sometimes killed partway. */
async function startAsNewDisk(run: NodesRun, nodeId: number): Promise<void> {
  const { prng } = run
  const machine = run.machine(nodeId)
  const disk = new MemoryDisk({ files: machine.files, prng: prng.fork() })
  await rejoin(disk, prng, (await loadIdentity(disk)) as NodeIdentity)
  await machine.mount(machine.files)
  run.count('disks rejoined')
  run.start(nodeId)
  if (prng.chance(0.4)) {
    await run.until(() => run.metadata?.nodes.get(machine.nodeId)?.diskId === machine.diskId, startLimitMs)
    await run.pass(prng.pick([5, 100]) * prng.float())
    run.kill(nodeId)
    run.start(nodeId)
  }
  await allServe(run)
}

/** Does what `tidelog cluster health` recommends for records that have no replica left. */
async function acceptLosses(run: NodesRun): Promise<void> {
  await run.pass(2000)
  await recoverPartitions(run, run.nodeIds)
  await giveUpLostSegments(run)
}
