/**
 * Limits the locked records of each key, and lets the keys take turns. Of a key's waiting records, the first are ready:
 * as many as the key has free slots. So a take can lock any ready records without passing the limit. None of this is in
 * the stored state. A new leader reads the keys of the unfinished records again.
 *
 * The keys of each priority take turns in rounds. In a round, each key starts one record, the oldest first. A key that
 * gets a ready record joins the next round, so a stream of new keys holds up no other.
 */
import { none, OffsetSet } from './offset-set.ts'
import type { ReadyOffsets } from './ready.ts'
import { compareRows, type Row, SortedRows } from './sorted-rows.ts'
import type { Range } from './types.ts'

/** Stands for the key of all records without one. Every hash is lower. */
const noKey = 2 ** 53
const runningKeyBytes = 60

/**
 * The keys' first ready records of one rank, by round. A rank is a negated priority, so the most urgent sorts first.
 */
interface Rounds {
  readonly rank: number
  present: OffsetSet
  next: OffsetSet
}

interface Turn {
  readonly offset: number
  /** The record's position among the waiting records of its key. */
  readonly place: number
}

export class KeyTurns {
  readonly limit: number
  /** Unfinished offsets whose key and priority have not been read from the log yet. */
  readonly unread = new OffsetSet()
  readonly #ready: ReadyOffsets
  /** The offset, key and rank of each unfinished record whose key is known. */
  readonly #known = new SortedRows()
  /** The key, rank and offset of each of those that has no lock, due time or dead-letter mark. */
  readonly #waiting = new SortedRows()
  readonly #lockedByKey = new Map<number, number>()
  /** One for each rank that a known record has had, the most urgent first. */
  readonly #rounds: Rounds[] = []

  constructor(limit: number, ready: ReadyOffsets) {
    this.limit = limit
    this.#ready = ready
  }

  get size(): number {
    return this.#known.size
  }

