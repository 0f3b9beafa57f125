/** A bug that is planted to test the single-node simulator. */
import type { Fault, Operation } from '../../src/io/testing/disk.ts'

export interface Mutant {
  readonly name: string
  /** The scenario in which it must be found, and within how many seeds. */
  readonly scenario: string
  readonly seedsMax: number
  readonly bug: { readonly disk: (operation: Operation) => Fault | null } | { readonly edits: readonly Edit[] }
}

export interface Edit {
  readonly file: string
  readonly find: string
  readonly replace: string
}
