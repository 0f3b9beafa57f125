/**
 * A cluster that was restored from its object store may reference objects that the store lacks, for example after a
 * restore from a copy of a bucket that was in use. Each controller of such a cluster checks once that all objects
 * exist. Health reports the missing ones until they are back or no longer referenced.
 */
import { partitionKey } from '../../chain/segment.ts'
import { isStoreError } from '../../io/object-store.ts'
import {
  isNeeded,
  missingAdvice,
  missingLines,
  missingRanges,
  type ReferencedRange,
  rangeText,
} from '../../objects/inventory.ts'
import type { NodeProblem } from '../api/cluster-findings.ts'
import { confirmMetadata, type TieringDeps, type TieringTask } from './deps.ts'

const idleMs = 250
const retryMs = 2000
const againMs = 10_000

export class MissingObjectDetector implements TieringTask {
  readonly name = 'looking for missing objects'
  readonly #deps: TieringDeps
  /** The offset ranges whose objects are missing. Null until this node has run the check as the controller. */
  #missing: readonly ReferencedRange[] | null = null
  #watching: Promise<void> | null = null

  constructor(deps: TieringDeps) {
    this.#deps = deps
  }

  /**
   * In a restored cluster this keeps watching and never resolves, so that a new controller checks the objects at once,
   * not at the next task interval.
   */
  check(): Promise<void> {
    this.#watching ??= this.#watch().finally(() => {
      this.#watching = null
    })
    return this.#watching
  }

  async #watch(): Promise<void> {
    const { node, lifetime } = this.#deps
    while (this.#isRestored) {
      if (!node().isLeader) this.#missing = null
      let pauseMs = idleMs
      try {
        if (node().isLeader && this.#missing?.length !== 0) await this.#check()
        if ((this.#missing?.length ?? 0) > 0) pauseMs = againMs
      } catch (error) {
        if (!isStoreError(error)) throw error
        pauseMs = retryMs
      }
      await lifetime.sleep(pauseMs)
    }
  }

  problems(): NodeProblem[] {
    const { metadata, isLeader } = this.#deps.node()
    if (!this.#isRestored || !isLeader) return []
    if (this.#missing === null) {
      // Start the check here: a node with an empty disk may have run its tasks before it had the metadata. If the check
      // fails, the next periodic run reports that.
      this.check().catch(() => {})
      const message = 'the controller is still checking that the object store has all segments'
      return [{ code: 'CATCHING_UP', message, places: [], total: 0 }]
    }
    const missing = this.#missing.filter(one => isNeeded(metadata, one))
    if (missing.length === 0) return []
    const message = `the object store lacks objects with records, which the log of the controller names; consumers stop there: ${missingAdvice(metadata.isStateless)}`
    const places = missing.slice(0, 3).map(one => ({ topic: one.topic, text: rangeText(one) }))
    return [{ code: 'OBJECTS_MISSING', message, places, total: missing.length }]
  }

  get #isRestored(): boolean {
    const { isStateless, restoredFrom } = this.#deps.node().metadata
    return isStateless || restoredFrom > 0
  }

  /** After the first pass, checks only the partitions that have missing objects. */
  async #check(): Promise<void> {
    const { node, storeFor, clusterId, report } = this.#deps
    const before = this.#missing
    const partitions = before && new Map(before.map(({ partition }) => [partitionKey(partition), partition]))
    const some = partitions === null ? undefined : [...partitions.values()]
    const found = await missingRanges(storeFor('scrub'), clusterId, node().metadata, some)
    if (found.length > 0 && !(await confirmMetadata(this.#deps))) return
    this.#missing = found.filter(one => isNeeded(node().metadata, one))
    if (before === null) for (const what of missingLines(this.#missing)) report({ event: 'archive problem', what })
  }
}
