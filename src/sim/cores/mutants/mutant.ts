/** A bug that is planted to test the simulation of the cores. */
import type { Edit } from '../../single/mutant.ts'

export interface ClusterMutant {
  readonly name: string
  /** Where it is looked for. */
  readonly scenario: string
  readonly seed: number
  readonly seedsMax: number
  /** Null: those of the planted bug of the search that has this name. */
  readonly edits: readonly Edit[] | null
}