  get memoryBytes(): number {
    let bytes = this.unread.memoryBytes + this.#known.memoryBytes + this.#waiting.memoryBytes
    for (const { present, next } of this.#rounds) bytes += present.memoryBytes + next.memoryBytes
    return bytes + this.#lockedByKey.size * runningKeyBytes
  }

  /** Null if the record has no key, or if that is unknown. */
  keyOf(offset: number): number | null {
    const key = this.#known.at(offset)?.[1] ?? noKey
    return key === noKey ? null : key
  }

  /** Notes the key of a record that does not wait yet. A locked record's key may be known before its priority. */
  learn(offset: number, key: number | null, priority: number, isLocked: boolean): Row {
    const known = this.#known.at(offset)
    if (known !== null) this.#known.delete(...known)
    const row = [offset, known?.[1] ?? key ?? noKey, this.#roundsOf(0 - priority).rank] as const
    this.#known.add(...row)
    if (isLocked && known === null) this.#change(key ?? noKey, 1, null)
    return row
  }

  /** Lets records wait for their turn. They must have no lock, due time or dead-letter mark. */
  offer(from: number, to: number): void {
    for (let at = this.unread.nextAbsent(from, to); at < to; at = this.unread.nextAbsent(at + 1, to)) {
      // A record stays unknown if compaction removed it while it was locked. The next read of it finishes it.
      const [, key, rank] = this.#known.at(at) ?? this.learn(at, null, 0, false)
      const row = [key, rank, at] as const
      const free = this.#freeSlots(key)
      const first = free > 0 ? this.#waiting.at(key) : null
      this.#waiting.add(...row)
      if (free <= 0) continue
      const beyond = first === null || free === none ? null : this.#waiting.at(key, free)
      if (beyond !== null && compareRows(beyond, row) <= 0) continue
      if (beyond !== null) this.#ready.delete(beyond[2], beyond[2] + 1)
      this.#ready.add(at, at + 1)
      if (first === null || compareRows(row, first) < 0) this.#passTurn(first, row, false)
    }
  }

  /** Starts ready records. The caller removes them from the ready ones. */
  lock(range: Range): void {
    for (const [offset, key, rank] of this.#knownIn(range)) this.#change(key, 1, [key, rank, offset])
  }

  /** Counts the start or the end of locks on records that do not wait. */
  countLocks(range: Range, change: 1 | -1): void {
    for (const [, key] of this.#knownIn(range)) this.#change(key, change, null)
  }

  /** Ends the wait of records. The caller then removes them from the ready ones. */
  withdraw(range: Range, isFinished: boolean): void {
    if (isFinished) this.unread.delete(range.from, range.to)
    for (const [offset, key, rank] of this.#knownIn(range)) {
      this.#change(key, 0, [key, rank, offset])
      if (isFinished) this.#known.delete(offset, key, rank)
    }
  }

  /** The next `countMax` offsets to deliver, if they are locked in this order. */
  first(countMax: number): Range[] {
    const ranges: { from: number; to: number }[] = []
    const joining = new Map<number, Turn[]>()
    let left = countMax
    const deliver = (round: Turn[], rank: number): Turn[] => {
      const following: Turn[] = []
      for (const { offset, place } of round.sort((a, b) => a.offset - b.offset).slice(0, left)) {
        const last = ranges.at(-1)
        if (last?.to === offset) last.to++
        else ranges.push({ from: offset, to: offset + 1 })
        if (--left === 0) break
        const key = (this.#known.at(offset) as Row)[1]
        const next = place + 1 < this.#freeSlots(key) ? this.#waiting.at(key, place + 1) : null
        if (next === null) continue
        if (next[1] !== rank && !joining.has(next[1])) joining.set(next[1], [])
        const turns = next[1] === rank ? following : (joining.get(next[1]) as Turn[])
        turns.push({ offset: next[2], place: place + 1 })
      }
      return following
    }
    for (const { rank, present, next } of this.#rounds) {
      let round = [...deliver(turnsIn(present, left), rank), ...turnsIn(next, left), ...(joining.get(rank) ?? [])]
      while (round.length > 0) round = deliver(round, rank)
    }
    return ranges
  }

  /** Changes a key's count of locked records by one at most, and removes at most one of its waiting records. */
  #change(key: number, locks: number, leaving: Row | null): void {
    const former = this.#freeSlots(key) > 0 ? this.#waiting.at(key) : null
    const hasLeft = leaving !== null && this.#waiting.delete(...leaving)
    if (locks === 0 && !hasLeft) return
    const locked = (this.#lockedByKey.get(key) ?? 0) + locks
    if (locked === 0) this.#lockedByKey.delete(key)
    else this.#lockedByKey.set(key, locked)
    const free = this.#freeSlots(key)
    const hasStarted = locks > 0 && hasLeft
    // A record that starts uses its own slot. Any other change moves the record at the last free slot in or out of the
    // ready set.
    const place = locks > 0 ? free : free - 1
    const edge = hasStarted || place < 0 || free === none ? null : this.#waiting.at(key, place)
    if (edge !== null) this.#ready[locks > 0 ? 'delete' : 'add'](edge[2], edge[2] + 1)
    const first = free <= 0 ? null : former !== null && !hasLeft ? former : this.#waiting.at(key)
    this.#passTurn(former, first, hasStarted)
  }

  /** Replaces a key's first ready record. The key stays in its round unless it has started a record. */
  #passTurn(from: Row | null, to: Row | null, hasStarted: boolean): void {
    if (!hasStarted && from?.[2] === to?.[2]) return
    let isPresent = false
    if (from !== null) {
      const rounds = this.#roundsOf(from[1])
      if (hasStarted && rounds.present.size === 0) [rounds.present, rounds.next] = [rounds.next, rounds.present]
      isPresent = rounds.present.has(from[2])
      rounds[isPresent ? 'present' : 'next'].delete(from[2], from[2] + 1)
    }
    if (to === null) return
    const stays = isPresent && !hasStarted && from?.[1] === to[1]
    this.#roundsOf(to[1])[stays ? 'present' : 'next'].add(to[2], to[2] + 1)
  }

  #freeSlots(key: number): number {
    return key === noKey ? none : this.limit - (this.#lockedByKey.get(key) ?? 0)
  }

  #roundsOf(rank: number): Rounds {
    for (const rounds of this.#rounds) if (rounds.rank === rank) return rounds
    const rounds = { rank, present: new OffsetSet(), next: new OffsetSet() }
    this.#rounds.push(rounds)
    this.#rounds.sort((a, b) => a.rank - b.rank)
    return rounds
  }

  #knownIn({ from, to }: Range): Row[] {
    const rows: Row[] = []
    for (let at = from; at < to; at++) {
      const row = this.#known.at(at)
      if (row !== null) rows.push(row)
    }
    return rows
  }
}

function turnsIn(round: OffsetSet, countMax: number): Turn[] {
  const turns: Turn[] = []
  for (let at = round.next(0); at !== none && turns.length < countMax; at = round.next(at + 1))
    turns.push({ offset: at, place: 0 })
  return turns
}
