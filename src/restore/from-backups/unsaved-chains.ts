/**
 * Saves a metadata snapshot soon after a restore has changed a chain. A start begins with the saved metadata. If that
 * lacked the change, replication would drop the replicas of a fallback, or find them sealed at another end.
 */

import { canWait } from '../../base/faults.ts'
import type { PartitionKey } from '../../chain/segment.ts'
import type { ServiceLifetime } from '../../io/lifetime.ts'

/** The changes of this long share a snapshot. */
const delayMs = 20

export class UnsavedChains {
  /** The number of the latest change of each partition. */
  readonly #changes = new Map<PartitionKey, number>()
  readonly #lifetime: ServiceLifetime
  readonly #saveMetadata: () => Promise<void>
  readonly #fail: (error: unknown) => void
  #count = 0

  constructor(lifetime: ServiceLifetime, saveMetadata: () => Promise<void>, fail: (error: unknown) => void) {
    this.#lifetime = lifetime
    this.#saveMetadata = saveMetadata
    this.#fail = fail
  }

  add(key: PartitionKey): void {
    this.#changes.set(key, ++this.#count)
    const isWanted = () => !this.isEmpty
    this.#lifetime.repeatOrFail(delayMs, () => this.#save().catch(unlessTransient), this.#fail, isWanted)
  }

  get isEmpty(): boolean {
    return this.#changes.size === 0
  }

  has(key: PartitionKey): boolean {
    return this.#changes.has(key)
  }

  async #save(): Promise<void> {
    const saved = this.#count
    await this.#saveMetadata()
    for (const [key, change] of this.#changes) if (change <= saved) this.#changes.delete(key)
  }
}

export function unlessTransient(error: unknown): void {
  if (!canWait(error)) throw error
}
