/**
 * The groups of one partition of `__consumer_offsets`: drives their cores (`classic/events.ts`), performs what they want done,
 * and keeps their timers.
 *
 *     load → ask … ask → close
 *
 * A group is kept while it exists; a question about one that does not goes to a new one, which is forgotten again when it
 * still does not exist.
 */
import type { TopicId } from '../../base/ids.ts'
import { invariant, unreachable } from '../../base/invariant.ts'
import { momentOf } from '../../engine/api/deadline.ts'
import type { GroupNews } from '../../engine/api/events.ts'
import type { TransactionMarker } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { Deadlines, type Timed } from '../state/deadlines.ts'
import type { Live, LiveStaged, ProducerIdentity, StateLog } from '../state/state-log.ts'
import { Verifications } from '../transactions/verifications.ts'
import { applyRecord, recordsOf, stagedOf, takeOffsets } from './classic/durable.ts'
import type { GroupAnswer, GroupEffect, GroupEvent } from './classic/events.ts'
import { nextExpiryMs } from './classic/expiry.ts'
import { nextDeadlineMs, stepGroup } from './classic/group.ts'
import { applyKindRecord } from './classic/other-kinds.ts'
import { exists, type Group, type GroupSettings, keptBytes, newGroup } from './classic/state.ts'
import { kindOfRecord } from './kinds.ts'
import type { GroupRecord } from './model/group-record.ts'
import type { GroupKind, KindParts, Membership } from './model/membership.ts'

export interface PartParts {
  readonly clock: Clock
  readonly settings: GroupSettings
  readonly kindParts: KindParts
  /** Makes the log, given what it asks of the groups. */
  readonly log: (
    live: () => Iterable<Live<GroupRecord>>,
    staged: () => Iterable<LiveStaged<GroupRecord>>,
  ) => StateLog<GroupRecord>
  /** Whether a topic is still there; `topicId` as it was when the offset was committed. */
  readonly isTopicGone: (topic: string, topicId: TopicId) => boolean
  readonly answer: (request: number, answer: GroupAnswer) => void
  readonly onNews: (groupId: string, news: GroupNews) => void
  readonly fail: (error: unknown) => void
}

/** An event without its time, which the part adds. */
export type Happening = GroupEvent extends infer E ? (E extends GroupEvent ? Omit<E, 'at'> : never) : never

interface Kept extends Timed {
  readonly group: Group
  /** What its members hold in memory, as it is counted in the sum over all groups. */
  bytes: number
}

/** Takes over the next record of the log during a load. */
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

export class Part {
  readonly verifications = new Verifications()
  readonly #parts: PartParts
  readonly #log: StateLog<GroupRecord>
  readonly #deadlines: Deadlines<Kept>
  readonly #kept = new Map<string, Kept>()
  /** Groups of which nothing is durable. */
  readonly #fleeting = new Set<string>()
  /** The groups in which each producer's transaction has staged offsets. */
  readonly #staging = new Map<number, Set<string>>()
  #memberBytes = 0
  #isLoaded = false
  #closed = false

