/** Planted bugs in the handling of disks that have lost state, that rejoin, or that hang. */
import type { NodesMutant } from './mutant.ts'

const takeBack = 'src/restore/rejoin/take-back.ts'

export const refusedDiskMutants: readonly NodesMutant[] = [
  {
    name: 'no node reports how far another node’s journal was durable',
    scenario: 'nodes-rolled-back',
    seedsMax: 10,
    edits: [{ file: 'src/node/witnesses.ts', find: 'if (heard?.diskId === diskId)', replace: 'if (false)' }],
  },
  {
    name: 'a directory that has lost its journal keeps its disk id',
    scenario: 'nodes-lost-journal',
    seedsMax: 20,
    edits: [
      {
        file: 'src/restore/rejoin/rejoin.ts',
        find: 'randomId(random) as string as DiskId',
        replace: 'identity.diskId',
      },
    ],
  },
  {
    name: 'a segment that was declared lost is not recovered from a disk that returns',
    scenario: 'nodes-empty-mount',
    seedsMax: 30,
    kinds: ['lost'],
    edits: [{ file: takeBack, find: 'if (isGivenUp(segment) || (', replace: 'if (false || (' }],
  },
  {
    name: 'records whose offsets were reused are dropped without being saved',
    scenario: 'nodes-empty-mount',
    seedsMax: 30,
    kinds: ['lost'],
    edits: [{ file: takeBack, find: 'if (from >= restored.end) continue', replace: 'continue' }],
  },
  {
    name: 'a recovery does not count the replica on a disk that has rejoined',
    scenario: 'nodes-rolled-back',
    seedsMax: 30,
    kinds: ['lost'],
    edits: [{ file: 'src/restore/recover/plan.ts', find: '(mayHaveRejoined && !isCache(one))', replace: 'false' }],
  },
  {
    name: 'a node that cannot apply the metadata keeps renewing its lease',
    scenario: 'nodes-hung-disk',
    seedsMax: 5,
    kinds: ['stuck node is up'],
    edits: [{ file: 'src/cluster/control/liveness.ts', find: 'holder.behindSinceMs ??= sentAtMs', replace: '' }],
  },
  {
    name: 'a controller whose disk hangs stays the controller',
    scenario: 'nodes-hung-disk',
    seedsMax: 10,
    kinds: ['stuck node is up'],
    edits: [{ file: 'src/node/controller-loop.ts', find: '    this.#leaveIfStuck(nowMs)\n', replace: '' }],
  },
]
