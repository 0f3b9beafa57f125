/**
 * The way of a batch into its partition. Where the topic has rules for records (`record-validation.ts`) it is looked into first;
 * batches behind it keep their order. One that cannot be taken at once (the writer is busy, there is no room in memory or journal)
 * waits in order behind the others. Its request stays in flight, so its connection is soon not read any more: that slows the producer.
 * A batch is refused only when its request's time is over; one without such a time, when the queue has stood still for ten seconds.
 */
import type { LeaderEpoch } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { Compute } from '../../io/compute.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { Acks, AppendOutcome, Batch, Refused } from '../api/storage.ts'
import type { LookGate } from './decompression-limit.ts'
import { MissedBatches, type Moment } from './missed-batches.ts'
import { InOrder } from './ordered-queue.ts'
import {
  isQuickLook,
  type Looked,
  look,
  lookNow,
  mustBeLookedInto,
  mustBeReadWhole,
  unlooked,
} from './record-validation.ts'

/** Memory and journal, as far as a batch needs them. */
export interface Room {
  hasRoom(bytes: number): boolean
  readonly isDiskFull: boolean
  /** Calls back when there may be room again. */
  onRoom(waiter: () => void): () => void
}

export interface AdmissionParts {
  readonly clock: Clock
  readonly compute: Compute
  /** The node's, of all its partitions. */
  readonly gate: LookGate
  readonly settings: () => TopicSettings
  readonly room: Room
  /** Null where another node leads: what is refused here comes again there. */
  readonly ownEpoch: () => LeaderEpoch | null
  /** Whether the partition takes this batch now. If not, it is asked again when `room` calls back. */
  readonly isOpenFor: (batch: Batch) => boolean
  readonly take: (batch: Batch, acks: Acks, resolve: Resolve) => void
  /** An invariant is broken; the process must stop. */
  readonly fail: (error: unknown) => void
}

export type Resolve = (outcome: AppendOutcome) => void

interface Waiting {
  readonly batch: Batch
  readonly acks: Acks
  readonly sinceMs: number
  readonly resolve: Resolve
}

/** How long batches without a time of their own wait while none is taken. Volumes stand still for seconds now and then. */
const waitMsMax = 10_000
/** So often it is seen who has waited long enough, and whether there is room that nobody told of. Before its request is answered a batch is refused. */
const lookMs = 250
/** Batches that wait for one that is looked into. Those of Kafka requests are bounded by the request budget instead. */
const looksBytesMax = 32 << 20

export class Admission {
  readonly #parts: AdmissionParts
  readonly #missed = new MissedBatches()
  /** Batches that are looked into before they are taken, and those behind them. */
  readonly #looks = new InOrder<Looked>()
  #waiting: Waiting[] = []
  /** When a waiting batch was last taken. */
  #movedMs = Number.NEGATIVE_INFINITY
  #waitTimer: Timer | null = null
  #stopListening: (() => void) | null = null
  /** What everybody is told from now on. */
  #end: Refused | null = null

  constructor(parts: AdmissionParts) {
    this.#parts = parts
  }

