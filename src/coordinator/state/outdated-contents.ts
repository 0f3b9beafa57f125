/**
 * Decides when a coordinator's log must be rewritten to erase user data ("contents"), such as a job's error. A rewrite
 * is due when the log has more records with such contents than the live state has.
 */
import type { Erasure } from '../../engine/api/services.ts'
import type { PartitionApi } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { runSteps, WorkSliceCounter } from '../../io/steps.ts'
import type { KeyAndValue } from './state-record.ts'

export interface OutdatedContentsDeps {
  readonly clock: Clock
  readonly partitionApi: PartitionApi
  readonly erasure?: Erasure | null
  readonly hasContents?: (record: KeyAndValue) => boolean
  readonly live: () => Iterable<readonly KeyAndValue[]>
  readonly onDue: () => void
  readonly fail: (error: unknown) => void
}

export class OutdatedContents {
  readonly #deps: OutdatedContentsDeps
  /** The records with contents in the log's segments, including those below its start offset. */
  #count = 0
  /** No contents were outdated before this monotonic time. */
  #sinceMs = Number.NEGATIVE_INFINITY
  #isDue = false
  #timer: Timer | null = null
  #untrack: (() => void) | null = null

  constructor(deps: OutdatedContentsDeps) {
    this.#deps = deps
  }

  get isDue(): boolean {
    return this.#isDue
  }

  /** Call for each record that is replayed or appended. */
  note(record: KeyAndValue): void {
    if (this.#deps.erasure == null || this.#deps.hasContents?.(record) !== true) return
    if (this.#count++ > 0 || this.#untrack === null) return
    this.#sinceMs = this.#deps.clock.monotonicMs()
    this.#schedule(this.#deps.erasure.waitMs / 2)
  }

  /** Call after the replay. */
  start(): void {
    const { erasure } = this.#deps
    if (erasure == null) return
    this.#untrack = erasure.track(() => (this.#count > 0 ? this.#sinceMs : Number.POSITIVE_INFINITY))
    // Assume that the records below the start offset have contents, because the replay has not seen them.
    if (this.#startsInsideSegment()) this.#count++
    if (this.#count > 0) this.#schedule(erasure.checkMs)
  }

  stop(): void {
    this.#timer?.cancel()
    this.#untrack?.()
    this.#untrack = null
  }

  /** Call before the rewrite. Returns the function to call after the older records are deleted. */
  beginErasing(): () => void {
    const count = this.#count
    const beganMs = this.#deps.clock.monotonicMs()
    this.#isDue = false
    return () => {
      // Discard the result of any check during the rewrite, which counted the rewritten records twice.
      this.#isDue = false
      if (this.#startsInsideSegment()) return
      this.#count -= count
      this.#sinceMs = beganMs
    }
  }

  #startsInsideSegment(): boolean {
    const { partitionApi } = this.#deps
    const start = partitionApi.logStartOffset
    return partitionApi.segments().some(({ base, end }) => base < start && start < (end ?? partitionApi.highWatermark))
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#deps.clock.setTimer(delayMs, () => void this.#check().catch(this.#deps.fail))
  }

  async #check(): Promise<void> {
    const { clock, erasure, onDue } = this.#deps
    if (this.#count === 0 || erasure == null) return
    const beganMs = clock.monotonicMs()
    const liveCount = await runSteps(clock, this.#countLive())
    if (this.#untrack === null) return
    this.#schedule(erasure.waitMs / 2)
    this.#isDue = this.#count > liveCount
    if (this.#isDue) onDue()
    else this.#sinceMs = beganMs
  }

  *#countLive(): Generator<void, number> {
    const { live, hasContents } = this.#deps
    const meter = new WorkSliceCounter()
    let count = 0
    for (const records of live()) {
      for (const record of records) if (hasContents?.(record) === true) count++
      if (meter.isFullWith(1 + records.length)) yield
    }
    return count
  }
}
