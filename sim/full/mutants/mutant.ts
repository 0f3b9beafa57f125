/** A bug that is planted to test the simulation of whole nodes. */
import type { Edit } from '../../single/mutant.ts'

export interface NodesMutant {
  readonly name: string
  /** The scenario in which it must be found, and within how many seeds. */
  readonly scenario: string
  readonly seedsMax: number
  /** The first seed to try, by default 1. For a bug that few seeds show, it is the seed that last found it. */
  readonly seed?: number
  /** The kinds of anomaly that count as finding the bug. If omitted, any kind counts. */
  readonly kinds?: readonly string[]
  /** What the anomaly's text must contain. */
  readonly says?: string
  readonly edits: readonly Edit[]
}
