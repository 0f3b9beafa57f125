/** Planted bugs in joining a cluster and in tracking node addresses. */
import type { NodesMutant } from './mutant.ts'

export const joinMutants: readonly NodesMutant[] = [
  {
    name: 'a node id is given twice',
    scenario: 'nodes-joins',
    seedsMax: 10,
    kinds: ['node id given twice'],
    edits: [
      {
        file: 'src/cluster/peer-records.ts',
        find: '...removedNodes.keys(), ...peers.keys(),',
        replace: '...removedNodes.keys(),',
      },
    ],
  },
  {
    name: 'a joining node forgets its disk id when it is restarted',
    scenario: 'nodes-joins',
    seedsMax: 40,
    kinds: ['two ids for one disk'],
    edits: [{ file: 'src/node/joining/join.ts', find: 'if (saved !== noDisk) return saved', replace: '' }],
  },
  {
    name: 'a node that has moved does not record its new address',
    scenario: 'nodes-new-addresses',
    seedsMax: 3,
    kinds: ['address unknown'],
    edits: [
      {
        file: 'src/node/joining/known-nodes.ts',
        find: '(recorded?.host === host && recorded.port === port)',
        replace: "(recorded?.host ?? '') !== ''",
      },
    ],
  },
]
