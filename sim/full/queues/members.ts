/**
 * Simulated members of a KIP-848 consumer group, which send Kafka requests. They commit, stall, leave and die. No
 * partition may have two owners, no commit may be lost, and at the end every partition must have an owner.
 */
import type { Offset, TopicId } from '../../../src/base/ids.ts'
import type { Prng } from '../../../src/base/prng.ts'
import { type Api, apis } from '../../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../../src/wire/kafka-errors.ts'
import type { Draft } from '../../../src/wire/messages/schema.ts'
import type { Feature, NodesCluster } from '../cluster.ts'
import { groupKeys, KafkaClient, orNull } from '../kafka-client.ts'

const groupId = 'readers'
const topic = 'events'
const sessionMs = 4_000
const heartbeatMs = 300
/** A replaced coordinator may respond until its lease ends, and its successor does not know of those heartbeats. */
const leaseMs = 1_600
const settleLimitMs = 30_000

export const memberConfigs = {
  'group.consumer.min.session.timeout.ms': '1',
  'group.consumer.session.timeout.ms': String(sessionMs),
  'group.consumer.min.heartbeat.interval.ms': '1',
  'group.consumer.heartbeat.interval.ms': String(heartbeatMs),
  'group.consumer.assignment.interval.ms': '200',
}

interface Member {
  readonly memberId: string
  epoch: number
  owned: readonly number[]
  /** The coordinator cannot have removed the member before this time. */
  safeUntilMs: number
}

export class Members implements Feature {
  readonly #cluster: NodesCluster
  readonly #client: KafkaClient
  readonly #partitions: number
  readonly #members = new Set<Member>()
  /**
   * By partition: the member that was assigned it last (`#owners`), and the highest confirmed commit (`#committed`).
   */
  readonly #owners = new Map<number, Member>()
  readonly #committed = new Map<number, number>()
  #topicId = '' as TopicId
  #lastOffset = 0
  #isCalm = false
  #isOver = false

  constructor(cluster: NodesCluster) {
    this.#cluster = cluster
    this.#client = new KafkaClient(cluster)
    this.#partitions = cluster.prng.between(3, 8)
  }

