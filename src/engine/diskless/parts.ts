/** What the pieces of diskless storage have in common. */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { Volume } from '../../io/volume.ts'
import type { ArchiveParts } from '../tiering/parts.ts'
import type { StoreCheck } from './store-check.ts'

export interface DisklessParts extends ArchiveParts {
  /** Null without `--journal-store`. */
  readonly volume: Volume | null
  /** Those of which this node has a corrupt copy. */
  readonly corruptSegments: () => readonly SegmentId[]
  readonly storeCheck: StoreCheck
  /** Whether that node has just put an object, and sees this volume unless that is empty. */
  readonly probeAt: (nodeId: NodeId, volume: string, timeoutMs: number) => Promise<boolean>
  /** An invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

/** Resolves when every restore will include the metadata as this node has it now. It waits for as long as that takes. */
export function whenStored({ node, life }: Pick<ArchiveParts, 'node' | 'life'>): Promise<void> {
  const { stored, metadata } = node()
  return life.within(() => new Promise(resolve => stored.when(metadata.applied, resolve)))
}
