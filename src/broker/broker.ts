/**
 * The broker as a connection sees it: a frame goes in, a frame comes out. What stands between them, the server's sockets
 * know nothing of: which API and version is meant, who answers it, and what becomes of a request that fails.
 */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import { emptyRope, type Rope, sliceRope } from '../base/rope.ts'
import type { BrokerConfigs } from '../config/configs.ts'
import { type ConnectionQuotas, connectionQuotas, liveConfigs } from '../config/dynamic-configs.ts'
import { GroupCoordinator } from '../coordinator/groups/coordinator.ts'
import { RoutedQueueStore } from '../coordinator/queues/routed-queue-store.ts'
import { TransactionCoordinator } from '../coordinator/transactions/coordinator.ts'
import { AskingVerifier } from '../coordinator/transactions/coordinator-verifier.ts'
import { LeftOpen } from '../coordinator/transactions/dangling-transactions.ts'
import { HangingTransactions } from '../coordinator/transactions/hanging-transactions.ts'
import { MarkerWriter } from '../coordinator/transactions/marker-writer.ts'
import { within } from '../engine/api/deadline.ts'
import type { BrokerEvent } from '../engine/api/events.ts'
import { isFatal, isUndecided } from '../engine/api/faults.ts'
import { Forwarder } from '../engine/api/forward.ts'
import type { Storage } from '../engine/api/storage.ts'
import { readOldClock } from '../engine/health/clock-skew.ts'
import { CopiesElsewhere } from '../engine/partition/peer-replicas.ts'
import { ProducerIds } from '../engine/producer-ids.ts'
import type { Clock } from '../io/clock.ts'
import type { Compute } from '../io/compute.ts'
import type { Calls } from '../io/network.ts'
import type { Random } from '../io/random.ts'
import { type Api, apis, servesVersion } from '../wire/api-keys.ts'
import { decodeRequest, encodeResponse } from '../wire/exchange.ts'
import { type ArrivedFrame, frameLengthBytes } from '../wire/frame.ts'
import { peekRequest, type RequestHeader } from '../wire/headers.ts'
import { ProtocolError } from '../wire/protocol-error.ts'
import type { SentRope } from '../wire/records-in-file.ts'
import { AclAccess } from './access/acl-authorizer.ts'
import { type Access, allowAll } from './access/api-permissions.ts'
import { ClientQuotas } from './access/client-quotas.ts'
import { Activity } from './activity/activity.ts'
import { ClusterRouting } from './gateway/cluster-routing.ts'
import { Door, type DoorParts } from './gateway/gateway.ts'
import { factsHandler } from './gateway/leader-offsets.ts'
import { LocalRouting } from './gateway/local-routing.ts'
import { nearOffsetHandler } from './gateway/near-offsets.ts'
import { Overview, type OverviewParts, viewGroupHandler } from './gateway/overview.ts'
import { createAcls, deleteAcls, describeAcls } from './handlers/acls.ts'
import { addOffsetsToTxn } from './handlers/add-offsets-to-txn.ts'
import { addPartitionsToTxn } from './handlers/add-partitions-to-txn.ts'
import { alterConfigs } from './handlers/alter-configs.ts'
import { alterPartitionReassignments } from './handlers/alter-partition-reassignments.ts'
import { apiVersions, unknownApiVersionsVersion } from './handlers/api-versions.ts'
import { alterClientQuotas, describeClientQuotas } from './handlers/client-quotas.ts'
import { consumerGroupDescribe } from './handlers/consumer-group-describe.ts'
import { consumerGroupHeartbeat } from './handlers/consumer-group-heartbeat.ts'
import { createPartitions } from './handlers/create-partitions.ts'
import { createTopics } from './handlers/create-topics.ts'
import {
  createDelegationToken,
  describeDelegationToken,
  expireDelegationToken,
  renewDelegationToken,
} from './handlers/delegation-tokens.ts'
import { deleteGroups } from './handlers/delete-groups.ts'
import { deleteRecords } from './handlers/delete-records.ts'
import { deleteTopics } from './handlers/delete-topics.ts'
import { describeCluster } from './handlers/describe-cluster.ts'
import { describeConfigs } from './handlers/describe-configs.ts'
import { describeGroups } from './handlers/describe-groups.ts'
import { describeLogDirs } from './handlers/describe-log-dirs.ts'
import { describeProducers } from './handlers/describe-producers.ts'
import { describeQuorum } from './handlers/describe-quorum.ts'
import { describeShareGroupOffsets } from './handlers/describe-share-group-offsets.ts'
import { describeTopicPartitions } from './handlers/describe-topic-partitions.ts'
import { describeTransactions } from './handlers/describe-transactions.ts'
import { electLeaders } from './handlers/elect-leaders.ts'
import { endTxn } from './handlers/end-txn.ts'
import { fetch, readHere } from './handlers/fetch.ts'
import { findCoordinator } from './handlers/find-coordinator.ts'
import { heartbeat } from './handlers/heartbeat.ts'
import { incrementalAlterConfigs } from './handlers/incremental-alter-configs.ts'
import { initProducerId } from './handlers/init-producer-id.ts'
import { joinGroup } from './handlers/join-group.ts'
import { leaveGroup } from './handlers/leave-group.ts'
import { listConfigResources } from './handlers/list-config-resources.ts'
import { listGroups } from './handlers/list-groups.ts'
import { listOffsets } from './handlers/list-offsets.ts'
import { listPartitionReassignments } from './handlers/list-partition-reassignments.ts'
import { listTransactions } from './handlers/list-transactions.ts'
import { metadata } from './handlers/metadata.ts'
import { offsetCommit } from './handlers/offset-commit.ts'
import { offsetDelete } from './handlers/offset-delete.ts'
import { offsetFetch } from './handlers/offset-fetch.ts'
import { offsetForLeaderEpoch } from './handlers/offset-for-leader-epoch.ts'
import { produce } from './handlers/produce.ts'
import { alterShareGroupOffsets, deleteShareGroupOffsets } from './handlers/reset-share-group-offsets.ts'
import { saslAuthenticate, saslHandshake } from './handlers/sasl.ts'
import { alterUserScramCredentials, describeUserScramCredentials } from './handlers/scram-credentials.ts'
import { shareAcknowledge } from './handlers/share-acknowledge.ts'
import { shareFetch } from './handlers/share-fetch.ts'
import { shareGroupDescribe } from './handlers/share-group-describe.ts'
import { shareGroupHeartbeat } from './handlers/share-group-heartbeat.ts'
import { streamsGroupDescribe } from './handlers/streams-group-describe.ts'
import { streamsGroupHeartbeat } from './handlers/streams-group-heartbeat.ts'
import { syncGroup } from './handlers/sync-group.ts'
import { txnOffsetCommit } from './handlers/txn-offset-commit.ts'
import { unregisterBroker } from './handlers/unregister-broker.ts'
import { updateFeatures } from './handlers/update-features.ts'
import { writeTxnMarkers } from './handlers/write-txn-markers.ts'
import { backupHandlers } from './internal/backups.ts'
import { changeNodeHandler } from './internal/change-node.ts'
import { stagingHandlers } from './internal/compaction.ts'
import { giveUpHandler } from './internal/give-up.ts'
import { listNodesHandler } from './internal/list-nodes.ts'
import { nodeHealthHandler } from './internal/node-health.ts'
import { queueStateHandlers } from './internal/queue-state.ts'
import { queueToolHandlers } from './internal/queue-tools.ts'
import { queueHandlers } from './internal/queues.ts'
import { recoverHandler, surveyHandler } from './internal/recover.ts'
import { repairHandlers } from './internal/repair.ts'
import { copyHandlers } from './internal/replica-reads.ts'
import { replicateTopicHandler } from './internal/replicate-topic.ts'
import { sweepHandler } from './internal/sweep-store.ts'
import { fatesHandler, outcomesHandler } from './internal/transaction-outcomes.ts'
import { uploadOrderHandler } from './internal/upload-orders.ts'
import { NodeQueues } from './queues/node-queues.ts'
import { FetchSessions } from './records/fetch-sessions.ts'
import { FetchWaits } from './records/fetch-waits.ts'
import { ProduceOrders } from './records/produce-order.ts'
import { RecordTimes } from './records/record-times.ts'
import { TransactionalAppends } from './records/transactional-appends.ts'
import { Relay } from './relay/relay.ts'
import { TopicNews } from './request/catch-up.ts'
import { type ConnectionContext, isOfClient, peerConnection, type RequestContext } from './request/context.ts'
import type { Answer, Handler } from './request/handler.ts'
import type { Intercept, Verdict } from './request/intercept.ts'
import { ReadReferrals } from './request/nearest-replica.ts'
import { RequestStats } from './request/request-stats.ts'
import { TopicMaker } from './request/topic-creation.ts'
import { unservedApi, unservedVersion } from './request/unserved.ts'
import type { CursorDoor } from './text/partition-cursor.ts'
import { TakeServer } from './text/take-server.ts'

