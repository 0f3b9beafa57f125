/**
 * A member of a group with the consumer protocol (KIP-848). The coordinator assigns, and heartbeats carry all changes.
 * The member confirms a new assignment only when it has given up and committed the partitions that are not in it.
 */
import type { TopicId } from '../../../base/ids.ts'
import { onAbort } from '../../../base/on-abort.ts'
import { waitingIntervalMs } from '../../../wire/groups/heartbeat-interval.ts'
import { kafkaErrors } from '../../../wire/kafka-errors.ts'
import { KafkaError } from '../api/errors.ts'
import type { TopicPartition } from '../api/types.ts'
import { requests } from '../connections/requests.ts'
import { isPassing, retryPassing } from '../core/failures.ts'
import { pause, withDeadline } from '../core/waits.ts'
import { Generation, type GroupMember, type MemberDeps, type Reassignment } from './generation.ts'
import type { SessionTerms } from './session.ts'

type Share = readonly { readonly topicId: TopicId; readonly partitions: readonly number[] }[]

const epochs = { joining: 0, leaving: -1, leavingStatic: -2 }
const intervalMs = { min: 100, default: 5000, max: 600_000 }
const unknownMember: readonly number[] = [kafkaErrors.UNKNOWN_MEMBER_ID, kafkaErrors.FENCED_MEMBER_EPOCH]
const sessionMsMin = 3000

const namesOf = (share: Share) => share.flatMap(({ topicId, partitions }) => partitions.map(one => `${topicId} ${one}`))
const textOf = (share: Share) => namesOf(share).sort().join()

export class HeartbeatMember implements GroupMember {
  readonly #deps: MemberDeps
  /** Commits read the epoch from here, because it rises while the assignment stays. */
  readonly #self: { generationId: number; readonly memberId: string; readonly groupInstanceId: string | null }
  readonly #left = new AbortController()
  /** What the coordinator wants the member to have. Null until it has said so in this membership. */
  #target: Share | null = null
  /** What the member confirms in its heartbeats. */
  #owned: Share = []
  #generation: Generation | null = null
  /** From a confirmation until the consumer asks for the next change. It loads offsets and runs `onAssigned` then. */
  #isStarting = false
  /** Aborts, and is replaced, when a response has arrived or a heartbeat is due early. */
  #change = new AbortController()
  #isDue = false
  #heardMs = 0
  #intervalMs = intervalMs.min
  /** The interval outside rebalances. Only this one says something about the session timeout. */
  #usualIntervalMs = intervalMs.default
  #isBeating = false
  /** A response counts only if the member has not begun anew since its request. */
  #memberships = 0

  constructor(deps: MemberDeps) {
    const memberId = deps.cluster.host.random.bytes(16).toString('base64url')
    this.#deps = deps
    this.#self = { generationId: epochs.joining, memberId, groupInstanceId: deps.instanceId }
  }

