/** Joins and leaves a group by the classic protocol, with eager assignment. As its leader, it assigns the partitions. */

import {
  type AssignedTopic,
  consumerAssignment,
  encodeConsumerAssignment,
  encodeSubscription,
  subscriptionTopics,
} from '../../../wire/groups/consumer-protocol.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import type { Body } from '../../../wire/messages/schema.ts'
import { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { metadataAgeMsMax } from '../connections/cluster.ts'
import { byTopic, requests } from '../connections/requests.ts'
import { isPassing, retryPassing } from '../core/failures.ts'
import { pause } from '../core/waits.ts'
import { assign, type Member, protocolNames } from './assignors.ts'
import { Generation, type GroupMember, type MemberDeps } from './generation.ts'

type Joined = Body<typeof requests.joinGroup.api.response>
type Counts = ReadonlyMap<string, number>

interface Watched {
  readonly topics: readonly string[]
  readonly counts: Counts
}

const heartbeatMsMax = 3000
const protocolType = 'consumer'
/** How often a member asks for a topic that is missing. */
const missingTopicMs = 1000
/** These only tell a member to join again. */
const routine: readonly number[] = [
  kafkaErrors.MEMBER_ID_REQUIRED,
  kafkaErrors.REBALANCE_IN_PROGRESS,
  kafkaErrors.UNKNOWN_MEMBER_ID,
]
/** More of them in a row count as a failure, so that the member backs off. */
const routineMax = 3

export class ClassicMember implements GroupMember {
  readonly #deps: MemberDeps
  #memberId = ''
  /** A coordinator rebalances when a member's subscription changes. Changing this forces that. */
  #userData: Buffer | null = null
  /** The member id with which the member last got an assignment. */
  #syncedId: string | null = null

  constructor(deps: MemberDeps) {
    this.#deps = deps
  }

  /** Retries until the member is in the group. */
  join(signal: AbortSignal): Promise<Generation> {
    return retryPassing(this.#deps.reporter, signal, async () => {
      const topics = await this.#deps.subscription.refresh()
      // A denial of a topic shows here, even if the member gets none of its partitions.
      const counts = await this.#count(topics)
      for (let rounds = 1; ; rounds++) {
        const result = await this.#joinOnce({ topics, counts }, signal)
        if (result instanceof Generation) return result
        // A coordinator may store a static member's new id only with its assignment, so the next one may not know it.
        const isForgotten = result.errorCode === kafkaErrors.FENCED_INSTANCE_ID && this.#memberId !== this.#syncedId
        if (isForgotten || result.errorCode === kafkaErrors.UNKNOWN_MEMBER_ID) this.#memberId = ''
        if (isForgotten && rounds <= routineMax) continue
        if (!routine.includes(result.errorCode) || rounds > routineMax)
          throw this.#deps.coordinator.errorOf('join', result)
      }
    })
  }

  /** A static member keeps its place, for its successor. */
  async leave(signal: AbortSignal): Promise<void> {
    const { coordinator, reporter, instanceId } = this.#deps
    if (instanceId !== null || this.#memberId === '') return
    const body = { groupId: coordinator.key, members: [{ memberId: this.#memberId }] }
    await retryPassing(reporter, signal, async () => {
      const response = await coordinator.request(requests.leaveGroup, body)
      const hasLeft = response.errorCode === 0 || response.errorCode === kafkaErrors.UNKNOWN_MEMBER_ID
      if (!hasLeft) throw coordinator.errorOf('leave', response)
    })
  }

  async #joinOnce(own: Watched, signal: AbortSignal): Promise<Generation | { readonly errorCode: number }> {
    const { cluster, coordinator, reporter, subscription } = this.#deps
    const { instanceId, assignor, sessionTimeoutMs, rebalanceTimeoutMs } = this.#deps
    const groupId = coordinator.key
    // The coordinator may wait for the session of a member that has crashed. If it waits longer, the member asks again.
    const waitMs = cluster.settings.requestTimeoutMs + sessionTimeoutMs
    const metadata = encodeSubscription(own.topics, this.#userData)
    const protocols = protocolNames[assignor === 'roundrobin' ? assignor : 'range'].map(name => ({ name, metadata }))
    const offer = {
      groupId,
      sessionTimeoutMs,
      rebalanceTimeoutMs,
      protocolType,
      protocols,
      groupInstanceId: instanceId,
    }
    signal.throwIfAborted()
    const joined = await coordinator.request(requests.joinGroup, { ...offer, memberId: this.#memberId }, waitMs)
    if (joined.errorCode === 0 || joined.errorCode === kafkaErrors.MEMBER_ID_REQUIRED) this.#memberId = joined.memberId
    if (joined.errorCode !== 0) return joined
    const { generationId, memberId, protocolName } = joined
    const member = { generationId, memberId, groupInstanceId: instanceId }
    const lead = joined.leader === memberId ? await this.#lead(joined) : null
    const sync = { groupId, ...member, protocolType, protocolName, assignments: lead?.assignments ?? [] }
    signal.throwIfAborted()
    const synced = await coordinator.request(requests.syncGroup, sync, waitMs)
    if (synced.errorCode !== 0) return synced
    const share = consumerAssignment(synced.assignment)
    if (share === null) {
      this.#userData = cluster.host.random.bytes(8)
      throw new KafkaError('CORRUPT', `The leader of the group ${groupId} sent an assignment that cannot be read.`)
    }
    const isRestart = instanceId !== null && this.#syncedId === null
    this.#syncedId = memberId
    // A static member gets its predecessor's share without a rebalance, even if its topics or their partitions differ.
    if (isRestart && !(await this.#isCurrent(share, own))) {
      this.#userData = cluster.host.random.bytes(8)
      return { errorCode: kafkaErrors.REBALANCE_IN_PROGRESS }
    }
    signal.throwIfAborted()
    const generation = new Generation(this.#deps, member, this.#usable(share), protocolName)
    this.#beat(generation).catch(error => generation.fail(error))
    // A follower also watches its topics, because a static leader may have restarted while they changed.
    this.#watch(generation, lead ?? own).catch(error => generation.fail(error))
    subscription.changeFrom(own.topics, reporter, generation.over).then(
      () => generation.end(),
      error => generation.fail(error),
    )
    return generation
  }

  /** Heartbeats depend on no handler. */
  async #beat(generation: Generation): Promise<void> {
    const { coordinator, reporter, sessionTimeoutMs } = this.#deps
    const { clock } = reporter.host
    const terms = { sessionMs: sessionTimeoutMs, intervalMs: Math.min(sessionTimeoutMs / 10, heartbeatMsMax) }
    let sentMs = clock.monotonicMs()
    generation.renew(sentMs, terms)
    const beat = async () => {
      sentMs = clock.monotonicMs()
      const response = await coordinator.request(requests.heartbeat, { groupId: coordinator.key, ...generation.member })
      const error = response.errorCode === 0 ? null : coordinator.errorOf('stay in', response)
      if (error !== null) generation.heed(error)
      if (error !== null && error.brokerError !== 'REBALANCE_IN_PROGRESS') throw error
      generation.renew(sentMs, terms)
    }
    for (;;) {
      // The interval counts from the request, because a stall may delay the reading of its response.
      await pause(clock, sentMs + terms.intervalMs - clock.monotonicMs(), generation.over)
      await retryPassing(reporter, generation.over, beat)
    }
  }

  async #lead({ members: list, protocolName, skipAssignment }: Joined) {
    const members: Member[] = list.map(one => ({ ...one, topics: subscriptionTopics(one.metadata) ?? [] }))
    const topics = [...new Set([...this.#deps.subscription.topics, ...members.flatMap(member => member.topics)])]
    const counts = await this.#count(topics)
    const shares = assign(protocolName, members, counts)
    const assignments = (skipAssignment ? [] : members).map(({ memberId }) => {
      const share = byTopic(
        shares.get(memberId) ?? [],
        ({ partition }: TopicPartition) => partition,
        (topic, partitions) => ({ topic, partitions }),
      )
      return { memberId, assignment: encodeConsumerAssignment(share) }
    })
    return { topics, counts, assignments }
  }

  /** Whether the share has only the member's topics, and each of their partitions has a member. False if in doubt. */
  async #isCurrent(share: readonly AssignedTopic[], { topics, counts }: Watched): Promise<boolean> {
    const { coordinator } = this.#deps
    const described = await coordinator
      .request(requests.describeGroups, { groups: [coordinator.key] })
      .catch(() => null)
    const shares = described?.groups[0]?.members.flatMap(one => consumerAssignment(one.memberAssignment) ?? []) ?? []
    const assigned = (name: string) =>
      shares.flatMap(({ topic, partitions }) => (topic === name ? partitions : [])).length
    return (
      share.every(({ topic }) => topics.includes(topic)) &&
      [...counts].every(([name, count]) => assigned(name) === count)
    )
  }

  /** Makes the group rebalance when a topic has appeared or grown. */
  async #watch(generation: Generation, { topics, counts: before }: Watched): Promise<void> {
    const { reporter, cluster } = this.#deps
    const isAssigned = (counts: Counts) => [...counts].every(([topic, count]) => count === before.get(topic))
    for (let counts = before; isAssigned(counts); ) {
      await pause(cluster.host.clock, counts.size < topics.length ? missingTopicMs : metadataAgeMsMax, generation.over)
      counts = await retryPassing(reporter, generation.over, () => this.#count(topics))
    }
    this.#userData = cluster.host.random.bytes(8)
    generation.end()
  }

  /** Leaves out and reports the topics that the client cannot see. Only a denial of one of its own is fatal. */
  async #count(topics: readonly string[]): Promise<Counts> {
    const counts = new Map<string, number>()
    for (const [name, topic] of await this.#deps.cluster.describe(topics)) {
      if (!(topic instanceof Error)) counts.set(name, topic.leaders.length)
      else if (isPassing(topic) || !this.#deps.subscription.has(name)) this.#deps.reporter.reportSparingly(topic)
      else throw topic
    }
    return counts
  }

  /** A leader that runs kafkajs assigns its own topics to all members. */
  #usable(share: readonly AssignedTopic[]): TopicPartition[] {
    const { subscription, reporter, coordinator } = this.#deps
    return share.flatMap(({ topic, partitions }) => {
      if (subscription.has(topic)) return [...new Set(partitions)].map(partition => ({ topic, partition }))
      const problem = `The leader of the group ${coordinator.key} assigned ${topic} to this member, which does not consume it.`
      reporter.reportSparingly(new KafkaError('USAGE', `${problem} Give all members the same topics.`, { topic }))
      return []
    })
  }
}
