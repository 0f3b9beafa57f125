/**
 * Replication throttles. A sealed segment is copied with read requests, one in flight per segment, so a throttle delays
 * these requests. The receiving node delays sending one (Kafka's follower rate), and the sending node delays serving
 * one (the leader rate). Appends to open segments and the reads of a recovery are never throttled.
 *
 * To the replication state machine, a delayed request is like a slow network. The state machine retries after
 * `resendMs`, and the new request replaces the waiting one. A request that is not repeated by then is dropped, so at
 * most one waits for each segment being copied.
 */
import type { NodeId, SegmentId } from '../base/ids.ts'
import type { MessageOf } from '../chain/messages.ts'
import type { PartitionId } from '../chain/segment.ts'
import { replicaThrottle, type ThrottleSide, throttleRate } from '../cluster/broker-configs.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Clock } from '../io/clock.ts'

type Read = MessageOf<'read'>

export interface ReplicationThrottleDeps {
  readonly side: ThrottleSide
  readonly nodeId: NodeId
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly metadata: () => Pick<Metadata, 'brokerConfigs' | 'topics'>
  readonly resendMs: number
  /** True while the metadata may lack a throttle that was set before this node started. Requests wait meanwhile. */
  readonly isOutdated?: () => boolean
}

export interface ReplicationRequest {
  /** The node that receives the segment. */
  readonly follower: NodeId
  readonly partition: PartitionId
  readonly read: Read
  /** Sends or serves the request, possibly with a lower `bytesMax`. */
  readonly proceed: (read: Read) => void
}

/**
 * A request asks for this many seconds' worth of the rate, so that a low rate is not used in bursts. A response has at
 * least one batch.
 */
const pieceSeconds = 0.05
/** Unused throttle quota accumulates for at most this many seconds. */
const burstSeconds = 0.2

export class ReplicationThrottle {
  readonly #deps: ReplicationThrottleDeps
  /** The delayed read requests, in order of arrival. */
  readonly #waiting = new Map<string, ReplicationRequest & { readonly sinceMs: number }>()
  /** Allowance reserved for requests whose responses are outstanding. */
  readonly #reserved = new Map<string, { readonly bytes: number; readonly sinceMs: number }>()
  /** The bytes that may be copied now. Negative while more has been copied than the rate allows so far. */
  #allowanceBytes = 0
  #refilledMs: number

  constructor(deps: ReplicationThrottleDeps) {
    this.#deps = deps
    this.#refilledMs = deps.clock.monotonicMs()
  }

  /** Calls `proceed` at once if the replica is not throttled, and otherwise when the rate allows it. */
  admit(request: ReplicationRequest): void {
    const key = keyOf(request.follower, request.read.segment)
    if (this.#rateOf(request.partition) === Number.POSITIVE_INFINITY) {
      this.#waiting.delete(key)
      request.proceed(request.read)
      return
    }
    this.#waiting.set(key, { ...request, sinceMs: this.#deps.clock.monotonicMs() })
    this.#release(false)
  }

  /** Charges the response's actual size to the throttle, in place of the bytes reserved for its request. */
  replied(follower: NodeId, partition: PartitionId, { segment, batches }: MessageOf<'readReply'>): void {
    this.#cancelReservation(keyOf(follower, segment))
    if (this.#rateOf(partition) === Number.POSITIVE_INFINITY) return
    this.#refill()
    this.#allowanceBytes -= batches.reduce((sum, batch) => sum + batch.bytes, 0)
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  tick(): void {
    if (this.#waiting.size === 0 && this.#reserved.size === 0) return
    const expiredMs = this.#deps.clock.monotonicMs() - this.#deps.resendMs
    for (const [key, { sinceMs }] of this.#waiting) if (sinceMs < expiredMs) this.#waiting.delete(key)
    for (const [key, { sinceMs }] of this.#reserved) if (sinceMs < expiredMs) this.#cancelReservation(key)
    this.#release(true)
  }

  /**
   * Lets waiting requests proceed as far as the allowance permits. With `checksAll`, it also scans the rest of the
   * queue for requests whose replica is no longer throttled.
   */
  #release(checksAll: boolean): void {
    const nowMs = this.#refill()
    for (const [key, { partition, read, proceed }] of this.#waiting) {
      const rate = this.#rateOf(partition)
      const isThrottled = rate !== Number.POSITIVE_INFINITY
      if (isThrottled && (rate === 0 || this.#allowanceBytes < 0)) {
        if (checksAll) continue
        return
      }
      this.#waiting.delete(key)
      const bytesMax = Math.min(read.bytesMax, Math.ceil(rate * pieceSeconds))
      if (isThrottled) {
        // Reserve the bytes now, or all waiting requests would pass before the first response.
        this.#cancelReservation(key)
        this.#allowanceBytes -= bytesMax
        this.#reserved.set(key, { bytes: bytesMax, sinceMs: nowMs })
      }
      proceed({ ...read, bytesMax })
    }
  }

  #cancelReservation(key: string): void {
    this.#allowanceBytes += this.#reserved.get(key)?.bytes ?? 0
    this.#reserved.delete(key)
  }

  /**
   * Adds the bytes allowed since the last refill. It uses the current rate, so that raising the rate quickly clears a
   * deficit from a lower one.
   */
  #refill(): number {
    const { clock, metadata, side, nodeId } = this.#deps
    const nowMs = clock.monotonicMs()
    const rate = throttleRate(metadata().brokerConfigs, side, nodeId)
    const earned = (rate * (nowMs - this.#refilledMs)) / 1000
    this.#allowanceBytes = Number.isFinite(rate) ? Math.min(this.#allowanceBytes + earned, rate * burstSeconds) : 0
    this.#refilledMs = nowMs
    return nowMs
  }

  #rateOf(partition: PartitionId): number {
    const { metadata, side, nodeId, isOutdated } = this.#deps
    return isOutdated?.() === true ? 0 : replicaThrottle(metadata(), side, nodeId, partition)
  }
}

const keyOf = (follower: NodeId, segment: SegmentId) => `${follower}/${segment}`
