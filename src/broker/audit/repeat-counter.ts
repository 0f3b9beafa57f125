/**
 * Counts repeated events in a bounded table. The first of its kind is written at once, and the number of repeats once a
 * minute. A row without repeats in a whole minute is dropped. The written counts add up to the number of events.
 */
import type { Clock, Timer } from '../../io/clock.ts'

export const countMs = 60_000
/** Beyond this, the events of all further clients share one row. */
export const rowsMax = 1_000
/** Beyond this, a client's further events share one row, so that one client cannot hide the others. */
export const rowsPerClientMax = 250

interface Row<T> {
  readonly event: T
  repeats: number
}

export class RepeatCounter<T> {
  readonly #clock: Clock
  readonly #write: (event: T, count: number) => void
  readonly #overflowOf: (event: T, namesClient: boolean) => T
  /** The rows by client, and then by the rest of the event. An overflow row has the empty key. */
  readonly #rows = new Map<string, Map<string, Row<T>>>()
  #size = 0
  #timer: Timer | null = null

  constructor(
    clock: Clock,
    write: (event: T, count: number) => void,
    overflowOf: (event: T, namesClient: boolean) => T,
  ) {
    this.#clock = clock
    this.#write = write
    this.#overflowOf = overflowOf
  }

  count(client: string, key: string, event: T): void {
    const own = this.#rows.get(client)
    const isClientFull = (own?.size ?? 0) >= rowsPerClientMax
    const isFull = this.#size >= rowsMax
    const row =
      own?.get(key) ??
      (isClientFull || isFull ? own?.get('') : undefined) ??
      (isFull ? this.#rows.get('')?.get('') : undefined)
    if (row !== undefined) row.repeats++
    else if (isFull) this.#add('', '', this.#overflowOf(event, false))
    else if (isClientFull) this.#add(client, '', this.#overflowOf(event, true))
    else this.#add(client, key, event)
  }

  close(): void {
    this.#timer?.cancel()
    this.#writeCounts()
  }

  #add(client: string, key: string, event: T): void {
    // Copy the strings, because a slice of a client's text would keep the whole text in memory.
    const [ownClient, copy] = JSON.parse(JSON.stringify([client, event])) as [string, T]
    this.#rows.set(ownClient, (this.#rows.get(client) ?? new Map()).set(key, { event: copy, repeats: 0 }))
    this.#size++
    this.#timer ??= this.#nextTimer()
    this.#write(copy, 1)
  }

  #nextTimer(): Timer {
    return this.#clock.setTimer(countMs, () => {
      this.#writeCounts()
      this.#timer = this.#size === 0 ? null : this.#nextTimer()
    })
  }

  #writeCounts(): void {
    for (const [client, rows] of this.#rows) {
      for (const [key, row] of rows) {
        if (row.repeats > 0) this.#write(row.event, row.repeats)
        else if (rows.delete(key)) this.#size--
        row.repeats = 0
      }
      if (rows.size === 0) this.#rows.delete(client)
    }
  }
}
