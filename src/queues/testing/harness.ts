/** A clock that tests move, and a queue whose changes go through their encoding into a coordinator's state. */
import { Prng } from '../../base/prng.ts'
import type { Clock, ClockTrust } from '../../io/clock.ts'
import { decodeChange, decodeState, encodeChange, encodeState } from '../encoding.ts'
import { SharePartitionQueue } from '../queue.ts'
import { QueueState } from '../state.ts'
import type { AcknowledgeType, AcquireRequest, Acquisition, FoundRecords, QueueConfig } from '../types.ts'

export const defaults: QueueConfig = {
  deliveryLimit: 5,
  lockMs: 30_000,
  locksMax: 2000,
  backoffMs: 0,
  backoffMsMax: 900_000,
  order: 'none',
  delays: false,
  deadLetters: false,
}

export class TestClock implements Clock {
  wallMs = 1_800_000_000_000
  elapsedMs = 0
  trusted: ClockTrust = 'full'
  nowMs = () => this.wallMs
  monotonicMs = () => this.elapsedMs
  trust = () => this.trusted

  setTimer(): never {
    throw new Error('a queue sets no timers')
  }

  advance(ms: number): void {
    this.wallMs += ms
    this.elapsedMs += ms
  }
}

export class Harness {
  readonly clock = new TestClock()
  readonly config: QueueConfig
  readonly stored = new QueueState()
  queue: SharePartitionQueue

  constructor(config: Partial<QueueConfig> = {}) {
    this.config = { ...defaults, ...config }
    this.queue = this.reload()
  }

  /** A new leader takes over. */
  reload(): SharePartitionQueue {
    this.queue = new SharePartitionQueue(decodeState(encodeState(this.stored)), this.config, this.clock, new Prng(1))
    return this.queue
  }

  /** Reads a range in which every offset has a record. */
  read(from: number, to: number, record?: (offset: number) => Pick<FoundRecords, 'key' | 'dueMs'>): void {
    const found =
      record === undefined
        ? [{ from, to }]
        : Array.from({ length: to - from }, (_, at) => ({ from: from + at, to: from + at + 1, ...record(from + at) }))
    this.queue.read({ from, to, found, opened: record !== undefined })
  }

  take(countMax: number, rest: Partial<AcquireRequest> = {}): Acquisition | null {
    return this.queue.take({ member: 'a', countMax, batches: [{ from: 0, to: 2 ** 53 }], wholeBatches: false, ...rest })
  }

  acknowledge(type: AcknowledgeType, from: number, to = from + 1): string {
    return this.queue.acknowledge({ member: 'a' }, [{ from, to, type }]).outcome
  }

  /** Writes changes until there is none, and returns their sizes. */
  write(changesMax = Number.POSITIVE_INFINITY): number[] {
    const sizes: number[] = []
    while (sizes.length < changesMax) {
      const change = this.queue.nextChange()
      if (change === null) break
      const bytes = encodeChange(change)
      sizes.push(bytes.length)
      this.stored.apply(decodeChange(bytes))
      this.queue.written()
    }
    return sizes
  }

  /** Lets time pass and does the work that is then due. Returns the number of ticks. */
  pass(ms: number): number {
    this.clock.advance(ms)
    let ticks = 0
    for (; this.queue.nextTickInMs() === 0; ticks++) this.queue.tick()
    return ticks
  }
}
