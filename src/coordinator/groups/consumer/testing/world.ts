/**
 * One group with its topics, its config, its clock and its log, for tests. It is driven as the coordinator drives it, so it has offsets
 * and can change between classic and consumer. Writes are under way until the test ends them.
 */
import assert from 'node:assert/strict'
import type { TopicId } from '../../../../base/ids.ts'
import { brokerConfigs } from '../../../../config/configs.ts'
import { type ConsumerGroupConfig, groupConfig } from '../../../../config/group-configs.ts'
import type { GroupNews } from '../../../../engine/api/events.ts'
import type { KafkaErrorName } from '../../../../wire/kafka-errors.ts'
import type {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../../../wire/messages/consumer-group-heartbeat.ts'
import { recordsOf } from '../../classic/durable.ts'
import type { GroupEffect, GroupEvent } from '../../classic/events.ts'
import { nextDeadlineMs, stepGroup } from '../../classic/group.ts'
import { type Group, groupDefaults, newGroup } from '../../classic/state.ts'
import type { GroupRecord } from '../../model/group-record.ts'
import type { Refused } from '../../model/membership.ts'
import type { CommitRequest } from '../../model/requests.ts'
import { loadRecord, type UntimedGroupEvent } from '../../shard.ts'
import { type ConsumerGroup, newConsumerGroup } from '../protocol.ts'
import { heartbeat } from '../requests.ts'
import type { TopicFacts, Topics } from '../subscriptions.ts'

export const rebalanceTimeoutMs = 20_000

type Response = ConsumerGroupHeartbeatResponse | Refused
type Asked = Partial<ConsumerGroupHeartbeatRequest> & { readonly owned?: readonly string[] | undefined }

const defaults = groupConfig(brokerConfigs()).consumer
const sender = { clientId: 'client', clientHost: '/192.0.2.1', principal: 'User:a', mayDescribe: () => true }

export class ConsumerWorld implements Topics {
  readonly log: GroupRecord[] = []
  readonly news: GroupNews[] = []
  /** With its offsets and its classic state. */
  whole = newGroup('g', groupDefaults, 0)
  onNews: (news: GroupNews) => void = () => {}
  readonly #waiting = new Map<number, (response: never) => void>()
  #writes: Extract<GroupEffect, { do: 'write' }>[] = []
  #config = defaults
  #topics: readonly TopicFacts[] = []
  #numbers = 0
  #requests = 0
  #nowMs = 0
  #logStart = 0
  #rewrittenFrom = 0

  /** An empty one while the group is classic. */
  get group(): ConsumerGroup {
    return (this.whole.membership as ConsumerGroup | null) ?? this.#create()
  }

  /** The number of requests without a response. */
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

  ask<R>(happening: (request: number) => UntimedGroupEvent, onResponse: (response: R) => void): void {
    const request = ++this.#requests
    this.#waiting.set(request, onResponse)
    this.#step(happening(request))
  }

  /** `owned` has partitions as `topicId/partition`. */
  heartbeat({ owned, ...fields }: Asked, onResponse: (response: Response) => void): void {
    const asked = {
      groupId: 'g',
      memberId: '',
      memberEpoch: 0,
      instanceId: null,
      rackId: null,
      rebalanceTimeoutMs: -1,
      subscribedTopicNames: null,
      subscribedTopicRegex: null,
      serverAssignor: null,
      topicPartitions:
        owned?.map(parse).map(({ topicId, partition }) => ({ topicId, partitions: [partition] })) ?? null,
      ...fields,
    }
    this.ask(
      request => ({
        do: 'ask',
        request,
        type: 'consumer',
        create: asked.memberEpoch === 0 ? () => this.#create() : null,
        run: (group, step) => heartbeat(group as ConsumerGroup, step, request, asked, sender),
      }),
      onResponse,
    )
  }

  /** A topic's id serves as its name. */
  commitOf(member: { memberId: string; epoch: number }, partitions: readonly string[], offset = 0): CommitRequest {
    const offsets = partitions
      .map(parse)
      .map(one => ({ ...one, topic: one.topicId, offset, leaderEpoch: -1, metadata: '' }))
    return {
      groupId: 'g',
      generation: member.epoch,
      memberId: member.memberId,
      instanceId: null,
      offsets,
      retentionMs: -1,
    }
  }

  /** The oldest write ends. Of one that fails, so many records reach the log all the same. */
  written(error: KafkaErrorName = 'NONE', kept = 0): void {
    const first = this.#writes.shift()
    if (first === undefined) return
    for (const record of error === 'NONE' ? first.records : first.records.slice(0, kept)) this.log.push(record)
    this.#step({ do: 'written', write: first.write, error })
  }

  writeAll(): void {
    while (this.#writes.length > 0) this.written()
  }

  /** What the group holds to be durable is appended again. */
  rewrite(): void {
    this.#rewrittenFrom = this.log.length
    this.log.push(...recordsOf(this.whole))
  }

  /** To where the last rewrite began. */
  moveLogStart(): void {
    this.#logStart = this.#rewrittenFrom
  }

  pass(ms: number): void {
    const endMs = this.#nowMs + ms
    for (let next = nextDeadlineMs(this.whole); next !== null && next <= endMs; next = nextDeadlineMs(this.whole)) {
      this.#nowMs = Math.max(next, this.#nowMs)
      this.#step({ do: 'time' })
    }
    this.#nowMs = endMs
  }

  /** The coordinator crashes with so many records of the writes under way in the log, and another loads it. */
  reload(kept = 0): void {
    this.log.push(...this.#writes.flatMap(({ records }) => records).slice(0, kept))
    this.#writes = []
    this.#waiting.clear()
    this.whole = this.#applied(this.log.length)
    this.#step({ do: 'loaded' })
  }

  /** A group that has loaded the first records of the log, for reading only. */
  replayed(count: number): Group {
    const group = this.#applied(count)
    stepGroup(group, { at: this.#at, do: 'loaded' })
    return group
  }

  get #at() {
    return { monotonicMs: this.#nowMs, nowMs: 1_000_000 + this.#nowMs }
  }

  #create(): ConsumerGroup {
    return newConsumerGroup('g', { topics: this, config: () => this.#config })
  }

  #applied(count: number): Group {
    const group = newGroup('g', groupDefaults, this.#at.nowMs)
    for (const record of this.log.slice(this.#logStart, count)) loadRecord(group, record, null, () => this.#create())
    return group
  }

  #step(happening: UntimedGroupEvent): void {
    const effects = stepGroup(this.whole, { at: this.#at, ...happening } as GroupEvent)
    for (const effect of effects) {
      if (effect.do === 'write') this.#writes.push(effect)
      if (effect.do !== 'tell') continue
      this.news.push(effect.news)
      this.onNews(effect.news)
    }
    for (const effect of effects) {
      if (effect.do !== 'answer') continue
      const onResponse = this.#waiting.get(effect.request)
      assert.ok(onResponse, 'a request has one response')
      this.#waiting.delete(effect.request)
      onResponse(('response' in effect.answer ? effect.answer.response : effect.answer) as never)
    }
  }
}

export function parse(text: string) {
  const [topicId, partition] = text.split('/')
  return { topicId: topicId as TopicId, partition: Number(partition) }
}
