/** Builds a broker on an open engine: the coordinators, the queues, the relay, and the handlers that use them. */

import { isFatal } from '../base/faults.ts'
import type { NodeId } from '../base/ids.ts'
import { invariant } from '../base/invariant.ts'
import type { Rope } from '../base/rope.ts'
import { AclAuthorizer } from '../broker/access/acl-authorizer.ts'
import { type Access, allowAll } from '../broker/access/api-permissions.ts'
import { ClientQuotas } from '../broker/access/client-quotas.ts'
import { type AuditEntry, internalOrigin } from '../broker/audit/events.ts'
import { Broker, type BrokerParts, type RequestFacts } from '../broker/broker.ts'
import { readHere } from '../broker/handlers/fetch.ts'
import { handlers, served } from '../broker/handlers/index.ts'
import { coreHandlers } from '../broker/internal/index.ts'
import { DelayedFetches } from '../broker/records/delayed-fetches.ts'
import { FetchSessions } from '../broker/records/fetch-sessions.ts'
import { ProduceOrderGuards } from '../broker/records/produce-order.ts'
import { RecordTimestampCache } from '../broker/records/record-timestamp-cache.ts'
import { TransactionalAppends } from '../broker/records/transactional-appends.ts'
import { ClientRequestRelay } from '../broker/relay/relay.ts'
import { clientDeps, originOf } from '../broker/request/audit.ts'
import { AdminChangeQueue } from '../broker/request/change-queue.ts'
import { withFirstJoinDelay } from '../broker/request/client-software.ts'
import { type ConnectionContext, peerConnection } from '../broker/request/context.ts'
import type { Subsystem } from '../broker/request/handler.ts'
import type { Intercept } from '../broker/request/intercept.ts'
import { ReadReplicaSelector } from '../broker/request/nearest-replica.ts'
import { RequestOrders } from '../broker/request/request-order.ts'
import { TopicCreator } from '../broker/request/topic-creation.ts'
import type { BrokerConfigs } from '../config/configs.ts'
import { liveConfigs } from '../config/dynamic-configs.ts'
import { type CoordinatorBounds, GroupCoordinator } from '../coordinator/groups/coordinator.ts'
import { RoutedQueueStorage } from '../coordinator/groups/share/routing/routed-queue-storage.ts'
import { type TransactionBounds, TransactionCoordinator } from '../coordinator/transactions/coordinator.ts'
import { CoordinatorVerifier } from '../coordinator/transactions/coordinator-verifier.ts'
import { DanglingTransactions } from '../coordinator/transactions/dangling-transactions.ts'
import { HangingTransactions } from '../coordinator/transactions/hanging-transactions.ts'
import { MarkerWriter } from '../coordinator/transactions/marker-writer.ts'
import type { BrokerEvent } from '../engine/api/events.ts'
import { RequestForwarder } from '../engine/api/forward.ts'
import type { FaultHooks } from '../engine/api/refusals.ts'
import type { Storage } from '../engine/api/storage.ts'
import { PeerReplicas } from '../engine/partition/peer-replicas.ts'
import { ProducerIdAllocator } from '../engine/producer-ids.ts'
import { type Clock, machineClock } from '../io/clock.ts'
import type { Compute } from '../io/compute.ts'
import type { Calls } from '../io/network.ts'
import type { Random } from '../io/random.ts'
import type { OtherNames } from '../security/principal.ts'
import { ClusterMetricsCollector } from '../services/activity/activity.ts'
import { AuditSubsystem } from '../services/audit/node-audit.ts'
import { ClusterRouting } from '../services/gateway/cluster-routing.ts'
import { Gateway, type GatewayDeps } from '../services/gateway/gateway.ts'
import { factsHandler } from '../services/gateway/leader-offsets.ts'
import { StandaloneRouting } from '../services/gateway/local-routing.ts'
import { nearOffsetHandler } from '../services/gateway/near-offsets.ts'
import type { BrokerOverviewDeps } from '../services/gateway/overview.ts'
import { BrokerOverview, viewGroupHandler } from '../services/gateway/overview.ts'
import { linkHandlers } from '../services/links/handlers.ts'
import { NodeLinks } from '../services/links/node-links.ts'
import { addSuperUser, demoteUser, describePrincipals } from '../services/principals/handler.ts'
import { Deduplicator } from '../services/queues/dedup/deduplicator.ts'
import { queueToolHandlers } from '../services/queues/handlers.ts'
import { HandleSubsystem, type HandleSubsystemDeps } from '../services/queues/handles/node-handles.ts'
import { holdForQueues } from '../services/queues/holds/node-holds.ts'
import { QueueSubsystem } from '../services/queues/node/node-queues.ts'
import { scheduleToolHandlers } from '../services/queues/schedules/handlers.ts'
import { ScheduleSubsystem } from '../services/queues/schedules/node-schedules.ts'
import { registryHandler } from '../services/registry/handler.ts'
import { ConsoleSessions } from '../services/sessions/console-sessions.ts'
import { tableHandlers } from '../services/tables/handlers.ts'
import { NodeTables } from '../services/tables/node-tables.ts'
import { TableReports } from '../services/tables/reports.ts'
import { tenantToolHandlers } from '../services/tenants/handlers.ts'
import { CoordinatorCursorServer } from '../services/text/cursor-server.ts'
import type { CursorGateway } from '../services/text/partition-cursor.ts'

