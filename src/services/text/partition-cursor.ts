/**
 * The position in one partition at which the next `GET` continues. All clients that read as the same group share it:
 *
 *     committed ≤ … handed out, not known to be sent … ≤ position ─ ahead ─► end
 *
 * Each record is handed out once, and returns to the cursor if its reply could not be sent. The committed offset never
 * passes an unsent record. It follows in the background, one commit at a time, each up to the latest sent position. A
 * crash may therefore redeliver the last few records, but skips none.
 *
 * Another client, such as a reset tool, may also commit for the group. The cursor notices that at its next check of the
 * committed offset, and moves there.
 *
 * A committed offset expires unless it is committed again, so a check also renews it from time to time.
 */
import { advance, type Offset, type TopicId } from '../../base/ids.ts'
import { invariant } from '../../base/invariant.ts'
import { isInternalGroup } from '../../coordinator/groups/model/internal-groups.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import type { KafkaRecord } from '../../wire/records.ts'
import type { Gateway } from '../gateway/gateway.ts'
import type { OffsetBounds } from '../gateway/routing.ts'
import { type AheadHolder, bytesOf, type ReadAheadBudget, readAheadBounds } from './read-ahead.ts'

/** The gateway methods that cursors use. */
export type CursorGateway = Pick<
  Gateway,
  'topic' | 'marksHere' | 'marks' | 'read' | 'committed' | 'commit' | 'joined' | 'offsetsRetention'
>

export interface CursorDeps {
  readonly gateway: CursorGateway
  readonly clock: Clock
  readonly readAhead: ReadAheadBudget
  readonly groupId: string
  readonly topic: string
  readonly topicId: TopicId
  /**
   * Takes over the positions of the group's earlier coordinators before the first record is handed out. Set if an
   * earlier coordinator may have had this cursor.
   */
  readonly beginning?: CursorTakeover | undefined
}

/** The next record of a partition, or an unreadable batch at that position. */
export interface Entry {
  readonly offset: Offset
  readonly next: Offset
  readonly value: Buffer | null
  /** Why the entry cannot be read, or null if it can. */
  readonly damage: string | null
}

export type Head = Entry | 'nothing' | Refused

/**
 * A cursor's position at the time another node took over. It is valid only if the group's committed offset is one of
 * `ours`, which shows that no other client has committed since.
 */
export interface UncommittedPosition {
  readonly partition: number
  /** The committed offsets that the cursor itself found or wrote. A null item means no committed offset. */
  readonly ours: readonly (Offset | null)[]
  /** All records before this offset were sent. */
  readonly offset: Offset
  /** Offsets of later records that were also sent, although an earlier one was not. */
  readonly sent: readonly Offset[]
}

export interface CursorTakeover {
  /**
   * Collects and commits the positions of the group's earlier coordinators, and returns the positions to start from.
   */
  readonly begin: () => Promise<readonly UncommittedPosition[] | Refused>
  /** Called once the cursor has adopted the positions that `begin` returned. */
  readonly begun: () => void
}

const retryMs = 1_000
/** How often an unchanged offset is committed again within `offsets.retention.minutes`, at most. */
const renewalsMax = 100
/**
 * Maximum number of remembered offsets that were sent but not committed. Records beyond it are delivered again if
 * another node takes over.
 */
const sentMax = 10_000
/** Commit errors that are not worth a retry: the group has members, or the topic was deleted. */
const notOurs: ReadonlySet<string> = new Set(['UNKNOWN_MEMBER_ID', 'UNKNOWN_TOPIC_OR_PARTITION'])
/** Maximum number of read attempts in one call of `head`, in case the log keeps changing. */
const checksMax = 100

export class PartitionCursor implements AheadHolder {
  readonly #deps: CursorDeps
  readonly #partition: number
  /**
   * Called when an offset commit fails with a non-retriable error, after which the cursor may no longer move the
   * group's offsets.
   */
  readonly #onRefused: () => void
  #isPlaced = false
  /**
   * A generation number, incremented whenever the cursor is repositioned. Records handed out in an earlier generation
   * are ignored.
   */
  #generation = 0
  #position = 0 as Offset
  /** Whether the group has no position yet, so that it misses nothing below the log start. */
  #isNew = false
  #ahead: readonly KafkaRecord[] = []
  #aheadAt = 0
  /** The offset at which reading continues after `#ahead`. */
  #aheadEnd = 0 as Offset
  readonly #outstanding = new Set<Entry>()
  /** Entries whose replies were not sent, in offset order. They are handed out again first. */
  readonly #returned: Entry[] = []
  /** Offsets that were sent but not committed, possibly by the previous coordinator. The cursor skips them. */
  #sent = new Set<Offset>()
  /** The position inherited from the group's previous coordinator, or null once the cursor is positioned. */
  #heritage: UncommittedPosition | null
  /**
   * The log start offset and high watermark from the last read, if another node leads the partition. They apply to the
   * records of that read.
   */
  #marksRead: OffsetBounds | null = null

