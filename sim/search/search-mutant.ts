/** A planted bug of a core: the edits to its source text, and the model that must find it. */
import type { Edit } from '../single/mutant.ts'

export interface SearchMutant {
  readonly name: string
  readonly model: string
  readonly edits: readonly Edit[]
  /**
   * If set, the search must not find the bug, for the reason given: the edited rule serves a purpose other than safety.
   */
  readonly harmless?: string
}
