/** Planted bugs in the choice of voters and in the balancer. */
import type { Edit } from '../../single/mutant.ts'

function planted(scenario: string, name: string, file: string, find: string, replace: string) {
  const edits: readonly Edit[] = [{ file: `src/${file}`, find, replace }]
  return { name, scenario, seed: 1, seedsMax: 10, edits }
}

export const voterAndBalanceMutants = [
  planted(
    'learners-make-no-majority',
    'counts a learner in a majority',
    'raft/membership.ts',
    "if (seat.role === 'voter') reached.push(reachedBy(seat))",
    'reached.push(reachedBy(seat))',
  ),
  planted(
    'voters-change-one-at-a-time',
    'makes two changes of voters at once',
    'raft/replication.ts',
    "if (raft.memberships.at(-1)!.index > raft.commit) return refuse(context, token, 'changePending')",
    '',
  ),
  planted(
    'removed-node-loses-its-seat',
    'keeps a removed node as a Raft member',
    'cluster/control/voters.ts',
    'node === undefined ? removedNodes.has(nodeId) :',
    'node === undefined ? false :',
  ),
  planted(
    'voter-is-replaced',
    'never replaces a voter that is down',
    'node/controller-loop.ts',
    '>= settings.controller.voterAbsenceMs',
    '< 0',
  ),
  planted(
    'steady-load-moves-nothing',
    'balances without a threshold',
    'cluster/control/balance-plan.ts',
    'Math.max(offShare * mean, offBytesMin)',
    '0',
  ),
]
