/**
 * Supports members that use the classic protocol in a KIP-848 consumer group. There is no leader, and a member's
 * generation is its member epoch.
 *
 *     Heartbeat   renews the session, and returns REBALANCE_IN_PROGRESS when the member must reconcile towards its target
 *     JoinGroup   reconciles: it acts as the core's heartbeat, with the partitions that the subscription lists as still owned
 *     SyncGroup   returns the resulting assignment
 */

import type { ConsumerGroupConfig } from '../../../config/group-configs.ts'
import type { AssignedTopic } from '../../../wire/groups/consumer-protocol.ts'
import {
  type ClassicSubscription,
  encodeConsumerAssignment,
  encodeSubscription,
  readAssignment,
  readSubscription,
} from '../../../wire/groups/consumer-protocol.ts'
import {
  type Assignment,
  assignmentOf,
  eachPartition,
  type HeldAssignment,
  has,
  hold,
} from '../heartbeat/assignment.ts'
import type { HeartbeatGroup } from '../heartbeat/group.ts'
import { joinEpoch, type Member, type Protocol } from '../heartbeat/protocol.ts'
import {
  type ClassicGeneration,
  type ClassicMembers,
  isRefused,
  type Pending,
  type Refused,
  refusal,
  type Step,
} from '../model/membership.ts'
import type {
  ClassicHeartbeatResult,
  HeartbeatRequest,
  JoinRequest,
  JoinResult,
  SyncRequest,
  SyncResult,
} from '../model/requests.ts'
import type { ConsumerDetails } from './member.ts'
import type { Subscriptions, Topics } from './subscriptions.ts'

/** The part of `ConsumerProtocol` that `ClassicProtocolMembers` uses. `ConsumerProtocol` creates that object. */
interface GroupProtocol extends Protocol<ConsumerDetails> {
  readonly subscriptions: Subscriptions
  settings(): ConsumerGroupConfig
  named(
    assignment: Assignment | HeldAssignment,
  ): { readonly topicName: string; readonly partitions: readonly number[] }[]
}

type Group = HeartbeatGroup<ConsumerDetails, GroupProtocol>

const protocolType = 'consumer'

export class ClassicProtocolMembers implements ClassicMembers {
  readonly #group: () => Group
  readonly #topics: Topics

  constructor(group: () => Group, topics: Topics) {
    this.#group = group
    this.#topics = topics
  }

