/**
 * Replication throttles. A sealed segment is copied by read requests, one at a time for each segment, so a throttle delays these
 * requests: the receiving node before it sends one (Kafka's follower rate), the sending node before it serves one (the leader rate).
 * Appends to open segments and the reads of a recovery never come here.
 *
 * To the chain's core a delayed request is a slow network. It asks again after `resendMs`, and the new request replaces the one that
 * waits. A request that is not repeated by then is dropped, so at most one waits for each copy in progress.
 */
import type { NodeId, SegmentId } from '../base/ids.ts'
import type { MessageOf } from '../chain/messages.ts'
import type { PartitionId } from '../chain/segment.ts'
import { replicaThrottle, type ThrottleSide, throttleRate } from '../cluster/broker-configs.ts'
import type { Metadata } from '../cluster/metadata.ts'
import type { Clock } from '../io/clock.ts'

type Read = MessageOf<'read'>

export interface CopyThrottleParts {
  readonly side: ThrottleSide
  readonly nodeId: NodeId
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly metadata: () => Pick<Metadata, 'brokerConfigs' | 'topics'>
  readonly resendMs: number
}

export interface CopyRequest {
  /** The node that receives the copy. */
  readonly follower: NodeId
  readonly partition: PartitionId
  readonly read: Read
  /** Sends or serves the request, which may ask for fewer bytes now. */
  readonly proceed: (read: Read) => void
}

/** A request asks for this share of a second's bytes, so that a low rate does not come in bursts. A reply has one batch at least. */
const pieceSeconds = 0.05
/** Unused allowance is kept for this long. */
const burstSeconds = 0.2

export class CopyThrottle {
  readonly #parts: CopyThrottleParts
  /** In order of arrival. */
  readonly #waiting = new Map<string, CopyRequest & { readonly sinceMs: number }>()
  /** What is set aside for requests whose replies are outstanding. */
  readonly #reserved = new Map<string, { readonly bytes: number; readonly sinceMs: number }>()
  /** Negative while more has been copied than the rate allows so far. */
  #allowanceBytes = 0
  #refilledMs: number

  constructor(parts: CopyThrottleParts) {
    this.#parts = parts
    this.#refilledMs = parts.clock.monotonicMs()
  }

  /** Calls `proceed` now if the replica is not throttled, else when it is the request's turn. */
  admit(request: CopyRequest): void {
    const key = keyOf(request.follower, request.read.segment)
    if (this.#rateOf(request.partition) === Number.POSITIVE_INFINITY) {
      this.#waiting.delete(key)
      request.proceed(request.read)
      return
    }
    this.#waiting.set(key, { ...request, sinceMs: this.#parts.clock.monotonicMs() })
    this.#release(false)
  }

  /** Charges what the reply really has, in place of what was set aside. */
  replied(follower: NodeId, partition: PartitionId, { segment, batches }: MessageOf<'readReply'>): void {
    this.#giveBack(keyOf(follower, segment))
    if (this.#rateOf(partition) === Number.POSITIVE_INFINITY) return
    this.#refill()
    this.#allowanceBytes -= batches.reduce((sum, batch) => sum + batch.bytes, 0)
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0
  }

  tick(): void {
    if (this.#waiting.size === 0 && this.#reserved.size === 0) return
    const expiredMs = this.#parts.clock.monotonicMs() - this.#parts.resendMs
    for (const [key, { sinceMs }] of this.#waiting) if (sinceMs < expiredMs) this.#waiting.delete(key)
    for (const [key, { sinceMs }] of this.#reserved) if (sinceMs < expiredMs) this.#giveBack(key)
    this.#release(true)
  }

  /** `checksAll`: also looks for requests whose replica is not throttled any more. */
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
        // Otherwise all waiting requests would pass before the first reply.
        this.#giveBack(key)
        this.#allowanceBytes -= bytesMax
        this.#reserved.set(key, { bytes: bytesMax, sinceMs: nowMs })
      }
      proceed({ ...read, bytesMax })
    }
  }

  #giveBack(key: string): void {
    this.#allowanceBytes += this.#reserved.get(key)?.bytes ?? 0
    this.#reserved.delete(key)
  }

  /** At the rate that holds now, so that a raised rate pays off at once what a lower one has left. */
  #refill(): number {
    const { clock, metadata, side, nodeId } = this.#parts
    const nowMs = clock.monotonicMs()
    const rate = throttleRate(metadata().brokerConfigs, side, nodeId)
    const earned = (rate * (nowMs - this.#refilledMs)) / 1000
    this.#allowanceBytes = Number.isFinite(rate) ? Math.min(this.#allowanceBytes + earned, rate * burstSeconds) : 0
    this.#refilledMs = nowMs
    return nowMs
  }

  #rateOf(partition: PartitionId): number {
    const { metadata, side, nodeId } = this.#parts
    return replicaThrottle(metadata(), side, nodeId, partition)
  }
}

const keyOf = (follower: NodeId, segment: SegmentId) => `${follower}/${segment}`
