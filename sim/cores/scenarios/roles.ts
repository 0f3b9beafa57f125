/**
 * A scenario with separate roles: brokers keep cache copies of the segments they write, and storage nodes hold the
 * replicas.
 */
import type { NodeRole } from '../../../src/cluster/state/record-schemas.ts'
import type { ClusterRun, ClusterScenario } from '../run.ts'
import { close } from './close.ts'

const layouts: readonly (readonly NodeRole[])[] = [
  ['broker', 'broker', 'storage', 'storage', 'storage'],
  ['storage', 'storage', 'storage', 'broker', 'broker'],
  ['storage', 'both', 'broker', 'storage', 'broker'],
]

/**
 * Wipes one or all brokers, even in the middle of writing. Only their Raft votes matter, so the one precondition is
 * that every node is a voter with its current disk.
 */
function wipeBrokers(run: ClusterRun): void {
  const { cluster, prng } = run
  const { leader, hosts, tuning } = cluster
  const isSeated = hosts.every(({ nodeId, disk }) =>
    leader?.membership.some(
      seat => seat.nodeId === nodeId && seat.role === 'voter' && seat.diskId === disk.durable.identity?.diskId,
    ),
  )
  if (!isSeated || leader?.isMembershipCommitted !== true) return
  const brokers = hosts.filter(({ nodeId, node }) => node?.chain != null && tuning.roles?.[nodeId - 1] === 'broker')
  for (const { nodeId } of prng.chance(0.5) ? brokers : brokers.slice(0, 1)) {
    cluster.crash(nodeId)
    cluster.wipe(nodeId)
    cluster.timeline.after(prng.between(10, 1000), null, () => cluster.startNode(nodeId))
    run.reach('a broker is wiped')
  }
}

export const roles: ClusterScenario = {
  name: 'roles',
  title:
    'frequent random faults with separate brokers and storage nodes; the disks of brokers are wiped, also all at once',
  conditions: (drawn, prng) => {
    const conditions = close.conditions?.(drawn, prng) ?? drawn
    return { ...conditions, tuning: { ...conditions.tuning, nodes: 5, roles: prng.pick(layouts) } }
  },
  run: run => {
    run.nemesis.start()
    for (let i = 0; i < 4; i++) {
      run.cluster.run(run.conditions.troubledMs / 4)
      if (!run.cluster.isBroken) wipeBrokers(run)
    }
    run.reach('roles')
  },
}
