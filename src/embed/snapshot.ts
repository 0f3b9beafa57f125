/** The handle that `snapshot()` returns. */
import type { StorageSnapshot } from './storage.ts'

/** A saved broker state. It is valid only for the broker that created it, and is deleted when that broker closes. */
export class Snapshot {
  readonly #kept: StorageSnapshot

  /** Use the broker's `snapshot()` to create one. */
  constructor(kept: StorageSnapshot) {
    this.#kept = kept
  }

  /** @internal */
  get kept(): StorageSnapshot {
    return this.#kept
  }
}