export const handlers: readonly Handler[] = [
  produce,
  fetch,
  listOffsets,
  metadata,
  findCoordinator,
  apiVersions,
  createTopics,
  deleteTopics,
  initProducerId,
  describeCluster,
  joinGroup,
  syncGroup,
  heartbeat,
  leaveGroup,
  offsetCommit,
  offsetFetch,
  describeGroups,
  listGroups,
  deleteGroups,
  offsetDelete,
  consumerGroupHeartbeat,
  consumerGroupDescribe,
  streamsGroupHeartbeat,
  streamsGroupDescribe,
  describeConfigs,
  alterConfigs,
  incrementalAlterConfigs,
  createPartitions,
  deleteRecords,
  offsetForLeaderEpoch,
  describeTopicPartitions,
  saslHandshake,
  saslAuthenticate,
  describeAcls,
  createAcls,
  deleteAcls,
  createDelegationToken,
  renewDelegationToken,
  expireDelegationToken,
  describeDelegationToken,
  alterPartitionReassignments,
  describeClientQuotas,
  alterClientQuotas,
  describeUserScramCredentials,
  alterUserScramCredentials,
  updateFeatures,
  unregisterBroker,
  listTransactions,
  describeLogDirs,
  electLeaders,
  listPartitionReassignments,
  describeQuorum,
  describeProducers,
  listConfigResources,
  addPartitionsToTxn,
  addOffsetsToTxn,
  endTxn,
  txnOffsetCommit,
  writeTxnMarkers,
  describeTransactions,
  shareGroupHeartbeat,
  shareGroupDescribe,
  describeShareGroupOffsets,
  alterShareGroupOffsets,
  deleteShareGroupOffsets,
  shareFetch,
  shareAcknowledge,
]

