/**
 * The place in one partition at which the next `GET` goes on, shared by everybody who reads as one group:
 *
 *     committed ≤ … handed out, not known to be sent … ≤ position ─ ahead ─► end
 *
 * A record is handed out once; it comes back when its reply could not be sent. What is committed never passes a record that
 * was not sent, and follows behind by itself: one commit at a time, of wherever sending has come by then. So a crash may give
 * the last few records out again, and skips none.
 *
 * Somebody else may commit for the group, too (a tool that resets it): that is noticed at the next look, and followed.
 */
import { advance, type Offset, type TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { within } from '../../engine/api/deadline.ts'
import type { PartitionStore, Topic } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import type { Door } from '../gateway/gateway.ts'
import type { Refused } from '../gateway/outcomes.ts'
import type { Marks } from '../gateway/routing.ts'
import type { AheadHolder, ReadAhead } from './read-ahead.ts'

/** What cursors ask of the broker. */
export type CursorDoor = Pick<Door, 'topic' | 'marksHere' | 'marks' | 'read' | 'committed' | 'commit' | 'joined'>

export interface CursorParts {
  readonly door: CursorDoor
  readonly clock: Clock
  readonly readAhead: ReadAhead
  readonly groupId: string
  readonly topic: string
  readonly topicId: TopicId
  /** Comes before the first record is given out, where there may have been others before. */
  readonly beginning?: Beginning | undefined
}

/** A record in its turn, or what lies there and cannot be read. */
export interface Entry {
  readonly offset: Offset
  readonly next: Offset
  readonly value: Buffer | null
  /** Why it cannot be read; null where it can. */
  readonly damage: string | null
}

export type Head = Entry | 'nothing' | Refused

/** Where a cursor had come when another node took over. It holds if the log of groups has one of `ours`, and nothing of somebody else. */
export interface LeftPlace {
  readonly partition: number
  /** Null: nothing. */
  readonly ours: readonly (Offset | null)[]
  /** All before it was sent. */
  readonly offset: Offset
  /** Sent as well, while one before them was not. */
  readonly sent: readonly Offset[]
}

export interface Beginning {
  /** The places to begin with. */
  readonly begin: () => Promise<readonly LeftPlace[] | Refused>
  /** The cursor has them now. */
  readonly begun: () => void
}

const readBytesMax = 64 * 1024
const readRecordsMax = 1000
/** What surrounds a value in memory, about. */
const recordOverheadBytes = 200
const retryMs = 1_000
/** Of those that were sent before others; beyond that they come again when another node takes over. */
const sentMax = 10_000
/** Refusals of a commit after which it makes no sense to try again: members have the group, or nobody. */
const notOurs: ReadonlySet<string> = new Set(['UNKNOWN_MEMBER_ID', 'UNKNOWN_TOPIC_OR_PARTITION'])
/** How often the log may change under one look at it. */
const looksMax = 100

export class PartitionCursor implements AheadHolder {
  readonly #parts: CursorParts
  readonly #partition: number
  /** Told when the group's places are not ours to move any more. */
  readonly #onRefused: () => void
  #isPlaced = false
  /** Counts how often it was placed anew: what was handed out before does not count any more. */
  #life = 0
  #position = 0 as Offset
  #ahead: readonly KafkaRecord[] = []
  #aheadAt = 0
  /** Where reading goes on behind `#ahead`. */
  #aheadEnd = 0 as Offset
  readonly #outstanding = new Set<Entry>()
  /** Came back, in order. */
  readonly #returned: Entry[] = []
  /** Sent and not committed, perhaps by the coordinator before: passed over where the cursor comes to them. */
  #sent = new Set<Offset>()
  /** Where it begins; null when it has begun. */
  #heritage: LeftPlace | null
  /** As the last read found the partition, where another node leads it. They hold for what that read brought. */
  #marksRead: Marks | null = null

  /** Where the log of groups has it, as far as that matters. */
  #committed = 0 as Offset
  /** All that a look into that log may find there and that is of our own doing. */
  #ours = new Set<Offset | null>()
  #isLooking = false
  #committing: Offset | null = null
  #commits: Promise<void> = Promise.resolve()
  #retry: Timer | null = null
  #isClosed = false
  #hasLeft = false
  #settling: PromiseWithResolvers<void> | null = null

  constructor(parts: CursorParts, partition: number, onRefused: () => void, heritage: LeftPlace | null = null) {
    this.#parts = parts
    this.#partition = partition
    this.#onRefused = onRefused
    this.#heritage = heritage
  }

  /** Nothing is lost by forgetting it. */
  get isIdle(): boolean {
    return this.#outstanding.size === 0 && this.#committing === null && this.#target() === this.#committed
  }

  /** The last commit was refused, and nothing that is on its way to a client is lost by forgetting it. */
  get isStuck(): boolean {
    return this.#outstanding.size === 0 && this.#committing === null && this.#retry !== null
  }

  // What others committed. `beginLook`, then ask the log of groups, then `endLook` with what it has.

  beginLook(): void {
    this.#isLooking = true
  }

  endLook(found: Offset | null, { logStartOffset }: PartitionStore): void {
    if (!this.#isPlaced || !this.#ours.has(found)) this.#place(found, logStartOffset)
    this.abandonLook()
  }

  abandonLook(): void {
    this.#isLooking = false
  }

  /** Where it goes on is looked up again. */
  #lose(): void {
    this.#isPlaced = false
    this.#forget()
    this.#committed = this.#position
  }

  #place(found: Offset | null, start: Offset): void {
    this.#isPlaced = true
    this.#forget()
    this.#position = found ?? start
    this.#committed = this.#position
    this.#ours = new Set([found, this.#committing])
    this.#sent = new Set(this.#heritage?.ours.includes(found) ? this.#heritage.sent : [])
    this.#heritage = null
  }

  /** What was handed out does not count any more. */
  #forget(): void {
    this.#life++
    this.#outstanding.clear()
    this.#returned.length = 0
    this.#marksRead = null
    this.dropAhead()
  }

  // Out of the log.

  /** What comes next. Nothing is taken by looking. */
  async head(of: Topic, store: PartitionStore): Promise<Head> {
    for (let look = 0; look < looksMax; look++) {
      const here = this.#parts.door.marksHere(of, store)
      const marks = here ?? this.#marksRead
      const known = marks === null ? null : this.#knownHead(marks)
      // Whether there is nothing more, only the leader knows.
      if (known !== null && (here !== null || known !== 'nothing')) return known
      const from = this.#position
      const { topic, readAhead } = this.#parts
      const ask = {
        topic,
        partition: this.#partition,
        from,
        bytesMax: readBytesMax,
        recordsMax: readRecordsMax,
        isCommitted: true,
      }
      if (!this.#isThere()) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'the topic was deleted meanwhile' }
      const read = await this.#parts.door.read(ask)
      invariant(this.#position === from, 'one at a time looks ahead')
      // It was moved while it was read: the next look begins where it is now.
      if (read.error === 'OFFSET_OUT_OF_RANGE') {
        const ends = here === null ? await this.#parts.door.marks(of, store) : null
        if (ends !== null && 'message' in ends) return ends
        this.#marksRead = ends
        continue
      }
      if (read.error === 'CORRUPT_MESSAGE' && read.next !== null) {
        return { offset: from, next: read.next, value: null, damage: read.message }
      }
      if (read.error !== 'NONE') return read
      // It ends where a transaction is open; a position behind that, where somebody has moved it, holds.
      const highWatermark = Math.max(read.highWatermark, from) as Offset
      this.#marksRead = here === null ? { logStartOffset: read.logStartOffset, highWatermark } : null
      if (read.records.length === 0) {
        if (read.next === from) return 'nothing'
        this.#move(read.next)
        continue
      }
      this.#ahead = read.records
      this.#aheadAt = 0
      this.#aheadEnd = read.next
      readAhead.hold(this, bytesOf(read.records))
    }
    return { error: 'REQUEST_TIMED_OUT', message: 'the log changes faster than it can be read' }
  }

  /** Null: it has to be read. */
  #knownHead({ logStartOffset, highWatermark }: Marks): Entry | 'nothing' | null {
    while (this.#returned[0] !== undefined && this.#returned[0].offset < logStartOffset) this.#returned.shift()
    if (this.#returned[0] !== undefined) return this.#returned[0]
    // Deleted before it was read; or lost in a disaster, and there will be others at these offsets.
    if (this.#position < logStartOffset) this.#move(logStartOffset)
    if (this.#position > highWatermark) this.#move(highWatermark)
    for (;;) {
      const record = this.#ahead[this.#aheadAt]
      if (record === undefined) break
      const entry = this.#entryOf(record)
      if (!this.#sent.has(entry.offset)) return entry
      this.#pass(entry)
      this.#commitSoon()
    }
    return this.#position === highWatermark ? 'nothing' : null
  }

  #entryOf({ offset, value }: KafkaRecord): Entry {
    const isLast = this.#aheadAt === this.#ahead.length - 1
    return { offset, next: isLast ? this.#aheadEnd : advance(offset, 1), value, damage: null }
  }

  dropAhead(): void {
    this.#ahead = []
    this.#aheadAt = 0
    this.#parts.readAhead.release(this)
  }

  #move(to: Offset): void {
    // There will be others at these offsets.
    if (to < this.#position) this.#sent.clear()
    this.#position = to
    this.dropAhead()
    this.#commitSoon()
  }

  // To a client.

  /** Takes the entry that was looked at. To be called back once with what became of the reply. */
  handOut(entry: Entry): (isSent: boolean) => void {
    if (this.#returned[0] === entry) this.#returned.shift()
    else this.#pass(entry)
    this.#outstanding.add(entry)
    const life = this.#life
    return isSent => {
      if (life !== this.#life || !this.#outstanding.delete(entry)) return
      if (this.#outstanding.size === 0) this.#settling?.resolve()
      if (!isSent) {
        const at = this.#returned.findIndex(({ offset }) => offset > entry.offset)
        this.#returned.splice(at < 0 ? this.#returned.length : at, 0, entry)
      } else if (this.#sent.size < sentMax) this.#sent.add(entry.offset)
      this.#commitSoon()
    }
  }

  #pass({ next }: Entry): void {
    this.#position = next
    while ((this.#ahead[this.#aheadAt]?.offset ?? next) < next) this.#aheadAt++
    if (this.#aheadAt === this.#ahead.length) this.dropAhead()
  }

  // Into the log of groups.

  /** Behind everything that was sent. */
  #target(): Offset {
    let target = Math.min(this.#position, this.#returned[0]?.offset ?? this.#position)
    for (const { offset } of this.#outstanding) target = Math.min(target, offset)
    return target as Offset
  }

  #commitSoon(): void {
    if (this.#committing !== null || this.#retry !== null || this.#isClosed) return
    if (this.#isPlaced && this.#target() !== this.#committed) this.#commits = this.#commitOn()
  }

  /** What is sent while a commit is under way goes into the next. */
  async #commitOn(): Promise<void> {
    while (this.#isPlaced && !this.#hasLeft && this.#target() !== this.#committed) {
      const target = this.#target()
      this.#committing = target
      this.#ours.add(target)
      const outcome = await this.#commit(target)
      this.#committing = null
      if (outcome === 'done') {
        this.#committed = target
        for (const offset of this.#sent) if (offset < target) this.#sent.delete(offset)
        if (!this.#isLooking) this.#ours = new Set([target])
      } else if (outcome === 'again') {
        this.#retryLater()
        return
      } else {
        this.#lose()
        this.#onRefused()
        return
      }
    }
  }

  async #commit(target: Offset): Promise<'done' | 'again' | 'not ours'> {
    const { door, groupId, topic } = this.#parts
    if (!this.#isThere()) return 'not ours'
    try {
      const { error } = await door.commit(groupId, topic, this.#partition, target)
      if (error === 'NONE') return 'done'
      const isLost = notOurs.has(error)
      return isLost ? 'not ours' : 'again'
    } catch {
      // The process is about to stop, and whoever stops it has been told why.
      return 'again'
    }
  }

  /**
   * Whether the topic of that name is still the one that this is about: another has records and offsets of its own. Nothing
   * comes between this look and a call of the door that is made with it.
   */
  #isThere(): boolean {
    const found = this.#parts.door.topic(this.#parts.topic)
    return found.error === 'NONE' && found.topic.id === this.#parts.topicId
  }

  #retryLater(): void {
    if (this.#isClosed) return
    this.#retry = this.#parts.clock.setTimer(retryMs, () => {
      this.#retry = null
      this.#commitSoon()
    })
  }

  /** Resolves when it is known of all that was handed out what became of it. */
  untilSettled(): Promise<void> {
    if (this.#outstanding.size === 0) return Promise.resolve()
    this.#settling ??= Promise.withResolvers()
    return this.#settling.promise
  }

  /**
   * Ends it without another commit; null where it had no place yet. One that is under way is waited for: it must not come behind those
   * of the next coordinator.
   */
  async leave(waitMs: number): Promise<LeftPlace | null> {
    this.#hasLeft = true
    this.#end()
    await within(this.#parts.clock, waitMs, Promise.all([this.#commits]))
    if (!this.#isPlaced) return this.#heritage
    const offset = this.#target()
    const sent = [...this.#sent].filter(each => each >= offset)
    // The next coordinator may commit it and go, too.
    return { partition: this.#partition, ours: [...this.#ours, offset], offset, sent }
  }

  async close(): Promise<void> {
    this.#retry?.cancel()
    this.#retry = null
    this.#commitSoon()
    this.#end()
    await this.#commits
  }

  #end(): void {
    this.#retry?.cancel()
    this.#retry = null
    this.#isClosed = true
    this.dropAhead()
  }
}

function bytesOf(records: readonly KafkaRecord[]): number {
  let bytes = 0
  for (const { key, value } of records) bytes += (key?.length ?? 0) + (value?.length ?? 0) + recordOverheadBytes
  return bytes
}
