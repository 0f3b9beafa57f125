/**
 * The shard that holds the groups of one partition of `__consumer_offsets`. It drives their cores
 * (`classic/events.ts`), performs their effects and keeps their timers.
 *
 *     load → ask … ask → close
 *
 * A group stays in memory while it exists. A request for an unknown group runs against a new group object, which is
 * discarded unless the request created the group. Idle groups are packed, except for the few that were used last.
 */

import type { TopicId } from '../../base/ids.ts'
import { invariant, unreachable } from '../../base/invariant.ts'
import type { GroupNews } from '../../engine/api/events.ts'
import { momentOf } from '../../engine/api/moment.ts'
import type { TransactionMarker } from '../../engine/api/storage.ts'
import type { Pending } from '../../io/calendar.ts'
import { type Clock, deletionTimeMs, mayDeleteByAge } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { DeadlineTimers, type Timed } from '../state/deadlines.ts'
import { PacedSweeps } from '../state/paced-sweeps.ts'
import { PackedMap } from '../state/packed-map.ts'
import type { CoordinatorStateLog } from '../state/state-log.ts'
import type { Live, LiveStaged, ProducerIdentity } from '../state/state-log-deps.ts'
import { TransactionVerifications } from '../transactions/verifications.ts'
import { applyRecord, recordsOf, stagedOf, takeOffsets } from './classic/durable.ts'
import type { DeletedTopics, GroupEffect, GroupEvent, GroupResponse } from './classic/events.ts'
import { nextExpiryMs } from './classic/expiry.ts'
import { nextDeadlineMs, stepGroup } from './classic/group.ts'
import { applyKindRecord } from './classic/other-kinds.ts'
import { listed } from './classic/queries.ts'
import { exists, type Group, type GroupSettings, keptBytes, newGroup, type Offsets } from './classic/state.ts'
import { kindOfRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'
import type { GroupKind, KindDeps, Membership, WatchedQueue } from './model/membership.ts'
import type { ListedGroup } from './model/requests.ts'
import { isPackable, mayUseTopics, packGroup, summaryOf, unpackOffsets, unpackRecords } from './packed-group.ts'

export interface GroupShardDeps {
  readonly clock: Clock
  readonly settings: GroupSettings
  readonly kindDeps: KindDeps
  readonly isRetentionPaused: () => boolean
  /** How many idle groups stay unpacked. Queues, and consumers with assigned partitions, are busy without members. */
  readonly recentMax: number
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
  /** The memory of the rest, as currently counted in `#unpackedBytes`. */
  unpackedBytes: number
}

/** The estimated memory of a group that is not packed, and of each of its offsets. */
export const unpackedGroupBytes = 4_096
const unpackedOffsetBytes = 160
/** Few shards load at a time, and their logs alternate between all groups that were busy. */
const loadingRecentFactor = 8
/**
 * So few expired groups take a few KB, and wait for the first regular check. After a long stop or the restore of an old
 * backup, their consumers then have time to return.
 */
const sparedAtLoadMax = 8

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
  /** A group is in one of these two maps. A step may pack other groups, so loops go over ids, not over objects. */
  readonly #kept = new Map<string, GroupEntry>()
  readonly #packed = new PackedMap()
  /** The groups of `#kept` that can be packed, least recently used first. */
  readonly #recent = new Set<Group>()
  readonly #sweeps: PacedSweeps
  /** The ids of groups without any durable record. */
  readonly #fleeting = new Set<string>()
  /** The groups in which each producer's transaction has staged offsets. */
  readonly #staging = new Map<number, Set<string>>()
  #memberBytes = 0
  #unpackedBytes = 0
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
    this.#sweeps = new PacedSweeps({ clock, log: this.#log, isClosed: () => this.#closed, fail })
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

  get size(): number {
    return this.#kept.size + this.#packed.size
  }

  /** The memory of all groups, without `memberBytes`. */
  get bytes(): number {
    return this.#unpackedBytes + this.#packed.bytes
  }

  /** Rebuilds the groups from the log, and starts to delete the expired offsets of empty groups. */
  async load(): Promise<void> {
    await this.#log.replay({
      record: (record, producer) => this.#apply(record, producer),
      marker: ({ producerId, isCommit }) => this.#transactionEnded(producerId, isCommit),
    })
    if (this.#closed) return
    this.#isLoaded = true
    this.#recent.clear()
    const nowMs = deletionTimeMs(this.#deps.clock)
    const due = []
    for (const groupId of this.#ids()) {
      const group = this.#take(groupId)
      this.#dropStale(group)
      this.#step(group, { do: 'loaded' })
      this.#packAllBut(0)
      if (group.members.size === 0 && !group.membership?.hasMembers && group.offsets.size > 0 && isDue(group, nowMs))
        due.push(groupId)
    }
    if (due.length > sparedAtLoadMax) this.#expire(due)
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
    return this.#kept.has(groupId) || this.#packed.get(groupId) !== undefined
  }

  /** Returns the group, or a new empty one if it does not exist, for read-only requests. */
  peek(groupId: string): Group {
    const kept = this.#kept.get(groupId)
    if (kept !== undefined) return kept.group
    const copy = this.#unpack(groupId)
    stepGroup(copy, { at: momentOf(this.#deps.clock), do: 'loaded' })
    return copy
  }

  /** The same as the offsets of `peek`, but quicker for a packed group. */
  offsetsOf(groupId: string): Offsets {
    const packed = this.#packed.get(groupId)
    return packed === undefined ? this.peek(groupId).offsets : unpackOffsets(packed)
  }

  *list(): Generator<ListedGroup> {
    for (const { group } of this.#kept.values()) yield listed(group) as ListedGroup
    // Equal strings are shared, because the caller keeps the whole list.
    const texts = new Map<string, string>()
    const shared = <T extends string>(text: T) => (texts.get(text) ?? texts.set(text, text).get(text)) as T
    for (const [groupId, packed] of this.#packed.entries()) {
      const { type, protocolType } = summaryOf(packed)
      yield { groupId, type: shared(type), protocolType: shared(protocolType), state: 'Empty' }
    }
  }

  *watchedQueues(): Generator<readonly [groupId: string, readonly WatchedQueue[]]> {
    for (const [groupId, { group }] of this.#kept) yield [groupId, group.membership?.watchedQueues?.() ?? []]
    for (const [groupId, packed] of this.#packed.entries()) yield [groupId, summaryOf(packed).queues]
  }

  /** Delivers an event to a group. Responses arrive through the `answer` callback, now or later. */
  tell(groupId: string, happening: UntimedGroupEvent): void {
    invariant(this.#isLoaded, 'a part is asked when it is loaded')
    const wasPacked = this.#packed.get(groupId) !== undefined
    const group = this.#take(groupId)
    if (wasPacked) this.#perform(group, stepGroup(group, { at: momentOf(this.#deps.clock), do: 'loaded' }))
    this.#step(group, happening)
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

  /** Gives an empty group the members in `records`, as a load would. No request may reach the group meanwhile. */
  async adoptMembers(groupId: string, records: readonly GroupRecord[]): Promise<KafkaErrorName> {
    const former = this.peek(groupId).membership?.tombstones() ?? []
    const all: GroupRecord[] = [...former, { of: 'group', groupId, value: null }, ...records]
    const { promise, resolve } = Promise.withResolvers<KafkaErrorName>()
    this.#log.write(all, error => {
      resolve(error)
      if (error !== 'NONE') return
      const empty = this.#take(groupId)
      this.#forget(empty)
      const group = this.#unpack(groupId)
      for (const record of [...recordsOf(empty).filter(({ of }) => of === 'offset'), ...records])
        loadRecord(group, record, null, kind => kind.create(groupId, this.#deps.kindDeps))
      this.#step(group, { do: 'loaded' })
    })
    return promise
  }

  topicsDeleted(topics: DeletedTopics): void {
    const tell = (groupId: string) => this.tell(groupId, { do: 'topicsDeleted', topics })
    const packed = this.#packed.names(mayUseTopics(topics))
    for (const groupId of [...this.#kept.keys()]) tell(groupId)
    this.#sweeps.add(packed, tell)
  }

  /** Deletes offsets whose retention has ended, and the empty groups that are left without offsets. */
  expire(): void {
    if (this.#sweeps.isBusy) return
    this.#packAllBut(0)
    const nowMs = this.#deps.clock.nowMs()
    const due = this.#packed.names(packed => summaryOf(packed).expiryMs <= nowMs)
    for (const { group } of this.#kept.values()) if (isDue(group, nowMs)) due.push(group.groupId)
    this.#expire(due)
  }

  async catchUp(): Promise<Pending> {
    this.expire()
    // A write without records ends with the writes before it.
    await new Promise(resolve => this.#log.write([], resolve))
    return this.#sweeps.isBusy ? 'the expiry of offsets' : null
  }

  #expire(groupIds: readonly string[]): void {
    if (this.#deps.isRetentionPaused()) return
    this.#sweeps.add(groupIds, groupId => {
      if (mayDeleteByAge(this.#deps.clock)) this.tell(groupId, { do: 'expire' })
    })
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
    const group = this.#take(record.groupId)
    loadRecord(group, record, producer, kind => kind.create(group.groupId, this.#deps.kindDeps))
    this.#keepOrForget(group)
  }

  #ids(): string[] {
    return [...this.#kept.keys(), ...this.#packed.names()]
  }

  /** Returns the group for a change, which must end with `#keepOrForget`. */
  #take(groupId: string): Group {
    const group = this.#kept.get(groupId)?.group ?? this.#unpack(groupId)
    this.#packed.delete(groupId)
    return group
  }

  /** Returns a new object with the group's packed records, if any, as it is before the event `loaded`. */
  #unpack(groupId: string): Group {
    const { settings, clock, kindDeps } = this.#deps
    const group = newGroup(groupId, settings, clock.nowMs())
    for (const record of this.#packedRecords(groupId))
      loadRecord(group, record, null, kind => kind.create(groupId, kindDeps))
    return group
  }

  #packedRecords(groupId: string): GroupRecord[] {
    const packed = this.#packed.get(groupId)
    return packed === undefined ? [] : unpackRecords(groupId, packed)
  }

  #packAllBut(count: number): void {
    for (const group of this.#recent) {
      if (this.#recent.size <= count) return
      this.#packed.set(group.groupId, packGroup(group))
      this.#forget(group)
    }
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
      this.#count(this.#keep(group), keptBytes(group), unpackedBytesOf(group))
      for (const producerId of group.staged.keys()) this.#noteStaging(producerId, group.groupId)
      const isStored = group.stored !== null || group.membership !== null
      const isFleeting = !isStored && group.offsets.size === 0 && group.staged.size === 0
      if (isFleeting) this.#fleeting.add(group.groupId)
      else this.#fleeting.delete(group.groupId)
      this.#recent.delete(group)
      if (!isPackable(group, this.#isLoaded)) return
      this.#recent.add(group)
      const { recentMax } = this.#deps
      this.#packAllBut(this.#isLoaded ? recentMax : 1 + recentMax * loadingRecentFactor)
    } else this.#forget(group)
  }

  #forget(group: Group): void {
    const kept = this.#kept.get(group.groupId)
    if (kept?.group !== group) return
    this.#count(kept, 0, 0)
    this.#recent.delete(group)
    kept.timer?.cancel()
    this.#kept.delete(group.groupId)
    this.#fleeting.delete(group.groupId)
  }

  #noteStaging(producerId: number, groupId: string): void {
    const groups = this.#staging.get(producerId)
    if (groups === undefined) this.#staging.set(producerId, new Set([groupId]))
    else groups.add(groupId)
  }

  #count(kept: GroupEntry, bytes: number, unpackedBytes: number): void {
    this.#memberBytes += bytes - kept.bytes
    kept.bytes = bytes
    this.#unpackedBytes += unpackedBytes - kept.unpackedBytes
    kept.unpackedBytes = unpackedBytes
  }

  #keep(group: Group): GroupEntry {
    const kept = this.#kept.get(group.groupId) ?? { group, bytes: 0, unpackedBytes: 0, timer: null, timerMs: 0 }
    invariant(kept.group === group && this.#packed.get(group.groupId) === undefined, 'there is one group of a name')
    this.#kept.set(group.groupId, kept)
    return kept
  }

  /**
   * Yields a function for each existing group that returns the group's current records, for a log rewrite. Groups
   * created later need none, because their records follow the start of the rewrite.
   */
  *#live(): Generator<Live<GroupRecord>> {
    for (const groupId of this.#ids()) {
      yield () => {
        const kept = this.#kept.get(groupId)
        return kept === undefined ? this.#packedRecords(groupId) : recordsOf(kept.group)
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
}

function isDue(group: Group, nowMs: number): boolean {
  return (nextExpiryMs(group) ?? Number.POSITIVE_INFINITY) <= nowMs
}

/** The memory of members includes that of their group. */
function unpackedBytesOf(group: Group): number {
  let bytes = keptBytes(group) > 0 ? 0 : unpackedGroupBytes
  for (const partitions of group.offsets.values()) bytes += partitions.size * unpackedOffsetBytes
  return bytes
}
