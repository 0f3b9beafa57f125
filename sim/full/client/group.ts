/** A consumer group whose members are replaced, and whose oracle learns of commits and dead letters from the network. */
import { flattenRope, ropeOf } from '../../../src/base/rope.ts'
import type { ConsumeOptions } from '../../../src/clients/kafka/api/types.ts'
import { apis } from '../../../src/wire/api-keys.ts'
import { peekRequest } from '../../../src/wire/headers.ts'
import { committedValues } from '../../transactions/records.ts'
import { compactedTopic } from '../compacted-topic.ts'
import { GroupOracle } from './group-oracle.ts'
import { decompressed, partitionName } from './logs.ts'
import { Member, type MemberPlan } from './member.ts'
import { type ClientNetwork, decoded, type Exchange } from './network.ts'
import type { Sent } from './produce-oracle.ts'
import { kindOf } from './producer.ts'

export const deadLetterTopic = 'dead'
/** It is created after the faults, and only a pattern finds it. */
export const lateTopic = 'late-1'
export const sessionTimeoutMs = 3000

/** With KIP-848, the brokers have the timeouts. */
export const consumerProtocolConfigs = {
  'group.consumer.min.session.timeout.ms': '1',
  'group.consumer.session.timeout.ms': String(sessionTimeoutMs),
  'group.consumer.min.heartbeat.interval.ms': '1',
  'group.consumer.heartbeat.interval.ms': '400',
  'group.consumer.assignment.interval.ms': '200',
}

/** Each member draws its own, so a group may mix the protocols, and change from one to the other. */
export function drawProtocol({ cluster, prng }: ClientNetwork): Partial<ConsumeOptions> {
  const { groupProtocols } = cluster.plan.wishes
  const protocol = groupProtocols === undefined ? 'classic' : prng.pick(groupProtocols)
  cluster.count(`client: members with the ${protocol} protocol`)
  return protocol === 'classic'
    ? { sessionTimeoutMs, assignor: prng.pick(['range', 'roundrobin'] as const) }
    : { protocol, assignor: prng.pick(['range', 'uniform'] as const) }
}

export class Group {
  readonly name: string
  readonly oracle: GroupOracle
  /** The newest member of each slot. A static member's successor has the same instance id. */
  readonly members: Member[] = []
  /** While this holds, a few handlers take long, even longer than a session. */
  hasSlowHandlers = true
  readonly hasPattern: boolean
  readonly #network: ClientNetwork
  readonly #sent: readonly Sent[]
  readonly #topics: readonly string[]
  readonly #namesById: ReadonlyMap<string | undefined, string>
  readonly #from: 'earliest' | 'latest'
  readonly #isStatic: boolean
  /** With a limit on their time, handlers may use up the attempts of any record. */
  readonly #timeoutMs: number | null
  #started = 0

