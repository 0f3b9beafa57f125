/** What the pieces of diskless storage have in common. */
import type { Journal } from '../../cluster/journals.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import type { ArchiveParts } from '../tiering/parts.ts'

export interface DisklessParts extends ArchiveParts {
  /** The store that a journal's record names; null where this node cannot reach it. */
  readonly storeOf: (journal: Pick<Journal, 'store'>) => ObjectStore | null
  /** An invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

/** Resolves when every restore will include the metadata as this node has it now. It waits for as long as that takes. */
export function whenStored({ node, life }: Pick<ArchiveParts, 'node' | 'life'>): Promise<void> {
  const { stored, metadata } = node()
  return life.within(() => new Promise(resolve => stored.when(metadata.applied, resolve)))
}
