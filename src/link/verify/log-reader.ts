/** Reads a partition in order, with the outcome of each transaction. It holds one response, and decodes a batch only on request. */
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { endOf } from '../../log/segments/scan.ts'
import { splitBatches } from '../../services/links/copied-batches.ts'
import { readMarker } from '../../wire/control-batch.ts'
import { inFormat2, type MessageCodecs } from '../../wire/old-messages.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  codecOfBatch,
  controlBit,
  transactionalBit,
} from '../../wire/record-batch.ts'
import { type KafkaRecord, readRecords } from '../../wire/records.ts'
import type { Place } from '../partition-offsets.ts'
import { retryStep, type Waiting } from '../promotion.ts'
import { LinkError } from '../remote-cluster.ts'
import { type Bounds, type Side, Unreadable } from './side.ts'

export interface Reading extends Waiting {
  readonly codecs: MessageCodecs
  readonly fetchBytesMax?: number
  onBytes(bytes: number): void
}

/** A batch, or one of its records. */
export interface Entry {
  readonly offset: number
  readonly header: BatchHeader
  readonly bytes: Buffer
  readonly isMarker: boolean
  /** For a consumer with `read_committed`. A marker has the outcome that it states. */
  readonly outcome: 'committed' | 'aborted' | 'open'
  readonly record: KafkaRecord | null
}

const decodedBytesMax = 256 << 20

export class LogReader {
  /** The latest that the broker has reported. */
  start: number
  stable: number
  /** The reader ends before this offset. */
  to: number
  readonly #side: Side
  readonly #place: Place
  readonly #reading: Reading
  #from: number
  /** In reverse order. */
  #entries: Entry[] = []

  constructor(side: Side, place: Place, { start, stable, end }: Bounds, reading: Reading) {
    this.#side = side
    this.#place = place
    this.#reading = reading
    this.start = this.#from = start
    this.stable = stable
    this.to = end
  }

  /** Another reader of the partition, from its start. */
  again(end: number): LogReader {
    return new LogReader(this.#side, this.#place, { start: this.start, stable: this.stable, end }, this.#reading)
  }

  /** Undefined at the end. */
  async peek(): Promise<Entry | undefined> {
    while (this.#entries.length === 0 && this.#from < this.to) {
      let attempts = 0
      await retryStep(this.#reading, async () => {
        if (attempts++ > 0) await this.#side.refresh()
        await this.#fetch()
      })
    }
    const entry = this.#entries.at(-1)
    return entry !== undefined && entry.offset < this.to ? entry : undefined
  }

  pop(): void {
    this.#entries.pop()
  }

  skipTo(offset: number): void {
    this.#entries = []
    this.#from = offset
  }

  /** Replaces the next batch with its records, from `offsetMin` on. */
  decode(offsetMin = 0): void {
    const batch = this.#entries.pop() as Entry
    const { header, bytes } = batch
    try {
      const codec = codecOfBatch(header)
      const stored = bytes.subarray(batchHeaderBytes)
      if (codec === null) throw new Error('its codec is unknown')
      const plain = codec === 'none' ? stored : this.#reading.codecs.decompress(codec, stored, decodedBytesMax)
      for (const record of readRecords(header, ropeOf(plain)).reverse())
        if (record.offset >= offsetMin) this.#entries.push({ ...batch, offset: record.offset, record })
    } catch (error) {
      throw new Unreadable(
        `${this.#side.cluster.name} has an unreadable batch at offset ${batch.offset}: ${(error as Error).message}`,
      )
    }
  }

  async #fetch(): Promise<void> {
    const { codecs, onBytes, fetchBytesMax = 1 << 20 } = this.#reading
    const from = this.#from
    const missing = () => new LinkError(`${this.#side.cluster.name} does not return offset ${from}`)
    const isCommitted = from < this.stable
    const result = await this.#side.fetch(this.#place, from, isCommitted, fetchBytesMax)
    if (result === null) {
      const [bounds] = await this.#side.bounds([this.#place])
      if (typeof bounds !== 'object' || bounds.start <= from) throw missing()
      this.start = this.#from = bounds.start
      return
    }
    this.start = Math.max(this.start, result.logStartOffset)
    this.stable = Math.max(this.stable, result.lastStableOffset)
    onBytes(result.records?.length ?? 0)
    const converted = inFormat2(result.records ?? ropeOf(), codecs)
    const split = splitBatches(converted.records)
    const problem = converted.problem ?? split.problem
    const last = split.batches.at(-1)?.header
    if (last === undefined || !(endOf(last) > from)) throw problem === null ? missing() : new Unreadable(problem)
    this.#from = endOf(last)

    const ahead = (result.abortedTransactions ?? []).toSorted((a, b) => b.firstOffset - a.firstOffset)
    const aborting = new Set<number>()
    for (const { header, bytes } of split.batches) {
      while ((ahead.at(-1)?.firstOffset ?? endOf(header)) < endOf(header))
        aborting.add(ahead.pop()?.producerId as number)
      const isMarker = (header.attributes & controlBit) !== 0
      let outcome: Entry['outcome'] = 'committed'
      if (readMarker(header, bytes)?.isCommit === false) {
        aborting.delete(header.producerId)
        outcome = 'aborted'
      } else if (!isMarker && (header.attributes & transactionalBit) !== 0)
        outcome = !isCommitted ? 'open' : aborting.has(header.producerId) ? 'aborted' : 'committed'
      if (header.recordCount > 0 && endOf(header) > from)
        this.#entries.push({
          offset: header.baseOffset,
          header,
          bytes: flattenRope(bytes),
          isMarker,
          outcome,
          record: null,
        })
    }
    this.#entries.reverse()
    if ((this.#entries.at(-1)?.offset ?? from) < from) this.decode(from)
  }
}
