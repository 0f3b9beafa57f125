/** A bug that is planted to test the simulation of whole nodes. */
import type { Edit } from '../../single/mutant.ts'

export interface NodesMutant {
  readonly name: string
  /** The scenario in which it must be found, and within how many seeds. */
  readonly scenario: string
  readonly seedsMax: number
  /** The kinds of anomaly by which it must be found. Left out for any. */
  readonly kinds?: readonly string[]
  readonly edits: readonly Edit[]
}
