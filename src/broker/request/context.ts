/**
 * The context that a handler gets with a request's body: the connection, the deadline and the broker's shared
 * components.
 */

import type { TopicId } from '../../base/ids.ts'
import type { BrokerConfigs } from '../../config/configs.ts'
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import type { RoutedQueueStorage } from '../../coordinator/groups/share/routing/routed-queue-storage.ts'
import type { TransactionCoordinator } from '../../coordinator/transactions/coordinator.ts'
import type { Requester } from '../../coordinator/transactions/late-requests.ts'
import type { TransactionVerifier } from '../../coordinator/transactions/verifier.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { AppendOutcome, Storage } from '../../engine/api/storage.ts'
import type { ProducerIdAllocator } from '../../engine/producer-ids.ts'
import type { Clock } from '../../io/clock.ts'
import { type Identity, principalOf } from '../../security/principal.ts'
import type { Api } from '../../wire/api-keys.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { AclAuthorizer } from '../access/acl-authorizer.ts'
import type { Access } from '../access/api-permissions.ts'
import type { ClientQuotas } from '../access/client-quotas.ts'
import type { Origin } from '../audit/events.ts'
import type { AuditTrail } from '../audit/trail.ts'
import type { LeaderQueues } from '../queues/share/share-delivery.ts'
import type { ShareSessions } from '../queues/share/share-sessions.ts'
import type { ProducedBatch } from '../records/append.ts'
import type { DelayedFetches } from '../records/delayed-fetches.ts'
import type { PartitionRead, ReadResult, ResponseMemory } from '../records/fetch-read.ts'
import type { FetchSessions } from '../records/fetch-sessions.ts'
import type { FetchPartition } from '../records/idle-partitions.ts'
import type { ProduceOrderGuards, ProduceOrderSlot, QueuedInput } from '../records/produce-order.ts'
import type { TransactionalAppends } from '../records/transactional-appends.ts'
import type { AdminChangeQueue } from './change-queue.ts'
import type { TopicCreator } from './topic-creation.ts'

/** The server's state for a connection. All requests of the connection get the same object. */
export interface ConnectionContext extends QueuedInput, Identity {
  /** The client's address, in the form that Kafka reports for group members: `/192.0.2.1`. */
  readonly clientHost: string
  /** The name of the listener that accepted the connection. Empty for requests of other nodes and of the gateway. */
  readonly listener: string
  /** The address at which this client reaches this node, as advertised in Metadata. */
  readonly advertised: { readonly host: string; readonly port: number }
  /**
   * Aborts when responses can no longer be delivered, because the connection closed or the node is stopping. The signal
   * is created lazily, so read this field only when about to wait.
   */
  readonly signal: AbortSignal
  /** Whether other threads read, verify and send the records of large fetches (decision 154). */
  readonly usesThreads?: boolean
  /** The memory budget for responses. Undefined means unlimited. */
  readonly responseMemory?: ResponseMemory | undefined
  /** When the server accepted the connection, in monotonic time. By default, when its first request arrived. */
  readonly openedMs?: number
  /** Set from each envelope, for the request in it. */
  readonly sentAfter?: RequestContext['sentAfter']
}

/** A connection's latest response to a request of a transaction, or else its opening. */
export interface LastExchange {
  /** The monotonic times of the connection's opening, and of this exchange. */
  readonly openedMs: number
  readonly atMs: number
  readonly clusterMs: number
  /** The transactional id, if the exchange added to a transaction. */
  readonly openId: string | null
}

export interface RequestContext {
  readonly connection: ConnectionContext
  readonly principal: string
  readonly clientId: string | null
  readonly version: number
  /** Monotonic time by which the response must be sent, whatever timeout the request states. */
  readonly deadlineMs: number
  /** Callbacks to run once the response's bytes have been sent. */
  readonly releases: (() => void)[]
  /**
   * Call this when the request's bytes are no longer needed, so that their memory can be reused. If it is never called,
   * the memory is not reused.
   */
  readonly releaseRequest?: (() => void) | undefined
  /** If set, this signal ends a fetch's wait instead of the connection's signal. */
  readonly endOfWait?: AbortSignal
  /** A test's fault for single partitions of a share session. */
  readonly injectedError?: (topicId: TopicId, partition: number) => KafkaErrorName | undefined
  /** The time that the handler worked after it first yielded. Only set while quotas are enforced. */
  readonly laterWork?: { ms: number } | undefined
  /** As it was when the request arrived. Only for a client of a cluster (`relay/late-requests.ts`). */
  readonly lastExchange?: LastExchange | undefined
  readonly sentAfter?: Requester['sentAfter']
  readonly deps: BrokerDeps
}