const served = handlers.map(({ api }) => api).sort((a, b) => a.key - b.key)

/**
 * No request waits longer, whatever timeout it states; but members that wait for the rest of their group, whose time for that
 * the group keeps itself.
 */
const requestMsMax = 300_000
/** After that, the last records that `GET` gave out may come again. */
const handOnMsMax = 2_000

/** An answer as it goes on the wire, its length first. */
export interface AnswerFrame extends SentRope {
  /**
   * To be called once when the bytes have been sent, or will not be: the log's memory behind them is used again then. To
   * forget it does no harm but to leave that memory to the garbage collector; files in the answer stay open.
   */
  readonly release?: () => void
  /** For how long nothing more is to be read from the client: it used more than its quota. */
  readonly quietMs?: number
}

export interface BrokerOptions {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  /** For doors that hand out records one by one, and so have to decompress them. */
  readonly compute: Compute
  readonly configs: BrokerConfigs
  /** In place of the rules in the metadata, for tests. */
  readonly access?: Access
  /** To the brokers of other nodes; null for a node that never has any. */
  readonly calls?: Calls | null
  /** In place of the limit on the memory of queues, for tests. */
  readonly queueBytesMax?: number
  /** Told of what a handler threw; the client gets UNKNOWN_SERVER_ERROR. For the log. */
  readonly onFault?: (error: unknown, request: RequestFacts) => void
  /** Told of what is odd in what was stored. For the log. */
  readonly onReport?: (what: string) => void
  /** Told of what becomes of topics, records and groups. For the log. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** Looks at each request before its handler does, and may answer in its place. For tests of programs with the broker inside. */
  readonly intercept?: Intercept
  /** An invariant is broken, or the disk, while no request was there to fail by it: the process must stop. */
  readonly onFatal?: (error: unknown) => void
}

export interface RequestFacts {
  readonly api: string
  readonly version: number
  readonly clientId: string | null
}

