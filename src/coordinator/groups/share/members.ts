/**
 * The members of a share group (KIP-932). Several members may have the same partition, so a member gets its target
 * immediately and never revokes partitions. An assignment only tells a member where to fetch; the partition leaders
 * keep the record locks.
 */
import { crc32c } from '../../../base/crc32c.ts'
import type { TopicId } from '../../../base/ids.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import { encodeConsumerAssignment } from '../../../wire/groups/consumer-protocol.ts'
import type { ShareGroupDescribeResponse } from '../../../wire/messages/share-group-describe.ts'
import type { ShareGroupHeartbeatRequest } from '../../../wire/messages/share-group-heartbeat.ts'
import { shareAssignor } from '../assignors/share.ts'
import type { Assignment, HeldAssignment } from '../heartbeat/assignment.ts'
import type { CoreRecord, GroupView, Heartbeat, HeartbeatSettings, Protocol } from '../heartbeat/protocol.ts'
import type { KindRecord } from '../model/group-record.ts'
import {
  decodeMemberRecord,
  encodeMemberRecord,
  listOf,
  type ShareDetails,
  shareSchemas,
  unreadTopicsIn,
} from './member-records.ts'

export type Topics = Pick<Storage, 'topics' | 'topicByName' | 'topicById'>
export type DescribedMember = NonNullable<ShareGroupDescribeResponse['groups'][number]['members']>[number]

/** Kafka's name of the only assignor. */
export const assignorName = 'simple'

/** Keeps the epoch record below 100 KB. The partitions of further topics are counted at their first fetch. */
const unreadTopicsMax = 4096
const unreadTopicBytes = 100

export class ShareProtocol implements Protocol<ShareDetails> {
  readonly type = 'share'
  readonly isFree = null
  readonly #settings: () => HeartbeatSettings
  readonly #groupId: string
  readonly #topics: Topics
  /** The number of members that subscribe to each topic. */
  readonly #subscribers = new Map<string, number>()
  #hashed: { readonly list: readonly Topic[]; readonly hash: number } | null = null
  #hasNewMember = false
  readonly #hasQueue: (topicId: TopicId) => boolean
  /**
   * The partition counts of topics at the group's first subscription, until a stored queue has taken the count over. As
   * in Kafka, it is the join that decides which partitions are new, and not the first fetch.
   */
  #unread = new Map<TopicId, number>()

  constructor(
    groupId: string,
    topics: Topics,
    settings: () => HeartbeatSettings,
    hasQueue: (topicId: TopicId) => boolean,
  ) {
    this.#hasQueue = hasQueue
    this.#groupId = groupId
    this.#topics = topics
    this.#settings = settings
  }

  /**
   * Sets the assignment interval to 0 after a member has joined, so that it gets partitions without delay. Members that
   * join during a write still share one assignor run.
   */
  settings(): HeartbeatSettings {
    return this.#hasNewMember ? { ...this.#settings(), assignmentIntervalMs: 0 } : this.#settings()
  }

  get keptBytes(): number {
    return this.#unread.size * unreadTopicBytes
  }

  partitionsAtJoin(topicId: TopicId): number | undefined {
    return this.#unread.get(topicId)
  }

  subscribedTopics(): Iterable<string> {
    return this.#subscribers.keys()
  }

  needsAssignment(former: ShareDetails, next: ShareDetails): boolean {
    return !isSameList(former.topicNames, next.topicNames)
  }

  onMember(former: ShareDetails | null, next: ShareDetails | null): void {
    const subscribers = this.#subscribers
    for (const name of next?.topicNames ?? []) subscribers.set(name, (subscribers.get(name) ?? 0) + 1)
    for (const name of former?.topicNames ?? []) {
      const left = (subscribers.get(name) ?? 0) - 1
      if (left > 0) subscribers.set(name, left)
      else subscribers.delete(name)
    }
    this.#hashed = null
    if (former === null) this.#hasNewMember = true
  }

  /** A hash that changes when a subscribed topic is created, gains partitions or is deleted. */
  inputHash(): number {
    const list = this.#topics.topics()
    if (this.#hashed?.list !== list) {
      const text = this.#existing().map(({ id, partitions }) => `${id} ${partitions.length}`)
      this.#hashed = { list, hash: crc32c(Buffer.from(text.join())) }
    }
    return this.#hashed.hash
  }

  assign(group: GroupView<ShareDetails>) {
    this.#hasNewMember = false
    const existing = this.#existing()
    const ids = new Map(existing.map(({ name, id }) => [name, id]))
    const members = Array.from(group.members.values(), ({ memberId, details, target }) => ({
      memberId,
      topics: details.topicNames.flatMap(name => ids.get(name) ?? []),
      previous: target,
    }))
    const partitionCounts = new Map(existing.map(({ id, partitions }) => [id, partitions.length]))
    return { assignor: assignorName, targets: shareAssignor(members, partitionCounts) }
  }

