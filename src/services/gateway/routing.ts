/**
 * How the gateway reaches the leader of a partition and the coordinator of a group. The implementation is chosen at
 * startup: `local-routing.ts` on a standalone node, `cluster-routing.ts` in a cluster. The gateway authorizes the
 * request and looks up the topic before it calls these methods.
 */
import type { Offset } from '../../base/ids.ts'
import type { ReadResult } from '../../broker/records/fetch-read.ts'
import type { AppendOutcome, PartitionApi, QuorumMember, Topic } from '../../engine/api/storage.ts'
import type { RecordDraft } from '../../wire/build-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import type { TextCursorClient } from './cursor-client.ts'
import type { PartitionView } from './leader-offsets.ts'

export interface Routing {
  /** Whether this node leads the partition and its view of the offsets is current. */
  leads(topic: Topic, index: number): boolean
  /**
   * Whether this node's metadata is current enough to say if the topic exists. Returns false if no majority responds
   * within a time limit.
   */
  isSureOf(topicName: string): Promise<boolean>
  /**
   * Appends the records in one batch. Offsets follow the order of the calls. See `AppendRules` for `isExempt`. Without a
   * leader, the append fails after two seconds, unless `keepsTrying` returns true then.
   */
  append(
    topic: Topic,
    partition: PartitionApi,
    records: readonly RecordDraft[],
    nowMs: number,
    isExempt?: boolean,
    keepsTrying?: () => boolean,
  ): Promise<AppendOutcome>
  read(topic: Topic, partition: PartitionApi, request: RoutedRead): Promise<ReadResult>
  /**
   * Looks up an approximate offset for a time at the leader (`PartitionApi.offsetNearTime`). Null if the leader is
   * unreachable or cannot serve the lookup.
   */
  offsetNear(topic: Topic, partition: PartitionApi, nearMs: number): Promise<FoundOffset | null>
  /** Returns the leaders' views of the partitions, in the given order. */
  views(partitions: readonly PartitionApi[]): Promise<readonly PartitionView[]>
  /** The metadata quorum as the controller knows it; null if the controller does not respond. */
  voters(): Promise<readonly Voter[] | null>
  /** Reaches the text protocol's cursors at a group's coordinator. Null on a standalone node, whose text service keeps them itself. */
  readonly cursors: Pick<TextCursorClient, 'take'> | null
}

export interface RoutedRead {
  readonly from: Offset
  readonly bytesMax: number
  /** How long to wait if there are no records yet. */
  readonly waitMs: number
  readonly isCommitted: boolean
  readonly signal: AbortSignal
}

/** A number is a time in ms since 1970. `nearMs` requests the cheaper, approximate lookup (`offsetNearTime`). */
export type OffsetQuery = 'earliest' | 'latest' | number | { readonly nearMs: number }

export interface FoundOffset {
  readonly error: KafkaErrorName
  /** Null if no record is at or after the requested time. */
  readonly offset: Offset | null
}

/** A member of the metadata quorum. Unknown values are -1. */
export type Voter = Pick<QuorumMember, 'nodeId' | 'logEndOffset' | 'lastFetchMs'>

export type OffsetBounds = Pick<PartitionApi, 'logStartOffset' | 'highWatermark'>