  /** The group's committed offset, as far as this cursor knows. */
  #committed = 0 as Offset
  /**
   * The committed offsets that this cursor itself found or wrote, and that the group may still have. Any other
   * committed offset was set by another client.
   */
  #ours = new Set<Offset | null>()
  /** When this cursor last began a commit that succeeded. */
  #committedAtMs = Number.NEGATIVE_INFINITY
  #isRenewalDue = false
  #isChecking = false
  #committing: Offset | null = null
  #commits: Promise<void> = Promise.resolve()
  #retry: Timer | null = null
  #isClosed = false
  #hasLeft = false
  #settling: PromiseWithResolvers<void> | null = null

  constructor(deps: CursorDeps, partition: number, onRefused: () => void, heritage: UncommittedPosition | null = null) {
    this.#deps = deps
    this.#partition = partition
    this.#onRefused = onRefused
    this.#heritage = heritage
  }

  /** Whether the cursor can be dropped without losing state. */
  get isIdle(): boolean {
    return this.#outstanding.size === 0 && this.#committing === null && this.#target() === this.#committed
  }

  /** Whether the last commit failed and awaits a retry, while no reply is in flight to a client. */
  get isStuck(): boolean {
    return this.#outstanding.size === 0 && this.#committing === null && this.#retry !== null
  }

  // Starts a check for commits by other clients. Call `beginCheck`, fetch the group's committed offset, and pass it to
  // `endCheck`.

  beginCheck(): void {
    this.#isChecking = true
  }

  endCheck(found: Offset | null, { logStartOffset }: PartitionApi): void {
    if (!this.#isPlaced || !this.#ours.has(found)) this.#place(found, logStartOffset)
    this.abandonCheck()
    if (found !== null) this.#renewIfDue()
  }

  #renewIfDue(): void {
    const { gateway, groupId } = this.#deps
    if (isInternalGroup(groupId) || this.#committing !== null) return
    const { retentionMs, nowMs } = gateway.offsetsRetention()
    if (Math.abs(nowMs - this.#committedAtMs) < retentionMs / renewalsMax) return
    this.#isRenewalDue = true
    this.#commitSoon()
    // Only a check may start a renewal. A later one could undo the commit of another client.
    this.#isRenewalDue = false
  }

  abandonCheck(): void {
    this.#isChecking = false
  }

  /** Discards the position, so that the next read restarts from the group's committed offset. */
  #lose(): void {
    this.#isPlaced = false
    this.#forget()
    this.#committed = this.#position
  }

  #place(found: Offset | null, start: Offset): void {
    this.#isPlaced = true
    this.#forget()
    this.#position = found ?? start
    this.#isNew = found === null
    this.#committed = this.#position
    this.#ours = new Set([found, this.#committing])
    this.#sent = new Set(this.#heritage?.ours.includes(found) ? this.#heritage.sent : [])
    this.#heritage = null
  }

  /** Forgets all records that were handed out or read ahead. */
  #forget(): void {
    this.#generation++
    this.#outstanding.clear()
    this.#returned.length = 0
    this.#marksRead = null
    this.dropAhead()
  }

  // Reading from the log.

