/** A program that consumes in a group, with slow and failing handlers. It checks what must hold within one member. */
import type { KafkaError } from '../../../src/clients/kafka/api/errors.ts'
import type {
  Attempt,
  ConsumedRecord,
  ConsumeOptions,
  Consumer,
  Kafka,
  TopicPartition,
  TopicPattern,
} from '../../../src/clients/kafka/api/types.ts'
import { formatError } from '../../single/world.ts'
import type { NodesCluster } from '../cluster.ts'
import { compactedTopic } from '../compacted-topic.ts'
import { topicName } from '../run.ts'
import type { Delivered, GroupOracle } from './group-oracle.ts'
import { partitionName } from './logs.ts'
import type { ClientNetwork } from './network.ts'
import { ClientProcess, handlerFailure } from './process.ts'
import { kindOf } from './producer.ts'

export interface MemberPlan {
  readonly topics: readonly string[]
  /** Whether it also consumes the topics that begin with `late-`, and may ask for the others by pattern. */
  readonly hasPatterns: boolean
  readonly mayPostpone: boolean
  readonly onReady: () => void
  readonly options: ConsumeOptions & { readonly concurrency: number; readonly graceMs: number }
  /** Draws how long a handler takes. */
  readonly drawMs: () => number
  /** Draws how long a handler blocks the event loop before that. */
  readonly drawBlockMs: () => number
  /** Null to consume record by record. */
  readonly batchSize: number | null
}

/** Only the main topic has JSON. */
function openTopic(kafka: Kafka, name: string, isByPattern: boolean): TopicPattern<string> {
  const options = { codec: name === topicName ? 'json' : 'string' } as const
  return isByPattern ? kafka.topic<string>(new RegExp(`^${name}$`), options) : kafka.topic<string>(name, options)
}

/** A record's value as the log has it. */
const storedValue = ({ topic, value }: ConsumedRecord<string>) =>
  topic === topicName ? JSON.stringify(value) : (value ?? '')

