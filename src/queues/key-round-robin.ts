/**
 * Limits the locked records of each key, and serves the keys round-robin. A key's first waiting records are ready: as
 * many as the key has free slots. So a take can lock any ready records without exceeding the limit. None of this is in
 * the stored state. A new leader reads the keys of the unfinished records again.
 *
 * The keys of each priority are served in rounds. In a round, each key starts one record, the oldest first. A key that
 * gets a ready record joins the next round, so a stream of new keys cannot starve the other keys.
 */
import { none, OffsetSet } from './offset-set.ts'
import type { ReadyOffsets } from './ready.ts'
import { compareRows, type Row, SortedRows } from './sorted-rows.ts'
import type { Range } from './types.ts'

/** The key used for all records that have none. Every key hash is lower. */
const noKey = 2 ** 53
const runningKeyBytes = 60

/**
 * The first ready record of each key at one rank, split into the current round and the next. A rank is a negated
 * priority, so the most urgent sorts first.
 */
interface Rounds {
  readonly rank: number
  current: OffsetSet
  next: OffsetSet
}

interface Candidate {
  readonly offset: number
  /** The record's position among the waiting records of its key. */
  readonly position: number
}

export class KeyRoundRobin {
  readonly limit: number
  /** Unfinished offsets whose key and priority have not been read from the log yet. */
  readonly unread = new OffsetSet()
  readonly #ready: ReadyOffsets
  /** The offset, key and rank of each unfinished record whose key is known. */
  readonly #known = new SortedRows()
  /** The key, rank and offset of each known record that has no lock, due time or dead-letter mark. */
  readonly #waiting = new SortedRows()
  readonly #lockedByKey = new Map<number, number>()
  /** One entry for each rank that a known record has had, the most urgent first. */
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
    for (const { current, next } of this.#rounds) bytes += current.memoryBytes + next.memoryBytes
    return bytes + this.#lockedByKey.size * runningKeyBytes
  }

  /** Returns the record's key hash. Null if the record has no key, or if its key has not been read. */
  keyOf(offset: number): number | null {
    const key = this.#known.at(offset)?.[1] ?? noKey
    return key === noKey ? null : key
  }