  inherit(step: Step, classic: ClassicGeneration): string | null {
    const group = this.#group()
    const { allowsUpgrade, sizeMax } = group.protocol.settings()
    if (!allowsUpgrade) return 'group.consumer.migration.policy does not allow it'
    if (classic.protocolType !== protocolType) return 'its protocol type is not consumer'
    if (classic.members.length > sizeMax) return 'it has more members than group.consumer.max.size'
    const heirs = []
    for (const member of classic.members) {
      const protocol = member.protocols.find(({ name }) => name === classic.protocol) ?? member.protocols[0]
      const subscription = protocol && readSubscription(protocol.metadata)
      const assignment = readAssignment(member.assignment)
      if (!subscription || assignment === null)
        return 'a subscription or an assignment is not in the format of consumers'
      if (assignment.hasUserData) return 'its assignor puts user data into the assignments, which would be lost'
      // A member whose first JoinGroup is pending owns no partitions and may not know its id, so it is not carried over
      // to the converted group. It will rejoin.
      if (!member.isNew) heirs.push({ member, subscription, assignment, held: new Map<string, Map<number, number>>() })
    }

    const epoch = Math.max(classic.generation, 1)
    const taken = new Map<string, Map<number, number>>()
    const claim = (held: typeof taken, topics: readonly AssignedTopic[]) => {
      for (const [key, index] of eachPartition(this.#partitions(topics)))
        if (!has(taken, key, index)) for (const into of [taken, held]) hold(into, key, index, epoch)
    }
    for (const { held, assignment } of heirs) claim(held, assignment.topics)
    // During a rebalance, a cooperative member may own partitions that no assignment lists. If two members claim a
    // partition, the newer generation wins, because a static member that missed generations has outdated claims.
    const newestFirst = heirs.toSorted((a, b) => b.subscription.generation - a.subscription.generation)
    for (const { held, subscription } of newestFirst) claim(held, subscription.owned)
    const members = heirs.map(({ member, subscription, held }) => ({
      memberId: member.memberId,
      instanceId: member.instanceId,
      details: detailsOf(
        { ...member, sessionTimeoutMs: member.sessionMs, rebalanceTimeoutMs: member.rebalanceMs },
        subscription,
      ),
      target: assignmentOf(Array.from(held, ([key, epochs]) => [key, epochs.keys()] as const)),
      current: { epoch, previousEpoch: epoch, state: 'stable' as const, assigned: held, revoking: new Map() },
    }))
    return group.inherit(step, epoch, members) ? null : 'the subscription of a member is too large'
  }

  join(step: Step, request: Pending<JoinResult>, asked: JoinRequest, newMemberId: string): void {
    const group = this.#group()
    const { instanceId, protocols } = asked
    const [protocol] = protocols
    const subscription = protocol && asked.protocolType === protocolType && readSubscription(protocol.metadata)
    if (!subscription || !(group.protocol.settings().allowsMixing || this.#firstProtocol() !== null)) {
      step.respond(request, refusal('INCONSISTENT_GROUP_PROTOCOL'))
      return
    }
    const memberId = asked.memberId || newMemberId
    const response = {
      generation: -1,
      protocolType: null,
      protocol: null,
      leader: '',
      skipAssignment: false,
      memberId,
      members: [],
    }
    if (asked.memberId === '' && instanceId === null && asked.requiresKnownMember) {
      step.respond(request, { ...response, error: 'MEMBER_ID_REQUIRED' })
      return
    }
    // The coordinator does not remember the ids that it issues with MEMBER_ID_REQUIRED, so an unknown id may be a new
    // member's. But a client that owns partitions is a removed member, and must drop them.
    const mayBeNew = instanceId === null && !group.members.has(memberId) && subscription.owned.every(isEmpty)
    const known = asked.memberId === '' || mayBeNew ? null : this.#find(asked)
    if (known !== null && isRefused(known)) {
      step.respond(request, known)
      return
    }
    group.heartbeat<JoinResult>(step, request, {
      memberId,
      instanceId,
      epoch: known?.current.epoch ?? joinEpoch,
      owned: this.#partitions(subscription.owned),
      isFull: true,
      isClassic: true,
      details: () => detailsOf(asked, subscription),
      accepted: () => group.expect(step, memberId, 'sync'),
      response: ({ epoch }) => ({
        ...response,
        error: 'NONE',
        generation: epoch,
        protocolType,
        protocol: protocol.name,
      }),
    })
  }

  /**
   * SyncGroup. Returns the member's current assignment even if its target assignment has changed, because the member
   * owns those partitions until it rejoins.
   */
  sync(step: Step, request: Pending<SyncResult>, asked: SyncRequest): void {
    const group = this.#group()
    const member = this.#findInGeneration(asked)
    if (isRefused(member)) {
      step.respond(request, member)
      return
    }
    const { memberId, details, current } = member
    const protocol = details.classic?.protocols.find(({ name }) => name === (asked.protocol ?? name))?.name
    if (protocol === undefined || (asked.protocolType ?? protocolType) !== protocolType) {
      step.respond(request, refusal('INCONSISTENT_GROUP_PROTOCOL'))
      return
    }
    const topics = group.protocol
      .named(current.assigned)
      .map(({ topicName, partitions }) => ({ topic: topicName, partitions }))
    group.expect(step, memberId, null)
    group.keepAlive(step, memberId)
    group.respondTo<SyncResult>(step, memberId, request, {
      error: 'NONE',
      protocolType,
      protocol,
      assignment: encodeConsumerAssignment(topics),
    })
  }

  heartbeat(step: Step, asked: HeartbeatRequest): ClassicHeartbeatResult {
    const group = this.#group()
    const member = this.#findInGeneration(asked)
    if (isRefused(member)) return { error: member.error }
    if (!group.keepAlive(step, member.memberId)) return { error: 'NONE' }
    group.expect(step, member.memberId, 'join')
    return { error: 'REBALANCE_IN_PROGRESS' }
  }

  describe(): ReturnType<ClassicMembers['describe']> {
    const group = this.#group()
    const protocol = this.#firstProtocol()
    if (protocol === null) return null
    const metadataOf = ({ details }: Member<ConsumerDetails>) =>
      details.classic?.protocols[0]?.metadata ?? encodeSubscription(group.protocol.subscriptions.namesOf(details))
    const metadata = Array.from(group.members.values(), metadataOf)
    const members = group.view().members.map((member, i) => ({ ...member, metadata: metadata[i] ?? member.metadata }))
    return { state: group.state === 'Stable' ? 'Stable' : 'PreparingRebalance', protocol, members }
  }

  /** The preferred assignor of the first classic member, or null if there is no classic member. */
  #firstProtocol(): string | null {
    for (const { details } of this.#group().members.values())
      if (details.classic) return details.classic.protocols[0]?.name ?? ''
    return null
  }

  #find({
    memberId,
    instanceId,
  }: Pick<HeartbeatRequest, 'memberId' | 'instanceId'>): Member<ConsumerDetails> | Refused {
    const member = this.#group().find(memberId, instanceId)
    return isRefused(member) || member.details.classic !== null ? member : refusal('UNKNOWN_MEMBER_ID')
  }

  #findInGeneration(asked: HeartbeatRequest): Member<ConsumerDetails> | Refused {
    const member = this.#find(asked)
    return isRefused(member) || member.current.epoch === asked.generation ? member : refusal('ILLEGAL_GENERATION')
  }

  /** Converts topic names to topic ids, and drops topics and partitions that do not exist. */
  #partitions(topics: readonly AssignedTopic[]): Assignment {
    return assignmentOf(
      topics.flatMap(({ topic, partitions }) => {
        const found = this.#topics.topicByName(topic)
        return found === undefined
          ? []
          : [[found.id, partitions.filter(index => index >= 0 && index < found.partitions.length)] as const]
      }),
    )
  }
}

function isEmpty({ partitions }: AssignedTopic): boolean {
  return partitions.length === 0
}

function detailsOf(
  asked: Pick<JoinRequest, 'clientId' | 'clientHost' | 'sessionTimeoutMs' | 'rebalanceTimeoutMs' | 'protocols'>,
  { topicNames, rackId }: ClassicSubscription,
): ConsumerDetails {
  const { clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs, protocols } = asked
  const classic = { sessionTimeoutMs, protocols }
  return {
    clientId,
    clientHost,
    rebalanceTimeoutMs,
    rackId,
    topicNames,
    pattern: null,
    principal: null,
    assignor: null,
    classic,
  }
}