  add(batch: Batch, acks: Acks, resolve: Resolve): void {
    if (this.#end !== null) resolve(this.#end)
    else if (this.#looks.isEmpty && !this.#mustBeLookedInto(batch)) this.#admit(batch, acks, resolve)
    else this.#lookFirst(batch, acks, resolve)
  }

  /** Whether a batch comes after one of its producer that was refused. Matters where the log does not know the producer. */
  isAfterMissed(header: BatchHeader): boolean {
    const at = this.#missed.isEmpty ? null : this.#moment()
    return at !== null && this.#missed.isAfterMissed(header, at)
  }

  /** Notes a batch that is refused and will be sent again, so that later ones do not take its place. Returns the refusal. */
  miss({ header, place }: Batch, refusal: Refused): Refused {
    const at = this.#moment()
    if (at !== null) this.#missed.note(header, at)
    place?.refused(refusal)
    return refusal
  }

  /** Another node leads, or has led. */
  leaderChanged(): void {
    this.#missed.follow(this.#parts.ownEpoch())
  }

  #moment(): Moment | null {
    const leaderEpoch = this.#parts.ownEpoch()
    return leaderEpoch === null ? null : { leaderEpoch, nowMs: this.#parts.clock.monotonicMs() }
  }

  /** Takes waiting batches as far as there is room for them. */
  drain(): void {
    const { room, clock } = this.#parts
    while (this.#waiting.length > 0 && this.#end === null) {
      const { batch, acks, resolve } = this.#waiting[0] as Waiting
      const refusal = batch.place?.refusal ?? null
      if (refusal !== null) {
        this.#waiting.shift()
        resolve(this.miss(batch, refusal))
        continue
      }
      if (!room.hasRoom(batch.bytes.length)) {
        if (room.isDiskFull) this.#refuseWaiting(() => diskFull)
        return
      }
      if (!this.#parts.isOpenFor(batch)) return
      this.#waiting.shift()
      this.#movedMs = clock.monotonicMs()
      this.#parts.take(batch, acks, resolve)
    }
    if (this.#waiting.length > 0) return
    this.#waitTimer?.cancel()
    this.#waitTimer = null
    this.#stopListening?.()
    this.#stopListening = null
  }

  /** Everything that waits is answered with this. `forGood`: so is whatever comes later. */
  refuseAll(refusal: Refused, forGood: boolean): void {
    if (forGood) {
      this.#end = refusal
      this.#waitTimer?.cancel()
      this.#stopListening?.()
    }
    this.#looks.end(refusal)
    this.#refuseWaiting(() => refusal)
  }

  /** Batches behind one that is being looked into wait for it, whether they are looked into themselves or not. */
  #lookFirst(batch: Batch, acks: Acks, resolve: Resolve): void {
    const bytes = batch.bytes.length
    const hasRoom =
      batch.untilMs !== undefined ||
      this.#looks.isEmpty ||
      this.#looks.weight + bytes <= withinBudget('ceiling', looksBytesMax)
    this.#looks.add(bytes, hasRoom ? this.#look(batch) : tooManyLooks, looked => {
      if (looked.error === 'NONE') this.#admit({ ...batch, ...looked.batch }, acks, resolve)
      else resolve(looked.error === 'KAFKA_STORAGE_ERROR' ? this.miss(batch, looked) : looked)
    })
  }

  #mustBeLookedInto({ header }: Batch): boolean {
    return mustBeLookedInto(this.#parts.settings(), header, this.#parts.clock.nowMs())
  }

  #look(batch: Batch): Looked | Promise<Looked> {
    const { clock, compute, gate } = this.#parts
    const settings = this.#parts.settings()
    if (!this.#mustBeLookedInto(batch)) return { error: 'NONE', batch }
    if (isQuickLook(settings, batch.header)) return lookNow(batch, settings, clock.nowMs())
    const looking = gate.pass(
      batch.bytes.length,
      async () => this.#end ?? look(batch, this.#parts.settings(), clock.nowMs(), compute),
      // One that can be stored without the check does not hold its producer up.
      mustBeReadWhole(settings, batch.header) && batch.untilMs !== undefined ? batch.untilMs - lookMs : null,
    )
    return looking.then(
      looked => looked ?? unlooked(batch, settings, clock.nowMs()) ?? tooManyLooks,
      error => {
        this.#parts.fail(error)
        return failedLook
      },
    )
  }

  /** A batch whose contents are as the topic wants them. */
  #admit(batch: Batch, acks: Acks, resolve: Resolve): void {
    const refusal = batch.place?.refusal ?? null
    if (refusal !== null) {
      resolve(this.miss(batch, refusal))
      return
    }
    const mustWait =
      this.#waiting.length > 0 || !this.#parts.room.hasRoom(batch.bytes.length) || !this.#parts.isOpenFor(batch)
    if (mustWait) this.#wait(batch, acks, resolve)
    else this.#parts.take(batch, acks, resolve)
  }

  #wait(batch: Batch, acks: Acks, resolve: Resolve): void {
    const { clock, room } = this.#parts
    if (room.isDiskFull && !room.hasRoom(batch.bytes.length)) {
      resolve(this.miss(batch, diskFull))
      return
    }
    this.#waiting.push({ batch, acks, sinceMs: clock.monotonicMs(), resolve })
    this.#stopListening ??= room.onRoom(() => this.drain())
    this.#armWaitTimer()
  }

  #armWaitTimer(): void {
    if (this.#waiting.length === 0 || this.#waitTimer !== null) return
    this.#waitTimer = this.#parts.clock.setTimer(lookMs, () => {
      this.#waitTimer = null
      this.drain()
      this.#refuseWaiting(waiting => this.#whyNoLonger(waiting))
      this.#armWaitTimer()
    })
  }

  #whyNoLonger({ batch, sinceMs }: Waiting): Refused | null {
    const { clock, room } = this.#parts
    const { untilMs, place, bytes } = batch
    const endMs = untilMs === undefined ? Math.max(sinceMs, this.#movedMs) + waitMsMax : untilMs - lookMs
    if (clock.monotonicMs() < endMs) return place?.refusal ?? null
    return room.hasRoom(bytes.length) ? slowReplicas : slowDisk
  }

  /** In their order, so that a refusal reaches the batches behind it. */
  #refuseWaiting(why: (waiting: Waiting) => Refused | null): void {
    for (const waiting of this.#waiting.splice(0)) {
      const refusal = why(waiting)
      if (refusal === null) this.#waiting.push(waiting)
      else waiting.resolve(this.miss(waiting.batch, refusal))
    }
  }
}

export function refuse(error: Refused['error'], message: string): Refused {
  return { error, message }
}

export const slowReplicas = refuse('KAFKA_STORAGE_ERROR', 'the replicas do not keep up')
const slowDisk = refuse('KAFKA_STORAGE_ERROR', 'the disk does not keep up')
const diskFull = refuse('KAFKA_STORAGE_ERROR', 'the disk is full')
const tooManyLooks = refuse('KAFKA_STORAGE_ERROR', 'the decompression queue is full')
const failedLook = refuse('UNKNOWN_SERVER_ERROR', 'the batch could not be validated')
