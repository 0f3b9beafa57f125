/** Clients that each leave a transactional id or an empty group behind, as Flink's sink and serverless calls do. */
import { wordCount } from '../../src/coordinator/groups/streams/testing/topologies.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from './kafka-client.ts'

type Caller = Pick<KafkaClient, 'call'>
type Outcome = { readonly errorCode: number; readonly errorMessage?: string | null }
type Use = (client: Caller, n: number) => Promise<Outcome>

/** Groups need this topic. */
export const topic = 'events'
export const transactionalIdOf = (n: number) => `orders-sink-${n % 4}-${n >> 2}`
export const groupIdOf = (n: number) => `function-call-${n}`

const commit: Use = async (client, n) => {
  const topics = [{ name: topic, partitions: [{ partitionIndex: 0, committedOffset: n, committedMetadata: '' }] }]
  const request = { groupId: groupIdOf(n), generationIdOrMemberEpoch: -1, memberId: '', topics }
  return (await client.call(apis.offsetCommit, 8, request)).topics[0]?.partitions[0] as Outcome
}

function inOrder(...uses: Use[]): Use {
  return async (client, n) => {
    for (const use of uses) {
      const outcome = await use(client, n)
      if (outcome.errorCode !== 0) return outcome
    }
    return { errorCode: 0 }
  }
}

const member = (n: number, memberEpoch: number) => ({ groupId: groupIdOf(n), memberId: 'member', memberEpoch })
const subscribed = { subscribedTopicNames: [topic], rebalanceTimeoutMs: 60_000, topicPartitions: [] }
const tasks = { activeTasks: [], standbyTasks: [], warmupTasks: [], processId: 'process', rebalanceTimeoutMs: 60_000 }

/** Each makes the `n`th entry of its kind. A group is left with the offset `n`, and a share group with one queue. */
export const idleEntries = {
  id: (client, n) =>
    client.call(apis.initProducerId, 4, { transactionalId: transactionalIdOf(n), transactionTimeoutMs: 60_000 }),
  simple: commit,
  classic: inOrder(async (client, n) => {
    const groupId = groupIdOf(n)
    const protocols = [{ name: 'range', metadata: Buffer.alloc(0) }]
    const timeouts = { sessionTimeoutMs: 60_000, rebalanceTimeoutMs: 60_000 }
    const join = { groupId, memberId: '', protocolType: 'consumer', protocols, ...timeouts }
    const { errorCode, memberId } = await client.call(apis.joinGroup, 3, join)
    return errorCode === 0 ? client.call(apis.leaveGroup, 2, { groupId, memberId }) : { errorCode }
  }, commit),
  consumer: inOrder(
    (client, n) => client.call(apis.consumerGroupHeartbeat, 1, { ...member(n, 0), ...subscribed }),
    (client, n) => client.call(apis.consumerGroupHeartbeat, 1, member(n, -1)),
    commit,
  ),
  streams: inOrder(
    (client, n) =>
      client.call(apis.streamsGroupHeartbeat, 0, { ...member(n, 0), ...tasks, topology: wordCount('app', topic) }),
    (client, n) => client.call(apis.streamsGroupHeartbeat, 0, member(n, -1)),
    commit,
  ),
  share: inOrder(
    (client, n) => client.call(apis.shareGroupHeartbeat, 1, { ...member(n, 0), subscribedTopicNames: [topic] }),
    (client, n) => client.call(apis.shareGroupHeartbeat, 1, member(n, -1)),
    (client, n) => {
      const topics = [{ topicName: topic, partitions: [{ partitionIndex: 0, startOffset: 0 }] }]
      return client.call(apis.alterShareGroupOffsets, 0, { groupId: groupIdOf(n), topics })
    },
  ),
} satisfies Record<string, Use>

export type IdleKind = keyof typeof idleEntries

/** Makes the entries `from` to `to - 1` over many connections, and stops at the first error. */
export async function makeIdleEntries(port: number, kind: IdleKind, from: number, to: number) {
  const outcome = { made: 0, error: 'NONE' as KafkaErrorName }
  let next = from
  const work = async () => {
    await using client = await KafkaClient.connect(port)
    while (next < to && outcome.error === 'NONE') {
      const { errorCode } = await idleEntries[kind](client, next++)
      if (errorCode === 0) outcome.made++
      else outcome.error = kafkaErrorName(errorCode)
    }
  }
  await Promise.all(Array.from({ length: 250 }, work))
  return outcome
}
