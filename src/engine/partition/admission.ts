/**
 * Admits batches to a partition and applies backpressure. If the topic requires record validation
 * (`record-validation.ts`), that comes first, and later batches keep their order.
 *
 * A batch that cannot be appended immediately, because the writer is busy or memory or the journal is full, waits in a
 * queue. Its request stays in flight, so the broker soon stops reading from that connection, which slows the producer.
 * A waiting batch is refused only when its request times out. A batch without a deadline is refused when the queue has
 * made no progress for ten seconds.
 */
import type { LeaderEpoch } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { Acks, AppendOutcome, Batch, Refused } from '../api/storage.ts'
import type { DecompressionLimit } from './decompression-limit.ts'
import { type RefusalTime, RefusedProducerBatches } from './missed-batches.ts'
import { OrderedQueue } from './ordered-queue.ts'
import {
  canValidateInline,
  needsFullValidation,
  needsValidation,
  type ValidationResult,
  validateRecords,
  validateRecordsInline,
  withoutValidation,
} from './record-validation.ts'
import type { SchemaLookup } from './schema-ids.ts'

/** The capacity of the log cache and the journal. */
export interface AppendCapacity {
  hasRoom(bytes: number): boolean
  readonly isDiskFull: boolean
  /** Calls `waiter` when capacity may be available again. */
  onRoom(waiter: () => void): () => void
}

export interface AppendAdmissionDeps {
  readonly clock: Clock
  readonly compute: Compute
  /** The decompression limit, shared by all partitions of the node. */
  readonly gate: DecompressionLimit
  readonly settings: () => TopicSettings
  readonly schemas: () => SchemaLookup
  readonly room: AppendCapacity
  /** This node's leader epoch. Null if another node leads, in which case a refused batch is retried there. */
  readonly ownEpoch: () => LeaderEpoch | null
  /** Whether the partition accepts this batch now. If not, the check is repeated when `room` signals free capacity. */
  readonly isOpenFor: (batch: Batch) => boolean
  readonly take: (batch: Batch, acks: Acks, resolve: Resolve) => void
  /** Reports a broken invariant, after which the process must stop. */
  readonly fail: (error: unknown) => void
}

export type Resolve = (outcome: AppendOutcome) => void

interface WaitingBatch {
  readonly batch: Batch
  readonly acks: Acks
  readonly sinceMs: number
  readonly resolve: Resolve
}

/**
 * How long batches without a deadline wait while the queue makes no progress. Storage volumes occasionally stall for
 * seconds.
 */
const waitMsMax = 10_000
/**
 * The interval at which waiting batches are checked for timeouts, and for capacity that was not signalled. A batch is
 * refused this long before its deadline, so that the refusal precedes the request's timeout response.
 */
const checkIntervalMs = 250
/**
 * The limit on the bytes that are queued for validation. Batches of Kafka requests are bounded by the request budget
 * instead.
 */
const validatingBytesMax = 32 << 20

export class AppendAdmission {
  readonly #deps: AppendAdmissionDeps
  readonly #refusedBatches = new RefusedProducerBatches()
  /** Batches that are being validated, and those queued behind them. */
  readonly #validations = new OrderedQueue<ValidationResult>()
  #waiting: WaitingBatch[] = []
  /** When a waiting batch last left the queue to be appended. */
  #lastProgressMs = Number.NEGATIVE_INFINITY
  #waitTimer: Timer | null = null
  #stopListening: (() => void) | null = null
  /** Once set, the error for all further batches. */
  #finalRefusal: Refused | null = null

  constructor(deps: AppendAdmissionDeps) {
    this.#deps = deps
  }

