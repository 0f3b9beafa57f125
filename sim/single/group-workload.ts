/**
 * The requests of consumer group clients. Each method sends one kind of request and records it and its response in the
 * history. `group-clients.ts` decides when they are called. They use the same interface as the request handlers
 * (`coordinator/groups/coordinator.ts`).
 */
import { noTopicId, type Offset, type TopicId } from '../../src/base/ids.ts'
import type {
  DescribedGroup,
  JoinRequest,
  JoinResult,
  SyncRequest,
  SyncResult,
} from '../../src/coordinator/groups/model/requests.ts'
import type { KafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { CommittedNumber, GroupHappening } from './group-history.ts'
import type { Workload } from './workload.ts'
import { type Answer, formatError, type Node } from './world.ts'

/** The topic that the groups subscribe to. No records are produced to it. */
export const consumedTopic = 'consumed'

export interface GroupsPlan {
  /** The member count of each group that rebalances. */
  readonly members: readonly number[]
  /** The number of groups without members. Each has one committing client. */
  readonly simple: number
  readonly partitions: number
  /** Limit on the total number of commits. */
  readonly commitsMax: number
  readonly metadataBytesMax: number
  readonly sessionMs: number
  readonly rebalanceMs: number
  readonly pauseMs: number
  /** Whether members are static: each has an instance id with which it rejoins. */
  readonly isStatic: boolean
  /** Whether the topic is occasionally deleted and recreated. */
  readonly replacesTopic: boolean
}

/** The identity in a commit: a member of a generation, or `noMember`. */
export interface Committer {
  readonly memberId: string
  readonly instanceId: string | null
  readonly generation: number
}

export const noMember: Committer = { memberId: '', instanceId: null, generation: -1 }

/** One incarnation of a node. */
export interface GroupProcess {
  readonly alive: boolean
  readonly node: Pick<Node, 'groups' | 'storage'>
}

/** What the clients need from their simulation, which is a repeatedly restarted node or a cluster. */
export interface GroupContext {
  readonly stopping: boolean
  readonly acceptsClients: boolean
  /** Requests without a response so far, by number. */
  readonly open: Map<number, string>
  /** Waits for a node that accepts requests. In a cluster, it waits for the group's coordinator. */
  admitted(group?: string): Promise<GroupProcess>
  readonly world: {
    sleep(ms: number): Promise<void>
    count(what: string): void
    broken(kind: string, text: string): void
    record(event: GroupHappening): void
    ask<T>(process: GroupProcess, request: () => Promise<T> | T): Promise<Answer<T>>
  }
}

export class GroupWorkload<G extends GroupContext = Workload> {
  readonly workload: G
  readonly plan: GroupsPlan
  readonly groups = new Set<string>()
  commitsLeft: number
  readonly #numbers = new Map<string, number>()
  #topicId: TopicId = noTopicId
  #requests = 0

  constructor(workload: G, plan: GroupsPlan) {
    this.workload = workload
    this.plan = plan
    this.commitsLeft = plan.commitsMax
  }

  get world(): G['world'] {
    return this.workload.world
  }

  get isWanted(): boolean {
    return !this.workload.stopping && this.commitsLeft > 0
  }

  /** Creates the topic, retrying across node restarts. */
  async makeTopic(): Promise<void> {
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await this.workload.admitted()
      const { storage } = process.node
      const spec = { name: consumedTopic, partitions: 1, replicationFactor: 1, configs: new Map<string, string>() }
      await this.world.ask(process, () => process.node.storage.createTopic(spec))
      const topic = storage.topicByName(consumedTopic)
      if (process.alive && topic !== undefined && topic.id !== this.#topicId) {
        // Recorded immediately, because every later commit refers to the new topic.
        if (this.#topicId !== noTopicId) this.world.record({ type: 'topic is new' })
        this.#topicId = topic.id
        return
      }
      await this.world.sleep(50)
    }
  }

  /** Deletes and recreates the topic as DeleteTopics and CreateTopics do, even if the process ends in between. */
  async replaceTopic(): Promise<void> {
    const id = this.#topicId
    this.world.record({ type: 'topic going' })
    for (let attempt = 0; attempt < 50; attempt++) {
      const process = await this.workload.admitted()
      await this.world.ask(process, () => process.node.storage.deleteTopic(id))
      if (process.alive && process.node.storage.topicById(id) === undefined) {
        void process.node.groups.deletedTopics.now(consumedTopic, id)
        break
      }
      await this.world.sleep(50)
    }
    await this.makeTopic()
    if (this.#topicId !== id) this.world.count('topics of groups replaced')
  }

  async find(process: GroupProcess, group: string): Promise<KafkaErrorName | null> {
    this.groups.add(group)
    return this.#ask('find', group, process, () => process.node.groups.find(group))
  }

  async join(process: GroupProcess, group: string, memberId: string, clientId: string): Promise<JoinResult | null> {
    this.groups.add(group)
    const request: JoinRequest = {
      groupId: group,
      memberId,
      instanceId: this.plan.isStatic ? clientId : null,
      clientId,
      clientHost: '/simulated',
      sessionTimeoutMs: this.plan.sessionMs,
      rebalanceTimeoutMs: this.plan.rebalanceMs,
      protocolType: 'consumer',
      protocols: [{ name: 'range', metadata: subscription }],
      requiresKnownMember: true,
      supportsSkippingAssignment: true,
      reason: null,
    }
    const answer = await this.#ask('join', group, process, () => process.node.groups.join(request))
    if (answer !== null) this.world.count(`join: ${answer.error}`)
    return answer
  }

  async sync(process: GroupProcess, request: SyncRequest): Promise<SyncResult | null> {
    const answer = await this.#ask('sync', request.groupId, process, () => process.node.groups.sync(request))
    if (answer !== null) this.world.count(`sync: ${answer.error}`)
    return answer
  }

  async heartbeat(process: GroupProcess, group: string, by: Committer) {
    const request = { groupId: group, ...by }
    return (await this.#ask('heartbeat', group, process, () => process.node.groups.heartbeat(request)))?.error ?? null
  }

  async leave(process: GroupProcess, group: string, memberId: string): Promise<void> {
    const members = [{ memberId, instanceId: null, reason: null }]
    this.world.count('members leave')
    await this.#ask('leave', group, process, () => process.node.groups.leave({ groupId: group, members }))
  }

  /**
   * Commits the next offset of each partition. The offsets are allocated synchronously in this call. Resolves to the
   * error code, or to null if the process ended.
   */
  async commit(process: GroupProcess, group: string, by: Committer, partitions: readonly number[], metadata: string) {
    this.groups.add(group)
    this.commitsLeft -= 1
    const request = this.#next()
    const offsets = partitions.map(partition => ({ partition, offset: this.#nextNumber(group, partition) }))
    const { generation, memberId, instanceId } = by
    this.world.record({ type: 'committing', request, group, generation, offsets })
    this.world.count('commits')
    const answer = await this.#ask('commit', group, process, () =>
      process.node.groups.commit({
        groupId: group,
        generation,
        memberId,
        instanceId,
        retentionMs: -1,
        offsets: offsets.map(({ partition, offset }) => ({
          topic: consumedTopic,
          topicId: this.#topicId,
          partition,
          offset: offset as Offset,
          leaderEpoch: -1,
          metadata,
        })),
      }),
    )
    const error = answer?.errors[0] ?? null
    if (answer?.errors.some(other => other !== error)) {
      this.world.broken('split commit', `${group}: ${answer.errors.join(', ')}`)
    }
    if (error !== null) this.world.count(`commit: ${error}`)
    this.world.record({ type: 'committed', request, error })
    return error
  }

  /** Fetches all offsets of a group. Resolves to null if the fetch fails. */
  async fetch(process: GroupProcess, group: string): Promise<readonly CommittedNumber[] | null> {
    const request = this.#next()
    this.world.record({ type: 'offsets asked', request, group })
    const question = { groupId: group, memberId: null, memberEpoch: -1, partitions: null }
    const answer = await this.#ask('fetch of offsets', group, process, () => process.node.groups.fetchOffsets(question))
    const isKnown = answer !== null && answer.error === 'NONE'
    const offsets = isKnown ? answer.partitions.map(({ partition, offset }) => ({ partition, offset })) : null
    this.world.count(isKnown ? 'fetches of offsets' : 'fetches of offsets refused')
    this.world.record({ type: 'offsets', request, offsets })
    return offsets
  }

  /** Deletes the group, or its offset in one partition. */
  async forget(process: GroupProcess, group: string, partition: number | null): Promise<void> {
    const request = this.#next()
    this.world.record({ type: 'offsets going', request, group, partition })
    const { groups } = process.node
    const error = await this.#ask('delete', group, process, async () => {
      if (partition === null) return (await groups.deleteGroup(group)).error
      const deleted = await groups.deleteOffsets(group, [{ topic: consumedTopic, partition }])
      return deleted.error === 'NONE' ? (deleted.partitions[0] as KafkaErrorName) : deleted.error
    })
    this.world.count(`delete: ${error}`)
    this.world.record({ type: 'offsets gone', request, error })
  }

  async describe(process: GroupProcess, group: string): Promise<DescribedGroup | null> {
    return this.#ask('describe', group, process, () => process.node.groups.describe(group))
  }

  #next(): number {
    this.#requests -= 1
    return this.#requests
  }

  #nextNumber(group: string, partition: number): number {
    const key = `${group} ${partition}`
    const number = (this.#numbers.get(key) ?? 0) + 1
    this.#numbers.set(key, number)
    return number
  }

  /** Sends a request, which must get a response. Only a stopping node may reject it with an exception. */
  async #ask<T>(what: string, group: string, process: GroupProcess, request: () => Promise<T>): Promise<T | null> {
    const number = this.#next()
    this.workload.open.set(number, `${what} of ${group}`)
    const answer = await this.world.ask(process, request)
    this.workload.open.delete(number)
    if (answer.kind === 'answered') return answer.value
    if (answer.kind === 'failed') {
      const { code } = answer.error as { code?: string }
      this.world.count(`rejected: ${what} ${code ?? answer.error.name}`)
      // With these codes the node is about to stop, and reports the reason itself.
      if (code !== 'CLOSED' && code !== 'DISK_FAILED') {
        this.world.broken('rejected request', `${what}: ${formatError(answer.error)}`)
      }
    }
    return null
  }
}

/** A consumer protocol subscription: version 0, one topic, no user data. */
const subscription = Buffer.concat([
  Buffer.from([0, 0, 0, 0, 0, 1, 0, consumedTopic.length]),
  Buffer.from(consumedTopic),
  Buffer.from([0xff, 0xff, 0xff, 0xff]),
])