  constructor(parts: PartParts) {
    this.#parts = parts
    const { clock, fail } = parts
    this.#deadlines = new Deadlines({
      clock,
      nextMs: kept => nextDeadlineMs(kept.group),
      onDue: kept => this.#step(kept.group, { do: 'time' }),
      fail,
    })
    this.#log = parts.log(
      () => this.#live(),
      () => this.#liveStaged(),
    )
  }

  /** Another part has its groups, or nobody. */
  get isClosed(): boolean {
    return this.#closed
  }

  get isLoaded(): boolean {
    return this.#isLoaded
  }

  /** How many groups there are of which nothing is durable. */
  get fleeting(): number {
    return this.#fleeting.size
  }

  /** What members of all groups hold in memory. */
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
   * Offsets of topics whose deletion was cut off before their offsets were gone. Nobody sees them, and the next start would
   * drop them again; so nobody waits for them to be gone from the log.
   */
  #dropStale({ groupId, offsets }: Group): void {
    const stale = takeOffsets(offsets, (topic, { topicId }) => this.#parts.isTopicGone(topic, topicId))
    if (stale.length === 0) return
    const tombstones = stale.map(
      ({ topic, partition }) => ({ of: 'offset', groupId, topic, partition, value: null }) as const,
    )
    this.#log.write(tombstones, () => {})
  }

  has(groupId: string): boolean {
    return this.#kept.has(groupId)
  }

  /** The group as it is, for questions that change nothing. */
  look(groupId: string): Group {
    return this.#kept.get(groupId)?.group ?? this.#newGroup(groupId)
  }

  *groups(): Generator<Group> {
    for (const { group } of this.#kept.values()) yield group
  }

  /** Tells a group of something. Its answers come by `answer`, now or later. */
  tell(groupId: string, happening: Happening): void {
    invariant(this.#isLoaded, 'a part is asked when it is loaded')
    this.#step(this.look(groupId), happening)
  }

  /**
   * Whether the transaction is known to have this partition: something of it lies here, and nothing ends it. Else its coordinator is
   * to be asked.
   */
  hasTransaction({ producerId, producerEpoch }: ProducerIdentity): boolean {
    if (this.verifications.isEnding(producerId)) return false
    return this.#log.openTransaction(producerId)?.producerEpoch === producerEpoch
  }

  /** Writes a transaction's marker. What it staged holds when this resolves with NONE, or is dropped. */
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
      // Of a topic that has gone since nothing is committed: one made anew with its name has positions of its own.
      takeOffsets(staged.offsets, (topic, { topicId }) => this.#parts.isTopicGone(topic, topicId))
      this.#step(group, { do: 'transactionEnded', producerId, isCommit })
    }
  }

  topicDeleted(topic: string, topicId: TopicId): void {
    for (const { group } of [...this.#kept.values()]) this.#step(group, { do: 'topicDeleted', topic, topicId })
  }

  /** Offsets that were kept long enough go, and empty groups with them. */
  expire(): void {
    const nowMs = this.#parts.clock.nowMs()
    for (const { group } of [...this.#kept.values()]) {
      const dueMs = nextExpiryMs(group)
      if (dueMs !== null && dueMs <= nowMs) this.#step(group, { do: 'expire' })
    }
  }

  /** Answers all that waits with `error`; what is being written is waited for, as far as the log answers. */
  async close(error: KafkaErrorName): Promise<void> {
    this.#closed = true
    for (const { group, timer } of [...this.#kept.values()]) {
      timer?.cancel()
      this.#perform(group, stepGroup(group, { at: momentOf(this.#parts.clock), do: 'close', error }))
    }
    await this.#log.close()
  }

  #apply(record: GroupRecord, producer: ProducerIdentity | null): void {
    const kept = this.#keep(this.look(record.groupId))
    const { group } = kept
    loadRecord(group, record, producer, kind => kind.create(group.groupId, this.#parts.kindParts))
    this.#keepOrForget(group)
  }

  #step(group: Group, happening: Happening): void {
    this.#perform(group, stepGroup(group, { at: momentOf(this.#parts.clock), ...happening } as GroupEvent))
    this.#keepOrForget(group)
    const kept = this.#kept.get(group.groupId)
    if (kept !== undefined && this.#isLoaded && !this.#closed) this.#deadlines.arm(kept)
  }

  #perform(group: Group, effects: readonly GroupEffect[]): void {
    for (const effect of effects) {
      switch (effect.do) {
        case 'answer':
          this.#parts.answer(effect.request, effect.answer)
          break
        case 'write': {
          const { write, records, producer } = effect
          this.#log.write(records, error => this.#step(group, { do: 'written', write, error }), producer)
          break
        }
        case 'tell':
          this.#parts.onNews(group.groupId, effect.news)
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

  #count(kept: Kept, bytes: number): void {
    this.#memberBytes += bytes - kept.bytes
    kept.bytes = bytes
  }

  #keep(group: Group): Kept {
    const kept = this.#kept.get(group.groupId) ?? { group, bytes: 0, timer: null, timerMs: 0 }
    invariant(kept.group === group, 'there is one group of a name')
    this.#kept.set(group.groupId, kept)
    return kept
  }

  /** Those that there are now; what comes later is written behind. */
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
    return newGroup(groupId, this.#parts.settings, this.#parts.clock.nowMs())
  }
}
