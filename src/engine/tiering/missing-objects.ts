/**
 * A cluster that continues from an older state may reference objects that the store lacks: they were replaced or deleted
 * after its backup, or it was restored from a copy of a bucket that was in use. Each controller of such a cluster checks
 * once that all objects exist, and uploads again those that it can (`reupload.ts`). Health reports the missing ones
 * until they are back or no longer referenced.
 */

import { isUndecided } from '../../base/faults.ts'
import { partitionKey } from '../../chain/segment.ts'
import { hasBegunSince } from '../../cluster/generations.ts'
import { isStoreError } from '../../io/object-store.ts'
import {
  isNeeded,
  missingAdvice,
  missingLines,
  missingRanges,
  type ReferencedRange,
  rangeText,
  segmentToRead,
} from '../../objects/inventory.ts'
import type { NodeProblem } from '../../wire/internal/cluster-findings.ts'
import { confirmMetadata, type TieringTask } from './deps.ts'
import { type ReuploadDeps, reuploadObjects } from './reupload.ts'

export interface DetectorDeps extends ReuploadDeps {
  /** From `rewriting/lost-objects.ts`. */
  readonly reuploadErased: typeof reuploadObjects
}

const idleMs = 250
const retryMs = 2000
const againMs = 10_000

export class MissingObjectDetector implements TieringTask {
  readonly name = 'looking for missing objects'
  readonly #deps: DetectorDeps
  /** The offset ranges whose objects are missing. Null until this node has run the check as the controller. */
  #missing: readonly ReferencedRange[] | null = null
  /** Those of `#missing` that this controller has searched for in vain. It does not search again. */
  readonly #lost = new Set<string>()
  /** The cluster generation of the check. An earlier one may have deleted objects until it was fenced. */
  #checkedIn = { era: 0, nextSegmentId: 0 }
  #watching: Promise<void> | null = null

  constructor(deps: DetectorDeps) {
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

  /** Schedules another check of all objects, unless some are already known to be missing. */
  suspect(): void {
    if (this.#missing?.length === 0) this.#missing = null
  }

  async #watch(): Promise<void> {
    const { node, lifetime, isOpen } = this.#deps
    while (this.isRestored) {
      if (!node().isLeader || this.#isOutdated) this.#missing = null
      const wasOpen = isOpen()
      let pauseMs = idleMs
      try {
        if (node().isLeader && this.#missing?.length !== 0) await this.#check()
        if (wasOpen) await this.#reupload()
        if (this.#referenced.length > 0) pauseMs = againMs
      } catch (error) {
        if (!isStoreError(error) && !isUndecided(error)) throw error
        pauseMs = retryMs
      }
      do {
        await lifetime.sleep(idleMs)
        pauseMs -= idleMs
      } while (pauseMs > 0 && isOpen() === wasOpen)
    }
  }

  problems(): NodeProblem[] {
    const { metadata, isLeader } = this.#deps.node()
    if (!this.isRestored || !isLeader) return []
    if (this.#missing === null || this.#isOutdated) {
      // Start the check here: a node with an empty disk may have run its tasks before it had the metadata. If the check
      // fails, the next periodic run reports that.
      this.check().catch(() => {})
      const message = 'the controller is still checking that the object store has all segments'
      return [{ code: 'CATCHING_UP', message, places: [], total: 0 }]
    }
    const referenced = this.#referenced
    if (referenced.length === 0) return []
    const missing = referenced.filter(one => isNeeded(metadata, one))
    if (missing.length === 0)
      return [
        problem('CATCHING_UP', 'the object store lacks segments until their replicas are uploaded again', referenced),
      ]
    const message = missing.every(one => this.#lost.has(nameOf(one)))
      ? `the object store lacks objects with records, which the log of the controller names; consumers stop there: ${missingAdvice(metadata.isStateless)}`
      : `the object store lacks objects with records, and consumers stop there; the controller looks for the records in other objects${this.#deps.isOpen() ? '' : ' as soon as it may write to the store'}`
    return [problem('OBJECTS_MISSING', message, missing)]
  }

  get isRestored(): boolean {
    const { metadata } = this.#deps.node()
    return metadata.isStateless || metadata.restoredFrom > 0 || hasBegunSince(0, metadata)
  }

  get #isOutdated(): boolean {
    const { metadata } = this.#deps.node()
    return metadata.era !== this.#checkedIn.era || hasBegunSince(this.#checkedIn.nextSegmentId, metadata)
  }

  get #referenced(): readonly ReferencedRange[] {
    return (this.#missing ?? []).filter(one => segmentToRead(this.#deps.node().metadata, one) !== undefined)
  }

  /** After the first pass, checks only the partitions that have missing objects. */
  async #check(): Promise<void> {
    const { node, storeFor, clusterId } = this.#deps
    const before = this.#missing
    if (before === null) this.#lost.clear()
    const { era, nextSegmentId } = node().metadata
    this.#checkedIn = { era, nextSegmentId }
    const partitions = before && new Map(before.map(({ partition }) => [partitionKey(partition), partition]))
    const some = partitions === null ? undefined : [...partitions.values()]
    const found = await missingRanges(storeFor('scrub'), clusterId, node().metadata, some)
    if (found.length > 0 && !(await confirmMetadata(this.#deps))) return
    this.#missing = found.filter(one => segmentToRead(node().metadata, one) !== undefined)
  }

  async #reupload(): Promise<void> {
    const { node, isOpen, report } = this.#deps
    const due = this.#referenced.filter(one => !this.#lost.has(nameOf(one)))
    if (due.length === 0) return
    const deps = { ...this.#deps, isOpen: () => isOpen() && node().isLeader }
    const lost = await deps.reuploadErased(deps, await reuploadObjects(deps, due))
    for (const one of lost) this.#lost.add(nameOf(one))
    for (const what of missingLines(lost)) report({ event: 'archive problem', what })
  }
}

const nameOf = ({ key, range }: ReferencedRange) => `${key}@${range.position}`

function problem(code: NodeProblem['code'], message: string, ranges: readonly ReferencedRange[]): NodeProblem {
  const places = ranges.slice(0, 3).map(one => ({ topic: one.topic, text: rangeText(one) }))
  return { code, message, places, total: ranges.length }
}