export class Member {
  readonly process: ClientProcess
  readonly consumer: Consumer
  /** Whether a broker has executed an abandoned join with this member's instance id. */
  mayBeFenced = false
  isReady = false
  readonly #cluster: NodesCluster
  readonly #plan: MemberPlan
  readonly #oracle: GroupOracle
  /** By assigned partition, the last offset that was finished in each lane since the assignment. */
  readonly #assigned = new Map<string, Map<string, number>>()
  readonly #running = new Set<{
    readonly record: Delivered
    readonly signal: AbortSignal
    readonly startedMs: number
  }>()
  /** By partition and offset, what was postponed since the partition's assignment. */
  readonly #postponed = new Map<string, Map<number, { readonly attempt: number; readonly dueMs: number }>>()
  #isStopped = false

  constructor(network: ClientNetwork, name: string, plan: MemberPlan, oracle: GroupOracle) {
    this.#cluster = network.cluster
    this.#plan = plan
    this.#oracle = oracle
    this.process = new ClientProcess(network, name, {})
    const { kafka, prng } = this.process
    const topics = plan.topics.map(topic => openTopic(kafka, topic, plan.hasPatterns && prng.chance(0.5)))
    if (plan.hasPatterns) topics.push(openTopic(kafka, 'late-.*', true))
    const options: ConsumeOptions = {
      ...plan.options,
      onAssigned: partitions => this.#assign(partitions),
      onRevoked: (partitions, { isLost }) => this.#revoke(partitions, isLost),
    }
    this.consumer =
      plan.batchSize === null
        ? kafka.consume(topics, record => this.#handle([record], record), options)
        : kafka.consumeBatches(topics, (records, batch) => this.#handle(records, batch), {
            ...options,
            size: plan.batchSize,
          })
    this.#cluster.spawn(() => this.#watch())
    // `done` tells of a failure.
    this.consumer.ready.then(() => (this.isReady = true)).then(plan.onReady, () => {})
  }

  /** Stops the consumer first or leaves that to `close`, as programs do. */
  async stop(timeoutMs: number): Promise<void> {
    const { process } = this
    process.state = 'closing'
    if (process.prng.chance(0.5)) {
      process.note('stops', timeoutMs)
      await process.within(timeoutMs, 'stop', this.consumer.stop({ timeoutMs }))
      this.#isStopped = true
    }
    await process.close(timeoutMs)
    if (!this.#isStopped) process.broken('deadline missed', 'done is pending after close')
    if (this.#active.length > 0) process.broken('leak', 'a handler runs after close, and its signal is not aborted')
  }

  async #watch(): Promise<void> {
    const { process } = this
    process.after(1, () => process.state === 'running' && process.mustBeKeptAlive('consume'))
    try {
      await this.consumer.done
      if (process.state === 'running') process.broken('consumer ends', 'done resolves without a stop')
    } catch (error) {
      if (!this.mayBeFenced || (error as KafkaError).brokerError !== 'FENCED_INSTANCE_ID')
        return process.broken('consumer ends', formatError(error))
      this.#cluster.count('client: static members fenced by a late join')
      if (process.state === 'running') this.#cluster.spawn(() => process.close(1000))
    }
    this.#isStopped = true
  }

  #assign(partitions: readonly TopicPartition[]): void {
    const names = partitions.map(partitionName)
    this.process.note(`is assigned ${names}`)
    this.#cluster.count('client: assignments')
    for (const name of names) {
      if (this.#assigned.has(name)) this.process.broken('wrong hooks', `${name} is assigned twice`)
      this.#assigned.set(name, new Map())
      this.#postponed.set(name, new Map())
    }
    if (this.#holding.some(({ record }) => names.includes(record.partition)))
      this.#cluster.count('client: partitions assigned again while their handler runs')
  }

  #revoke(partitions: readonly TopicPartition[], isLost: boolean): void {
    const names = partitions.map(partitionName)
    this.process.note(`${isLost ? 'loses' : 'gives up'} ${names}`)
    if (isLost) this.#cluster.count('client: assignments lost')
    if (isLost && this.#cluster.plan.wishes.isCalm) this.process.broken('partitions lost', `${names}, without a fault`)
    for (const name of names)
      if (!this.#assigned.delete(name)) this.process.broken('wrong hooks', `${name} is revoked, and was not assigned`)
    if (this.#assigned.size > 0) this.#cluster.count('client: revocations that keep other partitions')
    if (this.#active.some(({ record }) => names.includes(record.partition)))
      this.process.broken('wrong hooks', `${names} are revoked while a handler runs whose signal is not aborted`)
  }

  /** The handlers that keep their slot and their key. Only `timeoutMs` gives one up. */
  get #holding() {
    const { timeoutMs = Number.POSITIVE_INFINITY } = this.#plan.options
    const sinceMs = this.#cluster.scheduler.nowMs - timeoutMs + 1
    return [...this.#running].filter(({ signal, startedMs }) => !signal.aborted || startedMs > sinceMs)
  }

  /** A rebalance or a stop no longer waits for a handler whose signal it has aborted. */
  get #active() {
    return [...this.#running].filter(({ signal }) => !signal.aborted)
  }

  async #handle(consumed: readonly ConsumedRecord<string>[], { attempt, signal, postpone }: Attempt): Promise<void> {
    const { process } = this
    const { prng } = process
    const { scheduler } = this.#cluster
    const records = consumed.map(record => this.#delivered(record))
    const record = records[0] as Delivered
    const lanes = this.#assigned.get(record.partition)
    process.note(`starts ${record.partition}`, record.offset, records.length)
    this.#checkStart(record, lanes)
    const postponed = this.#postponed.get(record.partition)
    const promised = postponed?.get(record.offset)
    postponed?.delete(record.offset)
    if (promised !== undefined && (attempt !== promised.attempt || scheduler.nowMs < promised.dueMs - 1))
      process.broken(
        'wrong postponement',
        `offset ${record.offset} has attempt ${attempt}, after ${JSON.stringify(promised)}`,
      )
    this.#oracle.started(records, scheduler.nowMs)
    const running = { record, signal, startedMs: scheduler.nowMs }
    this.#running.add(running)
    const blockMs = this.#plan.drawBlockMs()
    if (blockMs > 0) {
      this.#cluster.count('client: handlers blocked')
      await process.freeze(blockMs)
    }
    // The compacted topic gets records faster than slow handlers could take them.
    const waitMs = record.partition.startsWith(compactedTopic) ? 0 : this.#plan.drawMs()
    if (waitMs > 0) await process.sleep(waitMs)
    this.#running.delete(running)
    if (signal.aborted) this.#cluster.count('client: handlers aborted')
    if (
      this.#plan.mayPostpone &&
      !signal.aborted &&
      !record.partition.startsWith(compactedTopic) &&
      prng.chance(0.02)
    ) {
      const delayMs = prng.pick([0, 30, 300])
      process.note(`postpones ${record.partition}`, record.offset, delayMs)
      this.#cluster.count('client: handlers postponed')
      postponed?.set(record.offset, { attempt, dueMs: scheduler.nowMs + delayMs })
      return postpone(delayMs)
    }
    const kinds = records.map(({ value }) => kindOf(value))
    const fails = kinds.includes('poison') || (kinds.includes('flaky') && attempt < 3 && prng.chance(0.7))
    // Some handlers ignore their signal.
    if (fails || (signal.aborted && prng.chance(0.5))) {
      process.note(`fails ${record.partition}`, record.offset, attempt)
      this.#cluster.count('client: handlers failed')
      throw handlerFailure
    }
    process.note(`finishes ${record.partition}`, record.offset, records.length)
    for (const one of records) {
      this.#cluster.count(`client: records handled${this.#oracle.finished(one, scheduler.nowMs) ? ' again' : ''}`)
      if (one.lane !== null && !signal.aborted) lanes?.set(one.lane, one.offset)
    }
  }

  #delivered(record: ConsumedRecord<string>): Delivered {
    const isByKey = this.#plan.batchSize === null && this.#plan.options.order === 'key'
    const lane = isByKey ? record.key : 'partition'
    return { partition: partitionName(record), offset: record.offset, value: storedValue(record), lane }
  }

  #checkStart({ partition, offset, lane }: Delivered, lanes: ReadonlyMap<string, number> | undefined): void {
    const broken = (kind: string, why: string) => this.process.broken(kind, `${partition}@${offset} starts ${why}`)
    const active = this.#holding
    if (this.#isStopped) broken('handled without assignment', 'after the consumer has stopped')
    if (this.consumer.isPaused) broken('handled while paused', 'between pause and resume')
    if (lanes === undefined) broken('handled without assignment', 'while its partition is not assigned')
    if (active.length >= this.#plan.options.concurrency) broken('too many handlers', `beside ${active.length} others`)
    if (active.length > 0) this.#cluster.count('client: handlers started beside others')
    if (lane === null) return
    const rival = active.find(({ record }) => record.partition === partition && record.lane === lane)
    if (rival !== undefined) broken('handled out of order', `while offset ${rival.record.offset} runs`)
    if (offset <= (lanes?.get(lane) ?? -1)) broken('handled out of order', `after offset ${lanes?.get(lane)} was done`)
  }
}
