/** A model of a partition: transactions, leader changes, deleted records and restores. */
import type { LeaderEpoch, Offset } from '../../../src/base/ids.ts'
import { ropeOf } from '../../../src/base/rope.ts'
import { nothingFound, type ReadResult } from '../../../src/broker/records/fetch-read.ts'
import { leaderEpochsPerGeneration } from '../../../src/chain/segment.ts'
import { type EpochLog, endOfEpoch, epochOf } from '../../../src/engine/partition/leader-epochs.ts'
import type { PartitionSource } from '../../../src/services/tables/partition-reader.ts'
import { type BatchOptions, buildBatch } from '../../../src/wire/build-batch.ts'

interface Batch {
  readonly base: number
  readonly end: number
  readonly values: readonly string[]
  readonly bytes: Buffer
  /** Each transaction has its own producer. */
  readonly producerId: number
  readonly outcome?: 'commit' | 'abort' | undefined
}

export interface Log {
  readonly batches: readonly Batch[]
  readonly segments: readonly { readonly base: number; readonly leaderEpoch: number }[]
  readonly start: number
}

export class ModelPartition {
  /** Never changed in place, so a copy of it is a backup. */
  log: Log = { batches: [], segments: [{ base: 0, leaderEpoch: 0 }], start: 0 }
  isDown = false
  /** The timestamp of the next batches. */
  timestampMs = 0
  readonly index: number
  /** The values of all transactions that were ever committed, and of all records outside transactions. */
  readonly everCommitted = new Set<string>()
  #epoch = 0
  #written = 0

  constructor(index: number) {
    this.index = index
  }

  get end(): number {
    return this.log.batches.at(-1)?.end ?? 0
  }

  /** What a `read_committed` consumer gets. */
  get committed(): string[] {
    const aborted = new Set(this.#aborted.map(({ producerId }) => producerId))
    const stable = this.#open?.base ?? this.end
    return this.log.batches.flatMap(one => (one.base < stable && !aborted.has(one.producerId) ? one.values : []))
  }

  append(count: number, isTransactional = false): void {
    const values = Array.from({ length: count }, () => `${this.index}.${this.#written++}`)
    this.#add(values, isTransactional ? (this.#open?.producerId ?? this.#written) : -1)
    if (!isTransactional) for (const value of values) this.everCommitted.add(value)
  }

  /** Appends a batch of one record that a producer has built badly. */
  appendRaw(options: BatchOptions): void {
    const base = this.end
    const bytes = buildBatch([{ value: 'raw' }], { ...options, baseOffset: base, leaderEpoch: this.#epoch })
    this.log = {
      ...this.log,
      batches: [...this.log.batches, { base, end: base + 1, values: [], bytes, producerId: -1 }],
    }
  }

  endTransaction(outcome: 'commit' | 'abort'): void {
    const producerId = this.#open?.producerId
    if (producerId === undefined) return
    this.#add([], producerId, outcome)
    const values = this.log.batches.flatMap(one => (one.producerId === producerId ? one.values : []))
    if (outcome === 'commit') for (const value of values) this.everCommitted.add(value)
  }

  changeLeader(epochs = 1): void {
    this.#epoch += epochs
    this.log = { ...this.log, segments: [...this.log.segments, { base: this.end, leaderEpoch: this.#epoch }] }
  }

  restore(backup: Log): void {
    this.log = backup
    this.changeLeader(leaderEpochsPerGeneration)
    this.endTransaction('abort')
  }

  /** The partition as one node sees it. Its metadata lags until it catches up, and its reads reach the leader. */
  source(): PartitionSource & { refresh(): void } {
    let known = this.#epochs
    const refresh = () => {
      known = this.#epochs
    }
    return {
      refresh,
      partition: {
        index: this.index,
        get logStartOffset() {
          return known.logStartOffset
        },
        endOfEpoch: epoch => endOfEpoch(known, epoch),
        epochOf: offset => epochOf(known, offset),
      },
      catchUp: async () => {
        refresh()
        return true
      },
      read: async from => this.#read(from),
    }
  }

  #read(from: number): ReadResult {
    if (this.isDown) return nothingFound('LEADER_NOT_AVAILABLE')
    const { batches, start } = this.log
    if (from < start || from > this.end) return nothingFound('OFFSET_OUT_OF_RANGE')
    const stable = this.#open?.base ?? this.end
    const found = batches.filter(({ base, end }) => end > from && base < stable).slice(0, 3)
    const records = ropeOf(...found.map(({ bytes }) => bytes))
    const offsets = { highWatermark: stable, lastStableOffset: stable, logStartOffset: start }
    return { error: 'NONE', records, aborted: this.#aborted, ...offsets }
  }

  #add(values: readonly string[], producerId: number, outcome?: Batch['outcome']): void {
    const base = this.end
    const records = (outcome ? [outcome] : values).map(value => ({ value }))
    const kind = { transactional: producerId >= 0, control: outcome !== undefined }
    const header = { baseOffset: base, leaderEpoch: this.#epoch, baseTimestamp: this.timestampMs }
    const bytes = buildBatch(records, { ...header, producerId, ...kind })
    const batch = { base, end: base + records.length, values, bytes, producerId, outcome }
    this.log = { ...this.log, batches: [...this.log.batches, batch] }
  }

  /** The first batch of the open transaction. */
  get #open(): Batch | undefined {
    const { batches } = this.log
    const last = batches.findLast(({ producerId }) => producerId >= 0)
    return last === undefined || last.outcome ? undefined : batches.find(one => one.producerId === last.producerId)
  }

  get #aborted() {
    const { batches } = this.log
    return batches
      .filter(({ outcome }) => outcome === 'abort')
      .map(({ producerId }) => ({
        producerId,
        firstOffset: batches.find(one => one.producerId === producerId)?.base as Offset,
      }))
  }

  get #epochs(): EpochLog {
    const segments = this.log.segments.map(({ base, leaderEpoch }, at, all) => ({
      base: base as Offset,
      end: (all[at + 1]?.base ?? null) as Offset | null,
      leaderEpoch: leaderEpoch as LeaderEpoch,
    }))
    return { segments, logStartOffset: this.log.start as Offset, nextOffset: this.end as Offset }
  }
}