export interface BrokerOptions {
  readonly storage: Storage
  readonly clock: Clock
  readonly random: Random
  /** Decompresses batches for the gateway, which returns individual records. */
  readonly compute: Compute
  readonly configs: BrokerConfigs
  /** Replaces the ACLs in the metadata, for tests. */
  readonly access?: Access
  /** Sends requests to the brokers of other nodes. Null for a node that never has peers. */
  readonly calls?: Calls | null
  /** Overrides the memory limit of queues, for tests. */
  readonly queueBytesMax?: number
  /** Workers run in this process, and its last stop was not clean. */
  readonly mayJobHaveCrashed?: boolean
  /** Overrides how much a leader remembers of recent adds, for the simulator. */
  readonly requestBytesMax?: number
  /** Overrides the coordinators' default limits, for the simulator. */
  readonly bounds?: Partial<CoordinatorBounds & TransactionBounds>
  /** Called for logging when a handler throws. The client gets UNKNOWN_SERVER_ERROR. */
  readonly onFault?: (error: unknown, request: RequestFacts) => void
  /** Called for logging when stored data shows an anomaly. */
  readonly onReport?: (what: string) => void
  /** Called for logging with events of topics, records and groups. */
  readonly onEvent?: (event: BrokerEvent) => void
  /** Called for logging with each entry of the audit trail. */
  readonly onAudit?: (entry: AuditEntry) => void
  /**
   * Inspects each request before its handler, and may respond instead of it. For tests of programs that embed the
   * broker.
   */
  readonly intercept?: Intercept
  /** Called when an invariant violation or a disk failure occurs outside any request. The process must stop. */
  readonly onFatal?: (error: unknown) => void
}

/** Kafka's broker together with the services above it. */
export type AssembledBroker = Broker & Services

interface Services {
  readonly queues: QueueSubsystem
  readonly activity: ClusterMetricsCollector
  readonly sessions: ConsoleSessions
  readonly links: NodeLinks
  readonly audit: AuditSubsystem
  readonly tables: NodeTables
  readonly tableReports: TableReports
  /** For a client that does not use the Kafka protocol. ACLs and quotas apply to `principal` and `clientHost`. */
  gateway(principal: string, clientHost?: string, names?: OtherNames, listener?: string): Gateway
  /** For the embedding program. ACLs and quotas do not apply. */
  ownGateway(principal: string): Gateway
  /** The broker's state for operators and monitoring, filtered by the ACLs for `principal` and `clientHost`. */
  overview(principal: string, clientHost?: string, names?: OtherNames): BrokerOverview
  /** The broker's state without ACL filtering, for example for metrics. */
  ownOverview(): BrokerOverview
}

/**
 * The order of construction is fixed: components draw random numbers and set timers, so another order changes what each
 * simulator seed does.
 */
