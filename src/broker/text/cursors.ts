/** The cursors of all groups and topics that somebody reads by. Those that nobody has used for long are forgotten. */
import type { TopicId } from '../../base/ids.ts'
import { withinBudget } from '../../base/memory-budget.ts'
import { within } from '../../engine/api/deadline.ts'
import type { Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import { Cursor } from './cursor.ts'
import type { Beginning, CursorDoor, LeftPlace } from './partition-cursor.ts'
import { ReadAhead } from './read-ahead.ts'
import { keyOf, LeftPlaces } from './uncommitted-positions.ts'

export interface CursorBounds {
  readonly cursorsMax: number
  readonly readAheadBytesMax: number
}

const boundsDefault: CursorBounds = { cursorsMax: 10_000, readAheadBytesMax: 16 * 1024 * 1024 }

/** How many are looked at for one that can be forgotten. */
const looksMax = 100
/** What is on its way to clients has so long to arrive when another term begins; then it counts as not sent. */
const leaveMsMax = 1_000
/** How long the last commits may take. */
const closeMsMax = 2_000

interface Held {
  readonly groupId: string
  readonly topicId: TopicId
  readonly cursor: Cursor
  readonly term: number
}

export class Cursors {
  readonly #door: CursorDoor
  readonly #clock: Clock
  readonly #bounds: CursorBounds
  readonly #readAhead: ReadAhead
  /** Of terms that are over. */
  readonly left: LeftPlaces
  /** The one that was used longest ago first. */
  readonly #cursors = new Map<string, Held>()

  constructor(door: CursorDoor, clock: Clock, bounds: Partial<CursorBounds> = {}) {
    this.#door = door
    this.#clock = clock
    this.left = new LeftPlaces(clock)
    this.#bounds = { ...boundsDefault, ...bounds }
    this.#readAhead = new ReadAhead(withinBudget('gateway', this.#bounds.readAheadBytesMax))
  }

  get size(): number {
    return this.#cursors.size
  }

  /** In a cluster a cursor is one of the coordinator's term: another one has a beginning. */
  of(groupId: string, { name, id }: Topic, term = 0, begin?: () => Beginning): Cursor {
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

  /** Ends a cursor that belongs to an earlier term, and tells of all places that were left; again, if it is asked again. */
  leave(groupId: string, topicId: TopicId, term: number): Promise<readonly LeftPlace[]> {
    const key = keyOf(groupId, topicId)
    const known = this.#cursors.get(key)
    if (known !== undefined && known.term < term) {
      this.#cursors.delete(key)
      this.#end(groupId, topicId, known)
    }
    return this.left.of(groupId, topicId)
  }

  /** Ends all of which something is not committed. */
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
   * Resolves when what was sent is committed, or that took too long; what is on its way has so long to be sent. Another node can still ask
   * for the places.
   */
  async close(patienceMs = 0): Promise<void> {
    const closed = Promise.all([...this.#cursors.values()].map(({ cursor }) => cursor.close(patienceMs)))
    await within(this.#clock, closeMsMax, closed)
  }

  #newCursor(groupId: string, topic: string, topicId: TopicId, beginning: Beginning | undefined): Cursor {
    if (this.#cursors.size >= this.#bounds.cursorsMax) this.#forgetOne()
    const parts = { door: this.#door, clock: this.#clock, readAhead: this.#readAhead, groupId, topic, topicId }
    return new Cursor({ ...parts, beginning })
  }

  /**
   * Those in use are as many as there are connections at most. Where none of the first is idle, one goes whose commit was
   * refused: it is tried again without end, and so many must not wait for that. What it gave out is given out again.
   */
  #forgetOne(): void {
    let stuck: string | null = null
    let looks = 0
    for (const [key, { cursor }] of this.#cursors) {
      if (looks++ >= looksMax) break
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
