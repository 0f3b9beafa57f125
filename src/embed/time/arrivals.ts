/**
 * When the records of each partition arrived. Clients stamp records by clocks that do not move with the broker's, and a
 * test may check those timestamps, so the records stay as they are. An answer may be too late, but never too early.
 */
import type { PartitionKey } from '../../io/calendar.ts'

/** The records from `offset` up to the next entry's had arrived by `atMs`. */
interface Entry {
  readonly offset: number
  readonly atMs: number
}

/** Beyond this, the two entries that are closest in time are joined. */
const entriesMax = 256
/** Beyond this, the oldest partition is forgotten, and its records age from their timestamps. */
const partitionsMax = 50_000

export class Arrivals {
  readonly #partitions = new Map<string, Entry[]>()

  note(partition: PartitionKey, offset: number, atMs: number): void {
    const key = keyOf(partition)
    const entries = this.#partitions.get(key) ?? []
    this.#partitions.set(key, entries)
    if (this.#partitions.size > partitionsMax) this.#partitions.delete(this.#partitions.keys().next().value as string)
    // A new leader may have truncated the log.
    while ((entries.at(-1)?.offset ?? -1) >= offset) entries.pop()
    if (entries.at(-1)?.atMs !== atMs && entries.push({ offset, atMs }) > entriesMax) joinClosest(entries)
  }

  of(partition: PartitionKey, offset: number): number | null {
    return this.#partitions.get(keyOf(partition))?.findLast(entry => entry.offset <= offset)?.atMs ?? null
  }

  copy(): Arrivals {
    const copy = new Arrivals()
    for (const [key, entries] of this.#partitions) copy.#partitions.set(key, [...entries])
    return copy
  }
}

const keyOf = ({ topicId, index }: PartitionKey) => `${topicId} ${index}`

function joinClosest(entries: Entry[]): void {
  const timeAt = (i: number) => (entries[i] as Entry).atMs
  // An entry's records arrived after the entry before it, so this bounds the error of the joined entry.
  const spanAt = (i: number) => timeAt(i + 1) - timeAt(i - 1)
  let best = 1
  for (let i = 2; i < entries.length - 1; i++) if (spanAt(i) < spanAt(best)) best = i
  entries.splice(best, 2, { offset: (entries[best] as Entry).offset, atMs: timeAt(best + 1) })
}
