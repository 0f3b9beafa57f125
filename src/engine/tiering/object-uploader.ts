/**
 * Writes one object to the store, for an upload or to replace a corrupt object:
 *
 *     batches from a replica ──► put ──► read the object's tail back
 *
 * While the store is unreachable, requests are retried. An object that is never recorded in the metadata only takes up
 * space until the sweep deletes it.
 */

import type { BufferPool } from '../../base/buffer-pool.ts'
import { TidelogError } from '../../base/errors.ts'
import type { Offset } from '../../base/ids.ts'
import type { PartitionId, Segment, UploadedRange } from '../../chain/segment.ts'
import { ByteRateLimiter } from '../../objects/byte-rate-limiter.ts'
import { type ObjectName, partitionObjectKey, partitionRef } from '../../objects/keys.ts'
import {
  isEndOf,
  type ObjectPart,
  objectTailBytes,
  PartitionObjectWriter,
  rangeOf,
  type WrittenObject,
} from '../../objects/object-format.ts'
import { waitMsMax, withRetries } from '../../objects/retry.ts'
import type { TieringDeps } from './deps.ts'
import { type OffsetRange, type PreviousDirectoryState, SegmentObjectBuilder } from './segment-object.ts'

const readBacksMax = 3
const readAgainMs = 1000

export interface ObjectPutRequest {
  readonly partition: PartitionId
  readonly segment: Segment
  readonly from: Offset
  readonly to: Offset
  readonly name: ObjectName
  /** Producer and transaction state from the object that this one replaces. */
  readonly before?: PreviousDirectoryState | null
  /**
   * Called before each put with the object's directory (its index of contents). Throws if the object should not be
   * uploaded. `isUnanswered` is true if nodes that did not respond may have records that the object lacks.
   */
  readonly check: (part: ObjectPart, isUnanswered: boolean) => void
}

export interface StoredObject {
  readonly key: string
  readonly part: ObjectPart
  readonly range: UploadedRange
  /** Offset ranges that no replica could supply. */
  readonly lost: readonly OffsetRange[]
  /**
   * True if the segment's batches contain a transaction that its seal file lacks. The object's transaction lists are
   * then derived from the batches.
   */
  readonly isContradicted: boolean
  /** False if no read-back returned the bytes that were uploaded. */
  readonly isSound: boolean
}

export class ObjectUploader {
  readonly #deps: TieringDeps
  readonly #use: 'upload' | 'scrub'
  readonly #retryPolicy: RetryPolicy
  readonly #pace: ByteRateLimiter

  constructor(deps: TieringDeps, use: 'upload' | 'scrub') {
    this.#deps = deps
    this.#use = use
    this.#retryPolicy = new RetryPolicy(deps)
    this.#pace = new ByteRateLimiter(
      deps.clock,
      waitMs => deps.lifetime.sleep(waitMs),
      () => deps.settings.copyBytesPerSecond,
    )
  }

  /** Uploads one object that starts at `from` and ends at `to` or at the object size limit. */
  async put(wanted: ObjectPutRequest, pool: BufferPool): Promise<StoredObject> {
    const { partition, segment, from, to, name, before = null } = wanted
    const deps = this.#deps
    const { id, leaderEpoch } = segment
    const log = deps.replicas.logOf(partition)
    const replica = log.replicas.find(one => one.id === id && one.isFlushed) ?? null
    const writer = new PartitionObjectWriter(deps.clusterId, name, { partition, id, leaderEpoch, base: from })
    const next = deps
      .node()
      .metadata.partition(partition)
      ?.chain.find(({ base }) => base === segment.end)
    const endedMs = next?.createdAtMs ?? Number.POSITIVE_INFINITY
    const object = new SegmentObjectBuilder(deps, { partition, log, replica, segment, from, to, endedMs }, pool, writer)
    const write = async () => {
      await object.fill(this.#pace)
      return object.finish(before)
    }
    // Retention may delete the segment meanwhile, so keep its files until the read ends.
    const written = await (replica === null ? write() : replica.holding(write))
    const ref = partitionRef(name)
    const key = partitionObjectKey({ clusterId: deps.clusterId, partition, base: from, object: ref })
    const attempts = await this.#store(key, written, part => wanted.check(part, object.isUnanswered))
    // Reuse the object's buffers only if the first attempt succeeded. After a retry, an earlier request may still be
    // sending them.
    if (attempts === 1) object.release()
    const { part } = written
    const { lost, isContradicted } = object
    return { key, part, range: rangeOf(ref, part), lost, isContradicted, isSound: attempts !== null }
  }

  /**
   * Puts the object and reads its tail back. Returns the number of put attempts, or null if no read-back matched the
   * upload.
   */
  async #store(
    key: string,
    { body, crc32c, part }: WrittenObject,
    check: (part: ObjectPart) => void,
  ): Promise<number | null> {
    const store = this.#deps.storeFor(this.#use)
    let attempts = 0
    for (let readBack = 1; readBack <= readBacksMax; readBack++) {
      await this.#retryPolicy.until('uploads', () => {
        check(part)
        attempts++
        return store.put(key, body, crc32c, false)
      })
      const found = await this.#retryPolicy.until('reads of what was uploaded', () => getOrNull(store, key))
      if (found !== null && isEndOf(body, found)) return attempts
      await this.#deps.lifetime.sleep(readAgainMs)
    }
    return null
  }
}

async function getOrNull(store: ReturnType<TieringDeps['storeFor']>, key: string) {
  try {
    return await store.get(key, { last: objectTailBytes })
  } catch (error) {
    if (error instanceof TidelogError && error.code === 'STORE_MISSING') return null
    throw error
  }
}

const unfitWaitMs = 60_000
/** Minimum interval between two reports of the same error code to the operator. */
const tellAgainMs = 600_000

/**
 * Retries background requests to the object store, so that a store that is unreachable or denies access only delays the
 * work.
 */
class RetryPolicy {
  readonly #deps: Pick<TieringDeps, 'lifetime' | 'clock' | 'random' | 'report'>
  /** When each error code was last reported. */
  readonly #toldMs = new Map<string, number>()

  constructor(deps: Pick<TieringDeps, 'lifetime' | 'clock' | 'random' | 'report'>) {
    this.#deps = deps
  }

  /**
   * Retries `ask` until it succeeds. Rejects with errors that a retry cannot fix (`STORE_MISSING`, `CLOSED`). `what`
   * names the operation in log messages.
   */
  until<T>(what: string, ask: () => Promise<T>): Promise<T> {
    return withRetries(ask, async (waitMs, error) => {
      if (error.code === 'STORE_DENIED' || error.code === 'STORE_UNFIT' || waitMs === waitMsMax) this.#tell(what, error)
      await this.#deps.lifetime.sleep(error.code === 'STORE_UNFIT' ? unfitWaitMs : this.#spread(waitMs))
    })
  }

  /** Adds jitter (50% to 100% of `waitMs`), so that waiting requests do not all retry at once. */
  #spread(waitMs: number): number {
    return Math.ceil((waitMs * (256 + this.#deps.random.bytes(1).readUInt8())) / 512)
  }

  #tell(what: string, error: TidelogError): void {
    const now = this.#deps.clock.monotonicMs()
    if (now - (this.#toldMs.get(error.code) ?? Number.NEGATIVE_INFINITY) < tellAgainMs) return
    this.#toldMs.set(error.code, now)
    this.#deps.report({ event: 'archive problem', what: `the object store does not accept ${what}: ${error.message}` })
  }
}
