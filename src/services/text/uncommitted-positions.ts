/**
 * Keeps the text cursors' uncommitted positions after this node has stopped coordinating their group. They are kept
 * until a later coordinator confirms that it has taken them over, because coordinators may change faster than a
 * takeover completes, and a response may be lost.
 */
import type { TopicId } from '../../base/ids.ts'
import type { Clock } from '../../io/clock.ts'
import type { UncommittedPosition } from './partition-cursor.ts'

/** The uncommitted positions that a cursor had when its coordinator's term ended. */
export interface EndedCursor {
  readonly groupId: string
  readonly topicId: TopicId
  readonly term: number
  readonly leftMs: number
  readonly places: Promise<readonly UncommittedPosition[]>
}

/**
 * How long positions are kept. Older ones are useless: the group's offsets have changed since, or no client reads with
 * that group.
 */
const keptMsMax = 60_000
/**
 * Limits on the number of cursors, and of coordinator terms per cursor. Beyond them the oldest are dropped, and their
 * uncommitted records are delivered again.
 */
const cursorsMax = 10_000
const termsMax = 20

export class UncommittedPositions {
  readonly #clock: Clock
  /** By group and topic, the most recently added last. */
  readonly #left = new Map<string, readonly EndedCursor[]>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(groupId: string, topicId: TopicId, term: number, places: Promise<readonly UncommittedPosition[]>): void {
    const key = keyOf(groupId, topicId)
    const before = this.#of(key).slice(1 - termsMax)
    this.#left.delete(key)
    this.#left.set(key, [...before, { groupId, topicId, term, leftMs: this.#clock.monotonicMs(), places }])
    for (const oldest of this.#left.keys()) {
      if (this.#left.size <= cursorsMax && this.#of(oldest).length > 0) return
      this.#left.delete(oldest)
    }
  }

  async of(groupId: string, topicId: TopicId): Promise<readonly UncommittedPosition[]> {
    return (await Promise.all(this.#of(keyOf(groupId, topicId)).map(({ places }) => places))).flat()
  }

  /** Returns the latest positions of each cursor that no later coordinator has taken over. */
  waiting(): readonly EndedCursor[] {
    return [...this.#left.keys()].flatMap(key => this.#of(key).slice(-1))
  }

  /** Records that the coordinator of `term` has taken over the cursor, and drops the positions of all earlier terms. */
  begun(groupId: string, topicId: TopicId, term: number): void {
    const key = keyOf(groupId, topicId)
    const later = this.#of(key).filter(left => left.term >= term)
    if (later.length === 0) this.#left.delete(key)
    else this.#left.set(key, later)
  }

  #of(key: string): readonly EndedCursor[] {
    const sinceMs = this.#clock.monotonicMs() - keptMsMax
    return (this.#left.get(key) ?? []).filter(({ leftMs }) => leftMs >= sinceMs)
  }
}

export function keyOf(groupId: string, topicId: TopicId): string {
  return `${topicId} ${groupId}`
}
