/** One process of a consumer with the classic protocol, eager or cooperative, for the random walk. It has one request under way at a time. */
import assert from 'node:assert/strict'
import { flattenRope } from '../../../../base/rope.ts'
import {
  type AssignedTopic,
  consumerAssignment,
  encodeConsumerAssignment,
  encodeSubscription,
  readSubscription,
} from '../../../../wire/groups/consumer-protocol.ts'
import type { KafkaErrorName } from '../../../../wire/kafka-errors.ts'
import { WireWriter } from '../../../../wire/writer.ts'
import type { JoinResult, SyncRequest, SyncResult } from '../../model/requests.ts'
import type { UntimedGroupEvent } from '../../shard.ts'
import { type ConsumerWorld, parse, rebalanceTimeoutMs } from './world.ts'

export interface ClassicTraits {
  readonly instanceId: string | null
  /** An eager client sends subscriptions of version 0, as kafkajs does. */
  readonly isCooperative: boolean
  readonly requiresKnownMember: boolean
  readonly losesResponse: () => boolean
  readonly uuid: () => string
}

export class ClassicClient {
  readonly instanceId: string | null
  readonly pattern = ''
  memberId = ''
  epoch = -1
  names: readonly string[] = []
  /** As `topicId/partition`. */
  owned = new Set<string>()
  next: 'join' | 'sync' | 'heartbeat' = 'join'
  isWaiting = false
  /** While the coordinator has not fenced it, nobody else may own what it does. */
  isFenced = false
  readonly #world: ConsumerWorld
  readonly #traits: ClassicTraits
  /** What it gives up before it joins again. */
  #revoked: readonly string[] = []
  #assignedIn = -1
  #joinedWith = this.names
  #assignments: SyncRequest['assignments'] = []

  constructor(world: ConsumerWorld, traits: ClassicTraits) {
    this.#world = world
    this.#traits = traits
    this.instanceId = traits.instanceId
  }