  async join(signal: AbortSignal): Promise<Generation> {
    const { reporter, subscription, onFatal } = this.#deps
    if (!this.#isBeating) {
      await retryPassing(reporter, signal, () => subscription.refresh())
      // A denial of a topic shows here, before the member takes partitions from others.
      await retryPassing(reporter, signal, () => this.#named([]))
      Promise.all([this.#beat(), this.#watchTopics()]).catch(error => this.#left.signal.aborted || onFatal(error))
    }
    for (;;) {
      const { partitions, confirm } = await this.#assignmentAfter(null, signal)
      if (!confirm()) continue
      const generation = new Generation(this.#deps, this.#self, partitions, null)
      generation.renew(this.#heardMs, this.#terms)
      onAbort(generation.lost, () => this.#beginAnew())
      this.#generation = generation
      return generation
    }
  }

  reassignment(signal: AbortSignal): Promise<Reassignment> {
    this.#isStarting = false
    return this.#assignmentAfter(this.#owned, signal)
  }

  /** A static member keeps its partitions for its successor. */
  async leave(signal: AbortSignal): Promise<void> {
    const { coordinator, reporter, instanceId } = this.#deps
    this.#left.abort()
    if (!this.#isBeating) return
    const memberEpoch = instanceId === null ? epochs.leaving : epochs.leavingStatic
    const body = { groupId: coordinator.key, memberId: this.#self.memberId, memberEpoch, instanceId }
    await retryPassing(reporter, signal, async () => {
      const response = await coordinator.request(requests.consumerGroupHeartbeat, body)
      if (![0, kafkaErrors.GROUP_ID_NOT_FOUND, ...unknownMember].includes(response.errorCode))
        throw coordinator.errorOf('leave', response)
    })
  }

  async #assignmentAfter(known: Share | null, signal: AbortSignal): Promise<Reassignment> {
    while (!signal.aborted && (this.#target === null || this.#target === known))
      await this.#nextChange(Number.POSITIVE_INFINITY, signal)
    return retryPassing(this.#deps.reporter, signal, async () => {
      const target = this.#target ?? []
      return { partitions: await this.#named(target), confirm: () => this.#confirm(target) }
    })
  }

  #confirm(target: Share): boolean {
    if (target !== this.#target) return false
    this.#isDue ||= textOf(target) !== textOf(this.#owned)
    this.#owned = target
    this.#isStarting = true
    this.#notify()
    return true
  }

  /**
   * The coordinator tells its heartbeat interval, but not its session timeout. Kafka's defaults are 5 s and 45 s, and it
   * allows an interval of up to 15 s with that session.
   */
  get #terms(): SessionTerms {
    const longestMs = Math.max(this.#deps.sessionTimeoutMs, 3 * this.#usualIntervalMs)
    const sessionMs = Math.min(Math.max(6 * this.#usualIntervalMs, sessionMsMin), longestMs)
    // A new member may not know the usual interval yet, and must still notice a stall that delays its heartbeat.
    return { sessionMs, intervalMs: this.#intervalMs }
  }

  #beginAnew(): void {
    this.#self.generationId = epochs.joining
    this.#target = null
    this.#owned = []
    this.#memberships++
    this.#isDue = true
    this.#notify()
  }

  async #beat(): Promise<void> {
    const { reporter, cluster } = this.#deps
    const left = this.#left.signal
    this.#isBeating = true
    for (;;) {
      await retryPassing(reporter, left, () => this.#beatOnce())
      // The interval counts from the request, because a stall may delay the reading of its response.
      const leftMs = () => this.#heardMs + this.#intervalMs - cluster.host.clock.monotonicMs()
      while (leftMs() > 0 && !this.#isDue && !left.aborted) await this.#nextChange(leftMs(), left)
    }
  }

  async #watchTopics(): Promise<void> {
    const { subscription, reporter } = this.#deps
    for (;;) {
      await subscription.changeFrom(subscription.topics, reporter, this.#left.signal)
      this.#isDue = true
      this.#notify()
    }
  }

  /** Each heartbeat has all fields, so a lost request or response needs no special case. */
  async #beatOnce(): Promise<void> {
    const { coordinator, cluster, subscription, instanceId, assignor, rebalanceTimeoutMs } = this.#deps
    const { topics } = subscription
    const membership = this.#memberships
    const sentMs = cluster.host.clock.monotonicMs()
    this.#isDue = false
    const response = await coordinator.request(requests.consumerGroupHeartbeat, {
      groupId: coordinator.key,
      memberId: this.#self.memberId,
      memberEpoch: this.#self.generationId,
      instanceId,
      rebalanceTimeoutMs,
      subscribedTopicNames: topics,
      serverAssignor: assignor,
      topicPartitions: this.#owned,
      rackId: cluster.settings.rack,
    })
    if (membership !== this.#memberships || this.#left.signal.aborted) return
    if (response.errorCode !== 0) {
      // Once this member has expired, the group may have gone back to the classic protocol. A join converts it again.
      const isGone = response.errorCode === kafkaErrors.GROUP_ID_NOT_FOUND && this.#self.generationId !== epochs.joining
      const errorCode = isGone ? kafkaErrors.UNKNOWN_MEMBER_ID : response.errorCode
      const error = coordinator.errorOf('stay in', { ...response, errorCode })
      this.#generation?.heed(error)
      if (unknownMember.includes(errorCode) && membership === this.#memberships) this.#beginAnew()
      throw error
    }
    this.#self.generationId = response.memberEpoch
    this.#heardMs = sentMs
    this.#intervalMs = Math.min(Math.max(response.heartbeatIntervalMs, intervalMs.min), intervalMs.max)
    if (this.#intervalMs !== waitingIntervalMs) this.#usualIntervalMs = this.#intervalMs
    this.#generation?.renew(sentMs, this.#terms)
    const share = response.assignment?.topicPartitions ?? this.#target ?? []
    if (this.#target !== null && textOf(share) === textOf(this.#target)) return
    this.#target = share
    // An `onAssigned` that keeps failing must not hold on to a partition that another member is to get.
    const kept = new Set(namesOf(share))
    const isInTheWay = this.#isStarting && namesOf(this.#owned).some(name => !kept.has(name))
    if (isInTheWay || this.#deps.transactional) this.#generation?.end()
    this.#notify()
  }

  /** Throws a passing error while metadata lacks one of the share's topics. */
  async #named(share: Share): Promise<TopicPartition[]> {
    const { cluster, subscription, reporter, coordinator } = this.#deps
    const names = new Map<string | null, string>()
    for (const [name, topic] of await cluster.describe(subscription.topics)) {
      if (!(topic instanceof Error)) names.set(topic.topicId, name)
      else if (isPassing(topic)) reporter.reportSparingly(topic)
      else throw topic
    }
    return share.flatMap(({ topicId, partitions }) =>
      Array.from(new Set(partitions), partition => {
        const topic = names.get(topicId)
        if (topic !== undefined) return { topic, partition }
        throw new KafkaError(
          'UNREACHABLE',
          `The group ${coordinator.key} has assigned a topic that the metadata lacks.`,
        )
      }),
    )
  }

  #nextChange(ms: number, signal: AbortSignal): Promise<void> {
    const { clock } = this.#deps.cluster.host
    return withDeadline(clock, Number.POSITIVE_INFINITY, [signal, this.#change.signal], any => pause(clock, ms, any))
  }

  #notify(): void {
    const change = this.#change
    this.#change = new AbortController()
    change.abort()
  }
}