export function assembleBroker(given: BrokerOptions): AssembledBroker {
  const live = liveConfigs(given.configs, () => given.storage.brokerConfigs.of(given.storage.nodeId))
  const options = { ...given, configs: live, clock: given.storage.clusterClock ?? given.clock }
  const { storage, clock, random, compute, configs } = options
  const { onFault = () => {}, onFatal = () => {}, onEvent = () => {} } = options
  const hooks: FaultHooks = { onFault: (error, api) => onFault(error, { api, version: 0, clientId: null }), onFatal }
  const recordTimes = new RecordTimestampCache()
  const orders = new RequestOrders()
  const quotas = new ClientQuotas(storage.security, clock, configs.settings.quotas)
  const acls = new AclAuthorizer(storage.security, configs.settings.access)
  const { access } = options
  const accessFrom: BrokerParts['accessFrom'] =
    access === undefined ? (host, names) => acls.from(addressOf(host), names) : () => access
  const producerIds = new ProducerIdAllocator(storage)
  const groups = new GroupCoordinator(options)
  const calls = options.calls == null ? null : callsTo(storage.nodeId, options.calls, () => broker, onFatal)
  const forwarder = new RequestForwarder({
    storage,
    clock,
    calls,
    groups,
    handleHere: (api, body) => broker.handleHere(api, body),
  })
  const queueStorage = new RoutedQueueStorage({ storage, clock, groups, forwarder })
  const markers = new MarkerWriter({ storage, groups })
  const transactions = new TransactionCoordinator({
    ...options,
    clock: machineClock(clock),
    producerIds,
    markers,
    forwarder,
  })
  const ending = { storage, clock, markers, transactions, forwarder, onEvent, fail: onFatal }
  const leftOpen = new DanglingTransactions(ending)
  const hanging = new HangingTransactions({ ...ending, timeoutMsMax: configs.settings.transactionTimeoutMsMax })
  const verifier = new CoordinatorVerifier({ nodeId: storage.nodeId, clock, transactions, forwarder })
  const fetchWaits = new DelayedFetches(clock)
  const local = new StandaloneRouting({ storage, clock, groups, fetchWaits })
  const isReachable = (nodeId: NodeId) => activity.peers().includes(nodeId)
  const cluster = forwarder.isStandalone
    ? null
    : new ClusterRouting({ storage, clock, forwarder, producerIds, random, local, isReachable })
  const objects = storage.tiering?.relayObjects ?? null
  const serve = (frame: Rope, connection: ConnectionContext) =>
    broker.handlePeer(frame, connection).catch(error => {
      if (isFatal(error)) onFatal(error)
      return null
    })
  const relay = forwarder.isStandalone
    ? null
    : new ClientRequestRelay({ storage, clock, random, forwarder, objects, readHere, serve })
  const forClients = handlers.map(one => withFirstJoinDelay(relay?.withRelay(one) ?? one))
  // Dead letters and results are exempt from the validation of schema ids.
  const append: HandleSubsystemDeps['append'] = (topic, partition, records) =>
    (cluster ?? local).append(topic, partition, records, clock.nowMs(), true)
  const queues: QueueSubsystem = new QueueSubsystem({
    storage,
    clock,
    random,
    compute,
    configs,
    forwarder,
    queueStorage: queueStorage,
    memoryBytesMax: options.queueBytesMax,
    mayJobHaveCrashed: options.mayJobHaveCrashed,
    hasRefusedIds: (): boolean => deduplicator.leader.hasRefusedIds,
    append,
    createTopic: (name, configs, partitions = -1) =>
      services.ownGateway(peerConnection.principal).createTopic(name, { configs, partitions }),
    report: what => options.onReport?.(what),
    ...hooks,
  })
  const handles = new HandleSubsystem({ storage, clock, compute, configs, queues, append, ...hooks })
  const deduplicator = new Deduplicator({
    ...options,
    unfinished: handles,
    forwarder,
    ...hooks,
  })
  const schedules = new ScheduleSubsystem({
    storage,
    clock,
    compute: options.compute,
    configs,
    forwarder,
    askIfOver: (groupId, topicId, job) => handles.watch(groupId, topicId, job, 0),
    rewriteBytesMin: options.bounds?.rewriteBytesMin,
    report: what => options.onReport?.(what),
    ...hooks,
  })
  const audit = new AuditSubsystem(
    { storage, clock: machineClock(clock), configs, routing: cluster ?? local, onEvent, ...hooks },
    options.onAudit,
  )
  const deps: GatewayDeps & BrokerOverviewDeps = {
    relaying: relay,
    served,
    onEvent,
    storage,
    clock,
    configs,
    access: allowAll,
    acls,
    producerIds,
    routing: cluster ?? local,
    cluster,
    fetchSessions: new FetchSessions(clock, random, configs.settings.fetchSessionsMax),
    produceOrders: new ProduceOrderGuards(clock, orders.hasWaiting),
    fetchWaits,
    readReferrals: new ReadReplicaSelector(clock),
    adminChanges: new AdminChangeQueue(clock),
    topicMaker: new TopicCreator(storage, configs),
    groups,
    queueStorage,
    forwarder,
    transactions,
    queues: queues.share,
    shareSessions: queues.shareSessions,
    nodeQueues: queues,
    schedules,
    deduplicator,
    handles,
    verifier,
    transactionalAppends: new TransactionalAppends({
      verifier,
      markers,
      clock,
      storage,
      onBegin: () => hanging.wake(),
    }),
    trail: audit.trail,
    origin: internalOrigin,
    compute,
    ...hooks,
  }
  let takes: CoordinatorCursorServer | null = null
  if (cluster !== null) {
    storage.readRemotely(new PeerReplicas({ forwarder, storage, clock }))
    takes = new CoordinatorCursorServer({
      storage,
      clock,
      groups,
      forwarder,
      cluster,
      gateway: cursorGateway(deps, local),
    })
  }
  const activity: ClusterMetricsCollector = new ClusterMetricsCollector({
    ...deps,
    clock: machineClock(clock),
    onFault: error => deps.onFault(error, 'activity'),
  })
  const sessions = new ConsoleSessions({
    storage,
    clock: machineClock(clock),
    random,
    connected: () => activity.peers(),
    askNode: (nodeId, api, body, waitMs) => forwarder.askNode(nodeId, api, body, waitMs),
    reauthMs: configs.settings.sessionMsMax,
    failureSources: storage.health.failureSources,
    onFault: error => deps.onFault(error, 'sessions'),
  })
  const links = new NodeLinks({ storage, clock, forwarder, onFatal })
  const tables = new NodeTables({ ...deps, random, gateway: () => services.ownGateway(peerConnection.principal) })
  const tableReports = new TableReports(deps, tables)
  const services: Services = {
    tables,
    tableReports,
    queues,
    activity,
    sessions,
    links,
    audit,
    gateway: (principal, host = '', names = {}, listener = 'http') => {
      const own = clientDeps(deps, accessFrom(host, names), originOf({ listener, clientHost: host }))
      return new Gateway({ ...deps, ...own, quotas, alias: names.alias }, principal)
    },
    ownGateway: principal => new Gateway(deps, principal),
    overview: (principal, host = '', names = {}) =>
      new BrokerOverview({ ...deps, access: accessFrom(host, names) }, recordTimes, principal),
    ownOverview: () => new BrokerOverview(deps, recordTimes, peerConnection.principal),
  }
  const gatewayOf = (connection: ConnectionContext) =>
    services.gateway(connection.principal, connection.clientHost, connection, connection.listener)
  const subsystems: (Subsystem | null)[] = [
    { handlers: coreHandlers(deps) },
    {
      handlers: [
        factsHandler(storage, recordTimes),
        nearOffsetHandler(storage),
        viewGroupHandler(services.ownOverview()),
      ],
    },
    { handlers: queueToolHandlers(gatewayOf) },
    { handlers: scheduleToolHandlers(connection => gatewayOf(connection).schedules) },
    { handlers: [registryHandler(gatewayOf), describePrincipals, addSuperUser, demoteUser] },
    { handlers: tableHandlers(tables, tableReports) },
    { handlers: tenantToolHandlers(quotas.tenants, services.ownOverview) },
    audit,
    activity,
    sessions,
    { handlers: linkHandlers(links), stop: () => links.stop() },
    tables,
    schedules,
    queues,
    holdForQueues({
      ...deps,
      queueStorage: queueStorage,
      held: queues.loaded.held,
      gateway: () => services.ownGateway(peerConnection.principal),
    }),
    handles,
    deduplicator.leader,
    relay,
    cluster,
    takes,
    leftOpen,
    hanging,
    transactions,
    groups,
  ]
  const broker: Broker = new Broker({
    deps,
    handlers: forClients,
    subsystems: subsystems.filter(subsystem => subsystem !== null),
    relay,
    quotas,
    accessFrom,
    orders,
    intercept: options.intercept ?? null,
    onFault,
  })
  return Object.assign(broker, services)
}

