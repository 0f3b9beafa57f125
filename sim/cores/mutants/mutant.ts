/** A bug that is planted to test the simulation of the cores. */
import type { Edit } from '../../single/mutant.ts'

export interface ClusterMutant {
  readonly name: string
  /** The scenario that runs against the bug. */
  readonly scenario: string
  readonly seed: number
  readonly seedsMax: number
  /** If null, the edits are those of the search's planted bug with the same name. */
  readonly edits: readonly Edit[] | null
}