  add(batch: Batch, acks: Acks, resolve: Resolve): void {
    if (this.#finalRefusal !== null) resolve(this.#finalRefusal)
    else if (this.#validations.isEmpty && !this.#needsValidation(batch)) this.#admit(batch, acks, resolve)
    else this.#validateFirst(batch, acks, resolve)
  }

  /**
   * Whether a batch follows a refused batch of the same producer. If the log has no state for that producer, only this
   * check detects the sequence gap.
   */
  followsRefused(header: BatchHeader): boolean {
    const at = this.#refusedBatches.isEmpty ? null : this.#refusalTime()
    return at !== null && this.#refusedBatches.followsRefused(header, at)
  }

  /**
   * Records that a batch was refused and will be retried, so that later batches do not overtake it. Returns the
   * refusal.
   */
  noteRefused({ header, orderSlot, isCopy }: Batch, refusal: Refused): Refused {
    const at = isCopy === true ? null : this.#refusalTime()
    if (at !== null) this.#refusedBatches.note(header, at)
    orderSlot?.refused(refusal)
    return refusal
  }

  /** Call when the partition's leader or leader epoch has changed. */
  leaderChanged(): void {
    this.#refusedBatches.follow(this.#deps.ownEpoch())
  }

  #refusalTime(): RefusalTime | null {
    const leaderEpoch = this.#deps.ownEpoch()
    return leaderEpoch === null ? null : { leaderEpoch, nowMs: this.#deps.clock.monotonicMs() }
  }

  /** Appends waiting batches while there is capacity. */
  drain(): void {
    const { room, clock } = this.#deps
    while (this.#waiting.length > 0 && this.#finalRefusal === null) {
      const { batch, acks, resolve } = this.#waiting[0] as WaitingBatch
      const refusal = batch.orderSlot?.refusal ?? null
      if (refusal !== null) {
        this.#waiting.shift()
        resolve(this.noteRefused(batch, refusal))
        continue
      }
      if (!room.hasRoom(batch.bytes.length)) {
        if (room.isDiskFull) this.#refuseWaiting(() => diskFull)
        return
      }
      if (!this.#deps.isOpenFor(batch)) return
      this.#waiting.shift()
      this.#lastProgressMs = clock.monotonicMs()
      this.#deps.take(batch, acks, resolve)
    }
    if (this.#waiting.length > 0) return
    this.#waitTimer?.cancel()
    this.#waitTimer = null
    this.#stopListening?.()
    this.#stopListening = null
  }

  /** Fails all waiting batches with `refusal`. With `isFinal`, all later batches fail too. */
  refuseAll(refusal: Refused, isFinal: boolean): void {
    if (isFinal) {
      this.#finalRefusal = refusal
      this.#waitTimer?.cancel()
      this.#stopListening?.()
    }
    this.#validations.end(refusal)
    this.#refuseWaiting(() => refusal)
  }

  /**
   * Queues a batch for validation. Later batches wait for it to keep their order, even if they need no validation
   * themselves.
   */
  #validateFirst(batch: Batch, acks: Acks, resolve: Resolve): void {
    const bytes = batch.bytes.length
    const hasRoom =
      batch.untilMs !== undefined ||
      this.#validations.isEmpty ||
      this.#validations.weight + bytes <= withinBudget('ceiling', validatingBytesMax)
    this.#validations.add(bytes, hasRoom ? this.#validate(batch) : tooManyValidations, validated => {
      if (validated.error === 'NONE') this.#admit({ ...batch, ...validated.batch }, acks, resolve)
      else resolve(validated.error === 'KAFKA_STORAGE_ERROR' ? this.noteRefused(batch, validated) : validated)
    })
  }

  #needsValidation(batch: Batch): boolean {
    return batch.isCopy !== true && needsValidation(this.#settingsFor(batch), batch.header, this.#deps.clock.nowMs())
  }

  #settingsFor({ isOfClient }: Batch): TopicSettings {
    const settings = this.#deps.settings()
    return settings.schemaValidation === null || isOfClient === true
      ? settings
      : { ...settings, schemaValidation: null }
  }

