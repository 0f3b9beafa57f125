/** Planted bugs in relaying between zones. */
const appends = 'src/broker/relay/relayed-appends.ts'
const inScenario = { scenario: 'nodes-zones', seedsMax: 12 }

export const zoneMutants = [
  {
    ...inScenario,
    name: 'a leader hint names the real leader instead of the broker in the client’s zone',
    kinds: ['hint leaves the zone'],
    edits: [
      {
        file: 'src/broker/request/leader-hints.ts',
        find: 'ClientZoneView.shownTo(this.#context)?.relayOf(partition) ?? leader',
        replace: 'leader',
      },
    ],
  },
  {
    ...inScenario,
    name: 'the leader starts forwarded requests as their bytes arrive, out of order',
    kinds: ['out of order'],
    edits: [
      {
        file: 'src/broker/relay/calls.ts',
        find: 'Promise.all([loading, turn])',
        replace: 'Promise.all([loading])',
      },
      { file: appends, find: 'if (request.number <= arrivals.last) return', replace: 'if (false) return' },
      { file: appends, find: 'arrivals.lost > request.settled', replace: 'false' },
    ],
  },
  {
    ...inScenario,
    name: 'a relayed batch overtakes one that was lost on the way',
    kinds: ['out of order'],
    edits: [{ file: appends, find: 'arrivals.lost > request.settled', replace: 'false' }],
  },
]
