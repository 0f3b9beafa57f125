/**
 * `FETCH`: reads one record by its position. A batch can have thousands of records, so those behind the one that was
 * asked for are kept for the next commands. Every command still checks the client's ACLs and the log start offset.
 */
import { isUtf8 } from 'node:buffer'
import type { Offset } from '../../base/ids.ts'
import type { Done, Refused } from '../../engine/api/refusals.ts'
import type { PartitionApi, Storage, Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { TextCommand } from './commands.ts'
import { currentNumbersOf, numbersOf, oldestPosition, partitionsOf, storeNumbers } from './positions.ts'
import { type AheadHolder, bytesOf, type ReadAheadBudget, readAheadBounds } from './read-ahead.ts'

type Fetch = Extract<TextCommand, { readonly do: 'fetch' }>

/** All records from `from` up to `next`. */
interface Run {
  readonly from: number
  readonly next: number
  readonly records: readonly KafkaRecord[]
}

interface KeptRun extends Run, AheadHolder {
  readonly untilMs: number
}

/** Older records are read again, because compaction may have removed them. */
const keptMsMax = 1_000
/** Each reader of a partition needs one run. Beyond this many, the oldest is dropped. */
const runsMax = 64

export class PositionReader {
  readonly #clock: Clock
  readonly #budget: ReadAheadBudget
  /** By `keyOf`, oldest first. */
  readonly #runs = new Map<string, KeptRun[]>()
  /** The reads in progress, by `keyOf` and offset. */
  readonly #reads = new Map<string, Promise<Done<Run>>>()

  constructor(clock: Clock, budget: ReadAheadBudget) {
    this.#clock = clock
    this.#budget = budget
  }

  async fetch(gateway: Gateway, topic: Topic, asked: Fetch): Promise<{ readonly text: string } | Refused> {
    const { segment: number, offset, partition: index } = asked
    const partition = topic.partitions[index]
    if (partition === undefined) return { text: `ERR unknown partition ${index}` }
    const found = await gateway.withContext('fetch', async ({ deps: { storage } }) => {
      const found =
        (await storeNumbers(storage, topic)) ?? (await this.#marks(gateway, storage, topic, partition, asked))
      return 'message' in found ? found : { error: 'NONE' as const, ...found, key: keyOf(storage, topic, index) }
    })
    if (found.error !== 'NONE') return found
    const { numbering, logStartOffset, highWatermark, key } = found
    const oldest = oldestPosition(numbering, logStartOffset)
    if (number > 0 && (number < oldest.segment || (number === oldest.segment && offset < oldest.offset)))
      return { text: `ERR position deleted, the oldest is ${oldest.segment} ${oldest.offset}` }
    const base = numbering.bases[number - numbering.first]
    if (base === undefined) return { text: `ERR unknown segment ${number}` }
    const end = numbering.bases[number - numbering.first + 1] ?? highWatermark
    for (let from = base + offset; from < end; ) {
      const allowed = gateway.readable(topic.name)
      if (allowed.error !== 'NONE') return allowed
      const run = this.#kept(key, from) ?? (await this.#read(gateway, key, topic, index, from))
      if ('message' in run) return run
      const record = firstFrom(run, from)
      if (record !== undefined) return record.offset < end ? replyOf(record, base) : empty
      if (run.next === from) break
      from = run.next
    }
    return empty
  }

  /** Returns the partition's offset range, and segment numbers that are at least as new as its high watermark. */
  async #marks(gateway: Gateway, storage: Storage, topic: Topic, partition: PartitionApi, asked: Fetch) {
    const { index } = partition
    const withNumbers = (logStartOffset: Offset, highWatermark: number) => ({
      numbering: numbersOf(storage, topic, index),
      logStartOffset,
      highWatermark,
    })
    const here = gateway.marksHere(topic, partition)
    if (here !== null) return withNumbers(here.logStartOffset, here.highWatermark)
    // A kept record is below the high watermark, and the metadata has the rest. So the leader need not be asked.
    const kept = this.#keptAt(storage, topic, asked)
    if (kept !== undefined && (await storage.catchUp()) && this.#keptAt(storage, topic, asked) === kept)
      return withNumbers(partition.logStartOffset, kept.offset + 1)
    const marks = await gateway.marks(topic, partition)
    if (marks.error !== 'NONE') return marks
    const numbering = await currentNumbersOf(storage, topic, index, asked.segment)
    if ('error' in numbering) return numbering
    return { numbering, logStartOffset: marks.logStartOffset, highWatermark: marks.highWatermark }
  }

  #keptAt(storage: Storage, topic: Topic, { segment, offset, partition }: Fetch): KafkaRecord | undefined {
    const { first, bases } = numbersOf(storage, topic, partition)
    const base = bases[segment - first]
    const run = base === undefined ? undefined : this.#kept(keyOf(storage, topic, partition), base + offset)
    return run && firstFrom(run, (base as number) + offset)
  }

  #kept(key: string, offset: number): Run | undefined {
    const nowMs = this.#clock.monotonicMs()
    return this.#runs.get(key)?.find(({ from, next, untilMs }) => from <= offset && offset < next && nowMs < untilMs)
  }

  /** Clients that ask for the same position at once share a read, if it finds records. */
  async #read(gateway: Gateway, key: string, topic: Topic, partition: number, from: number): Promise<Done<Run>> {
    const place = `${key} ${from}`
    const other = this.#reads.get(place)
    const shared = other && (await other)
    if (shared?.error === 'NONE' && shared.records.length > 0) return shared
    const reading = gateway
      .read({ topic: topic.name, partition, from: from as Offset, ...readAheadBounds })
      .then((read): Done<Run> => (read.error === 'NONE' ? { ...read, from } : read))
    this.#reads.set(place, reading)
    const run = await reading.finally(() => this.#reads.delete(place))
    if (run.error === 'NONE' && run.records.length > 1) this.#keep(key, run)
    return run
  }

  #keep(key: string, { from, next, records }: Run): void {
    const nowMs = this.#clock.monotonicMs()
    const others = this.#runs.get(key) ?? []
    // A run that ends here was most likely this reader's.
    const done = others.filter((run, i) => run.next === from || run.untilMs <= nowMs || i <= others.length - runsMax)
    for (const run of done) run.dropAhead()
    const run: KeptRun = { from, next, records, untilMs: nowMs + keptMsMax, dropAhead: () => this.#drop(key, run) }
    this.#runs.set(key, [...(this.#runs.get(key) ?? []), run])
    this.#budget.hold(run, bytesOf(records))
  }

  #drop(key: string, run: KeptRun): void {
    this.#budget.release(run)
    const others = this.#runs.get(key)?.filter(other => other !== run) ?? []
    if (others.length === 0) this.#runs.delete(key)
    else this.#runs.set(key, others)
  }
}

const empty = { text: 'EMPTY' }

/** Includes the leader epoch, because after a loss other records get the same offsets. */
function keyOf(storage: Storage, topic: Topic, index: number): string {
  return `${topic.id} ${index} ${partitionsOf(storage, topic)[index]?.leaderEpoch}`
}

const firstFrom = ({ records }: Run, from: number) => records.find(({ offset }) => offset >= from)

function replyOf({ offset, value }: KafkaRecord, base: number) {
  if (value === null || !isUtf8(value)) return { text: 'ERR value is not text' }
  return { text: `OK ${offset + 1 - base} ${value}` }
}
