/**
 * After every start, a node writes and takes over journals only when its own object store has passed two checks:
 *
 * - The store contains this cluster. With a wrong URL or an empty mount point, no other node would find the records
 *   that this node acknowledges, and this node's takeovers would find empty journals.
 * - The store can fence a writer. Since the last start, the bucket may have been copied to another server, or a proxy
 *   put in front of it.
 */
import { nextBackoffMs } from '../../base/backoff.ts'
import { TidelogError } from '../../base/errors.ts'
import { isStoreError } from '../../io/object-store.ts'
import { checkFolder, fencingAdvice, rounds, whyNotAtomic } from '../../objects/diskless/only-new.ts'
import { listMetadata } from '../../objects/metadata-folder.ts'
import { newestEra } from '../../objects/store-ownership.ts'
import type { TieringDeps } from '../tiering/deps.ts'

const firstPauseMs = 50
const pauseMsMax = 1000
const firstSnapshotMsMax = 5000
/**
 * How long a failed fencing test is remembered. The test is then repeated, because an operator may fix a proxy while
 * the node runs.
 */
const unfitForMs = 60_000

export class StoreFencingCheck {
  readonly #deps: TieringDeps
  readonly #isOpen: () => boolean
  #hasCluster = false
  #trial: Promise<string | null> | null = null
  #isFencing = false
  #unfit: { readonly why: string; readonly atMs: number } | null = null

  /** `isOpen` says whether tiered storage has already found the cluster in the store, which it checks independently. */
  constructor(deps: TieringDeps, isOpen: () => boolean) {
    this.#deps = deps
    this.#isOpen = isOpen
  }

  get isPassed(): boolean {
    this.#hasCluster ||= this.#isOpen()
    return this.#hasCluster && this.#isFencing
  }

  /** A message for the operator if the store has failed the fencing test; otherwise null. */
  get problem(): string | null {
    return this.#unfit && `topics with tidelog.flush=store are stopped: ${this.#unfit.why}; ${fencingAdvice}`
  }

  /**
   * Resolves once the object store is known to contain this cluster and to fence writers. Rejects with `CLOSED` when
   * `isWanted` returns false.
   */
  async whenPassed(isWanted: () => boolean): Promise<void> {
    for (let pauseMs = firstPauseMs; !this.isPassed; pauseMs = nextBackoffMs(pauseMs, pauseMsMax)) {
      if (!(await this.#passes())) await this.#deps.lifetime.sleep(pauseMs)
      if (!isWanted()) throw new TidelogError('CLOSED', 'the journal has moved on')
    }
  }

  /**
   * Returns why the object store cannot fence writers, or null if it can. Rejects with the store's error if the test is
   * inconclusive.
   */
  async whyUnfit(): Promise<string | null> {
    const unfit = this.#unfit
    if (this.#isFencing) return null
    if (unfit !== null && this.#deps.clock.monotonicMs() - unfit.atMs < unfitForMs) return unfit.why
    this.#trial ??= this.#try().finally(() => {
      this.#trial = null
    })
    return this.#trial
  }

  async #try(): Promise<string | null> {
    const { urgentStore: store, node, random, lifetime, clock, report } = this.#deps
    const { journals, isStateless } = node().metadata
    const isInUse = isStateless || journals.records.size > 0
    const folder = checkFolder(random)
    // After a failure, repeat the thorough test, so that a store that fails only some races cannot pass on a quick
    // retry.
    const count = isInUse && this.#unfit === null ? rounds.quick : rounds.thorough
    const why = await whyNotAtomic({
      store,
      folder,
      rounds: count,
      sleep: waitMs => lifetime.sleep(waitMs),
      goesOn: true,
    })
    const isNew = why !== null && this.#unfit === null
    this.#isFencing = why === null
    this.#unfit = why === null ? null : { why, atMs: clock.monotonicMs() }
    if (isNew && isInUse) report({ event: 'archive problem', what: this.problem as string })
    return why
  }

  /**
   * Waits for the store to have a snapshot of this cluster. Returns null, or an error message after a timeout; rejects
   * with the store's error. The first diskless topic waits for this, so once such a topic exists, a store without a
   * snapshot is the wrong one, or was emptied.
   */
  async whyWithoutCluster(): Promise<string | null> {
    const { clock, lifetime } = this.#deps
    const untilMs = clock.monotonicMs() + firstSnapshotMsMax
    for (let pauseMs = firstPauseMs; !(await this.#findsCluster()); pauseMs = nextBackoffMs(pauseMs, pauseMsMax)) {
      if (clock.monotonicMs() >= untilMs)
        return "the object store does not have this cluster's metadata yet; see tidelog cluster health, and try again"
      await lifetime.sleep(pauseMs)
    }
    return null
  }

  async #findsCluster(): Promise<boolean> {
    const { urgentStore, clusterId, node } = this.#deps
    if (!this.#hasCluster) {
      const found = await listMetadata(urgentStore, clusterId)
      this.#hasCluster ||= found.snapshots.length > 0 && newestEra(found) === node().metadata.era
    }
    return this.#hasCluster
  }

  async #passes(): Promise<boolean> {
    try {
      return (await this.#findsCluster()) && (await this.whyUnfit()) === null
    } catch (error) {
      if (isStoreError(error)) return false
      throw error
    }
  }
}
