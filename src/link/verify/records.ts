/**
 * Compares the records of one partition. An offset that both sides have must hold the same record. One that only one side
 * has needs a reason: the other's retention, or its compaction. Compaction is a reason only if both sides end up with the
 * same record for that key, which takes a second pass.
 */
import type { KafkaRecord } from '../../wire/records.ts'
import type { Entry, LogReader } from './log-reader.ts'

export interface Log {
  readonly name: 'the source' | 'the copy'
  readonly reader: LogReader
  readonly configs: ReadonlyMap<string, { readonly value: string }>
  /** A key with a record from here on has been written since the verification began, or since the promotion. */
  readonly newFrom: number
}

export interface Counts {
  equal: number
  /** Records that only one side still has, by the reason. */
  compacted: number
  expired: number
  /** Whether the copy has records below the source's start. They are not read. */
  isLonger: boolean
}

export interface Pair {
  readonly source: Log
  readonly copy: Log
  readonly isPromoted: boolean
  readonly counts: Counts
  /** The memory for keys. Whenever it is full, both sides are read once more. */
  readonly keyBytesMax: number
  nowMs(): number
}

/** A batch begins with its offset, its length and its leader epoch, which a copy changes. */
const afterEpoch = 16
const keyOverheadBytes = 100
const clockSkewMs = 60_000
/** In place of the offset of a key's latest record. */
const absent = -1
const deleted = -2
const rewritten = Number.POSITIVE_INFINITY
const tailRounds = 3

export class RecordComparison {
  readonly #pair: Pair
  /** The keys of records that only one side has, numbered. */
  readonly #keys = new Map<string, number>()
  #keyBytes = 0
  #isCopyFull: boolean | null = null

  constructor(pair: Pair) {
    this.#pair = pair
  }

  /** Describes the first difference that it finds. */
  async run(): Promise<string | null> {
    const { source, copy } = this.#pair
    for (;;) {
      const [a, b] = await Promise.all([source.reader.peek(), copy.reader.peek()])
      let difference: string | null
      if (a !== undefined && (b === undefined || a.offset < b.offset)) difference = await this.#onlyIn(source, copy, a)
      else if (b === undefined) return this.#compareKeys()
      else if (a === undefined || b.offset < a.offset) difference = await this.#onlyIn(copy, source, b)
      else difference = this.#inBoth(a, b)
      if (difference !== null) return difference
    }
  }

  #inBoth(a: Entry, b: Entry): string | null {
    const { source, copy, counts } = this.#pair
    const isSame =
      a.record === null
        ? b.record === null && a.bytes.compare(b.bytes, afterEpoch, undefined, afterEpoch) === 0
        : isSameRecord(a, b)
    if (isSame) {
      if (a.outcome !== b.outcome && a.outcome !== 'open' && b.outcome !== 'open')
        return `offset ${a.offset} is ${a.outcome} in the source, and ${b.outcome} in the copy`
      if (!a.isMarker) counts.equal += a.record === null ? a.header.recordCount : 1
      source.reader.pop()
      copy.reader.pop()
    } else if (a.record === null) source.reader.decode()
    else if (b.record === null) copy.reader.decode()
    else if (this.#isOwnAbort(b)) copy.reader.pop()
    else return `offset ${a.offset} has another record in the copy than in the source`
    return null
  }

  async #onlyIn(log: Log, other: Log, entry: Entry): Promise<string | null> {
    const { copy, counts, keyBytesMax } = this.#pair
    const { offset, record, isMarker, outcome } = entry
    if (record === null) {
      log.reader.decode()
      return null
    }
    log.reader.pop()
    if (this.#isOwnAbort(entry)) return null
    if (await this.#isExpired(other, offset, record.timestampMs)) {
      if (isMarker) return null
      if (log !== copy) counts.expired++
      else {
        counts.isLonger = true
        copy.reader.skipTo(other.reader.start)
      }
      return null
    }
    // Compaction stops at the first open transaction.
    if (!hasPolicy(other, 'compact') || offset >= Math.min(other.reader.stable, other.reader.to))
      return `offset ${offset} is only in ${log.name}`
    if (isMarker) return null
    counts.compacted++
    const key = record.key?.toString('latin1')
    if (key === undefined || outcome === 'aborted' || this.#keys.has(key)) return null
    this.#keys.set(key, this.#keys.size)
    this.#keyBytes += key.length + keyOverheadBytes
    return this.#keyBytes < keyBytesMax ? null : this.#compareKeys()
  }

  /** Each side aborts the transactions that were open at a promotion, with markers of its own. */
  #isOwnAbort({ isMarker, outcome }: Entry): boolean {
    return this.#pair.isPromoted && isMarker && outcome === 'aborted'
  }

