/** Planted bugs in how a node treats corruption of its newest Raft entries. */
import type { NodesMutant } from './mutant.ts'

const inScenario = { scenario: 'nodes-damaged-journals', seedsMax: 15 }

export const damageMutants: readonly NodesMutant[] = [
  {
    ...inScenario,
    name: 'a node with a corrupt journal votes like any other',
    kinds: ['damaged majority'],
    edits: [{ file: 'src/engine/engine.ts', find: 'withDamage(restored, identity)', replace: 'restored' }],
  },
  {
    ...inScenario,
    name: 'a node knows of its damage only while the journal shows it',
    kinds: ['damaged majority'],
    edits: [
      {
        file: 'src/restore/damaged-log.ts',
        find: '!raftMayLack.vote) return identity',
        replace: '!raftMayLack.vote) return { ...identity, lostEntriesThrough: -1 }',
      },
    ],
  },
  {
    ...inScenario,
    name: 'a damaged node stays so after it has caught up',
    kinds: ['no start'],
    says: 'still counts as damaged',
    edits: [
      {
        file: 'src/raft/damage.ts',
        find: 'lastTerm(raft.log) <= raft.damagedThrough',
        replace: 'raft.damagedThrough >= 0',
      },
    ],
  },
]