/** Strips the leading slash of Kafka's client host notation, because ACLs store the address without it. */
const addressOf = (clientHost: string) => clientHost.replace(/^\//, '')

/** Returns a gateway that reads partitions from any leader, but accesses only the groups that this node coordinates. */
function cursorGateway(deps: GatewayDeps, local: StandaloneRouting): CursorGateway {
  const gateway = new Gateway(deps, peerConnection.principal)
  const here = new Gateway(
    { ...deps, routing: local, forwarder: deps.forwarder.asStandalone() },
    peerConnection.principal,
  )
  return {
    topic: name => gateway.topic(name),
    marksHere: (topic, partition) => gateway.marksHere(topic, partition),
    marks: (topic, partition) => gateway.marks(topic, partition),
    read: ask => gateway.read(ask),
    committed: (groupId, topic) => here.committed(groupId, topic),
    commit: (...place) => here.commit(...place),
    joined: groupId => here.joined(groupId),
    offsetsRetention: () => here.offsetsRetention(),
  }
}

/** Wraps `others` so that calls to this node itself are handled directly, without a connection. */
function callsTo(self: NodeId, others: Calls, broker: () => Broker, onFatal: (error: unknown) => void): Calls {
  const callSelf = async (frame: Rope) => {
    try {
      const answer = await broker().handlePeer(frame)
      invariant(answer !== null, 'calls are requests that are answered')
      return answer
    } catch (error) {
      if (isFatal(error)) onFatal(error)
      throw error
    }
  }
  return { call: (to, frame, timeoutMs) => (to === self ? callSelf(frame) : others.call(to, frame, timeoutMs)) }
}
