/** What a handler knows about a request besides its body: where it came from, how long it may take, and the broker's parts. */

import type { BrokerConfigs } from '../../config/configs.ts'
import type { GroupCoordinator } from '../../coordinator/groups/coordinator.ts'
import type { RoutedQueueStore } from '../../coordinator/queues/routed-queue-store.ts'
import type { TransactionCoordinator } from '../../coordinator/transactions/coordinator.ts'
import type { TransactionVerifier } from '../../coordinator/transactions/verifier.ts'
import type { BrokerEvent } from '../../engine/api/events.ts'
import type { Forwarder } from '../../engine/api/forward.ts'
import type { AppendOutcome, Storage } from '../../engine/api/storage.ts'
import type { ProducerIds } from '../../engine/producer-ids.ts'
import type { Clock } from '../../io/clock.ts'
import { principalOf } from '../../security/principal.ts'
import type { Api } from '../../wire/api-keys.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { AclAccess } from '../access/acl-authorizer.ts'
import type { Access } from '../access/api-permissions.ts'
import type { ClientQuotas } from '../access/client-quotas.ts'
import type { LeaderQueues } from '../queues/leader-api.ts'
import type { ShareSessions } from '../queues/share-sessions.ts'
import type { ProducedBatch } from '../records/append.ts'
import type { AnswerMemory, Found, Wanted } from '../records/fetch-read.ts'
import type { FetchSessions } from '../records/fetch-sessions.ts'
import type { FetchWaits } from '../records/fetch-waits.ts'
import type { FetchPartition } from '../records/idle-partitions.ts'
import type { BatchPlace, ProduceOrders, QueuedInput } from '../records/produce-order.ts'
import type { TransactionalAppends } from '../records/transactional-appends.ts'
import type { TopicMaker } from './topic-creation.ts'

/** What the server knows of a connection; the same object for all of its requests. */
export interface ConnectionContext extends QueuedInput {
  readonly principal: string
  /** The second name of a client certificate: see `Identity`. */
  readonly alias?: string | undefined
  /** Where the client is, in the form in which Kafka tells it (of a group's members): `/192.0.2.1`. */
  readonly clientHost: string
  /** The name of the listener that accepted the connection. Empty for requests of other nodes and of the gateway. */
  readonly listener: string
  /** The address by which this client reaches this node, told to it in Metadata. */
  readonly advertised: { readonly host: string; readonly port: number }
  /**
   * Aborts when nobody will read an answer any more: the connection closed, or the node stops. Asked for only by what waits,
   * so that it may be made on demand.
   */
  readonly signal: AbortSignal
  /** Whether records may go to the client out of the files that they lie in (`wire/records-in-file.ts`). */
  readonly takesFiles?: boolean
  /** Left out where nobody bounds it. */
  readonly answerMemory?: AnswerMemory | undefined
}

export interface RequestContext {
  readonly connection: ConnectionContext
  readonly principal: string
  readonly clientId: string | null
  readonly version: number
  /** Monotonic time at which the request must be answered, whatever it says itself. */
  readonly deadlineMs: number
  /** What is to be called when the answer's bytes have been sent. */
  readonly releases: (() => void)[]
  /** Says that nobody looks at the request's bytes any more, so that their memory is used again. Never called: it is not. */
  readonly releaseRequest?: (() => void) | undefined
  /** Ends the wait of a fetch, in place of the connection's signal. */
  readonly endOfWait?: AbortSignal
  readonly parts: BrokerParts
}

/** What the handlers share. */
export interface BrokerParts {
  /** The APIs that are answered, in order of their keys. */
  readonly served: readonly Api[]
  readonly storage: Storage
  readonly clock: Clock
  readonly configs: BrokerConfigs
  readonly access: Access
  /** The rules themselves, and whether they hold. */
  readonly acls: AclAccess
  readonly producerIds: ProducerIds
  readonly produceOrders: ProduceOrders
  readonly fetchSessions: FetchSessions
  readonly fetchWaits: FetchWaits
  /** Refers consumers to the replicas in their racks: see `nearest-replica.ts`. */
  readonly readReferrals: { refer(wanted: Wanted[], rack: string, context: RequestContext): Wanted[] }
  /** Null or left out on a standalone node. */
  readonly relaying?: Relaying | null
  readonly topicMaker: TopicMaker
  readonly groups: GroupCoordinator
  readonly queueStore: RoutedQueueStore
  /** Null on a standalone node. */
  readonly forwarder: Forwarder | null
  /** Those of the partitions that this node leads. */
  readonly queues: LeaderQueues
  readonly shareSessions: ShareSessions
  readonly transactions: TransactionCoordinator
  readonly verifier: TransactionVerifier
  readonly transactionalAppends: TransactionalAppends
  /** Left out for those who have none: other nodes, and the program with the broker inside. */
  readonly quotas?: ClientQuotas
  /** Told of what becomes of topics, records and groups. */
  readonly onEvent?: (event: BrokerEvent) => void
}

/** Whether a Kafka client is at the other end. */
export const isOfClient = ({ listener }: ConnectionContext): boolean => listener !== ''

/** Who asks when a node does. What its client may do has been looked at there. */
export const peerConnection: ConnectionContext = {
  principal: principalOf('tidelog'),
  clientHost: '',
  listener: '',
  advertised: { host: '', port: -1 },
  signal: new AbortController().signal,
}

export type ZonedAsker = Pick<RequestContext, 'parts' | 'connection' | 'clientId'>

/** What handlers need of the relay (`broker/relay/`), which passes clients' requests on to other nodes. */
export interface Relaying {
  /** Zones need an object store. */
  readonly hasZones: boolean
  /** Appends at whichever node leads. Batches of one connection and partition keep the order of the calls. */
  append(
    batch: ProducedBatch,
    header: BatchHeader,
    place: BatchPlace | null,
    context: RequestContext,
  ): Promise<AppendOutcome>
  /** Null if none of the partitions is relayed. */
  read(partitions: readonly FetchPartition[], request: FetchRequest, context: RequestContext): Promise<Found[]> | null
  /** A consumer is being sent to a relay because of its `client.rack`; or, with `noRelays`, to the writers. */
  noteRack(asker: ZonedAsker, rack: string): void
  /** The rack that `noteRack` was told for this client, on any node. */
  rackOf(asker: ZonedAsker): string | null
  /** The client has named its software in ApiVersions. */
  noteSoftware(connection: ConnectionContext): void
}

/** Reads partitions that this node has itself, as Fetch does. */
export type ReadHere = (
  partitions: readonly FetchPartition[],
  request: FetchRequest,
  context: RequestContext,
) => Promise<readonly Found[]>
