/** The folder of `--journal-store`: a mount point at which any volume may be, or none. */
import type { ObjectStore } from './object-store.ts'

export interface MountedVolume {
  /** 32 hexadecimal digits. */
  readonly id: string
  /** A put resolves when the object is synced. Every request fails while this very volume is not there. */
  readonly store: ObjectStore
}

export interface Volume {
  /** For messages. */
  readonly path: string
  /** What is there now. A folder without an id gets `newId`, or else yields null. Rejects as a store does. */
  open(newId: string | null): Promise<MountedVolume | null>
}