/** The components that all handlers share. */
export interface BrokerDeps {
  /** The APIs that the broker serves, sorted by key. */
  readonly served: readonly Api[]
  readonly storage: Storage
  readonly clock: Clock
  readonly configs: BrokerConfigs
  readonly access: Access
  /** The ACL authorizer, which also knows whether ACLs are enforced. */
  readonly acls: AclAuthorizer
  readonly producerIds: ProducerIdAllocator
  readonly produceOrders: ProduceOrderGuards
  readonly fetchSessions: FetchSessions
  readonly fetchWaits: DelayedFetches
  /** Redirects consumers to the replicas in their racks: see `nearest-replica.ts`. */
  readonly readReferrals: { refer(wanted: PartitionRead[], rack: string, context: RequestContext): PartitionRead[] }
  /** Forwards clients' requests to other nodes. Null or left out on a standalone node. */
  readonly relaying?: Relaying | null
  readonly topicMaker: TopicCreator
  readonly adminChanges: AdminChangeQueue
  readonly groups: GroupCoordinator
  readonly queueStorage: RoutedQueueStorage
  /** Sends requests to leaders and coordinators, on this node or others. */
  readonly forwarder: RequestForwarder
  /** The queues of the partitions that this node leads. */
  readonly queues: LeaderQueues
  readonly shareSessions: ShareSessions
  readonly transactions: TransactionCoordinator
  readonly verifier: TransactionVerifier
  readonly transactionalAppends: TransactionalAppends
  /** Undefined for callers without quotas: other nodes and the embedding program. */
  readonly quotas?: ClientQuotas
  /** Null if the audit trail has no destination. Handlers write to it through `audit.ts`. */
  readonly trail: AuditTrail | null
  readonly origin: Origin
  /** For the broker's log. */
  readonly onEvent?: (event: BrokerEvent) => void
}

/** Whether the connection comes from a Kafka client, and not from another node or the gateway. */
export const isOfClient = ({ listener }: ConnectionContext): boolean => listener !== ''

/** The connection context for requests from other nodes. The sending node has already authorized its client. */
export const peerConnection: ConnectionContext = {
  principal: principalOf('tidelog'),
  clientHost: '',
  listener: '',
  advertised: { host: '', port: -1 },
  signal: new AbortController().signal,
}

export type ZonedRequester = Pick<RequestContext, 'deps' | 'connection' | 'clientId'>

/**
 * The interface through which handlers use the relay (`broker/relay/`), which forwards clients' requests to other
 * nodes.
 */
export interface Relaying {
  /** Whether clients can be served by a node in their own availability zone. That needs an object store. */
  readonly hasZones: boolean
  /** Appends at the partition's leader. Batches of one connection and partition keep the order of the calls. */
  append(
    batch: ProducedBatch,
    header: BatchHeader,
    place: ProduceOrderSlot | null,
    context: RequestContext,
  ): Promise<AppendOutcome>
  /** Serves a fetch with partitions that must be read from other nodes. Returns null if it has no such partition. */
  read(
    partitions: readonly FetchPartition[],
    request: FetchRequest,
    context: RequestContext,
  ): Promise<ReadResult[]> | null
  /**
   * Records a consumer's `client.rack` when it is redirected to a forwarding node in that rack. The value `noRelays`
   * records that the consumer must use the real leaders.
   */
  noteRack(asker: ZonedRequester, rack: string): void
  /** Returns the rack that any node recorded for this client with `noteRack`, or null. */
  rackOf(asker: ZonedRequester): string | null
}

/** Reads partitions from this node's own replicas, as Fetch does. */
export type ReadHere = (
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
) => Promise<readonly ReadResult[]>
