/** The directory of `--journal-store`: a mount point at which any volume, or none, may be mounted. */
import type { ObjectStore } from './object-store.ts'

export interface MountedVolume {
  /** 32 hexadecimal digits. */
  readonly id: string
  /** A put resolves when the object is synced. Every request fails while this particular volume is not mounted. */
  readonly store: ObjectStore
}

export interface Volume {
  /** For log and error messages. */
  readonly path: string
  /**
   * Opens the volume that is mounted now. A directory without an id gets `newId`; if `newId` is null, the result is
   * null. Rejects with the errors of an object store.
   */
  open(newId: string | null): Promise<MountedVolume | null>
}