  /** The source may delete what it likes. The copy may lack only what its retention configs remove. */
  async #isExpired(log: Log, offset: number, timestampMs: number): Promise<boolean> {
    if (offset >= Math.min(log.reader.start, log.reader.to) || !hasPolicy(log, 'delete')) return false
    if (log === this.#pair.source) return true
    const [ms = -1, bytes = -1] = ['retention.ms', 'retention.bytes'].map(name => Number(log.configs.get(name)?.value))
    if (ms >= 0 && timestampMs + ms <= this.#pair.nowMs() + clockSkewMs) return true
    // Retention by size leaves at least that size, which only compaction reduces.
    this.#isCopyFull ??= bytes >= 0 && (hasPolicy(log, 'compact') || (await hasBytes(log, bytes)))
    return this.#isCopyFull
  }

  async #compareKeys(): Promise<string | null> {
    if (this.#keys.size === 0) return null
    const { source, copy } = this.#pair
    const [a, b] = await Promise.all([this.#latestIn(source), this.#latestIn(copy)])
    for (let i = 0; i < this.#keys.size; i++) {
      const [has, lacks] = (a.offsets[i] as number) > (b.offsets[i] as number) ? [a, b] : [b, a]
      const offset = has.offsets[i] as number
      const other = lacks.offsets[i] as number
      if (offset < 0 || offset === other || offset === rewritten) continue
      if (other === absent && (await this.#isExpired(lacks.log, offset, has.times[i] as number))) continue
      return `the key of offset ${offset} has that value in ${has.log.name}, and ${other < 0 ? 'none' : `the value of offset ${other}`} in ${lacks.log.name}`
    }
    this.#keys.clear()
    this.#keyBytes = 0
    return null
  }

  /** The latest committed record of each key. */
  async #latestIn(log: Log) {
    const offsets = new Float64Array(this.#keys.size).fill(absent)
    const times = new Float64Array(this.#keys.size)
    const reader = log.reader.again(0)
    // Records that arrive during the pass can make compaction remove earlier ones, so it goes on to the new end.
    for (let round = 0; round < tailRounds; round++) {
      reader.to = reader.stable
      for (let entry = await reader.peek(); entry !== undefined; entry = await reader.peek()) {
        const { offset, record, isMarker, outcome } = entry
        if (record === null && !isMarker && outcome === 'committed') reader.decode()
        else reader.pop()
        const i =
          record?.key == null || outcome !== 'committed' ? undefined : this.#keys.get(record.key.toString('latin1'))
        if (record === null || i === undefined) continue
        offsets[i] = offset >= log.newFrom ? rewritten : record.value === null ? deleted : offset
        times[i] = record.timestampMs
      }
    }
    log.reader.start = reader.start
    return { log, offsets, times }
  }
}

const hasPolicy = ({ configs }: Log, policy: string) =>
  (configs.get('cleanup.policy')?.value ?? 'delete').includes(policy)

async function hasBytes(log: Log, bytes: number): Promise<boolean> {
  const reader = log.reader.again(Math.max(log.reader.stable, log.reader.to))
  let left = bytes
  let counted = -1
  for (let entry = await reader.peek(); entry !== undefined && left > 0; entry = await reader.peek()) {
    if (entry.header.baseOffset > counted) left -= entry.header.bytes
    counted = entry.header.baseOffset
    reader.to = Math.max(reader.to, reader.stable)
    reader.pop()
  }
  return left <= 0
}

function isSameRecord(a: Entry, b: Entry): boolean {
  const x = a.record as KafkaRecord
  const y = b.record
  return (
    y !== null &&
    a.isMarker === b.isMarker &&
    a.header.producerId === b.header.producerId &&
    a.header.producerEpoch === b.header.producerEpoch &&
    x.timestampMs === y.timestampMs &&
    areEqual(x.key, y.key) &&
    areEqual(x.value, y.value) &&
    x.headers.length === y.headers.length &&
    x.headers.every(({ key, value }, i) => key === y.headers[i]?.key && areEqual(value, y.headers[i].value))
  )
}

const areEqual = (a: Buffer | null, b: Buffer | null) => (a === null || b === null ? a === b : a.equals(b))
