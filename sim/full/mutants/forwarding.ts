/** Planted bugs in the forwarding of batches to their leader. */
const queue = 'src/broker/relay/append-queue.ts'
const forwarded = 'src/broker/relay/forwarded-appends.ts'
const withFaults = { scenario: 'nodes-forwarding', seedsMax: 20 }
const withMoves = { scenario: 'nodes-planned-moves', seedsMax: 20 }

export const forwardingMutants = [
  {
    ...withFaults,
    name: "a retry is recognized only among its producer's last five batches",
    kinds: ['produce error'],
    edits: [{ file: 'src/log/producers/producers.ts', find: 'if (older !== undefined)', replace: 'if (false)' }],
  },
  {
    ...withFaults,
    name: 'new records with the sequence numbers of an older batch are confirmed',
    kinds: ['lost write'],
    edits: [{ file: 'src/log/producers/producers.ts', find: ' && batch.fingerprint === fingerprint', replace: '' }],
  },
  {
    ...withFaults,
    name: 'a leader keeps only the fingerprints of forwarded batches',
    kinds: ['produce error'],
    edits: [{ file: 'src/engine/partition/appends.ts', find: 'node.isAlone ? undefined', replace: 'true ? undefined' }],
  },
  {
    ...withMoves,
    name: 'a producer is told that the coordinator of its transaction has moved',
    kinds: ['produce error'],
    edits: [
      {
        file: 'src/broker/relay/routes.ts',
        find: 'isMoved(errorOf(response))',
        replace: 'false',
      },
    ],
  },
  {
    ...withFaults,
    name: 'a relay sends a batch again after it got no response',
    kinds: ['sent again by a broker'],
    edits: [{ file: forwarded, find: 'response === null ? noResponse : unreachable', replace: 'unreachable' }],
  },
  {
    ...withFaults,
    name: 'a batch that a former leader had appended is sent again',
    kinds: ['sent again by a broker'],
    edits: [
      {
        file: 'src/engine/partition/appends.ts',
        find: 'result.isDefinite && isRetriable(result.error)',
        replace: 'isRetriable(result.error)',
      },
    ],
  },
  {
    ...withMoves,
    name: 'new batches go to the new leader while earlier ones are at the former',
    kinds: ['out of order', 'produce error'],
    edits: [{ file: queue, find: 'if (round !== null && round.underWay > 0) return null', replace: '' }],
  },
  {
    ...withMoves,
    name: 'a new batch overtakes batches that wait to be forwarded again',
    kinds: ['out of order'],
    edits: [
      { file: queue, find: 'this.#waiting.length === 0 ? this.#openRound() : null', replace: 'this.#openRound()' },
    ],
  },
  {
    ...withMoves,
    name: "a batch is forwarded with the former leader's time stamp",
    kinds: ['produce error'],
    edits: [{ file: queue, find: 'if (entry.refusal !== null) entry.batch.restore()', replace: '' }],
  },
  {
    ...withMoves,
    name: 'a leader drops the batches with acks=0 that it holds during a move',
    kinds: ['out of order', 'stuck client'],
    edits: [{ file: forwarded, find: 'given.acks === 0 ?', replace: 'false ?' }],
  },
  {
    ...withMoves,
    name: "a transactional batch is refused when its leader moves during the coordinator's check",
    kinds: ['produce error'],
    edits: [{ file: 'src/broker/records/transactional-appends.ts', find: 'passing.has(error)', replace: 'false' }],
  },
]