  /** Registers the key of a record that is not waiting yet. A locked record's key may be known before its priority. */
  learn(offset: number, key: number | null, priority: number, isLocked: boolean): Row {
    const known = this.#known.at(offset)
    if (known !== null) this.#known.delete(...known)
    const row = [offset, known?.[1] ?? key ?? noKey, this.#roundsOf(0 - priority).rank] as const
    this.#known.add(...row)
    if (isLocked && known === null) this.#updateKey(key ?? noKey, 1, null)
    return row
  }

  /** Adds records to the waiting records of their keys. They must have no lock, due time or dead-letter mark. */
  offer(from: number, to: number): void {
    for (let at = this.unread.nextAbsent(from, to); at < to; at = this.unread.nextAbsent(at + 1, to)) {
      // A record stays unknown if compaction removed it while it was locked. The next read of it finishes it.
      const [, key, rank] = this.#known.at(at) ?? this.learn(at, null, 0, false)
      const row = [key, rank, at] as const
      const free = this.#freeSlots(key)
      const first = free > 0 ? this.#waiting.at(key) : null
      this.#waiting.add(...row)
      if (free <= 0) continue
      const displaced = first === null || free === none ? null : this.#waiting.at(key, free)
      if (displaced !== null && compareRows(displaced, row) <= 0) continue
      if (displaced !== null) this.#ready.delete(displaced[2], displaced[2] + 1)
      this.#ready.add(at, at + 1)
      if (first === null || compareRows(row, first) < 0) this.#replaceFirstReady(first, row, false)
    }
  }

  /** Counts ready records as locked. The caller removes them from the ready set. */
  lock(range: Range): void {
    for (const [offset, key, rank] of this.#knownIn(range)) this.#updateKey(key, 1, [key, rank, offset])
  }

  /** Counts a lock that begins (1) or ends (-1) on each record of the range. The records must not be waiting. */
  countLocks(range: Range, change: 1 | -1): void {
    for (const [, key] of this.#knownIn(range)) this.#updateKey(key, change, null)
  }

  /** Removes records from the waiting records of their keys. The caller then removes them from the ready set. */
  withdraw(range: Range, isFinished: boolean): void {
    if (isFinished) this.unread.delete(range.from, range.to)
    for (const [offset, key, rank] of this.#knownIn(range)) {
      this.#updateKey(key, 0, [key, rank, offset])
      if (isFinished) this.#known.delete(offset, key, rank)
    }
  }

  /** The next `countMax` offsets to deliver, if they are locked in this order. */
  first(countMax: number): Range[] {
    const ranges: { from: number; to: number }[] = []
    const joining = new Map<number, Candidate[]>()
    let left = countMax
    const deliver = (round: Candidate[], rank: number): Candidate[] => {
      const following: Candidate[] = []
      for (const { offset, position } of round.sort((a, b) => a.offset - b.offset).slice(0, left)) {
        const last = ranges.at(-1)
        if (last?.to === offset) last.to++
        else ranges.push({ from: offset, to: offset + 1 })
        if (--left === 0) break
        const key = (this.#known.at(offset) as Row)[1]
        const next = position + 1 < this.#freeSlots(key) ? this.#waiting.at(key, position + 1) : null
        if (next === null) continue
        if (next[1] !== rank && !joining.has(next[1])) joining.set(next[1], [])
        const candidates = next[1] === rank ? following : (joining.get(next[1]) as Candidate[])
        candidates.push({ offset: next[2], position: position + 1 })
      }
      return following
    }
    for (const { rank, current, next } of this.#rounds) {
      let round = [
        ...deliver(candidatesIn(current, left), rank),
        ...candidatesIn(next, left),
        ...(joining.get(rank) ?? []),
      ]
      while (round.length > 0) round = deliver(round, rank)
    }
    return ranges
  }

  /** Changes a key's count of locked records by one at most, and removes at most one of its waiting records. */
  #updateKey(key: number, locks: number, removed: Row | null): void {
    const former = this.#freeSlots(key) > 0 ? this.#waiting.at(key) : null
    const wasRemoved = removed !== null && this.#waiting.delete(...removed)
    if (locks === 0 && !wasRemoved) return
    const locked = (this.#lockedByKey.get(key) ?? 0) + locks
    if (locked === 0) this.#lockedByKey.delete(key)
    else this.#lockedByKey.set(key, locked)
    const free = this.#freeSlots(key)
    const hasStarted = locks > 0 && wasRemoved
    // A record that starts uses its own slot. Any other change moves the record at the last free slot in or out of the
    // ready set.
    const position = locks > 0 ? free : free - 1
    const lastSlotRow = hasStarted || position < 0 || free === none ? null : this.#waiting.at(key, position)
    if (lastSlotRow !== null) this.#ready[locks > 0 ? 'delete' : 'add'](lastSlotRow[2], lastSlotRow[2] + 1)
    const first = free <= 0 ? null : former !== null && !wasRemoved ? former : this.#waiting.at(key)
    this.#replaceFirstReady(former, first, hasStarted)
  }

  /** Replaces a key's first ready record. The key stays in its round unless it has started a record. */
  #replaceFirstReady(from: Row | null, to: Row | null, hasStarted: boolean): void {
    if (!hasStarted && from?.[2] === to?.[2]) return
    let isInCurrentRound = false
    if (from !== null) {
      const rounds = this.#roundsOf(from[1])
      if (hasStarted && rounds.current.size === 0) [rounds.current, rounds.next] = [rounds.next, rounds.current]
      isInCurrentRound = rounds.current.has(from[2])
      rounds[isInCurrentRound ? 'current' : 'next'].delete(from[2], from[2] + 1)
    }
    if (to === null) return
    const stays = isInCurrentRound && !hasStarted && from?.[1] === to[1]
    this.#roundsOf(to[1])[stays ? 'current' : 'next'].add(to[2], to[2] + 1)
  }

  #freeSlots(key: number): number {
    return key === noKey ? none : this.limit - (this.#lockedByKey.get(key) ?? 0)
  }

  #roundsOf(rank: number): Rounds {
    for (const rounds of this.#rounds) if (rounds.rank === rank) return rounds
    const rounds = { rank, current: new OffsetSet(), next: new OffsetSet() }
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

function candidatesIn(round: OffsetSet, countMax: number): Candidate[] {
  const candidates: Candidate[] = []
  for (let at = round.next(0); at !== none && candidates.length < countMax; at = round.next(at + 1))
    candidates.push({ offset: at, position: 0 })
  return candidates
}
