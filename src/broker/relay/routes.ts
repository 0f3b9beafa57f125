/**
 * Defines which node serves each API for the clients of a shared listener (one address for all brokers). These clients
 * see a single broker and send every request to it.
 */
import type { NodeId } from '../../base/ids.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { coordinatorMoved } from '../../wire/moved-errors.ts'
import type { BrokerDeps, RequestContext } from '../request/context.ts'

/**
 * - `here`: served by the node that received the request.
 * - `leaders`: the handler relays each partition to its leader.
 * - `nowhere`: not served, because a share consumer's sessions and locks are tied to its connection to each leader.
 */
export type Route = 'here' | 'leaders' | 'nowhere' | Enveloped

/** A route that forwards the request, or parts of it, to other nodes in Envelope requests. */
export interface Enveloped<A extends Api = Api> {
  /**
   * Splits the request by target node. The node id is -1 if there currently is no target, as for a leaderless
   * partition.
   */
  partsOf(request: Body<A['request']>, context: RequestContext): readonly (readonly [NodeId, Body<A['request']>])[]
  /** The response field in which the items of all parts are concatenated. */
  readonly list?: string
  /** The error for a part whose node does not respond. Default: NOT_COORDINATOR. */
  readonly unreachable?: KafkaErrorName
  /**
   * Whether the response means that the coordinator is moving, so that the request is retried. If a route defines this
   * method, its requests are forwarded to the coordinator on every listener, shared or not.
   */
  hasMoved?(response: Draft<A['response']>): boolean
  /** Adapts a node's response for the client. `response` is null if the node did not respond. */
  shown?(response: Draft<A['response']> | null, nodeId: NodeId): Draft<A['response']>
}

type Request<A extends Api> = Body<A['request']>
type Coordinator = (key: string, deps: BrokerDeps) => NodeId

/**
 * If there is no coordinator, this node handles the request: it returns an error or creates the coordinator's internal
 * topic.
 */
const orHere = (nodeId: NodeId, { storage }: BrokerDeps) => (nodeId < 0 ? storage.nodeId : nodeId)
const ofGroup: Coordinator = (groupId, deps) => orHere(deps.groups.coordinatorOf(groupId), deps)
const ofTransaction: Coordinator = (id, deps) => orHere(deps.transactions.coordinatorOf(id), deps)

const route = <A extends Api>(api: A, how: Enveloped<A>) => [api, how as unknown as Enveloped] as const

const whole = <A extends Api>(api: A, nodeOf: (request: Request<A>, deps: BrokerDeps) => NodeId) =>
  route(api, { partsOf: (request, { deps }) => [[nodeOf(request, deps), request]] })

/**
 * Route for transaction requests, which follow a moving coordinator. After a coordinator error in the middle of a
 * transaction, kafkajs would duplicate records or fail the commit.
 */
const inTransaction = <A extends Api>(
  api: A,
  idOf: (request: Request<A>) => string,
  errorOf: (response: Draft<A['response']>) => number | undefined,
) =>
  route(api, {
    partsOf: (request, { deps }) => [[ofTransaction(idOf(request), deps), request]],
    hasMoved: response => coordinatorMoved.has(kafkaErrorName(errorOf(response) ?? kafkaErrors.NONE)),
  })

/**
 * Route that splits the list `field` among the coordinators of its items. An item is either a key or an object with a
 * group id.
 */
function split<A extends Api>(
  api: A,
  field: keyof Request<A> & string,
  list: keyof Body<A['response']> & string,
  coordinator: Coordinator,
) {
  return route(api, {
    list,
    partsOf(request, { deps }) {
      const asked = request as { readonly groupId?: string } & Record<string, (string | { groupId: string })[]>
      const byNode = Map.groupBy(asked[field] ?? [], one =>
        coordinator(typeof one === 'string' ? one : one.groupId, deps),
      )
      // OffsetFetch before version 8 has one group and no list.
      if (byNode.size === 0) return [[coordinator(asked.groupId ?? '', deps), request]]
      return Array.from(byNode, ([nodeId, items]) => [nodeId, { ...asked, [field]: items } as Request<A>])
    },
  })
}

/**
 * Route to every node that leads a partition of the offsets or transaction topic. If one does not respond, the client
 * gets an error instead of a silently incomplete list.
 */
function toAllCoordinators<A extends Api>(api: A, list: keyof Body<A['response']> & string, topic: string) {
  return route(api, {
    list,
    unreachable: 'COORDINATOR_NOT_AVAILABLE',
    partsOf(request, { deps: { storage } }) {
      const leaders = storage.topicByName(topic)?.partitions.map(({ leader }) => leader) ?? []
      return Array.from(new Set([storage.nodeId, ...leaders]), nodeId => [nodeId, request])
    },
  })
}

