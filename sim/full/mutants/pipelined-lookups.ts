/** Planted bugs in the order of a connection's lookups, and in their confirmation by the quorum. */
const order = 'src/broker/request/request-order.ts'
const catchUps = 'src/engine/catch-ups.ts'
const ownAddresses = { scenario: 'nodes-pipelined-lookups', seedsMax: 40 }

export const pipelinedLookupMutants = [
  {
    ...ownAddresses,
    name: "a lookup does not wait for its connection's produces and commits",
    kinds: ['change missed'],
    edits: [{ file: order, find: "reads: ['ordered', 'pipelined'],", replace: "reads: ['ordered']," }],
  },
  {
    scenario: 'nodes-pipelined-one-address',
    seedsMax: 20,
    name: "produces and commits do not wait for their connection's lookups",
    kinds: ['later change seen'],
    edits: [{ file: order, find: "pipelined: ['ordered', 'reads'],", replace: "pipelined: ['ordered']," }],
  },
  {
    ...ownAddresses,
    name: 'a leader serves lookups although the quorum has not confirmed it',
    kinds: ['replaced leader responds', 'change missed'],
    edits: [
      {
        file: 'src/broker/request/find-partition.ts',
        find: 'isConfirmed || partition.isIrreplaceable ?',
        replace: 'true ?',
      },
    ],
  },
  {
    ...ownAddresses,
    name: 'a coordinator returns committed offsets without the quorum and without a lease',
    kinds: ['change missed'],
    edits: [
      { file: 'src/broker/handlers/offset-fetch.ts', find: 'if (!isConfirmed) return', replace: 'if (false) return' },
      {
        file: 'src/coordinator/state/topic-manager.ts',
        find: 'this.#lifetime.isOver || !this.#deps.storage.isLeased) return',
        replace: 'this.#lifetime.isOver) return',
      },
    ],
  },
  {
    ...ownAddresses,
    name: 'lookups share a confirmation that began before they arrived',
    seed: 31,
    seedsMax: 100,
    kinds: ['replaced leader responds', 'change missed'],
    edits: [
      { file: catchUps, find: 'return this.#next.promise', replace: 'return this.ended ?? this.#next.promise' },
      { file: catchUps, find: 'return reading', replace: 'return reading.finally(() => (this.ended = reading))' },
    ],
  },
]
