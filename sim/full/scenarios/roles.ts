/**
 * Scenarios with brokers separate from storage nodes, and all features enabled. A broker's disk may be wiped at any
 * time.
 */
import type { Prng } from '../../../src/base/prng.ts'
import type { NodeRole } from '../../../src/cluster/state/record-schemas.ts'
import { cacheFolder, topicsFolder } from '../../../src/log/disk/paths.ts'
import { corruptReplica } from '../corruption.ts'
import { anyFault } from '../faults.ts'
import { fillDisk, replaceDisks } from '../operator.ts'
import { restoreFromBackups } from '../restore.ts'
import type { NodesRun, NodesScenario } from '../run.ts'

const writableMsMax = 30_000

/** Draws five voters of which two are brokers, so that the metadata quorum survives the loss of both brokers. */
export function drawRoles(prng: Prng): readonly NodeRole[] {
  return prng.pick<readonly NodeRole[]>([
    ['broker', 'broker', 'storage', 'storage', 'storage'],
    ['storage', 'storage', 'storage', 'broker', 'broker'],
    ['storage', 'broker', 'both', 'storage', 'broker'],
  ])
}

const brokersOf = (run: NodesRun) => run.nodeIds.filter(nodeId => run.machine(nodeId).role === 'broker')

/**
 * Checks periodically that a storage node leads no partition, that a broker has no replica in the metadata or on its
 * disk, and that no cache copy outlives its process.
 */
function watchRoles(run: NodesRun): void {
  for (const { nodeId, role, incarnation, files } of run.machines.values()) {
    const chain = incarnation?.engine?.node.chain
    if (chain == null) continue
    if (role === 'storage' && chain.writers.size > 0) run.broken('roles', `storage node ${nodeId} writes a segment`)
    if (role !== 'broker') continue
    const kept = [...chain.segments.values()].find(({ isCache }) => !isCache)
    if (kept !== undefined) run.broken('roles', `broker ${nodeId} has a replica of segment ${kept.id}`)
    if (files.walk(topicsFolder).length > 0) run.broken('roles', `broker ${nodeId} has segment files`)
    const stale = files.walk(cacheFolder).find(path => isOfEarlierProcess(run, nodeId, path))
    if (stale !== undefined) run.broken('cache outlives a start', `broker ${nodeId} still has ${stale}`)
  }
  run.scheduler.after(200, () => watchRoles(run))
}

function isOfEarlierProcess(run: NodesRun, nodeId: number, path: string): boolean {
  const { metadata, peer } = run.machine(nodeId).incarnation?.engine?.node ?? {}
  const segments = metadata?.allPartitions().flatMap(id => metadata.partition(id)?.chain ?? []) ?? []
  return segments.some(
    ({ id, writerIncarnation }) => path.includes(`.${id}.`) && writerIncarnation !== peer?.incarnation,
  )
}

/** Wipes one broker or all at once, in the middle of their work. */
async function wipeBrokers(run: NodesRun): Promise<void> {
  const brokers = brokersOf(run)
  const chosen = run.prng.chance(0.5) ? brokers : [run.prng.pick(brokers)]
  await run.next(run.prng.pick(['send', 'acknowledged'] as const), 1000)
  for (const nodeId of chosen) run.kill(nodeId)
  for (const nodeId of chosen) await run.format(nodeId, 'joins')
  run.count('brokers wiped', chosen.length)
  await run.pass(run.prng.pick([1, 2000]) * run.prng.float())
  for (const nodeId of chosen) run.start(nodeId)
  await run.mustTake(writableMsMax)
}

/** Corrupts a broker's cache copies. No reader may notice, and the cluster must become healthy again. */
async function corruptCache(run: NodesRun): Promise<void> {
  const machine = run.machine(run.prng.pick(brokersOf(run)))
  const { files } = machine
  for (const path of files.walk(cacheFolder).filter(one => files.file(one).size > 0)) {
    machine.mayReportDamage = true
    machine.corrupted.add(path)
    files.flip(path, run.prng.between(0, files.file(path).size), 1)
    run.count('cache files corrupted')
  }
  await run.pass(5000)
}

const apart: NodesScenario = {
  name: 'nodes-roles',
  title:
    'separate brokers and storage nodes run with all features and faults; the disks of brokers are wiped, also all at once',
  hasEverything: true,
  storeShare: 0.5,
  roles: drawRoles,
  run: async run => {
    watchRoles(run)
    for (let count = run.prng.between(3, 7); count > 0 && !run.isBroken; count--) {
      await run.pass(1500 * run.prng.float())
      await (run.prng.chance(0.4) ? wipeBrokers(run) : anyFault(run))
    }
  },
}

const changes: NodesScenario = {
  name: 'nodes-role-changes',
  title: 'nodes come back with other roles, and a storage node is added; nothing is lost',
  hasEverything: true,
  storeShare: 0.3,
  roles: () => ['both', 'both', 'both', 'broker', 'broker'],
  run: async run => {
    for (const [nodeId, role] of [
      [1, 'storage'],
      [4, 'both'],
      [2, 'storage'],
      [3, 'storage'],
      [4, 'storage'],
    ] as const) {
      await run.pass(1000 * run.prng.float())
      if (run.prng.chance(0.5)) run.kill(nodeId)
      else await run.stop(nodeId)
      run.machine(nodeId).role = role
      run.start(nodeId)
      await run.mustTake(writableMsMax)
    }
    await run.add(machine => {
      machine.role = 'storage'
    })
    watchRoles(run)
    await wipeBrokers(run)
  },
}

const operated: NodesScenario = {
  ...apart,
  name: 'nodes-roles-operator',
  title:
    'separate brokers and storage nodes go through a restore from backups, corrupt replicas and caches, and replaced or full disks',
  trims: false,
  transactionTimeoutMs: 600_000,
  run: async run => {
    await run.pass(2000)
    const replaceOne = () => replaceDisks(run, [run.prng.pick(run.nodeIds)])
    // Restores only without an object store. With a store newer than the backups, the operator would have to accept a
    // loss.
    const restore = run.plan.hasStore ? [] : [restoreFromBackups]
    await run.prng.pick([...restore, corruptReplica, corruptCache, replaceOne, fillDisk])(run)
    await run.pass(1000)
  },
}

export const roleScenarios: readonly NodesScenario[] = [apart, changes, operated]