const here = [
  ...[apis.apiVersions, apis.metadata, apis.describeCluster, apis.describeTopicPartitions, apis.findCoordinator],
  ...[apis.saslHandshake, apis.saslAuthenticate, apis.describeQuorum, apis.updateFeatures, apis.unregisterBroker],
  ...[apis.createTopics, apis.deleteTopics, apis.createPartitions, apis.electLeaders],
  ...[apis.alterPartitionReassignments, apis.listPartitionReassignments],
  ...[apis.describeConfigs, apis.alterConfigs, apis.incrementalAlterConfigs, apis.listConfigResources],
  ...[apis.describeAcls, apis.createAcls, apis.deleteAcls, apis.describeClientQuotas, apis.alterClientQuotas],
  ...[apis.describeUserScramCredentials, apis.alterUserScramCredentials],
  ...[apis.createDelegationToken, apis.renewDelegationToken, apis.expireDelegationToken, apis.describeDelegationToken],
]

/** The small requests to a partition's leader (`relayed-lookups.ts`). */
export const lookupApis: readonly Api[] = [
  apis.listOffsets,
  apis.offsetForLeaderEpoch,
  apis.deleteRecords,
  apis.describeProducers,
]

const ofOneGroup = [
  ...[apis.joinGroup, apis.syncGroup, apis.heartbeat, apis.leaveGroup, apis.offsetCommit, apis.offsetDelete],
  ...[apis.consumerGroupHeartbeat, apis.streamsGroupHeartbeat, apis.txnOffsetCommit],
  ...[apis.alterShareGroupOffsets, apis.deleteShareGroupOffsets],
]

export const routes: ReadonlyMap<Api, Route> = new Map<Api, Route>([
  ...here.map(api => [api, 'here'] as const),
  ...[apis.produce, apis.fetch, ...lookupApis].map(api => [api, 'leaders'] as const),
  ...[apis.shareGroupHeartbeat, apis.shareFetch, apis.shareAcknowledge].map(api => [api, 'nowhere'] as const),

  ...ofOneGroup.map(api => whole(api, ({ groupId }, deps) => ofGroup(groupId, deps))),
  split(apis.offsetFetch, 'groups', 'groups', ofGroup),
  split(apis.describeGroups, 'groups', 'groups', ofGroup),
  split(apis.deleteGroups, 'groupsNames', 'results', ofGroup),
  split(apis.consumerGroupDescribe, 'groupIds', 'groups', ofGroup),
  split(apis.streamsGroupDescribe, 'groupIds', 'groups', ofGroup),
  split(apis.shareGroupDescribe, 'groupIds', 'groups', ofGroup),
  split(apis.describeShareGroupOffsets, 'groups', 'groups', ofGroup),
  toAllCoordinators(apis.listGroups, 'groups', offsetsTopicName),

  whole(apis.initProducerId, ({ transactionalId: id }, deps) =>
    id === null ? deps.storage.nodeId : ofTransaction(id, deps),
  ),
  // Route by the first transaction. Only brokers send several, and they do not use a client listener.
  inTransaction(
    apis.addPartitionsToTxn,
    ({ transactions: [first], v3AndBelowTransactionalId }) => first?.transactionalId ?? v3AndBelowTransactionalId,
    ({ resultsByTopicV3AndBelow }) => resultsByTopicV3AndBelow?.[0]?.resultsByPartition[0]?.partitionErrorCode,
  ),
  ...[apis.addOffsetsToTxn, apis.endTxn].map(api =>
    inTransaction(
      api,
      ({ transactionalId }) => transactionalId,
      ({ errorCode }) => errorCode,
    ),
  ),
  split(apis.describeTransactions, 'transactionalIds', 'transactionStates', ofTransaction),
  toAllCoordinators(apis.listTransactions, 'transactionStates', transactionTopicName),
  // Route by the first partition, because `kafka-transactions abort` names only one.
  route(apis.writeTxnMarkers, {
    unreachable: 'NOT_LEADER_OR_FOLLOWER',
    partsOf(request, { deps }) {
      const topic = request.markers[0]?.topics[0]
      const partition = deps.storage.topicByName(topic?.name ?? '')?.partitions[topic?.partitionIndexes[0] ?? 0]
      return [[orHere(partition?.leader ?? (-1 as NodeId), deps), request]]
    },
  }),

  // Prefix each path with its node id, because clients key directories by path and nodes often use the same one. A node
  // that does not respond appears as an offline directory.
  route(apis.describeLogDirs, {
    list: 'results',
    partsOf: (request, { deps }) => deps.storage.nodes().map(({ nodeId }) => [nodeId, request]),
    shown(response, nodeId) {
      const results = response?.results ?? [{ errorCode: kafkaErrors.KAFKA_STORAGE_ERROR, logDir: '', topics: [] }]
      return { ...response, results: results.map(one => ({ ...one, logDir: `${nodeId}:${one.logDir}` })) }
    },
  }),
])
