/**
 * A node writes and takes over journals only after it has found its cluster in its own store. With a wrong URL or an empty mount point, nobody
 * would find the records that it acknowledges, and its takeovers would find empty journals.
 */
import { TidelogError } from '../../base/errors.ts'
import { isStoreError } from '../../io/object-store.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import type { ArchiveParts } from '../tiering/parts.ts'

const firstPauseMs = 50
const pauseMsMax = 1000

export class StoreCheck {
  readonly #parts: ArchiveParts
  readonly #isOpen: () => boolean
  #isPassed = false

  /** `isOpen`: tiered storage has made the same check, which it does in its own time. */
  constructor(parts: ArchiveParts, isOpen: () => boolean) {
    this.#parts = parts
    this.#isOpen = isOpen
  }

  get isPassed(): boolean {
    this.#isPassed ||= this.#isOpen()
    return this.#isPassed
  }

  /** Rejects with `CLOSED` when it is not wanted any more. */
  async whenPassed(isWanted: () => boolean): Promise<void> {
    for (let pauseMs = firstPauseMs; !this.isPassed; pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      if (await this.#findsCluster()) this.#isPassed = true
      else await this.#parts.life.sleep(pauseMs)
      if (!isWanted()) throw new TidelogError('CLOSED', 'the journal has moved on')
    }
  }

  async #findsCluster(): Promise<boolean> {
    const { storeFor, clusterId, node } = this.#parts
    try {
      const found = await listMetadata(storeFor('journal'), clusterId)
      return found.copies.length > 0 && newestEra(found) === node().metadata.era
    } catch (error) {
      if (isStoreError(error)) return false
      throw error
    }
  }
}
