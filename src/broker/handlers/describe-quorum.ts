/**
 * DescribeQuorum: returns the members of the metadata quorum and their log end offsets. The quorum is addressed by the
 * name of Kafka's metadata topic, although tidelog has no such topic.
 *
 * Version 1+ adds each member's last fetch time. Version 2+ adds directory ids, the nodes' addresses and error
 * messages.
 */
import type { TopicId } from '../../base/ids.ts'
import type { QuorumMember } from '../../engine/api/storage.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { DescribeQuorumRequest, DescribeQuorumResponse } from '../../wire/messages/describe-quorum.ts'
import { accessRules, clusterResource } from '../access/api-permissions.ts'
import type { RequestContext } from '../request/context.ts'
import { handler } from '../request/handler.ts'
import { nodesSeenBy } from '../request/nodes.ts'

type PartitionResponse = DescribeQuorumResponse['topics'][number]['partitions'][number]

export const metadataTopic = '__cluster_metadata'

export const describeQuorum = handler({
  api: apis.describeQuorum,

  handle(request: DescribeQuorumRequest, context): DescribeQuorumResponse {
    const { access } = context.deps
    const rule = accessRules.describeQuorum
    if (!access.check(context.principal, rule, clusterResource)) return failure(rule.refusal)
    const [topic] = request.topics
    const asksForQuorum =
      request.topics.length === 1 &&
      topic?.topicName === metadataTopic &&
      topic.partitions.length === 1 &&
      topic.partitions[0]?.partitionIndex === 0
    if (!asksForQuorum) return unknown(request)
    const nodes = context.version >= 2 ? { nodes: nodesOf(context) } : {}
    return { ...noError, topics: [{ topicName: metadataTopic, partitions: [quorumOf(context)] }], ...nodes }
  },

  failed: (_request: DescribeQuorumRequest, error) => failure(error),
})

function quorumOf({ deps, version }: RequestContext): PartitionResponse {
  const { leaderId, leaderEpoch, highWatermark, voters, observers } = deps.storage.quorum()
  const replicaOf = (member: QuorumMember) => replica(member, version)
  return {
    partitionIndex: 0,
    ...noError,
    leaderId,
    leaderEpoch,
    highWatermark,
    currentVoters: voters.map(replicaOf),
    observers: observers.map(replicaOf),
  }
}

function replica({ nodeId, directoryId, logEndOffset, lastFetchMs, lastCaughtUpMs }: QuorumMember, version: number) {
  return {
    replicaId: nodeId,
    // The codec types every UUID as `TopicId`; a disk id has the same 16-byte form.
    ...(version >= 2 ? { replicaDirectoryId: directoryId as string as TopicId } : {}),
    logEndOffset,
    lastFetchTimestamp: lastFetchMs,
    lastCaughtUpTimestamp: lastCaughtUpMs,
  }
}

function nodesOf(context: RequestContext) {
  return nodesSeenBy(context).map(({ nodeId, host, port }) => ({
    nodeId,
    listeners: [{ name: 'PLAINTEXT', host, port }],
  }))
}

function unknown({ topics }: DescribeQuorumRequest): DescribeQuorumResponse {
  return {
    ...noError,
    topics: topics.map(({ topicName, partitions }) => ({
      topicName,
      partitions: partitions.map(({ partitionIndex }) => ({
        partitionIndex,
        errorCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION,
        errorMessage: `The quorum is that of ${metadataTopic}-0.`,
        leaderId: -1,
        leaderEpoch: -1,
        highWatermark: -1,
        currentVoters: [],
        observers: [],
      })),
    })),
  }
}

const noError = { errorCode: kafkaErrors.NONE, errorMessage: null } as const

function failure(error: KafkaErrorName): DescribeQuorumResponse {
  return { errorCode: kafkaErrors[error], errorMessage: null, topics: [] }
}