  #validate(batch: Batch): ValidationResult | Promise<ValidationResult> {
    const { clock, compute, gate } = this.#deps
    const settings = this.#settingsFor(batch)
    if (!this.#needsValidation(batch)) return { error: 'NONE', batch }
    if (canValidateInline(settings, batch.header))
      return this.#checkSchemas(validateRecordsInline(batch, settings, clock.nowMs()))
    const validating = gate.pass(
      batch.bytes.length,
      async () => this.#finalRefusal ?? validateRecords(batch, this.#settingsFor(batch), clock.nowMs(), compute),
      // Wait for a decompression slot until the request's deadline only if validation is mandatory. A batch that can be
      // stored without validation should not delay its producer.
      needsFullValidation(settings, batch.header) && batch.untilMs !== undefined
        ? batch.untilMs - checkIntervalMs
        : null,
    )
    return validating.then(
      validated =>
        this.#checkSchemas(validated ?? withoutValidation(batch, settings, clock.nowMs()) ?? tooManyValidations),
      error => this.#onValidationError(error),
    )
  }

  /** Validates the batch's schema ids. It holds no decompression slot, because it may wait for the controller. */
  #checkSchemas(validated: ValidationResult): ValidationResult | Promise<ValidationResult> {
    if (validated.error !== 'NONE' || validated.named === undefined || this.#finalRefusal !== null) return validated
    return validated.named.refusal(this.#deps.schemas()).then(
      refusal => refusal ?? validated,
      error => this.#onValidationError(error),
    )
  }

  #onValidationError(error: unknown): Refused {
    this.#deps.fail(error)
    return failedValidation
  }

  /** Appends or queues a batch that has passed validation. */
  #admit(batch: Batch, acks: Acks, resolve: Resolve): void {
    const refusal = batch.orderSlot?.refusal ?? null
    if (refusal !== null) {
      resolve(this.noteRefused(batch, refusal))
      return
    }
    const mustWait =
      this.#waiting.length > 0 || !this.#deps.room.hasRoom(batch.bytes.length) || !this.#deps.isOpenFor(batch)
    if (mustWait) this.#enqueue(batch, acks, resolve)
    else this.#deps.take(batch, acks, resolve)
  }

  #enqueue(batch: Batch, acks: Acks, resolve: Resolve): void {
    const { clock, room } = this.#deps
    if (room.isDiskFull && !room.hasRoom(batch.bytes.length)) {
      resolve(this.noteRefused(batch, diskFull))
      return
    }
    this.#waiting.push({ batch, acks, sinceMs: clock.monotonicMs(), resolve })
    this.#stopListening ??= room.onRoom(() => this.drain())
    this.#armWaitTimer()
  }

  #armWaitTimer(): void {
    if (this.#waiting.length === 0 || this.#waitTimer !== null) return
    this.#waitTimer = this.#deps.clock.setTimer(checkIntervalMs, () => {
      this.#waitTimer = null
      this.drain()
      this.#refuseWaiting(waiting => this.#timeoutRefusal(waiting))
      this.#armWaitTimer()
    })
  }

  #timeoutRefusal({ batch, sinceMs }: WaitingBatch): Refused | null {
    const { clock, room } = this.#deps
    const { untilMs, orderSlot, bytes } = batch
    const endMs =
      untilMs === undefined ? Math.max(sinceMs, this.#lastProgressMs) + waitMsMax : untilMs - checkIntervalMs
    if (clock.monotonicMs() < endMs) return orderSlot?.refusal ?? null
    return room.hasRoom(bytes.length) ? slowReplicas : slowDisk
  }

  /** Refuses batches in queue order, so that a refusal also applies to the batches behind it. */
  #refuseWaiting(why: (waiting: WaitingBatch) => Refused | null): void {
    for (const waiting of this.#waiting.splice(0)) {
      const refusal = why(waiting)
      if (refusal === null) this.#waiting.push(waiting)
      else waiting.resolve(this.noteRefused(waiting.batch, refusal))
    }
  }
}

export function refuse(error: Refused['error'], message: string): Refused {
  return { error, message }
}

export const slowReplicas = refuse('KAFKA_STORAGE_ERROR', 'the replicas do not keep up')
const slowDisk = refuse('KAFKA_STORAGE_ERROR', 'the disk does not keep up')
const diskFull = refuse('KAFKA_STORAGE_ERROR', 'the disk is full')
const tooManyValidations = refuse('KAFKA_STORAGE_ERROR', 'the decompression queue is full')
const failedValidation = refuse('UNKNOWN_SERVER_ERROR', 'the batch could not be validated')
