/**
 * Defines which node serves each API for the clients of a shared listener (one address for all brokers). These clients
 * see a single broker and send every request to it.
 */
import type { NodeId } from '../../base/ids.ts'
import { transactionTopicName } from '../../cluster/commands.ts'
import { offsetsTopicName } from '../../config/topic-names.ts'
import { type Api, apis } from '../../wire/api-keys.ts'
import { coordinatorMoved, type KafkaErrorName, kafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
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
  /** How the request follows a coordinator that moves. If omitted, the client gets the error. */
  readonly follows?: Following<A>
  /** Set for the requests within a transaction, which are also forwarded on listeners that are not shared. */
  readonly transaction?: {
    idOf(request: Request<A>): string
    errorOf(response: Response<A>): number | undefined
  }
  /** Adapts a node's response for the client. `response` is null if the node did not respond. */
  shown?(response: Draft<A['response']> | null, nodeId: NodeId): Draft<A['response']>
}

export interface Following<A extends Api = Api> {
  /**
   * A request that fails with a coordinator error may have been executed. This says when it may be sent again:
   * - `always`: it only reads, or its client sends nothing that depends on it before it has the response.
   * - `inOrder`: a second execution changes nothing more, unless a later request of the connection came in between.
   * - `ifUnsent`: as `inOrder`, and only if it has certainly not been executed.
   */
  repeats(request: Request<A>): 'always' | 'inOrder' | 'ifUnsent'
  /**
   * Null if the response is final. Otherwise the request to send again, and the response for the items that it no
   * longer has.
   */
  rest(request: Request<A>, response: Response<A>): { request: Request<A>; settled?: Response<A> } | null
}

type Response<A extends Api> = Draft<A['response']>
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

const isMoved = (errorCode: number = kafkaErrors.NONE) => coordinatorMoved.has(kafkaErrorName(errorCode))

/** What the responses for one group have in common. Those with offsets may have the error only in their partitions. */
interface GroupResponse {
  readonly errorCode?: number
  readonly topics?: readonly { readonly partitions?: readonly { readonly errorCode?: number }[] }[]
}

function hasGroupMoved(response: unknown): boolean {
  const { errorCode, topics = [] } = response as GroupResponse
  return isMoved(errorCode) || topics.some(({ partitions }) => partitions?.some(one => isMoved(one.errorCode)))
}

const ofOneGroup = <A extends Api>(api: A, repeats: Following<A>['repeats']) =>
  route(api, {
    partsOf: (request, { deps }) => [[ofGroup((request as { groupId: string }).groupId, deps), request]],
    follows: { repeats, rest: (request, response) => (hasGroupMoved(response) ? { request } : null) },
  })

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
    follows: {
      repeats: () => 'always',
      rest: (request, response) => (isMoved(errorOf(response)) ? { request } : null),
    },
    transaction: { idOf, errorOf },
  })

/** An item of a request for several groups or transactions, or of its response. */
type Item = string | { readonly groupId?: string; readonly transactionalId?: string; readonly errorCode?: number }
const keyOf = (item: Item) => (typeof item === 'string' ? item : (item.groupId ?? item.transactionalId ?? ''))
const itemsOf = (message: unknown, field: string) => (message as Record<string, Item[] | undefined>)[field] ?? []

/** Route that splits the list `field` among the coordinators of its items. */
function split<A extends Api>(
  api: A,
  field: keyof Request<A> & string,
  list: keyof Body<A['response']> & string,
  coordinator: Coordinator,
  repeats: 'always' | 'inOrder' = 'always',
) {
  const only = (request: Request<A>, items: Item[]) => ({ ...(request as object), [field]: items }) as Request<A>
  return route(api, {
    list,
    partsOf(request, { deps }) {
      const byNode = Map.groupBy(itemsOf(request, field), one => coordinator(keyOf(one), deps))
      // OffsetFetch before version 8 has one group and no list.
      if (byNode.size === 0) return [[coordinator(keyOf(request as Item), deps), request]]
      return Array.from(byNode, ([nodeId, items]) => [nodeId, only(request, items)])
    },
    follows: {
      repeats: () => repeats,
      rest(request, response) {
        const asked = itemsOf(request, field)
        const told = itemsOf(response, list)
        if (asked.length === 0) return hasGroupMoved(response) ? { request } : null
        const moved = new Set(told.filter(one => typeof one !== 'string' && isMoved(one.errorCode)).map(keyOf))
        if (moved.size === 0) return null
        const again = asked.filter(one => moved.has(keyOf(one)))
        const settled = { ...(response as object), [list]: told.filter(one => !moved.has(keyOf(one))) } as Response<A>
        return { request: only(request, again), settled }
      },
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

const groupChanges = [
  ...[apis.syncGroup, apis.leaveGroup, apis.offsetCommit, apis.offsetDelete, apis.txnOffsetCommit],
  ...[apis.alterShareGroupOffsets, apis.deleteShareGroupOffsets],
]

export const routes: ReadonlyMap<Api, Route> = new Map<Api, Route>([
  ...here.map(api => [api, 'here'] as const),
  ...[apis.produce, apis.fetch, ...lookupApis].map(api => [api, 'leaders'] as const),
  ...[apis.shareGroupHeartbeat, apis.shareFetch, apis.shareAcknowledge].map(api => [api, 'nowhere'] as const),

  ...groupChanges.map(api => ofOneGroup(api, () => 'inOrder')),
  ofOneGroup(apis.heartbeat, () => 'always'),
  // A second join could add a second member. A heartbeat of these protocols has only what has changed, so a second one
  // could miss an assignment or be fenced; after an error the client sends a full one. A negative epoch is a leave.
  ofOneGroup(apis.joinGroup, () => 'ifUnsent'),
  ...[apis.consumerGroupHeartbeat, apis.streamsGroupHeartbeat].map(api =>
    ofOneGroup(api, ({ memberEpoch }) => (memberEpoch < 0 ? 'inOrder' : 'ifUnsent')),
  ),
  split(apis.offsetFetch, 'groups', 'groups', ofGroup),
  split(apis.describeGroups, 'groups', 'groups', ofGroup),
  split(apis.deleteGroups, 'groupsNames', 'results', ofGroup, 'inOrder'),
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