  wanted({ topicNames }: ShareDetails, target: Assignment): Assignment {
    const names = new Set(topicNames)
    return new Map([...target].filter(([id]) => names.has(this.#topics.topicById(id as TopicId)?.name ?? '')))
  }

  encode(record: CoreRecord<ShareDetails>): KindRecord {
    // The epoch record is written whenever a subscription or a subscribed topic changes, and when a member leaves.
    if (record.of === 'epoch') this.#countUnread()
    return encodeMemberRecord(this.#groupId, record, this.#unread)
  }

  decode(record: KindRecord & { readonly value: Buffer }): CoreRecord<ShareDetails> {
    if (record.type === shareSchemas.epoch.type) this.#unread = unreadTopicsIn(record.value)
    return decodeMemberRecord(record)
  }

  keyOfOffset(): null {
    return null
  }

  isSubscribed(topic: string): boolean {
    return this.#subscribers.has(topic)
  }

  describe({ members }: GroupView<ShareDetails>): DescribedMember[] {
    return Array.from(members.values(), ({ memberId, details, current }) => ({
      memberId,
      rackId: details.rackId,
      memberEpoch: current.epoch,
      clientId: details.clientId,
      clientHost: details.clientHost,
      subscribedTopicNames: details.topicNames,
      assignment: { topicPartitions: this.#named(current.assigned) },
    }))
  }

  view(group: GroupView<ShareDetails>) {
    const members = this.describe(group).map(({ memberId, clientId, clientHost, assignment: { topicPartitions } }) => {
      const topics = topicPartitions.map(({ topicName, partitions }) => ({ topic: topicName, partitions }))
      const assignment = encodeConsumerAssignment(topics)
      return { memberId, instanceId: null, clientId, clientHost, metadata: Buffer.alloc(0), assignment }
    })
    return { protocol: assignorName, members }
  }

  #countUnread(): void {
    const unread = this.#unread
    for (const id of unread.keys())
      if (this.#hasQueue(id) || this.#topics.topicById(id) === undefined) unread.delete(id)
    for (const name of this.#subscribers.keys()) {
      const topic = this.#topics.topicByName(name)
      if (topic === undefined || unread.has(topic.id) || this.#hasQueue(topic.id)) continue
      if (unread.size < unreadTopicsMax) unread.set(topic.id, topic.partitions.length)
    }
  }

  #existing(): Topic[] {
    return [...this.#subscribers.keys()].sort().flatMap(name => this.#topics.topicByName(name) ?? [])
  }

  /** Lists the assignment with topic names, omitting deleted topics. */
  #named(assignment: HeldAssignment) {
    return listOf(assignment).flatMap(({ topicId, partitions }) => {
      const topicName = this.#topics.topicById(topicId)?.name
      return topicName === undefined ? [] : { topicId, topicName, partitions }
    })
  }
}

export interface Assigned {
  readonly memberEpoch: number
  readonly heartbeatIntervalMs: number
  readonly assignment: { readonly topicPartitions: ReturnType<typeof listOf> } | null
}

/**
 * Converts a ShareGroupHeartbeat request to the heartbeat that `HeartbeatGroup` takes. A null field in the request
 * means that the field has not changed.
 */
export function heartbeatOf(
  { memberId, memberEpoch, rackId, subscribedTopicNames: names }: ShareGroupHeartbeatRequest,
  { clientId, clientHost }: Pick<ShareDetails, 'clientId' | 'clientHost'>,
): Heartbeat<ShareDetails, Assigned> {
  return {
    memberId,
    epoch: memberEpoch,
    instanceId: null,
    owned: null,
    isFull: names !== null,
    details(former) {
      const topicNames = names === null ? (former?.topicNames ?? []) : [...new Set(names)].sort()
      const next = {
        clientId,
        clientHost,
        rackId: rackId ?? former?.rackId ?? null,
        topicNames,
        rebalanceTimeoutMs: -1,
      }
      const isSame = former?.clientId === clientId && former.clientHost === clientHost && former.rackId === next.rackId
      return isSame && isSameList(former.topicNames, topicNames) ? former : next
    },
    response: ({ epoch, heartbeatIntervalMs, assignment }) => ({
      memberEpoch: epoch,
      heartbeatIntervalMs,
      assignment: assignment && { topicPartitions: listOf(assignment) },
    }),
  }
}

function isSameList(a: readonly string[], b: readonly string[]): boolean {
  return a === b || (a.length === b.length && a.every((name, i) => name === b[i]))
}
