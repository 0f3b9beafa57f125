/** The text cursors of all groups and topics in use. At the size limit, the least recently used ones are evicted. */
import type { TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { within } from '../../io/waits.ts'
import { TopicCursor } from './cursor.ts'
import type { CursorGateway, CursorTakeover, UncommittedPosition } from './partition-cursor.ts'
import { ReadAheadBudget } from './read-ahead.ts'
import { keyOf, UncommittedPositions } from './uncommitted-positions.ts'

export interface CursorBounds {
  readonly cursorsMax: number
  readonly readAheadBytesMax: number
}

const boundsDefault: CursorBounds = { cursorsMax: 10_000, readAheadBytesMax: 16 * 1024 * 1024 }

/** Maximum number of cursors scanned for one to evict. */
const checksMax = 100
/**
 * When the group gets a new coordinator, replies in flight have this long to complete. After that they count as not
 * sent.
 */
const leaveMsMax = 1_000
/** Timeout of the final commits at shutdown. */
const closeMsMax = 2_000

interface Held {
  readonly groupId: string
  readonly topicId: TopicId
  readonly cursor: TopicCursor
  readonly term: number
}

export class TextCursors {
  readonly #gateway: CursorGateway
  readonly #clock: Clock
  readonly #bounds: CursorBounds
  readonly readAhead: ReadAheadBudget
  /** The uncommitted positions of cursors whose coordinator term has ended. */
  readonly left: UncommittedPositions
  /** The cursors, least recently used first. */
  readonly #cursors = new Map<string, Held>()

  constructor(gateway: CursorGateway, clock: Clock, bounds: Partial<CursorBounds> = {}) {
    this.#gateway = gateway
    this.#clock = clock
    this.left = new UncommittedPositions(clock)
    this.#bounds = { ...boundsDefault, ...bounds }
    this.readAhead = new ReadAheadBudget(withinBudget('gateway', this.#bounds.readAheadBytesMax))
  }

  get size(): number {
    return this.#cursors.size
  }

  /**
   * Returns the cursor of a group and topic. In a cluster, a cursor belongs to one coordinator term. A new term gets a
   * new cursor, which first takes over the earlier terms' positions through `begin`.
   */
  of(groupId: string, { name, id }: Topic, term = 0, begin?: () => CursorTakeover): TopicCursor {
    const key = keyOf(groupId, id)
    const known = this.#cursors.get(key)
    if (known !== undefined && known.term !== term) this.#end(groupId, id, known)
    this.#cursors.delete(key)
    const held =
      known?.term === term
        ? known
        : { groupId, topicId: id, term, cursor: this.#newCursor(groupId, name, id, begin?.()) }
    this.#cursors.set(key, held)
    return held.cursor
  }

  /**
   * Ends the cursor if it belongs to a coordinator term before `term`, and returns the uncommitted positions of all
   * earlier terms. A repeated call returns them again.
   */
  leave(groupId: string, topicId: TopicId, term: number): Promise<readonly UncommittedPosition[]> {
    const key = keyOf(groupId, topicId)
    const known = this.#cursors.get(key)
    if (known !== undefined && known.term < term) {
      this.#cursors.delete(key)
      this.#end(groupId, topicId, known)
    }
    return this.left.of(groupId, topicId)
  }

  /** Ends all cursors that have uncommitted positions. */
  leaveOpen(): void {
    for (const [key, held] of this.#cursors) {
      if (held.cursor.isIdle) continue
      this.#cursors.delete(key)
      this.#end(held.groupId, held.topicId, held)
    }
  }

  #end(groupId: string, topicId: TopicId, { cursor, term }: Held): void {
    this.left.add(groupId, topicId, term, cursor.leave(leaveMsMax))
  }

  /**
   * Resolves when the sent records are committed, or after a timeout. Replies in flight get `waitMsMax` to complete.
   * Another node can still request the positions afterwards.
   */
  async close(waitMsMax = 0): Promise<void> {
    const closed = Promise.all([...this.#cursors.values()].map(({ cursor }) => cursor.close(waitMsMax)))
    await within(this.#clock, closeMsMax, closed)
  }

  #newCursor(groupId: string, topic: string, topicId: TopicId, beginning: CursorTakeover | undefined): TopicCursor {
    if (this.#cursors.size >= this.#bounds.cursorsMax) this.#forgetOne()
    const deps = { gateway: this.#gateway, clock: this.#clock, readAhead: this.readAhead, groupId, topic, topicId }
    return new TopicCursor({ ...deps, beginning })
  }

  /**
   * Evicts one cursor. At most one cursor per connection is in use, so most are idle. If none of the oldest is idle,
   * one whose commit keeps failing is evicted, because such cursors would otherwise pile up while they retry forever.
   * Its uncommitted records are delivered again.
   */
  #forgetOne(): void {
    let stuck: string | null = null
    let checks = 0
    for (const [key, { cursor }] of this.#cursors) {
      if (checks++ >= checksMax) break
      if (cursor.isIdle) {
        this.#forget(key)
        return
      }
      if (cursor.isStuck) stuck ??= key
    }
    if (stuck !== null) this.#forget(stuck)
  }

  #forget(key: string): void {
    void this.#cursors.get(key)?.cursor.close()
    this.#cursors.delete(key)
  }
}
