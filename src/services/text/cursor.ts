/**
 * A group's cursor in one topic: a position in each partition, and the partition to serve next. Requests are
 * serialized, so that no record is handed to two clients.
 */
import { isUtf8 } from 'node:buffer'
import { isInternalGroup } from '../../coordinator/groups/model/internal-groups.ts'
import type { Refused } from '../../engine/api/refusals.ts'
import type { Topic } from '../../engine/api/storage.ts'
import { within } from '../../io/waits.ts'
import type { TakeKind, Taken } from '../gateway/take-messages.ts'
import { type CursorDeps, type Entry, PartitionCursor, type UncommittedPosition } from './partition-cursor.ts'

export const movedOn: Refused = { error: 'NOT_COORDINATOR', message: 'another node has the place of this group' }

export class TopicCursor {
  readonly #deps: CursorDeps
  readonly #partitions: PartitionCursor[] = []
  #turn = 0
  /** False once the group is known to have no members, and always for internal groups, which clients cannot join. */
  #mayHaveMembers: boolean
  #before: Promise<unknown> = Promise.resolve()
  #waiting = 0
  /** The positions inherited from the group's earlier coordinators, or null until they have been taken over. */
  #begun: readonly UncommittedPosition[] | null
  #isOver = false

  constructor(deps: CursorDeps) {
    this.#deps = deps
    this.#mayHaveMembers = !isInternalGroup(deps.groupId)
    this.#begun = deps.beginning === undefined ? [] : null
  }

  /** Whether the cursor can be dropped without losing state. */
  get isIdle(): boolean {
    return this.#waiting === 0 && this.#partitions.every(({ isIdle }) => isIdle)
  }

  /** Whether the cursor is unused, and any uncommitted positions currently cannot be committed. */
  get isStuck(): boolean {
    return this.#waiting === 0 && this.#partitions.every(({ isIdle, isStuck }) => isIdle || isStuck)
  }

  /**
   * Takes the next record. `GET` gets the record only if its value is text, and `SKIP` skips the record only if its
   * value is not text.
   */
  take(topic: Topic, wanted: TakeKind): Promise<Taken> {
    return this.#inTurn(() => this.#take(topic, wanted))
  }

  /** Stops handing out records, and waits up to `waitMsMax` for the outcomes of replies in flight. */
  async #settle(waitMsMax: number): Promise<void> {
    this.#isOver = true
    const settled = Promise.all(this.#partitions.map(partition => partition.untilSettled()))
    await within(this.#deps.clock, waitMsMax, settled)
  }

  async close(waitMsMax = 0): Promise<void> {
    if (waitMsMax > 0) await this.#settle(waitMsMax)
    await Promise.all(this.#partitions.map(partition => partition.close()))
  }

  /**
   * Ends the cursor and returns its positions, for the group's next coordinator to commit. A `take` in progress gets no
   * record.
   */
  async leave(waitMsMax: number): Promise<readonly UncommittedPosition[]> {
    await this.#settle(waitMsMax)
    const places = await Promise.all(this.#partitions.map(partition => partition.leave(waitMsMax)))
    const untouched = this.#begun?.filter(({ partition }) => partition >= this.#partitions.length) ?? []
    return [...places.filter(place => place !== null), ...untouched]
  }

  async #inTurn<T>(work: () => Promise<T>): Promise<T> {
    this.#waiting++
    const turn = this.#before.then(work, work)
    this.#before = turn
    try {
      return await turn
    } finally {
      this.#waiting--
    }
  }

  async #take(topic: Topic, wanted: TakeKind): Promise<Taken> {
    if (this.#isOver) return { is: 'refused', refusal: movedOn }
    const unbegun = await this.#begin()
    if (unbegun !== null) return { is: 'refused', refusal: unbegun }
    if (wanted === 'nothing') return { is: 'nothing' }
    const refusal = (await this.#refuseMembers()) ?? (await this.#check(topic))
    if (refusal !== null) return { is: 'refused', refusal }
    const count = this.#partitions.length
    for (let i = 0; i < count; i++) {
      const index = (this.#turn + i) % count
      const partition = this.#partitions[index] as PartitionCursor
      const log = topic.partitions[index]
      const head = log === undefined ? 'nothing' : await partition.head(topic, log)
      if (this.#isOver) return { is: 'refused', refusal: movedOn }
      if (head === 'nothing') continue
      if ('error' in head) {
        // Move on, so that this partition's error does not block the others.
        this.#turn = index + 1
        return { is: 'refused', refusal: head }
      }
      this.#turn = index
      const text = textOf(head)
      if (text === null && wanted === 'text') return { is: 'no text', why: head.damage ?? 'value is not text' }
      if (text !== null && wanted === 'no text') return { is: 'good' }
      this.#turn = index + 1
      const settled = partition.handOut(head)
      return text === null ? { is: 'passed', settled } : { is: 'text', text, settled }
    }
    return { is: 'nothing' }
  }

  async #begin(): Promise<Refused | null> {
    const { beginning } = this.#deps
    if (this.#begun !== null || beginning === undefined) return null
    const begun = await beginning.begin()
    if ('error' in begun) return begun
    if (this.#isOver) return movedOn
    this.#begun = begun
    beginning.begun()
    return null
  }

  async #refuseMembers(): Promise<Refused | null> {
    if (!this.#mayHaveMembers) return null
    const { gateway, groupId } = this.#deps
    const done = await gateway.joined(groupId)
    if (done.error !== 'NONE') return done
    if (done.isJoined) return { error: 'NON_EMPTY_GROUP', message: `group ${groupId} has members` }
    this.#mayHaveMembers = false
    return null
  }

  /**
   * Syncs with the group's committed offsets, which another client may have changed, and adds cursors for new
   * partitions.
   */
  async #check({ name, partitions: logs }: Topic): Promise<Refused | null> {
    const { gateway, groupId } = this.#deps
    const onRefused = () => {
      this.#mayHaveMembers = !isInternalGroup(groupId)
    }
    while (this.#partitions.length < logs.length) {
      const index = this.#partitions.length
      const heritage = this.#begun?.find(({ partition }) => partition === index)
      this.#partitions.push(new PartitionCursor(this.#deps, index, onRefused, heritage))
    }
    for (const partition of this.#partitions) partition.beginCheck()
    const done = await gateway.committed(groupId, name)
    if (this.#isOver) return movedOn
    for (const [index, partition] of this.#partitions.entries()) {
      const log = logs[index]
      if (done.error !== 'NONE' || log === undefined) partition.abandonCheck()
      else partition.endCheck(done.offsets[index] ?? null, log)
    }
    return done.error === 'NONE' ? null : done
  }
}

function textOf({ value }: Entry): string | null {
  return value !== null && isUtf8(value) ? value.toString() : null
}
