/** Planted bugs in draining and removing nodes. */
export const leavingMutants = [
  {
    name: 'a draining node is a target of repair',
    scenario: 'nodes-drain-cost',
    seedsMax: 5,
    kinds: ['replica on a draining node'],
    edits: [
      {
        file: 'src/cluster/control/copy-orders.ts',
        find: 'mayStore(node) && isLive(nodeId) &&',
        replace: 'isLive(nodeId) &&',
      },
    ],
  },
  {
    name: 'a node is removed before the successors of its replicas are complete',
    scenario: 'nodes-drain-paused',
    seed: 2,
    seedsMax: 2,
    kinds: ['a removal took a last replica'],
    edits: [
      {
        file: 'src/cluster/holdings.ts',
        find: 'if (holders.length >= config.replicas) continue',
        replace: 'if (holders.length >= config.replicas - 1) continue',
      },
    ],
  },
  {
    name: 'a node is removed while records are only in its journal',
    scenario: 'nodes-drain-stored',
    seedsMax: 3,
    kinds: ['a removal took a journal'],
    edits: [{ file: 'src/cluster/holdings.ts', find: 'inJournal++', replace: 'inJournal += 0' }],
  },
  {
    name: 'a dead node is removed with a segment’s last replica, without the operator’s consent',
    scenario: 'nodes-remove-dead',
    seedsMax: 10,
    kinds: ['a removal took a last replica'],
    edits: [{ file: 'src/cluster/departures.ts', find: 'acceptsDataLoss === true ? null :', replace: 'true ? null :' }],
  },
]
