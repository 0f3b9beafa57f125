/** A member that a rerun adds to the application's group. It reads and commits nothing, so it costs the application no record. */
import { consumerGroupHeartbeat } from '../../broker/handlers/consumer-group-heartbeat.ts'
import type { DescribedGroup } from '../../coordinator/groups/model/requests.ts'
import { sleep } from '../../io/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { handleHere } from '../../services/gateway/requests.ts'
import { apis } from '../../wire/api-keys.ts'
import { consumerAssignment, encodeSubscription, subscriptionTopics } from '../../wire/groups/consumer-protocol.ts'
import type { ConsumerGroupHeartbeatRequest } from '../../wire/messages/consumer-group-heartbeat.ts'
import { orThrow } from '../failure.ts'
import { type BrokerParts, principal } from '../parts.ts'

type Member = DescribedGroup['members'][number]

/** Sorts before the application's member, so that the range and round-robin assignors give it the first partition. */
const clientId = '!second-member'
const heartbeatMs = 50
/** How long it keeps its partitions. */
const stayMs = 1000
/** How long it waits for partitions. */
const waitMsMax = 15_000
const sessionTimeoutMs = 30_000

export class SecondMember {
  /** Resolves when it has partitions, or has left without any. */
  readonly assigned: Promise<void>
  readonly #parts: BrokerParts
  readonly #group: DescribedGroup
  readonly #beside: Member
  readonly #assigned = Promise.withResolvers<void>()
  #memberId = ''
  #hasPartitions = false
  #timer = nodeClock.setTimer(waitMsMax, () => this.leave())
  #leaving: Promise<unknown> | null = null

  constructor(parts: BrokerParts, group: DescribedGroup, beside: Member) {
    this.#parts = parts
    this.#group = group
    this.#beside = beside
    this.assigned = this.#assigned.promise
  }

  /** Resolves when the group has begun to rebalance. */
  async join(): Promise<void> {
    const begun = Promise.withResolvers<void>()
    const staying = this.#group.type === 'consumer' ? this.#stay(begun.resolve) : this.#stayClassic(begun.resolve)
    // A test may close or reset its broker at any time.
    await Promise.race([begun.promise, staying.catch(() => {}).then(() => this.leave())])
  }

  async leave(): Promise<void> {
    this.#timer.cancel()
    this.#assigned.resolve()
    const members = [{ memberId: this.#memberId, instanceId: null, reason: null }]
    this.#leaving ??= this.#parts.server.broker.groups.leave({ groupId: this.#group.groupId, members }).catch(() => {})
    await this.#leaving
  }

  async #stayClassic(onBegun: () => void): Promise<void> {
    const { groups } = this.#parts.server.broker
    const { groupId, protocolType, protocol } = this.#group
    const asked = {
      groupId,
      instanceId: null,
      clientId,
      clientHost: '',
      sessionTimeoutMs,
      rebalanceTimeoutMs: stayMs,
      protocolType,
      requiresKnownMember: true,
      supportsSkippingAssignment: false,
      reason: null,
      protocols: [{ name: protocol, metadata: subscriptionLike(this.#beside) }],
    }
    const { memberId } = await groups.join({ ...asked, memberId: '' })
    this.#memberId = memberId
    while (this.#leaving === null) {
      const joining = groups.join({ ...asked, memberId })
      // The join has reached the group once a later request has its response.
      await groups.view(groupId)
      onBegun()
      const { generation, leader, error: refusal } = await joining
      // It has no assignor, so it cannot lead.
      if (refusal !== 'NONE' || leader === memberId) return
      const member = { groupId, generation, memberId, instanceId: null }
      let { error, assignment } = await groups.sync({ ...member, protocolType, protocol, assignments: [] })
      this.#note(consumerAssignment(assignment) ?? [])
      while (error === 'NONE' && (await this.#staysOn())) ({ error } = await groups.heartbeat(member))
      if (error !== 'REBALANCE_IN_PROGRESS') return
    }
  }

  /** In the protocol of KIP-848. */
  async #stay(onBegun: () => void): Promise<void> {
    const { broker } = this.#parts.server
    this.#memberId = broker.groups.newMemberId()
    let body: ConsumerGroupHeartbeatRequest = {
      groupId: this.#group.groupId,
      memberId: this.#memberId,
      memberEpoch: 0,
      rebalanceTimeoutMs: stayMs,
      instanceId: null,
      rackId: null,
      subscribedTopicRegex: null,
      serverAssignor: null,
      subscribedTopicNames: [...topicsOf(this.#beside)],
      topicPartitions: [],
    }
    do {
      const request = { api: apis.consumerGroupHeartbeat, handler: consumerGroupHeartbeat, body }
      const outcome = await broker.ownGateway(principal).withContext('underFaults', async context => ({
        error: 'NONE' as const,
        response: await handleHere({ ...context, clientId }, request),
      }))
      const { errorCode, memberEpoch = 0, assignment } = orThrow(outcome).response
      if (errorCode) return
      onBegun()
      const topicPartitions = (assignment?.topicPartitions ?? body.topicPartitions) as typeof body.topicPartitions
      this.#note(topicPartitions ?? [])
      body = { ...body, memberEpoch, topicPartitions }
    } while (await this.#staysOn())
  }

  #note(assignment: readonly { readonly partitions: readonly number[] }[]): void {
    if (this.#leaving !== null || this.#hasPartitions || countOf(assignment) === 0) return
    this.#hasPartitions = true
    this.#assigned.resolve()
    this.#timer.cancel()
    this.#timer = nodeClock.setTimer(stayMs, () => this.leave())
  }

  async #staysOn(): Promise<boolean> {
    await sleep(nodeClock, heartbeatMs)
    return this.#leaving === null
  }
}

/** Whether a second member would take a partition from this one, and the group's assignor can read its subscription. */
export function canShare({ type, protocol }: DescribedGroup, member: Member): boolean {
  if (type === 'consumer' || /sticky/i.test(protocol)) return countOf(consumerAssignment(member.assignment) ?? []) > 1
  // Another assignor may need user data from each member, as those of Kafka Streams and NestJS do.
  const userDataAt = encodeSubscription(topicsOf(member)).length - 4
  return member.metadata.length >= userDataAt + 4 && member.metadata.readInt32BE(userDataAt) <= 0
}

/** librdkafka's sticky assignor crashes at version 0, which has no owned partitions, and older clients know no other. */
function subscriptionLike(member: Member): Buffer {
  const plain = encodeSubscription(topicsOf(member))
  if (member.metadata.length < 2 || member.metadata.readInt16BE(0) === 0) return plain
  const ownsNothing = Buffer.alloc(4)
  return Buffer.concat([Buffer.of(0, 1), plain.subarray(2), ownsNothing])
}

const topicsOf = ({ metadata, assignment }: Member) =>
  subscriptionTopics(metadata) ?? (consumerAssignment(assignment) ?? []).map(({ topic }) => topic)

const countOf = (assignment: readonly { readonly partitions: readonly number[] }[]) =>
  assignment.reduce((sum, { partitions }) => sum + partitions.length, 0)