  act(): void {
    if (this.isWaiting) return
    const sender = { groupId: 'g', memberId: this.memberId, instanceId: this.instanceId, generation: this.epoch }
    if (this.next === 'join') {
      this.#join()
    } else if (this.next === 'sync') {
      const sync = { ...sender, protocolType: 'consumer', protocol: 'own', assignments: this.#assignments }
      this.#ask<SyncResult>(
        request => ({ do: 'sync', request, sync }),
        ({ assignment }) => this.#takeOver(assignment),
      )
    } else {
      this.#ask(
        request => ({ do: 'heartbeat', request, heartbeat: sender }),
        () => {},
      )
    }
  }

  /** Its request under way gets no response. */
  disconnect(): void {
    if (this.isWaiting && this.next === 'sync') this.next = 'join'
    this.isWaiting = false
  }

  /** A static member stops without a word. */
  leave(): void {
    if (this.instanceId !== null) return
    const leave = { groupId: 'g', members: [{ memberId: this.memberId, instanceId: null, reason: null }] }
    this.#world.ask(
      request => ({ do: 'leave', request, leave }),
      () => {},
    )
  }

  #join(): void {
    const { isCooperative, requiresKnownMember, uuid } = this.#traits
    for (const partition of isCooperative ? this.#revoked : [...this.owned]) this.owned.delete(partition)
    this.#revoked = []
    this.#joinedWith = this.names
    const { memberId, instanceId } = this
    const metadata = isCooperative ? this.#cooperativeSubscription() : encodeSubscription(new Set(this.names))
    const join = {
      groupId: 'g',
      memberId,
      instanceId,
      clientId: 'classic',
      clientHost: '/192.0.2.2',
      reason: null,
      sessionTimeoutMs: 30_000,
      rebalanceTimeoutMs,
      requiresKnownMember,
      supportsSkippingAssignment: false,
      protocolType: 'consumer',
      protocols: [{ name: 'own', metadata }],
    }
    this.#ask<JoinResult>(
      request => ({ do: 'join', request, join, uuid: uuid() }),
      joined => {
        assert.equal(joined.protocol, 'own')
        this.memberId = joined.memberId
        this.epoch = joined.generation
        this.#assignments = this.#assign(joined.members)
        this.next = 'sync'
      },
    )
  }

  #ask<R>(happening: (request: number) => UntimedGroupEvent, onSuccess: (response: R) => void): void {
    const { next } = this
    this.isWaiting = true
    this.#world.ask<R & { error: KafkaErrorName; memberId?: string }>(happening, response => {
      const { error } = response
      if (this.#traits.losesResponse() || error === 'COORDINATOR_NOT_AVAILABLE') {
        this.disconnect()
        return
      }
      this.isWaiting = false
      if (error === 'NONE') {
        onSuccess(response)
        return
      }
      this.next = 'join'
      if (error === 'MEMBER_ID_REQUIRED') this.memberId = response.memberId ?? ''
      if (error === 'MEMBER_ID_REQUIRED' || error === 'REBALANCE_IN_PROGRESS') return
      assert.match(error, /^(ILLEGAL_GENERATION|UNKNOWN_MEMBER_ID|FENCED_INSTANCE_ID)$/)
      // A classic group stores a generation only with its assignments, so a crash before the sync takes it back.
      const isExcused = this.isFenced || this.owned.size === 0 || (error === 'ILLEGAL_GENERATION' && next === 'sync')
      assert.ok(isExcused, `${error} reaches an owner only after a timeout`)
      this.owned.clear()
      if (error !== 'ILLEGAL_GENERATION') this.memberId = ''
    })
  }

  #takeOver(bytes: Buffer): void {
    const assigned = this.#partitionsOf(consumerAssignment(bytes) ?? [])
    const { whole, group } = this.#world
    if (this.isFenced) this.owned.clear()
    this.isFenced = !whole.members.has(this.memberId) && !group.members.has(this.memberId)
    this.#revoked = [...this.owned].filter(partition => !assigned.includes(partition))
    for (const partition of assigned) this.owned.add(partition)
    this.#assignedIn = this.epoch
    // Like Java's client, it joins again if its subscription has changed meanwhile.
    this.next = this.#revoked.length > 0 || this.#joinedWith !== this.names ? 'join' : 'heartbeat'
  }

  /** As the leader of a classic group. A partition that another member still owns goes to nobody in this generation. */
  #assign(members: JoinResult['members']): SyncRequest['assignments'] {
    const all = members.map(({ memberId, metadata }) => {
      const { topicNames, owned } = readSubscription(metadata)!
      return { memberId, topicNames, owned: this.#partitionsOf(owned), given: [] as string[] }
    })
    for (const { id, name, partitions } of this.#world.topics()) {
      const subscribers = all.filter(({ topicNames }) => topicNames.includes(name))
      for (let index = 0; index < partitions.length && subscribers.length > 0; index++) {
        const member = subscribers[index % subscribers.length]!
        if (all.every(other => other === member || !other.owned.includes(`${id}/${index}`)))
          member.given.push(`${id}/${index}`)
      }
    }
    return all.map(({ memberId, given }) => ({ memberId, assignment: encodeConsumerAssignment(this.#topicsOf(given)) }))
  }

  /** Version 2: version 0, the owned partitions as an assignment lists them, and the generation. */
  #cooperativeSubscription(): Buffer {
    const to = new WireWriter()
    to.int32(this.#assignedIn)
    const owned = encodeConsumerAssignment(this.#topicsOf([...this.owned])).subarray(2, -4)
    const bytes = Buffer.concat([encodeSubscription(new Set(this.names)), owned, flattenRope(to.finish())])
    bytes.writeInt16BE(2)
    return bytes
  }

  #topicsOf(partitions: readonly string[]): AssignedTopic[] {
    return partitions
      .map(parse)
      .map(({ topicId, partition }) => ({ topic: this.#world.topicById(topicId)?.name ?? '', partitions: [partition] }))
  }

  #partitionsOf(topics: readonly AssignedTopic[]): string[] {
    return topics.flatMap(({ topic, partitions }) => {
      const found = this.#world.topicByName(topic)
      return partitions.filter(index => index < (found?.partitions.length ?? 0)).map(index => `${found?.id}/${index}`)
    })
  }
}
