/**
 * Checks at startup that the object store can read back what is written to it. On the first start with a store, a
 * failure aborts the start, which exposes a wrong URL or wrong credentials. Later starts only log a warning and
 * continue with the local data: a tiered storage outage must not keep a broker down.
 */
import { TidelogError } from '../../base/errors.ts'
import { type Clock, sleep } from '../../io/clock.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { checkReadsBack } from './check.ts'

/** How long a first start waits for the store, which may be starting at the same time as the broker. */
const firstWaitMsMax = 15_000
const pauseMs = 500

export interface KnownStore {
  /** The store URL configured for this start. */
  readonly url: string
  /** The store URL in the metadata. Empty if there has been no store so far. */
  readonly knownUrl: string
  /**
   * True on the node's first start in a cluster that other nodes created. Those nodes may still be creating the store.
   */
  readonly isJoining: boolean
}

export class StoreStartCheck {
  readonly #store: ObjectStore
  readonly #clock: Clock
  readonly #beganMs: number
  /** The result of the first check: its error, or null if it passed. */
  #first: Promise<TidelogError | null>

  /** Starts the check immediately. */
  constructor(store: ObjectStore, clock: Clock) {
    this.#store = store
    this.#clock = clock
    this.#beganMs = clock.monotonicMs()
    this.#first = this.#try()
  }

  /** Rejects with `CONFIG` if this is the first start with a store and the store is unusable. */
  async settle(
    { url, knownUrl, isJoining }: KnownStore,
    signal: AbortSignal,
    warn: (what: string) => void,
  ): Promise<void> {
    // Only a new store may need its folder created. For a store that is already in use, a missing folder means an
    // unmounted volume.
    if (knownUrl !== url && !isJoining) await this.#found()
    if (knownUrl === '') await this.#mustPass(signal, isJoining)
    else this.#tell(warn)
  }

  async #found(): Promise<void> {
    const { found } = this.#store
    if (found === undefined || (await this.#first) === null) return
    this.#first = this.#try(() => found.call(this.#store))
  }

  async #try(before = async () => {}): Promise<TidelogError | null> {
    try {
      await before()
      await checkReadsBack(this.#store)
      return null
    } catch (error) {
      if (error instanceof TidelogError) return error
      throw error
    }
  }

  async #mustPass(signal: AbortSignal, isOfOthers: boolean): Promise<void> {
    for (let error = await this.#first; error !== null; error = await this.#try()) {
      signal.throwIfAborted()
      const { code } = error
      const mayPass = code === 'STORE_BUSY' || code === 'STORE_UNKNOWN' || (isOfOthers && code === 'STORE_UNFIT')
      if (!mayPass || this.#clock.monotonicMs() - this.#beganMs > firstWaitMsMax) {
        // A joining node never creates the folder, because a missing folder could be an unmounted volume.
        const hint =
          isOfOthers && code === 'STORE_UNFIT' ? '; if the cluster has no store yet, start a member with it first' : ''
        throw new TidelogError('CONFIG', `the object store cannot be used: ${error.message}${hint}`, error)
      }
      await sleep(this.#clock, pauseMs)
    }
  }

  /** Warns if the check fails, without waiting for it. */
  #tell(warn: (what: string) => void): void {
    this.#first.then(
      error => {
        if (error !== null) warn(`the object store is not working, so nothing is uploaded for now: ${error.message}`)
      },
      error => warn(`the object store could not be tested: ${(error as Error).message}`),
    )
  }
}
