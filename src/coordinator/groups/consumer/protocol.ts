/**
 * The consumer group protocol (KIP-848) on top of `HeartbeatGroup`. It assigns the partitions of topics, each to one
 * member at a time.
 */
import type { TopicId } from '../../../base/ids.ts'
import type { ConsumerAssignorName, ConsumerGroupConfig } from '../../../config/group-configs.ts'
import type { Moment } from '../../../engine/api/moment.ts'
import { encodeConsumerAssignment } from '../../../wire/groups/consumer-protocol.ts'
import type { Assignor } from '../assignors/assignor.ts'
import { rangeAssignor } from '../assignors/range.ts'
import { uniformAssignor } from '../assignors/uniform.ts'
import type { Assignment, HeldAssignment } from '../heartbeat/assignment.ts'
import { HeartbeatGroup } from '../heartbeat/group.ts'
import { type CoreRecord, type GroupView, type Protocol, staticLeaveEpoch } from '../heartbeat/protocol.ts'
import type { KindRecord } from '../model/group-record.ts'
import type { OffsetToCommit } from '../model/requests.ts'
import { ClassicProtocolMembers } from './classic-members.ts'
import { type ConsumerDetails, isSameList } from './member.ts'
import { decodeConsumerRecord, encodeConsumerRecord, topicPartitionsOf } from './records.ts'
import { Subscriptions, type Topics } from './subscriptions.ts'

export type ConsumerGroup = HeartbeatGroup<ConsumerDetails, ConsumerProtocol>

export interface ConsumerDeps {
  readonly topics: Topics
  readonly config: () => ConsumerGroupConfig
}

export function newConsumerGroup(groupId: string, deps: ConsumerDeps): ConsumerGroup {
  const group: ConsumerGroup = new HeartbeatGroup(groupId, new ConsumerProtocol(groupId, deps, () => group))
  return group
}

const assignors: Readonly<Record<ConsumerAssignorName, Assignor>> = { uniform: uniformAssignor, range: rangeAssignor }

/**
 * The list of topics that a subscribed regex matches is not stored if its record exceeds this size, because
 * `__consumer_offsets` may refuse it. The group then rebalances when a coordinator loads it.
 */
const patternRecordBytesMax = 512 * 1024

export class ConsumerProtocol implements Protocol<ConsumerDetails> {
  readonly type = 'consumer'
  readonly subscriptions: Subscriptions
  readonly classicMembers: ClassicProtocolMembers
  readonly isFree: Protocol<ConsumerDetails>['isFree'] = (_member, key, index, holders) =>
    holders(key, index).length === 0
  readonly #groupId: string
  readonly #deps: ConsumerDeps
  readonly #group: () => ConsumerGroup

  constructor(groupId: string, deps: ConsumerDeps, group: () => ConsumerGroup) {
    this.#groupId = groupId
    this.#deps = deps
    this.#group = group
    this.classicMembers = new ClassicProtocolMembers(group, deps.topics)
    this.subscriptions = new Subscriptions(deps.topics)
  }

  settings(): ConsumerGroupConfig {
    return this.#deps.config()
  }

  needsAssignment(former: ConsumerDetails, next: ConsumerDetails): boolean {
    if (former.pattern !== next.pattern || former.assignor !== next.assignor) return true
    // Another principal may have other ACLs, so the regex may match other topics. After the coordinator loads the
    // group, the former principal is null, and `Subscriptions.refresh` detects any change in the matches.
    if (former.principal !== null && former.principal !== next.principal) return true
    return !isSameList(former.topicNames, next.topicNames)
  }

  onMember(former: ConsumerDetails | null, next: ConsumerDetails | null): void {
    if (next !== null) this.subscriptions.count(next, 1)
    if (former !== null) this.subscriptions.count(former, -1)
  }

  inputHash(): number {
    return this.subscriptions.hash()
  }

  /**
   * The assignor that most members request. On a tie, or if none is requested, the one that comes first in the broker's
   * list.
   */
  assignorOf({ members }: GroupView<ConsumerDetails>): ConsumerAssignorName {
    const votes = Map.groupBy(members.values(), ({ details }) => details.assignor)
    const votesFor = (name: string) => votes.get(name)?.length ?? 0
    return this.settings().assignors.reduce((best, name) => (votesFor(name) > votesFor(best) ? name : best))
  }

  assign(group: GroupView<ConsumerDetails>, { nowMs }: Moment) {
    const existing = this.subscriptions.existing()
    const ids = new Map(existing.map(({ name, id }) => [name, id]))
    const members = Array.from(group.members.values(), ({ memberId, instanceId, details, target }) => ({
      memberId,
      instanceId,
      topics: [...this.subscriptions.namesOf(details)].flatMap(name => ids.get(name) ?? []),
      previous: target,
    }))
    for (const [pattern, topics] of this.subscriptions.takeChanges()) this.#storePattern(pattern, topics, nowMs)
    const assignor = this.assignorOf(group)
    const partitionCounts = new Map(existing.map(({ id, partitions }) => [id, partitions.length]))
    return { assignor, targets: assignors[assignor](members, partitionCounts) }
  }

  wanted(details: ConsumerDetails, target: Assignment): Assignment {
    const names = this.subscriptions.namesOf(details)
    return new Map([...target].filter(([id]) => names.has(this.#deps.topics.topicById(id as TopicId)?.name ?? '')))
  }

  encode(record: CoreRecord<ConsumerDetails>): KindRecord {
    return encodeConsumerRecord(this.#groupId, record)
  }

  decode(stored: KindRecord & { readonly value: Buffer }): CoreRecord<ConsumerDetails> | null {
    const record = decodeConsumerRecord(stored)
    if (record.of !== 'pattern') return record
    this.subscriptions.stored.set(record.pattern, new Set(record.value?.topics))
    return null
  }

  keyOfOffset({ topicId }: OffsetToCommit): string {
    return topicId
  }

  isSubscribed(topic: string): boolean {
    return this.subscriptions.has(topic)
  }

  /** Adds topic names to an assignment, and leaves out deleted topics. */
  named(assignment: Assignment | HeldAssignment) {
    return topicPartitionsOf(assignment).flatMap(({ topicId, partitions }) => {
      const topicName = this.#deps.topics.topicById(topicId)?.name
      return topicName === undefined ? [] : { topicId, topicName, partitions }
    })
  }

  view(group: GroupView<ConsumerDetails>) {
    const members = Array.from(group.members.values(), ({ memberId, instanceId, details, current }) => {
      const topics = this.named(current.assigned).map(({ topicName, partitions }) => ({ topic: topicName, partitions }))
      const { clientId, clientHost } = details
      const assignment = encodeConsumerAssignment(topics)
      const isStopped = current.epoch === staticLeaveEpoch
      return { memberId, instanceId, clientId, clientHost, metadata: Buffer.alloc(0), assignment, isStopped }
    })
    return { protocol: this.assignorOf(group), members }
  }

  #storePattern(pattern: string, topics: ReadonlySet<string> | null, timestampMs: number): void {
    const value = topics && { topics: [...topics], timestampMs }
    const record = encodeConsumerRecord(this.#groupId, { of: 'pattern', pattern, value })
    this.#group().store((record.value?.length ?? 0) > patternRecordBytesMax ? { ...record, value: null } : record)
  }
}
