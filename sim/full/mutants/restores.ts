/** Planted bugs in the restore from backups of different times. */
import type { NodesMutant } from './mutant.ts'

const restoreMutant = (
  name: string,
  seed: number,
  kinds: string[],
  file: string,
  find: string,
  replace: string,
): NodesMutant => ({
  name,
  scenario: 'nodes-staggered-backups',
  seed,
  seedsMax: 150,
  kinds,
  edits: [{ file: `src/${file}`, find, replace }],
})

export const restoreMutants: readonly NodesMutant[] = [
  restoreMutant(
    'a restored node offers only the segments that the newest metadata names',
    1,
    ['lost'],
    'restore/from-backups/inventory.ts',
    'isUnsettled ? then?.chain.map(segment => [segment.id, segment]) : []',
    '[]',
  ),
  restoreMutant(
    'a restored node drops its replicas before the partition is settled',
    1,
    ['lost', 'never healthy'],
    'restore/from-backups/settler-driver.ts',
    'node.partitions.release(all, [])',
    'core.begin([]); for (const id of all) node.partitions.release([id], unusedReplicas(node, id))',
  ),
  restoreMutant(
    'a restore keeps a compacted segment whose replacing values are lost',
    75,
    ['lost'],
    'restore/from-backups/cover.ts',
    'base < promisedEnd ? (compaction?.reach ?? 0) : 0',
    '0',
  ),
  restoreMutant(
    'a restore gives up records from before the earliest backup without a report',
    54,
    ['unreported loss'],
    'restore/from-backups/plan.ts',
    ': !gap.breaksPromise',
    ': true',
  ),
  restoreMutant(
    'a restore keeps the trim of a coordinator’s log without its rewrite',
    124,
    ['lost offset'],
    'restore/from-backups/plan.ts',
    'layouts.find(isWhole) ?? (layouts.at(-1) as Layout)',
    'layouts[0] as Layout',
  ),
  restoreMutant(
    'a restore leaves an open segment that ends below the log start offset',
    105,
    ['never healthy'],
    'restore/from-backups/plan.ts',
    'if (open === null || !this.#mayClose) return false',
    'if (open === null || start >= 0) return false',
  ),
  restoreMutant(
    'a restore starts the log at the beginning of its first segment',
    74,
    ['trimmed record shows'],
    'restore/from-backups/plan.ts',
    ': this.#backups.newestStart',
    ': (this.#partition.chain.find(one => one.state !== "deleting")?.base ?? this.#backups.newestStart)',
  ),
  {
    ...restoreMutant(
      'a transaction whose marker a restore has lost ends with the producer’s next one',
      1,
      ['aborted record shows'],
      'restore/generation-start.ts',
      'return first?.base ?? null',
      'return first && null',
    ),
    scenario: 'nodes-staggered-markers',
  },
  {
    ...restoreMutant(
      'a transactional id keeps its producer id after a restore',
      7,
      ['stuck'],
      'cluster/generations.ts',
      'return metadata.nextProducerId >= producerId + skippedIds / 2',
      'return false',
    ),
    scenario: 'nodes-staggered-transactions',
  },
]
