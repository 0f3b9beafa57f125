/** What handlers need of the relay (`broker/relay/`), which passes clients' requests on to other nodes. */
import type { AppendOutcome } from '../../engine/api/storage.ts'
import type { FetchRequest } from '../../wire/messages/fetch.ts'
import type { BatchHeader } from '../../wire/record-batch.ts'
import type { ProducedBatch } from '../records/append.ts'
import type { Found } from '../records/fetch-read.ts'
import type { FetchPartition } from '../records/idle-partitions.ts'
import type { BatchPlace } from '../records/produce-order.ts'
import type { ZonedAsker } from './client-zone.ts'
import type { ConnectionContext, RequestContext } from './context.ts'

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