  constructor(network: ClientNetwork, name: string, topics: readonly string[], sent: readonly Sent[]) {
    const { cluster, prng } = network
    const { isCalm = false, hasWideTopic = false } = cluster.plan.wishes
    this.#network = network
    this.name = name
    this.#topics = topics
    this.#namesById = new Map(topics.map(topic => [cluster.metadata?.topicNamed(topic)?.id, topic]))
    this.#sent = sent
    this.hasPattern = prng.chance(0.3)
    this.#from = prng.chance(0.3) && !hasWideTopic ? 'latest' : 'earliest'
    this.#isStatic = prng.chance(0.3)
    this.#timeoutMs = !isCalm && prng.chance(0.25) ? 500 : null
    const rules = {
      from: this.#from,
      older: new Set(sent.filter(({ outcome }) => typeof outcome !== 'string').map(({ value }) => value)),
      mayRepeat: !isCalm,
      mayBeDead: (value: string) => this.#timeoutMs !== null || ['poison', 'invalid'].includes(kindOf(value)),
      isCompacted: (partition: string) => partition.startsWith(compactedTopic),
    }
    this.oracle = new GroupOracle(rules, (kind, text) => cluster.broken(kind, `${name}: ${text}`))
    cluster.count(`client: groups from ${this.#from}`)
    if (this.hasPattern) cluster.count('client: groups with patterns')
    if (this.#isStatic) cluster.count('client: groups of static members')
    network.exchangeListeners.push(exchange => this.#observe(exchange))
    for (let slot = prng.between(1, 4); slot > 0; slot--) this.#start(slot - 1)
  }

  /** Replaces the members whose processes have ended, as a supervisor does. */
  restartMembers(): void {
    for (const [slot, { process }] of this.members.entries()) if (process.state === 'ended') this.#start(slot)
  }

  #start(slot: number): void {
    const { cluster, prng } = this.#network
    const { isCalm = false, blockedShareMax = 0 } = cluster.plan.wishes
    const concurrency = prng.pick([1, 3, 10])
    const batchSize = prng.chance(0.3) ? prng.pick([3, 50]) : null
    const slowMs = isCalm ? 300 : prng.pick([300, 300, 1.5 * sessionTimeoutMs])
    const plan: MemberPlan = {
      topics: this.#topics,
      hasPatterns: this.hasPattern,
      // A stop repeats the records that have passed a postponed one.
      mayPostpone: !isCalm,
      onReady: () => {
        const earlier = new Set(this.#sent.map(({ value }) => value))
        this.oracle.ready(value => !earlier.has(value) && this.#sent.some(one => one.value === value))
      },
      batchSize,
      drawMs: () => (this.hasSlowHandlers && prng.chance(0.01) ? slowMs : prng.pick([0, 2, 20])) * prng.float(),
      drawBlockMs: () =>
        blockedShareMax > 0 && this.hasSlowHandlers && prng.chance(0.05)
          ? blockedShareMax * sessionTimeoutMs * Math.sqrt(prng.float())
          : 0,
      options: {
        group: this.name,
        from: this.#from,
        concurrency,
        ...(batchSize === null ? { order: concurrency > 1 && prng.chance(0.8) ? 'key' : 'partition' } : {}),
        attempts: 3,
        deadLetters: deadLetterTopic,
        backoff: () => (prng.chance(0.3) ? undefined : 50 * prng.float()),
        graceMs: isCalm ? 5000 : prng.pick([100, 1500]),
        ...drawProtocol(this.#network),
        ...(this.#timeoutMs === null ? {} : { timeoutMs: this.#timeoutMs }),
        ...(this.#isStatic ? { instanceId: `instance-${slot}` } : {}),
      },
    }
    this.members[slot] = new Member(this.#network, `${this.name}.${slot}.${++this.#started}`, plan, this.oracle)
  }

  #observe(exchange: Exchange): void {
    const { connection, arrivedMs } = exchange
    const { cluster } = this.#network
    const [group, slot] = connection.owner.split('.')
    if (group !== this.name) return
    const commit = decoded(apis.offsetCommit, exchange)
    for (const { topicId, partitions } of commit?.request.topics ?? []) {
      const topic = this.#namesById.get(topicId) ?? lateTopic
      const results = commit?.response.topics.find(one => one.topicId === topicId)?.partitions
      for (const { partitionIndex: partition, committedOffset: offset } of partitions) {
        const isAccepted = results?.find(result => result.partitionIndex === partition)?.errorCode === 0
        cluster.count(`client: commits ${isAccepted ? 'accepted' : 'refused'}`)
        if (!isAccepted) continue
        const name = partitionName({ topic, partition })
        cluster.scheduler.note(connection.owner, `has committed ${name}`, offset, 0)
        this.oracle.committed({ partition: name, offset, atMs: arrivedMs, isOfMember: commit?.request.memberId !== '' })
      }
    }
    // Members produce only dead letters, and that topic has one partition.
    const produce = decoded(apis.produce, exchange)
    if (produce?.response.responses[0]?.partitionResponses[0]?.errorCode === 0) {
      const batch = flattenRope(produce.request.topicData[0]?.partitionData[0]?.records ?? ropeOf())
      for (const { value } of committedValues(decompressed(batch), [], 0).found) {
        cluster.count('client: dead letters')
        this.oracle.deadLetter(value, cluster.scheduler.nowMs)
      }
    }
    // As in Kafka, a join that its client has given up replaces the static member that has joined since.
    const member = this.members[Number(slot)]
    const isJoin =
      peekRequest(exchange.request).apiKey === apis.joinGroup.key ||
      decoded(apis.consumerGroupHeartbeat, exchange)?.request.memberEpoch === 0
    if (isJoin && connection.closedAtMs !== null && member !== undefined) member.mayBeFenced = this.#isStatic
  }
}