  /** Returns the next entry without consuming it. */
  async head(of: Topic, log: PartitionApi): Promise<Head> {
    for (let check = 0; check < checksMax; check++) {
      const here = this.#deps.gateway.marksHere(of, log)
      const marks = here ?? this.#marksRead
      const known = marks === null ? null : this.#knownHead(marks)
      // Only the leader can be sure that there are no more records. On any other node, read again.
      if (marks !== null) this.#isNew = false
      if (known !== null && (here !== null || known !== 'nothing')) return known
      const from = this.#position
      const { topic, readAhead } = this.#deps
      const ask = { topic, partition: this.#partition, from, ...readAheadBounds, isCommitted: true }
      if (!this.#isThere()) return { error: 'UNKNOWN_TOPIC_OR_PARTITION', message: 'the topic was deleted meanwhile' }
      const read = await this.#deps.gateway.read(ask)
      invariant(this.#position === from, 'one at a time looks ahead')
      // The log's offset range moved during the read. Refresh it and try again.
      if (read.error === 'OFFSET_OUT_OF_RANGE') {
        const ends = here === null ? await this.#deps.gateway.marks(of, log) : null
        if (ends !== null && 'message' in ends) return ends
        this.#marksRead = ends
        continue
      }
      if (read.error === 'CORRUPT_MESSAGE' && read.next !== null) {
        return { offset: from, next: read.next, value: null, damage: read.message }
      }
      if (read.error !== 'NONE') return read
      this.#isNew = false
      // In a `read_committed` read, the reported end stops at an open transaction. Do not move back to it: another
      // client may have committed a later offset.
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

  /** Returns the next entry if it is known without a read, otherwise null. */
  #knownHead({ logStartOffset, highWatermark }: OffsetBounds): Head | null {
    const deleted = this.#passDeleted(logStartOffset)
    if (deleted !== null) return deleted
    if (this.#returned[0] !== undefined) return this.#returned[0]
    // Above the high watermark, the records were lost in a disaster, and new records will get those offsets.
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

  /** Moves past the records that were deleted unread, and returns the error that tells one client of them. */
  #passDeleted(logStartOffset: Offset): Refused | null {
    const from = this.#returned[0]?.offset ?? this.#position
    if (from >= logStartOffset) return null
    while (this.#returned[0] !== undefined && this.#returned[0].offset < logStartOffset) this.#returned.shift()
    if (this.#position < logStartOffset) this.#move(logStartOffset)
    else this.#commitSoon()
    const message = `records deleted unread, offsets ${from} to ${logStartOffset - 1} of partition ${this.#partition}`
    return this.#isNew ? null : { error: 'OFFSET_OUT_OF_RANGE', message }
  }

  #entryOf({ offset, value }: KafkaRecord): Entry {
    const isLast = this.#aheadAt === this.#ahead.length - 1
    return { offset, next: isLast ? this.#aheadEnd : advance(offset, 1), value, damage: null }
  }

  dropAhead(): void {
    this.#ahead = []
    this.#aheadAt = 0
    this.#deps.readAhead.release(this)
  }

  #move(to: Offset): void {
    // After a move backwards, new records will get the offsets that were marked as sent.
    if (to < this.#position) this.#sent.clear()
    this.#position = to
    this.dropAhead()
    this.#commitSoon()
  }

  // Handing out to a client.

  /** Consumes the entry that `head` returned. Call the returned function once, with whether the reply was sent. */
  handOut(entry: Entry): (isSent: boolean) => void {
    if (this.#returned[0] === entry) this.#returned.shift()
    else this.#pass(entry)
    this.#outstanding.add(entry)
    const generation = this.#generation
    return isSent => {
      if (generation !== this.#generation || !this.#outstanding.delete(entry)) return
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

  // Committing the group's offset.

  /** Returns the offset to commit: all records before it were sent. */
  #target(): Offset {
    let target = Math.min(this.#position, this.#returned[0]?.offset ?? this.#position)
    for (const { offset } of this.#outstanding) target = Math.min(target, offset)
    return target as Offset
  }

  #commitSoon(): void {
    if (this.#committing !== null || this.#retry !== null || this.#isClosed) return
    if (this.#needsCommit()) this.#commits = this.#commitOn()
  }

  #needsCommit(): boolean {
    return this.#isPlaced && (this.#isRenewalDue || this.#target() !== this.#committed)
  }

  /** Commits until the committed offset reaches the target. Records sent during one commit go into the next. */
  async #commitOn(): Promise<void> {
    while (!this.#hasLeft && this.#needsCommit()) {
      const beganMs = this.#deps.gateway.offsetsRetention().nowMs
      const target = this.#target()
      this.#committing = target
      this.#ours.add(target)
      const outcome = await this.#commit(target)
      this.#committing = null
      if (outcome === 'done') {
        this.#committed = target
        this.#committedAtMs = beganMs
        for (const offset of this.#sent) if (offset < target) this.#sent.delete(offset)
        if (!this.#isChecking) this.#ours = new Set([target])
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
    const { gateway, groupId, topic } = this.#deps
    if (!this.#isThere()) return 'not ours'
    try {
      const { error } = await gateway.commit(groupId, topic, this.#partition, target)
      if (error === 'NONE') return 'done'
      const isLost = notOurs.has(error)
      return isLost ? 'not ours' : 'again'
    } catch {
      // The gateway throws only fatal errors, and has already reported this one. The process is about to stop.
      return 'again'
    }
  }

  /**
   * Whether the topic name still refers to the same topic id; a recreated topic has different records and offsets.
   * Callers use the gateway right after this check, with no `await` in between.
   */
  #isThere(): boolean {
    const found = this.#deps.gateway.topic(this.#deps.topic)
    return found.error === 'NONE' && found.topic.id === this.#deps.topicId
  }

  #retryLater(): void {
    if (this.#isClosed) return
    this.#retry = this.#deps.clock.setTimer(retryMs, () => {
      this.#retry = null
      this.#commitSoon()
    })
  }

  /** Resolves when the outcomes of all replies in flight are known. */
  untilSettled(): Promise<void> {
    if (this.#outstanding.size === 0) return Promise.resolve()
    this.#settling ??= Promise.withResolvers()
    return this.#settling.promise
  }

  /**
   * Ends the cursor without another commit, and returns its position, or null if it has none yet. It waits for a commit
   * in progress, which must not land after the next coordinator's commits.
   */
  async leave(waitMs: number): Promise<UncommittedPosition | null> {
    this.#hasLeft = true
    this.#end()
    await within(this.#deps.clock, waitMs, Promise.all([this.#commits]))
    if (!this.#isPlaced) return this.#heritage
    const offset = this.#target()
    const sent = [...this.#sent].filter(each => each >= offset)
    // Include `offset` in `ours`, because the next coordinator may commit that offset and then be replaced too.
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
