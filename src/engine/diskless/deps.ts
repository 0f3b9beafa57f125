/** Dependencies and helpers that the parts of diskless storage share. */
import type { NodeId, SegmentId } from '../../base/ids.ts'
import type { Volume } from '../../io/volume.ts'
import type { TieringDeps } from '../tiering/deps.ts'
import type { StoreCheck } from './store-check.ts'

export interface DisklessDeps extends TieringDeps {
  /** Null without `--journal-store`. */
  readonly volume: Volume | null
  /** The segments of which this node has a corrupt replica or cache copy. */
  readonly corruptSegments: () => readonly SegmentId[]
  readonly storeCheck: StoreCheck
  /**
   * Asks another node to put a test object. True if that succeeds and the node also sees `volume`, unless that is
   * empty.
   */
  readonly probeAt: (nodeId: NodeId, volume: string, timeoutMs: number) => Promise<boolean>
  /** An invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

/** Resolves when any future restore will include this node's current metadata. There is no timeout. */
export function whenStored({ node, lifetime }: Pick<TieringDeps, 'node' | 'lifetime'>): Promise<void> {
  const { stored, metadata } = node()
  return lifetime.within(() => new Promise(resolve => stored.when(metadata.applied, resolve)))
}