  async begin(): Promise<void> {
    const cluster = this.#cluster
    await cluster.createTopic(topic, this.#partitions, {})
    this.#topicId = cluster.engines[0]?.topicByName(topic)?.id as TopicId
    const assignor = cluster.prng.pick(['uniform', 'range'])
    for (const name of ['a', 'b', 'c']) {
      cluster.spawn(async prng => {
        for (let incarnation = 0; !this.#isOver; incarnation++) {
          await cluster.sleep(1000 * prng.float())
          const member = { memberId: `${name}-${incarnation}`, epoch: 0, owned: [], safeUntilMs: 0 }
          this.#members.add(member)
          await this.#live(member, assignor, prng)
          this.#members.delete(member)
        }
      })
    }
  }

  async finish(): Promise<void> {
    const cluster = this.#cluster
    this.#isCalm = true
    const counts = () => [...this.#members].map(({ owned }) => owned.length)
    const isSettled = () =>
      this.#members.size === 3 &&
      [...this.#members].every(({ safeUntilMs }) => safeUntilMs > cluster.scheduler.nowMs) &&
      counts().reduce((sum, count) => sum + count) === this.#partitions &&
      Math.max(...counts()) - Math.min(...counts()) <= 1
    if (!(await cluster.poll(isSettled, 100, settleLimitMs)) && !cluster.isBroken)
      cluster.broken('stuck group', `of ${this.#partitions} partitions, the members own ${counts()}`)
    this.#isOver = true
  }

  async #live(member: Member, assignor: string, prng: Prng): Promise<void> {
    const cluster = this.#cluster
    const happens = (chance: number) => !this.#isCalm && prng.chance(chance)
    /** The partitions that the member keeps after a pending revocation, or null if none is pending. */
    let kept: readonly number[] | null = null
    let mustReport = true
    while (!this.#isOver) {
      if (happens(0.01)) return this.#count('members that die')
      if (happens(0.02)) {
        member.owned = []
        await this.#ask(apis.consumerGroupHeartbeat, 1, { groupId, memberId: member.memberId, memberEpoch: -1 })
        return this.#count('members that leave')
      }
      if (happens(0.015)) await cluster.sleep(sessionMs * (0.5 + prng.float()))
      await this.#commit(member)
      if (kept !== null && !happens(0.5)) {
        member.owned = kept
        kept = null
        mustReport = true
        this.#count('revocations')
      }
      const sentMs = cluster.scheduler.nowMs
      const response = await this.#heartbeat(member, assignor, mustReport)
      const error = kafkaErrorName(response?.errorCode ?? -1)
      mustReport = error !== 'NONE'
      if (error === 'FENCED_MEMBER_EPOCH' || error === 'UNKNOWN_MEMBER_ID') {
        Object.assign(member, { epoch: 0, owned: [] })
        kept = null
        this.#count(error)
      } else if (response !== null && error === 'NONE') {
        member.epoch = response.memberEpoch
        const assigned = response.assignment?.topicPartitions.flatMap(({ partitions }) => partitions) ?? null
        if (assigned !== null) kept = member.owned.every(index => assigned.includes(index)) ? null : assigned
        // The rebalance timeout equals the session timeout, and heartbeats do not extend it during a revocation.
        if (kept === null) member.safeUntilMs = sentMs + sessionMs - leaseMs
        if (kept === null && assigned !== null) mustReport = await this.#gain(member, assigned)
      }
      await cluster.sleep(Math.min(response?.heartbeatIntervalMs || heartbeatMs, heartbeatMs))
    }
  }

  #heartbeat({ memberId, epoch, owned }: Member, serverAssignor: string, isFull: boolean) {
    const topicPartitions = owned.length === 0 ? [] : [{ topicId: this.#topicId, partitions: owned }]
    const full = { rebalanceTimeoutMs: sessionMs, subscribedTopicNames: [topic], serverAssignor, topicPartitions }
    return this.#ask(apis.consumerGroupHeartbeat, 1, { groupId, memberId, memberEpoch: epoch, ...(isFull ? full : {}) })
  }

  /** Takes over the newly assigned partitions and checks them. Resolves to whether there were any. */
  async #gain(member: Member, assigned: readonly number[]): Promise<boolean> {
    const cluster = this.#cluster
    const gained = assigned.filter(index => !member.owned.includes(index))
    if (gained.length === 0) return false
    member.owned = assigned
    const isSafe = ({ safeUntilMs }: Member) => safeUntilMs > cluster.scheduler.nowMs
    for (const index of isSafe(member) ? gained : []) {
      const former = this.#owners.get(index)
      if (former !== undefined && former !== member && former.owned.includes(index) && isSafe(former))
        cluster.broken('two owners', `${member.memberId} gets partition ${index}, which ${former.memberId} still has`)
      this.#owners.set(index, member)
      this.#count('partitions given')
    }
    const before = new Map(this.#committed)
    const { memberId, epoch: memberEpoch } = member
    const groups = [{ groupId, memberId, memberEpoch, topics: [{ name: topic, partitionIndexes: gained }] }]
    const group = (await this.#ask(apis.offsetFetch, 9, { groups, requireStable: true }))?.groups?.[0]
    for (const { partitionIndex, committedOffset, errorCode } of group?.topics[0]?.partitions ?? []) {
      const least = before.get(partitionIndex) ?? -1
      if (group?.errorCode === 0 && errorCode === 0 && committedOffset < least)
        cluster.broken('commit lost', `partition ${partitionIndex} is at ${committedOffset} after a commit of ${least}`)
    }
    return true
  }

  async #commit(member: Member): Promise<void> {
    const { memberId, epoch, owned } = member
    if (owned.length === 0) return
    const committedOffset = ++this.#lastOffset as Offset
    const owners = new Map(this.#owners)
    const partitions = owned.map(partitionIndex => ({ partitionIndex, committedOffset, committedMetadata: null }))
    const request = { groupId, memberId, generationIdOrMemberEpoch: epoch, topics: [{ name: topic, partitions }] }
    const response = await this.#ask(apis.offsetCommit, 9, request)
    for (const { partitionIndex: index, errorCode } of response?.topics[0]?.partitions ?? []) {
      this.#count(`commit: ${kafkaErrorName(errorCode)}`)
      if (errorCode !== 0) continue
      const owner = owners.get(index)
      if (owner !== undefined && owner !== member && owner.epoch > epoch && owner.owned.includes(index))
        this.#cluster.broken('commit of a former owner', `${memberId} commits partition ${index} of ${owner.memberId}`)
      this.#committed.set(index, Math.max(committedOffset, this.#committed.get(index) ?? 0))
    }
  }

  #ask<A extends Api>(api: A, version: number, body: Draft<A['request']>) {
    return orNull(this.#client.coordinator(groupKeys, groupId, api, version, body))
  }

  #count(what: string): void {
    this.#cluster.count(`members: ${what}`)
  }
}
