/** One consumer group with its clock, its topics and its log, for tests. Writes are under way until the test ends them. */
import assert from 'node:assert/strict'
import type { TopicId } from '../../../../base/ids.ts'
import { brokerConfigs } from '../../../../config/configs.ts'
import { type ConsumerGroupConfig, groupConfig } from '../../../../config/group-configs.ts'
import type { Farewell, GroupNews } from '../../../../engine/api/events.ts'
import type { KafkaErrorName } from '../../../../wire/kafka-errors.ts'
import type {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../../../wire/messages/consumer-group-heartbeat.ts'
import type { KindRecord } from '../../model/group-record.ts'
import type { Refused, Step } from '../../model/membership.ts'
import { type ConsumerGroup, newConsumerGroup } from '../protocol.ts'
import { heartbeat } from '../requests.ts'
import type { TopicFacts, Topics } from '../subscriptions.ts'

export const rebalanceTimeoutMs = 20_000

type Response = ConsumerGroupHeartbeatResponse | Refused
type Asked = Partial<ConsumerGroupHeartbeatRequest> & { readonly owned?: readonly string[] | undefined }

const defaults = groupConfig(brokerConfigs()).consumer
const sender = { clientId: 'client', clientHost: '/192.0.2.1', principal: 'User:a', mayDescribe: () => true }

export class ConsumerWorld implements Topics {
  readonly log: KindRecord[] = []
  readonly news: GroupNews[] = []
  group: ConsumerGroup
  onGone: (memberId: string, why: Farewell) => void = () => {}
  readonly #waiting = new Map<number, (response: Response) => void>()
  #writes: { readonly records: readonly KindRecord[]; readonly done: Parameters<Step['write']>[1] }[] = []
  #config = defaults
  #topics: readonly TopicFacts[] = []
  #nowMs = 0
  #numbers = 0

  constructor() {
    this.group = this.replayed(0)
  }

  get waiting(): number {
    return this.#waiting.size
  }

  configure(config: Partial<ConsumerGroupConfig>): void {
    this.#config = { ...this.#config, ...config }
  }

  topics(): readonly TopicFacts[] {
    return this.#topics
  }

  topicByName(name: string): TopicFacts | undefined {
    return this.#topics.find(topic => topic.name === name)
  }

  topicById(id: TopicId): TopicFacts | undefined {
    return this.#topics.find(topic => topic.id === id)
  }

  /** Without partitions it is deleted. */
  setTopic(name: string, length: number): void {
    const id = this.topicByName(name)?.id ?? (String(++this.#numbers).padStart(32, '0') as TopicId)
    const others = this.#topics.filter(topic => topic.name !== name)
    this.#topics = length === 0 ? others : [...others, { id, name, partitions: { length } }]
  }

  /** `owned` has partitions as `topicId/partition`. */
  heartbeat({ owned, ...fields }: Asked, onResponse: (response: Response) => void): void {
    const request = {
      ...{ groupId: 'g', memberId: '', memberEpoch: 0, instanceId: null, rackId: null, rebalanceTimeoutMs: -1 },
      ...{ subscribedTopicNames: null, subscribedTopicRegex: null, serverAssignor: null },
      topicPartitions:
        owned?.map(parse).map(({ topicId, partition }) => ({ topicId, partitions: [partition] })) ?? null,
      ...fields,
    }
    const number = ++this.#numbers
    this.#waiting.set(number, onResponse)
    this.#step(step => heartbeat(this.group, step, number, request, sender))
  }

  commitError(memberId: string, generation: number, partitions: readonly string[]): KafkaErrorName {
    const offsets = partitions.map(one => ({ ...parse(one), topic: '', offset: 0, leaderEpoch: -1, metadata: '' }))
    return this.group.commitError({ groupId: 'g', generation, memberId, instanceId: null, offsets, retentionMs: -1 })
  }

  /** The oldest write ends. Of one that fails, so many records reach the log all the same. */
  written(error: KafkaErrorName = 'NONE', kept = 0): void {
    const write = this.#writes.shift()
    if (write === undefined) return
    for (const record of error === 'NONE' ? write.records : write.records.slice(0, kept)) this.log.push(record)
    if (error === 'NONE') for (const record of write.records) this.group.apply(record)
    this.#step(step => write.done(step, error))
  }

  writeAll(): void {
    while (this.#writes.length > 0) this.written()
  }

  /** What the group holds to be durable is appended again; as after a crash, the log start does not move. */
  rewrite(): void {
    this.log.push(...this.group.records())
  }

  pass(ms: number): void {
    const endMs = this.#nowMs + ms
    for (let next = this.group.nextDeadlineMs(); next !== null && next <= endMs; next = this.group.nextDeadlineMs()) {
      this.#nowMs = Math.max(next, this.#nowMs)
      this.#step(step => this.group.time(step))
    }
    this.#nowMs = endMs
  }

  /** The coordinator crashes with so many records of the write under way in the log, and another loads it. */
  reload(kept = 0): void {
    this.log.push(...(this.#writes[0]?.records.slice(0, kept) ?? []))
    this.#writes = []
    this.#waiting.clear()
    this.group = this.#applied(this.log.length)
    this.#step(step => this.group.loaded(step))
  }

  /** A group that has loaded the first records of the log, for reading only. */
  replayed(count: number): ConsumerGroup {
    const group = this.#applied(count)
    group.loaded({ at: this.#at, respond() {}, write() {}, tell() {} })
    return group
  }

  get #at() {
    return { monotonicMs: this.#nowMs, nowMs: 1_000_000 + this.#nowMs }
  }

  #applied(count: number): ConsumerGroup {
    const group = newConsumerGroup('g', { topics: this, config: () => this.#config })
    for (const record of this.log.slice(0, count)) group.apply(record)
    return group
  }

  #step(run: (step: Step) => void): void {
    const responses: [number, Response][] = []
    run({
      at: this.#at,
      respond: (request, response) => responses.push([request, response as Response]),
      write: (records, done) => this.#writes.push({ records, done }),
      tell: news => {
        this.news.push(news)
        if (news.of === 'gone') this.onGone(news.member.memberId, news.why)
      },
    })
    for (const [request, response] of responses) {
      const onResponse = this.#waiting.get(request)
      assert.ok(onResponse, 'a request has one response')
      this.#waiting.delete(request)
      onResponse(response)
    }
  }
}

function parse(text: string) {
  const [topicId, partition] = text.split('/')
  return { topicId: topicId as TopicId, partition: Number(partition) }
}
