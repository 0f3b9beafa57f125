/** One consumer group with its topics and its config, for tests. */
import type { TopicId } from '../../../../base/ids.ts'
import { brokerConfigs } from '../../../../config/configs.ts'
import { type ConsumerGroupConfig, groupConfig } from '../../../../config/group-configs.ts'
import type { KafkaErrorName } from '../../../../wire/kafka-errors.ts'
import type {
  ConsumerGroupHeartbeatRequest,
  ConsumerGroupHeartbeatResponse,
} from '../../../../wire/messages/consumer-group-heartbeat.ts'
import { DrivenGroup } from '../../heartbeat/testing/driven-group.ts'
import type { Refused } from '../../model/membership.ts'
import { type ConsumerGroup, newConsumerGroup } from '../protocol.ts'
import { heartbeat } from '../requests.ts'
import type { TopicFacts, Topics } from '../subscriptions.ts'

export const rebalanceTimeoutMs = 20_000

type Response = ConsumerGroupHeartbeatResponse | Refused
type Asked = Partial<ConsumerGroupHeartbeatRequest> & { readonly owned?: readonly string[] | undefined }

const defaults = groupConfig(brokerConfigs()).consumer
const sender = { clientId: 'client', clientHost: '/192.0.2.1', principal: 'User:a', mayDescribe: () => true }

export class ConsumerWorld extends DrivenGroup<ConsumerGroup, ConsumerGroupHeartbeatResponse> implements Topics {
  #config = defaults
  #topics: readonly TopicFacts[] = []
  #numbers = 0

  constructor() {
    super(driven => {
      const world = driven as ConsumerWorld
      return newConsumerGroup('g', { topics: world, config: () => world.#config })
    })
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
    this.ask((group, step, pending) => heartbeat(group, step, pending, request, sender), onResponse)
  }

  commitError(memberId: string, generation: number, partitions: readonly string[]): KafkaErrorName {
    const offsets = partitions.map(one => ({ ...parse(one), topic: '', offset: 0, leaderEpoch: -1, metadata: '' }))
    return this.group.commitError({ groupId: 'g', generation, memberId, instanceId: null, offsets, retentionMs: -1 })
  }
}

function parse(text: string) {
  const [topicId, partition] = text.split('/')
  return { topicId: topicId as TopicId, partition: Number(partition) }
}