export class Broker implements AsyncDisposable {
  /** Of all requests since this broker was made. */
  readonly requests = new RequestStats()
  /** Null on a standalone node. */
  readonly relay: Relay | null
  readonly queues: NodeQueues
  readonly activity: Activity
  readonly #handlers: ReadonlyMap<number, Handler>
  /** Of requests that no rule stops: of other nodes, and of the program that has this broker inside. */
  readonly #parts: DoorParts & OverviewParts
  readonly #quotas: ClientQuotas
  readonly #accessFrom: (clientHost: string, alias?: string) => Access
  readonly #partsOf = new WeakMap<ConnectionContext, DoorParts>()
  readonly #recordTimes = new RecordTimes()
  readonly #news: TopicNews
  readonly #onFault: NonNullable<BrokerOptions['onFault']>
  readonly #intercept: Intercept | null
  /** Null for a node by itself, whose text door has the cursors. */
  readonly #takes: TakeServer | null = null
  readonly #leftOpen: LeftOpen
  readonly #hanging: HangingTransactions
  /** The command line's, which clients are not told of. */
  readonly #toolHandlers: ReadonlyMap<number, Handler>
  /** Of requests that only other nodes may send. */
  readonly #peerHandlers: ReadonlyMap<number, Handler>

  constructor(given: BrokerOptions) {
    const live = liveConfigs(given.configs, () => given.storage.brokerConfigs.of(given.storage.nodeId))
    const options = { ...given, configs: live, clock: given.storage.clusterClock ?? given.clock }
    const { storage, clock, random, compute, configs } = options
    const { onFault = () => {}, onFatal = () => {}, onEvent = () => {} } = options
    this.#onFault = onFault
    this.#intercept = options.intercept ?? null
    this.#news = new TopicNews(storage)
    this.#quotas = new ClientQuotas(storage.security, clock, configs.settings.quotas)
    const acls = new AclAccess(storage.security, configs.settings.access)
    const { access } = options
    this.#accessFrom = access === undefined ? (host, alias) => acls.from(addressOf(host), alias) : () => access
    const producerIds = new ProducerIds(storage)
    const groups = new GroupCoordinator(options)
    const calls = options.calls == null ? null : this.#callsTo(storage.nodeId, options.calls, onFatal)
    const forwarder = calls === null ? null : new Forwarder({ storage, clock, calls })
    if (forwarder !== null && storage.clusterClock != null)
      storage.clusterClock.askOldRelease = nodeId => readOldClock(forwarder, nodeId)
    const queueStore = new RoutedQueueStore({ storage, clock, groups, forwarder })
    const markers = new MarkerWriter({ storage, groups })
    const transactions = new TransactionCoordinator({ ...options, producerIds, markers, forwarder })
    const ending = { storage, clock, markers, transactions, forwarder, onEvent, fail: onFatal }
    this.#leftOpen = new LeftOpen(ending)
    this.#hanging = new HangingTransactions({ ...ending, timeoutMsMax: configs.settings.transactionTimeoutMsMax })
    const verifier = new AskingVerifier({ nodeId: storage.nodeId, clock, transactions, forwarder })
    const fetchWaits = new FetchWaits(clock)
    const local = new LocalRouting({ storage, clock, groups, fetchWaits })
    const knowsNearOffsets = (nodeId: NodeId) => this.activity.peers().includes(nodeId)
    const cluster =
      calls === null
        ? null
        : new ClusterRouting({ storage, clock, calls, groups, producerIds, random, local, knowsNearOffsets })
    const objects = storage.archive?.relayObjects ?? null
    const serve = (frame: Rope, connection: ConnectionContext) =>
      this.handlePeer(frame, connection).catch(error => {
        if (isFatal(error)) onFatal(error)
        return null
      })
    const relay = forwarder === null ? null : new Relay({ storage, clock, random, forwarder, objects, readHere, serve })
    this.relay = relay
    this.#handlers = new Map(handlers.map(one => [one.api.key, relay?.withRelay(one) ?? one]))
    this.queues = new NodeQueues({
      storage,
      clock,
      random,
      compute,
      configs,
      forwarder,
      store: queueStore,
      memoryBytesMax: options.queueBytesMax,
      append: (topic, partition, records) => (cluster ?? local).append(topic, partition, records, clock.nowMs()),
      createTopic: (name, configs) => this.ownDoor(peerConnection.principal).createTopic(name, { configs }),
      report: what => options.onReport?.(what),
      onFault: error => onFault(error, { api: 'queues', version: 0, clientId: null }),
      onFatal,
    })
    this.#parts = {
      relaying: relay,
      served,
      storage,
      clock,
      configs,
      access: allowAll,
      acls,
      producerIds,
      routing: cluster ?? local,
      cluster,
      fetchSessions: new FetchSessions(clock, random, configs.settings.fetchSessionsMax),
      produceOrders: new ProduceOrders(clock),
      fetchWaits,
      readReferrals: new ReadReferrals(clock),
      topicMaker: new TopicMaker(storage, configs),
      groups,
      queueStore,
      forwarder,
      transactions,
      queues: this.queues.share,
      shareSessions: this.queues.shareSessions,
      nodeQueues: this.queues,
      verifier,
      transactionalAppends: new TransactionalAppends({
        verifier,
        markers,
        clock,
        storage,
        onBegin: () => this.#hanging.wake(),
      }),
      onEvent,
      compute,
      onFault: (error, what) => onFault(error, { api: what, version: 0, clientId: null }),
      onFatal,
    }
    if (cluster !== null) {
      const { forwarder } = cluster
      storage.readElsewhere?.(new CopiesElsewhere({ forwarder, storage, clock }))
      this.#takes = new TakeServer({ storage, clock, groups, forwarder, door: this.#cursorDoor(local) })
    }
    this.activity = new Activity({ ...this.#parts, onFault: error => this.#parts.onFault(error, 'activity') })
    const forTools = [
      giveUpHandler,
      changeNodeHandler,
      listNodesHandler,
      replicateTopicHandler,
      ...queueToolHandlers(({ principal, clientHost, alias }) => this.door(principal, clientHost, alias).queues),
      sweepHandler(() => storage.sweeping?.() ?? null),
      recoverHandler(storage.recovery, forwarder),
    ]
    this.#toolHandlers = new Map(forTools.map(each => [each.api.key, each]))
    const forPeers = [
      ...(storage.recovery === undefined ? [] : [surveyHandler(storage.recovery)]),
      outcomesHandler(transactions),
      fatesHandler(transactions),
      ...queueHandlers(this.queues),
      ...queueStateHandlers(queueStore),
      ...(relay?.peerHandlers ?? []),
      ...(this.#takes?.handlers ?? []),
      ...copyHandlers(storage),
      ...stagingHandlers(storage),
      ...repairHandlers(storage.integrity),
      uploadOrderHandler(() => storage.archive?.uploader),
      nodeHealthHandler(storage),
      ...this.activity.peerHandlers,
      factsHandler(storage, this.#recordTimes),
      nearOffsetHandler(storage),
      viewGroupHandler(this.ownOverview()),
    ]
    this.#peerHandlers = new Map(forPeers.map(each => [each.api.key, each]))
  }

  /** The broker for somebody who does not speak Kafka's protocol; `principal` is who it is, and `clientHost` where. */
  door(principal: string, clientHost = '', alias?: string): Door {
    return new Door(
      { ...this.#parts, access: this.#accessFrom(clientHost, alias), quotas: this.#quotas, alias },
      principal,
    )
  }

  /** The same for the program that has the broker inside: no rule stops it. */
  ownDoor(principal: string): Door {
    return new Door(this.#parts, principal)
  }

  /** The coordinator of this node's groups, for simulated clients that call it as the handlers do. */
  get groups(): GroupCoordinator {
    return this.#parts.groups
  }

  /** The stored state of queues, for tests and simulated clients. */
  get queueStore(): RoutedQueueStore {
    return this.#parts.queueStore
  }

  /** As they are now: dynamic broker configs change them. */
  get connectionQuotas(): ConnectionQuotas {
    return connectionQuotas(this.#parts.configs)
  }

  /** For how long a new connection from an address is left alone, to be closed then; 0: it may come in. */
  holdMs(address: string): number {
    return this.#quotas.holdMs(address)
  }

  /** The broker as it is shown to people and monitors; `principal` is who looks, and `clientHost` from where. */
  overview(principal: string, clientHost = '', alias?: string): Overview {
    return new Overview({ ...this.#parts, access: this.#accessFrom(clientHost, alias) }, this.#recordTimes, principal)
  }

  /** All of it, for metrics and the like. */
  ownOverview(): Overview {
    return new Overview(this.#parts, this.#recordTimes, peerConnection.principal)
  }

  /**
   * Before other nodes take over the groups of this one: commits what was given out to clients of the text protocol, stores what
   * queues have acknowledged, and gives out nothing more.
   */
  async handOver(): Promise<void> {
    await Promise.all([this.#takes?.close(), this.queues.handOver()])
  }

  /** Whether the client may lose records when this node closes its connection under a request. */
  mayDropRecords(connection: ConnectionContext): boolean {
    return this.relay?.mayDropRecords({ parts: this.#parts, connection }) ?? false
  }

  /** Answers what waits for something that will not come any more; what still comes is refused or fails. */
  async close(): Promise<void> {
    this.activity.stop()
    await this.handOver()
    await this.queues.close()
    await this.relay?.close()
    await this.#parts.cluster?.close()
    await this.#handOn()
    this.#leftOpen.close()
    this.#hanging.close()
    await this.#parts.transactions.close()
    await this.#parts.groups.close()
  }

  /** As long as this node can be asked, the next coordinators begin with what it could not commit. */
  async #handOn(): Promise<void> {
    const { cluster, storage, clock } = this.#parts
    if (cluster === null) return
    const begun = (this.#takes?.waiting() ?? []).map(async ({ groupId, topicId }) => {
      const topic = storage.topicById(topicId)
      if (topic !== undefined && !cluster.coordinates(groupId)) await cluster.cursors.take(groupId, topic, 'nothing')
    })
    await within(clock, handOnMsMax, Promise.all(begun))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /**
   * Answers one request. `frame` is what follows the length on the wire; the answer begins with its length. Null when there
   * is nothing to answer (acks=0). The bytes of a produce request belong to the log from now on.
   *
   * Requests of a connection are handed in as they come, without waiting for the answers before: what must keep their order
   * (appends get their offsets) happens within the call, or in its turn behind one that waits for news (`request/catch-up.ts`). Answers
   * must be sent in the order of the requests.
   *
   * A rejection with `ProtocolError` closes the connection, and nothing else. Any other rejection is a broken invariant or a
   * broken disk: the process must stop.
   */
  async handle(frame: ArrivedFrame, connection: ConnectionContext): Promise<AnswerFrame | null> {
    const { apiKey, apiVersion: version, correlationId } = peekRequest(frame)
    const forPeers = connection === peerConnection ? this.#peerHandlers.get(apiKey) : undefined
    const handler =
      this.#handlers.get(apiKey) ?? forPeers ?? this.#toolHandlers.get(apiKey) ?? backupHandlers.get(apiKey)
    if (handler === undefined) throw unservedApi(frame)
    const { api } = handler
    if (!servesVersion(api, version)) return refuseVersion(api, frame, correlationId)
    const { header, body } = decodeRequest(api, version, frame)
    const beganMs = this.#parts.clock.monotonicMs()
    const context = this.#contextOf(header, connection, beganMs, frame.release)
    let busyMs = 0
    const encode = (answer: Answer<Api>) => {
      this.requests.note(api, answer, this.#parts.clock.monotonicMs() - beganMs)
      const plain = answer === null ? null : encodeResponse(api, version, correlationId, answer)
      const hasQuota = this.#quotas.isOn && isOfClient(connection)
      const usage = { api, busyMs, requestBytes: frame.length, answerBytes: plain?.length ?? 0 }
      const quietMs = hasQuota ? this.#quotas.chargeRequest(context, usage) : 0
      if (quietMs === 0) return plain === null ? null : withReleases(plain, context.releases)
      if (answer === null) return { ...emptyRope, quietMs }
      const told = encodeResponse(api, version, correlationId, { ...answer, throttleTimeMs: quietMs })
      return { ...withReleases(told, context.releases), quietMs }
    }
    try {
      const verdict = this.#intercept?.({ api, version, clientId: header.clientId, body, connection }) ?? null
      if (verdict !== null) return encode(await meet(verdict, handler, body, context))
      const turn = this.#news.turn(connection, handler.topicsOf?.(body) ?? [])
      let workMs = beganMs
      if (turn !== null) {
        await turn
        workMs = this.#parts.clock.monotonicMs()
      }
      const answering = handler.handle(body, context)
      // What comes after its first wait is little.
      if (this.#quotas.isOn) busyMs = this.#parts.clock.monotonicMs() - workMs
      return encode(await answering)
    } catch (error) {
      if (error instanceof ProtocolError || isFatal(error)) {
        for (const release of context.releases) release()
        throw error
      }
      if (error instanceof TidelogError && error.code === 'CLOSED') throw new ProtocolError('the broker is stopping')
      const isOurs = !isUndecided(error)
      if (isOurs) this.#onFault(error, { api: api.name, version, clientId: header.clientId })
      const answer = handler.failed(body, isOurs ? 'UNKNOWN_SERVER_ERROR' : 'REQUEST_TIMED_OUT', context)
      if (answer === null) throw new ProtocolError(`${api.name} failed, and no response can be sent`)
      return encode(answer)
    }
  }

  /** Answers a request of another node (`io/network.ts`, `Calls`): neither it nor the answer begins with its length. */
  async handlePeer(frame: ArrivedFrame, connection = peerConnection): Promise<AnswerFrame | null> {
    const answer = await this.handle(frame, connection)
    if (answer === null) return null
    const { release } = answer
    const bare = sliceRope(answer, frameLengthBytes, answer.length)
    return release === undefined ? bare : { ...bare, release }
  }

  /** Partitions wherever they are led, and the groups of this node alone. */
  #cursorDoor(local: LocalRouting): CursorDoor {
    const door = this.ownDoor(peerConnection.principal)
    const here = new Door({ ...this.#parts, routing: local }, peerConnection.principal)
    return {
      topic: name => door.topic(name),
      marksHere: (topic, partition) => door.marksHere(topic, partition),
      marks: (topic, partition) => door.marks(topic, partition),
      read: ask => door.read(ask),
      committed: (groupId, topic) => here.committed(groupId, topic),
      commit: (...place) => here.commit(...place),
      joined: groupId => here.joined(groupId),
    }
  }

  /** Calls to this node itself need no connection. */
  #callsTo(self: NodeId, others: Calls, onFatal: (error: unknown) => void): Calls {
    const callSelf = async (frame: Rope) => {
      try {
        const answer = await this.handlePeer(frame)
        invariant(answer !== null, 'calls are requests that are answered')
        return answer
      } catch (error) {
        if (isFatal(error)) onFatal(error)
        throw error
      }
    }
    return { call: (to, frame, timeoutMs) => (to === self ? callSelf(frame) : others.call(to, frame, timeoutMs)) }
  }

  /** The rules as they are for a connection, which remembers what they came to. */
  #partsFor(connection: ConnectionContext): DoorParts {
    if (connection === peerConnection) return this.#parts
    const before = this.#partsOf.get(connection)
    if (before !== undefined) return before
    const parts = {
      ...this.#parts,
      access: this.#accessFrom(connection.clientHost, connection.alias),
      quotas: this.#quotas,
    }
    this.#partsOf.set(connection, parts)
    return parts
  }

  #contextOf(
    { apiVersion, clientId }: RequestHeader,
    connection: ConnectionContext,
    beganMs: number,
    releaseRequest: ArrivedFrame['release'],
  ): RequestContext {
    return {
      connection,
      principal: connection.principal,
      clientId,
      version: apiVersion,
      deadlineMs: beganMs + requestMsMax,
      releases: [],
      releaseRequest,
      parts: this.#partsFor(connection),
    }
  }
}

/** As rules have it: without the slash that Kafka writes before it. */
const addressOf = (clientHost: string) => clientHost.replace(/^\//, '')

async function meet(
  verdict: Verdict | Promise<Verdict | null>,
  handler: Handler,
  body: Parameters<Handler['handle']>[0],
  context: RequestContext,
): Promise<Answer<Api>> {
  const met = verdict instanceof Promise ? await verdict : verdict
  if (met === null) return handler.handle(body, context)
  if (met.do === 'drop') throw new ProtocolError(`${handler.api.name} is dropped by an injected fault`)
  const answer = handler.refused?.(body, met.error, context) ?? handler.failed(body, met.error, context)
  if (answer === null)
    throw new ProtocolError(`the response to ${handler.api.name} cannot carry the error ${met.error}`)
  return answer
}

function withReleases(answer: SentRope, releases: readonly (() => void)[]): AnswerFrame {
  if (releases.length === 0) return answer
  const release = () => {
    for (const one of releases) one()
  }
  return answer.inFiles === undefined
    ? { chunks: answer.chunks, length: answer.length, release }
    : { ...answer, release }
}

/**
 * A version that is not served closes the connection, as with Apache Kafka. Only the question which versions are served is
 * answered always (KIP-511); what follows its header is not looked at.
 */
function refuseVersion(api: Api, frame: Rope, correlationId: number): Rope {
  if (api.key !== apis.apiVersions.key) throw unservedVersion(frame, api)
  return encodeResponse(apis.apiVersions, 0, correlationId, unknownApiVersionsVersion)
}
