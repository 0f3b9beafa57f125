/** A scenario with all features enabled, in which the balancer moves partitions between whole nodes. */
import type { NodeId } from '../../../src/base/ids.ts'
import { loadOf } from '../../../src/cluster/node-load.ts'
import { anyFault } from '../faults.ts'
import { replaceDisks } from '../operator.ts'
import type { NodesScenario } from '../run.ts'

const balance: NodesScenario = {
  hasEverything: true,
  storeShare: 0.3,
  fiveShare: 0.3,
  name: 'nodes-balance',
  title:
    'a new node takes its share of partitions and coordinators; after a fault, a disk is replaced as soon as the cluster is healthy',
  run: async run => {
    await run.pass(2000 + 1000 * run.prng.float())
    const nodeId = await run.add()
    const writersAt = (id: number) => loadOf(run.metadata?.loads ?? new Map(), id as NodeId).writers
    const isSettled = () => run.machine(nodeId).incarnation?.engine?.node.load.status?.isSettled === true
    // Where writers rotate, a node has none at times.
    const rotates = run.metadata?.topics
      .values()
      .some(({ configs }) => configs.get('tidelog.segment.writer') === 'rotate')
    const writes = () => run.poll(() => writersAt(nodeId) > 0, 100, rotates ? 5000 : 0)
    if (!(await run.poll(isSettled, 100, 10_000)) || !(await writes())) {
      return run.broken('no balance', `the nodes write ${run.nodeIds.map(writersAt)} partitions`)
    }
    const hasLoads = () => run.engines.every(({ node }) => (node.load.status?.loads.length ?? 0) > 0)
    if (!(await run.poll(hasLoads, 100, 5000))) return run.broken('no balance', 'a node knows of no traffic')
    for (const { name, partitions } of run.metadata?.topics.values() ?? []) {
      const moved = partitions.filter(({ chain }) => chain.at(-1)?.writer === nodeId).length
      if (name.startsWith('__') && moved > 0) run.count('coordinators moved', moved)
    }
    await anyFault(run)
    await replaceDisks(run, [run.prng.pick(run.nodeIds)])
  },
}

export const balanceScenarios: readonly NodesScenario[] = [balance]
