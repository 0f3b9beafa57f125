/** Planted bugs in the handling of requests that arrive late or never. */
const relay = 'src/broker/relay/late-requests.ts'
const coordinator = 'src/coordinator/transactions/late-requests.ts'
const ownAddresses = { scenario: 'nodes-late-requests', seedsMax: 30 }
const oneAddress = { scenario: 'nodes-late-one-address', seedsMax: 30 }

export const lateRequestMutants = [
  {
    ...ownAddresses,
    name: 'a late EndTxn follows a planned move into the next transaction',
    kinds: ['ended late'],
    edits: [{ file: relay, find: 'this.isStillNamed(transactionalId, beganMs)', replace: '!tenure.wasReplaced' }],
  },
  {
    ...ownAddresses,
    name: 'a coordinator that has come back trusts the connections of its earlier term',
    kinds: ['ended late'],
    edits: [{ file: relay, find: 'tenure.sinceMs <= last.atMs && ', replace: '' }],
  },
  {
    ...ownAddresses,
    name: 'a connection of kafkajs is trusted after an outage',
    kinds: ['ended late', 'opened late'],
    edits: [{ file: relay, find: ' || this.#outageMs > last.atMs', replace: '' }],
  },
  {
    ...ownAddresses,
    name: 'a late add of a second partition begins a transaction',
    kinds: ['opened late'],
    edits: [{ file: coordinator, find: 'sent?.isInTransaction === true || ', replace: '' }],
  },
  {
    ...oneAddress,
    name: 'a coordinator ignores what an envelope says about the age of its request',
    kinds: ['ended late', 'opened late'],
    edits: [{ file: 'src/broker/broker.ts', find: 'sentAfter: connection.sentAfter,', replace: '' }],
  },
  {
    ...oneAddress,
    name: 'a node forwards the requests of connections that are older than its outage',
    kinds: ['offset went back', 'ended late', 'unjustified refusal'],
    edits: [{ file: relay, find: 'this.#outageMs > this.lastExchangeOf(connection).openedMs', replace: 'false' }],
  },
  {
    name: 'kafkajs is refused in a planned move because its connection is old',
    scenario: 'nodes-planned-moves',
    seed: 12,
    seedsMax: 20,
    kinds: ['produce error'],
    edits: [{ file: relay, find: '(cannotRetry && ', replace: '(false && ' }],
  },
  {
    name: 'a client gets the internal error for a metadata request that is too old',
    scenario: 'nodes-busy-metadata',
    seedsMax: 5,
    kinds: ['stale refusal'],
    edits: [{ file: 'src/node/proposals.ts', find: '|| !isTooOld(result))', replace: '|| result !== null)' }],
  },
  {
    name: 'a request that is too old is repeated although a snapshot may have it',
    scenario: 'nodes-busy-metadata',
    seedsMax: 10,
    kinds: ['stale refusal'],
    edits: [{ file: 'src/node/proposals.ts', find: 'this.#snapshots++', replace: '' }],
  },
  {
    name: 'a producer is refused for a sequence gap until its next batch expires too',
    scenario: 'nodes-long-store-outage',
    seedsMax: 20,
    kinds: ['stuck behind a gap'],
    edits: [{ file: 'src/broker/records/produce-order.ts', find: 'count >= gapRefusalsMax', replace: 'false' }],
  },
]
