/**
 * The shard that holds the groups of one partition of `__consumer_offsets`. It drives their cores
 * (`classic/events.ts`), performs their effects and keeps their timers.
 *
 *     load → ask … ask → close
 *
 * A group stays in memory while it exists. A request for an unknown group runs against a new group object, which is
 * discarded unless the request created the group.
 */
import type { TopicId } from '../../base/ids.ts'
import { invariant, unreachable } from '../../base/invariant.ts'
import { momentOf } from '../../engine/api/deadline.ts'
import type { GroupNews } from '../../engine/api/events.ts'
import type { TransactionMarker } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { DeadlineTimers, type Timed } from '../state/deadlines.ts'
import type { CoordinatorStateLog, Live, LiveStaged, ProducerIdentity } from '../state/state-log.ts'
import { TransactionVerifications } from '../transactions/verifications.ts'
import { applyRecord, recordsOf, stagedOf, takeOffsets } from './classic/durable.ts'
import type { GroupEffect, GroupEvent, GroupResponse } from './classic/events.ts'
import { nextExpiryMs } from './classic/expiry.ts'
import { nextDeadlineMs, stepGroup } from './classic/group.ts'
import { applyKindRecord } from './classic/other-kinds.ts'
import { exists, type Group, type GroupSettings, keptBytes, newGroup } from './classic/state.ts'
import { kindOfRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'
import type { GroupKind, KindDeps, Membership } from './model/membership.ts'

export interface GroupShardDeps {
  readonly clock: Clock
  readonly settings: GroupSettings
  readonly kindDeps: KindDeps
  /**
   * Creates the log for this partition of `__consumer_offsets`. When the log is rewritten to shorten it, `live`
   * supplies the groups' current records, and `staged` the offsets of open transactions.
   */
  readonly log: (
    live: () => Iterable<Live<GroupRecord>>,
    staged: () => Iterable<LiveStaged<GroupRecord>>,
  ) => CoordinatorStateLog<GroupRecord>
  /** Whether the topic has been deleted. `topicId` is the id that it had when the offset was committed. */
  readonly isTopicGone: (topic: string, topicId: TopicId) => boolean
  readonly answer: (request: number, answer: GroupResponse) => void
  readonly onNews: (groupId: string, news: GroupNews) => void
  readonly fail: (error: unknown) => void
}

/** A group event without its time, which the shard adds. */
export type UntimedGroupEvent = GroupEvent extends infer E ? (E extends GroupEvent ? Omit<E, 'at'> : never) : never

interface GroupEntry extends Timed {
  readonly group: Group
  /** The memory of the group's members, as currently counted in `#memberBytes`. */
  bytes: number
}

/** Applies the next record of the log during a load. */
export function loadRecord(
  group: Group,
  record: GroupRecord,
  producer: ProducerIdentity | null,
  create: (kind: GroupKind) => Membership,
): void {
  const kind = record.of === 'kind' ? kindOfRecord(record.type) : undefined
  if (record.of === 'kind' && kind !== undefined) {
    applyKindRecord(group, record, kind.type, () => create(kind))
  } else {
    if (record.of === 'group' && record.value !== null) group.membership = null
    applyRecord(group, record, producer)
  }
}

export class GroupShard {
  readonly verifications = new TransactionVerifications()
  readonly #deps: GroupShardDeps
  readonly #log: CoordinatorStateLog<GroupRecord>
  readonly #deadlines: DeadlineTimers<GroupEntry>
  readonly #kept = new Map<string, GroupEntry>()
  /** The ids of groups without any durable record. */
  readonly #fleeting = new Set<string>()
  /** The groups in which each producer's transaction has staged offsets. */
  readonly #staging = new Map<number, Set<string>>()
  #memberBytes = 0
  #isLoaded = false
  #closed = false

  constructor(deps: GroupShardDeps) {
    this.#deps = deps
    const { clock, fail } = deps
    this.#deadlines = new DeadlineTimers({
      clock,
      nextMs: kept => nextDeadlineMs(kept.group),
      onDue: kept => this.#step(kept.group, { do: 'time' }),
      fail,
    })
    this.#log = deps.log(
      () => this.#live(),
      () => this.#liveStaged(),
    )
  }

  /**
   * True once this node has stopped coordinating this partition's groups, whether or not a new coordinator has taken
   * them over.
   */
  get isClosed(): boolean {
    return this.#closed
  }

  get isLoaded(): boolean {
    return this.#isLoaded
  }

  /** The number of groups without any durable record. */
  get fleeting(): number {
    return this.#fleeting.size
  }

  /** The memory used by the members of all groups in this shard. */
  get memberBytes(): number {
    return this.#memberBytes
  }

  /** Rebuilds the groups from the log. */
  async load(): Promise<void> {
    await this.#log.replay({
      record: (record, producer) => this.#apply(record, producer),
      marker: ({ producerId, isCommit }) => this.#transactionEnded(producerId, isCommit),
    })
    if (this.#closed) return
    this.#isLoaded = true
    for (const { group } of [...this.#kept.values()]) {
      this.#dropStale(group)
      this.#step(group, { do: 'loaded' })
    }
  }

  /**
   * Drops the offsets of deleted topics that are still in the log because their removal was interrupted. Clients cannot
   * see these offsets, and the next load would drop them again, so nothing waits for the tombstones to be durable.
   */
  #dropStale({ groupId, offsets }: Group): void {
    const stale = takeOffsets(offsets, (topic, { topicId }) => this.#deps.isTopicGone(topic, topicId))
    if (stale.length === 0) return
    const tombstones = stale.map(
      ({ topic, partition }) => ({ of: 'offset', groupId, topic, partition, value: null }) as const,
    )
    this.#log.write(tombstones, () => {})
  }

  has(groupId: string): boolean {
    return this.#kept.has(groupId)
  }

  /** Returns the group, or a new empty one if it does not exist, for read-only requests. */
  peek(groupId: string): Group {
    return this.#kept.get(groupId)?.group ?? this.#newGroup(groupId)
  }

  *groups(): Generator<Group> {
    for (const { group } of this.#kept.values()) yield group
  }

  /** Delivers an event to a group. Responses arrive through the `answer` callback, now or later. */
  tell(groupId: string, happening: UntimedGroupEvent): void {
    invariant(this.#isLoaded, 'a part is asked when it is loaded')
    this.#step(this.peek(groupId), happening)
  }

  /**
   * Whether the transaction is known to include this partition: it has records here, and no marker for it is being
   * written. If not, the caller must verify it with the transaction coordinator.
   */
  hasTransaction({ producerId, producerEpoch }: ProducerIdentity): boolean {
    if (this.verifications.isEnding(producerId)) return false
    return this.#log.openTransaction(producerId)?.producerEpoch === producerEpoch
  }

  /**
   * Writes a transaction's marker. When this resolves with NONE, the transaction's staged offsets are committed or
   * dropped.
   */
  endTransaction(marker: TransactionMarker): Promise<KafkaErrorName> {
    const { producerId, isCommit } = marker
    const hasCome = this.verifications.markerComes(marker)
    const { promise, resolve } = Promise.withResolvers<KafkaErrorName>()
    this.#log.mark(marker, error => {
      hasCome()
      if (error === 'NONE') this.#transactionEnded(producerId, isCommit)
      resolve(error)
    })
    return promise
  }

  #transactionEnded(producerId: number, isCommit: boolean): void {
    const groups = this.#staging.get(producerId) ?? []
    this.#staging.delete(producerId)
    for (const groupId of groups) {
      const group = this.#kept.get(groupId)?.group
      const staged = group?.staged.get(producerId)
      if (group === undefined || staged === undefined) continue
      // Do not commit offsets of a topic that was deleted since they were staged. A new topic with the same name must
      // not inherit them.
      takeOffsets(staged.offsets, (topic, { topicId }) => this.#deps.isTopicGone(topic, topicId))
      this.#step(group, { do: 'transactionEnded', producerId, isCommit })
    }
  }

  topicDeleted(topic: string, topicId: TopicId): void {
    for (const { group } of [...this.#kept.values()]) this.#step(group, { do: 'topicDeleted', topic, topicId })
  }

  /** Deletes offsets whose retention has ended, and the empty groups that are left without offsets. */
  expire(): void {
    const nowMs = this.#deps.clock.nowMs()
    for (const { group } of [...this.#kept.values()]) {
      const dueMs = nextExpiryMs(group)
      if (dueMs !== null && dueMs <= nowMs) this.#step(group, { do: 'expire' })
    }
  }

  /**
   * Responds to all waiting requests with `error`. Waits for writes in progress until the log reports their outcome.
   */
  async close(error: KafkaErrorName): Promise<void> {
    this.#closed = true
    for (const { group, timer } of [...this.#kept.values()]) {
      timer?.cancel()
      this.#perform(group, stepGroup(group, { at: momentOf(this.#deps.clock), do: 'close', error }))
    }
    await this.#log.close()
  }

  #apply(record: GroupRecord, producer: ProducerIdentity | null): void {
    const kept = this.#keep(this.peek(record.groupId))
    const { group } = kept
    loadRecord(group, record, producer, kind => kind.create(group.groupId, this.#deps.kindDeps))
    this.#keepOrForget(group)
  }

  #step(group: Group, happening: UntimedGroupEvent): void {
    this.#perform(group, stepGroup(group, { at: momentOf(this.#deps.clock), ...happening } as GroupEvent))
    this.#keepOrForget(group)
    const kept = this.#kept.get(group.groupId)
    if (kept !== undefined && this.#isLoaded && !this.#closed) this.#deadlines.arm(kept)
  }

  #perform(group: Group, effects: readonly GroupEffect[]): void {
    for (const effect of effects) {
      switch (effect.do) {
        case 'answer':
          this.#deps.answer(effect.request, effect.answer)
          break
        case 'write': {
          const { write, records, producer } = effect
          this.#log.write(records, error => this.#step(group, { do: 'written', write, error }), producer)
          break
        }
        case 'tell':
          this.#deps.onNews(group.groupId, effect.news)
          break
        default:
          unreachable(effect)
      }
    }
  }

  #keepOrForget(group: Group): void {
    if (exists(group) && !this.#closed) {
      this.#count(this.#keep(group), keptBytes(group))
      for (const producerId of group.staged.keys()) this.#noteStaging(producerId, group.groupId)
      const isStored = group.stored !== null || group.membership !== null
      const isFleeting = !isStored && group.offsets.size === 0 && group.staged.size === 0
      if (isFleeting) this.#fleeting.add(group.groupId)
      else this.#fleeting.delete(group.groupId)
      return
    }
    const kept = this.#kept.get(group.groupId)
    if (kept?.group !== group) return
    this.#count(kept, 0)
    kept.timer?.cancel()
    this.#kept.delete(group.groupId)
    this.#fleeting.delete(group.groupId)
  }

  #noteStaging(producerId: number, groupId: string): void {
    const groups = this.#staging.get(producerId)
    if (groups === undefined) this.#staging.set(producerId, new Set([groupId]))
    else groups.add(groupId)
  }

  #count(kept: GroupEntry, bytes: number): void {
    this.#memberBytes += bytes - kept.bytes
    kept.bytes = bytes
  }

  #keep(group: Group): GroupEntry {
    const kept = this.#kept.get(group.groupId) ?? { group, bytes: 0, timer: null, timerMs: 0 }
    invariant(kept.group === group, 'there is one group of a name')
    this.#kept.set(group.groupId, kept)
    return kept
  }

  /**
   * Yields a function for each existing group that returns the group's current records, for a log rewrite. Groups
   * created later need none, because their records follow the start of the rewrite.
   */
  *#live(): Generator<Live<GroupRecord>> {
    for (const groupId of [...this.#kept.keys()]) {
      yield () => {
        const kept = this.#kept.get(groupId)
        return kept === undefined ? [] : recordsOf(kept.group)
      }
    }
  }

  *#liveStaged(): Generator<LiveStaged<GroupRecord>> {
    for (const groupId of new Set([...this.#staging.values()].flatMap(groups => [...groups]))) {
      yield () => {
        const kept = this.#kept.get(groupId)
        return kept === undefined ? [] : stagedOf(kept.group)
      }
    }
  }

  #newGroup(groupId: string): Group {
    return newGroup(groupId, this.#deps.settings, this.#deps.clock.nowMs())
  }
}
