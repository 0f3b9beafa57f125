/**
 * Fetches the offset ranges and sizes of partitions from their leaders, for display. If a leader does not respond, this
 * node's own view is used, which `isKnown` tells from a leader's.
 */
import type { NodeId, Offset } from '../../base/ids.ts'
import type { RecordTimestampCache } from '../../broker/records/record-timestamp-cache.ts'
import { type Handler, internalHandler } from '../../broker/request/handler.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { PartitionApi, Storage } from '../../engine/api/storage.ts'
import { noNextRecord } from '../../engine/partition/next-record-time.ts'
import { nodeApi } from '../../wire/internal/peer-api.ts'
import { array, int16, int32, int64, struct, uuid } from '../../wire/messages/schema.ts'

/** The displayed state of a partition, whichever node leads it. */
export type PartitionView = Pick<
  PartitionApi,
  | 'index'
  | 'leader'
  | 'leaderEpoch'
  | 'replicas'
  | 'inSyncReplicas'
  | 'logStartOffset'
  | 'highWatermark'
  | 'storedBytes'
  | 'sealedBytes'
  | 'segments'
>

export interface LeaderFacts {
  readonly start: Offset
  readonly end: Offset
  readonly bytes: number
  /** Size of the open segment. `newestMs` is the timestamp of its newest record, or -1 if it is empty. */
  readonly openBytes: number
  readonly newestMs: number
  /**
   * Timestamp of the record at the query's `timeOf` offset: -1 if it is unknown, `nothingToRead` if there is no such
   * record.
   */
  readonly writtenMs: number
}

/** The `writtenMs` that means that no record is at or after the offset. */
export const nothingToRead = -2

export interface FactsQuery {
  readonly partition: PartitionApi
  /** Requests the timestamp of the first record at or after this offset. -1 requests no timestamp. */
  readonly timeOf: number
}

const factsApi = nodeApi(
  20_003,
  'Facts',
  { partitions: array(struct({ topicId: uuid, index: int32, timeOf: int64 })) },
  /** Lists the partitions in request order. `start` is -1 for a partition that the responding node does not lead. */
  {
    errorCode: int16,
    partitions: array(
      struct({ start: int64, end: int64, bytes: int64, openBytes: int64, newestMs: int64, writtenMs: int64 }),
    ),
  },
)

const unknown = { start: -1, end: -1, bytes: 0, openBytes: 0, newestMs: -1, writtenMs: -1 }
const waitMs = 1_500
const perRequestMax = 10_000

type Leased = Pick<Storage, 'nodeId' | 'isLeased'>

/**
 * Whether this node leads the partition and knows its offsets. A leader that is not ready has an end offset that is too
 * low, and one without a lease may have been replaced.
 */
export function isCurrentLeader({ nodeId, isLeased }: Leased, partition: PartitionApi): boolean {
  return partition.leader === nodeId && partition.isReady && (isLeased || partition.isIrreplaceable)
}

/** Whether `view` is the leader's. Otherwise it is this node's own replica, which may be far behind or empty. */
export function isKnown(node: Leased, partition: PartitionApi, view: PartitionView): boolean {
  return view !== partition || isCurrentLeader(node, partition)
}

/** The flag beside fields that cannot be null, and have only this node's own view. */
export const unknownUnless = (isKnown: boolean) => (isKnown ? {} : { unknown: true as const })

export function factsHandler(storage: Storage, times: RecordTimestampCache): Handler {
  return internalHandler(
    factsApi,
    async ({ partitions }) => {
      const lookups = { left: perRequestMax }
      const told = []
      for (const { topicId, index, timeOf } of partitions) {
        const partition = storage.topicById(topicId)?.partitions[index]
        if (partition === undefined || !isCurrentLeader(storage, partition)) {
          told.push(unknown)
          continue
        }
        const { logStartOffset: start, highWatermark: end, storedBytes: bytes } = partition
        const open = partition.segments(1)[0]
        const first = Math.max(timeOf, start) as Offset
        const writtenMs = timeOf < 0 || first >= end ? null : await times.of(partition, first, partition, lookups)
        const ofOpen = { openBytes: open?.bytes ?? 0, newestMs: open?.maxTimestamp ?? -1 }
        told.push({
          start,
          end,
          bytes,
          ...ofOpen,
          writtenMs: writtenMs === noNextRecord ? nothingToRead : (writtenMs ?? -1),
        })
      }
      return { errorCode: 0, partitions: told }
    },
    () => ({ errorCode: -1 }),
  )
}

/**
 * Requests the partitions' offset ranges and sizes from their leaders, in the order of `asked`. An entry is null if
 * this node leads the partition or its leader does not respond.
 */
export async function askFacts(
  { storage, forwarder }: { readonly storage: Storage; readonly forwarder: RequestForwarder },
  asked: readonly FactsQuery[],
): Promise<readonly (LeaderFacts | null)[]> {
  const facts: (LeaderFacts | null)[] = asked.map(() => null)
  const byLeader = new Map<NodeId, number[]>()
  for (const [i, { partition }] of asked.entries()) {
    const { leader } = partition
    if (leader === storage.nodeId || leader < 0) continue
    const places = byLeader.get(leader)
    if (places === undefined) byLeader.set(leader, [i])
    else places.push(i)
  }
  await Promise.all(
    [...byLeader].map(async ([leader, places]) => {
      for (let from = 0; from < places.length; from += perRequestMax) {
        const some = places.slice(from, from + perRequestMax)
        const partitions = some.map(i => {
          const { partition, timeOf } = asked[i] as FactsQuery
          return { topicId: partition.topicId, index: partition.index, timeOf }
        })
        const response = await forwarder.askNode(leader, factsApi, { partitions }, waitMs)
        if (response === null) return
        for (const [at, told] of response.partitions.entries()) {
          if (told.start >= 0) facts[some[at] as number] = told as LeaderFacts
        }
      }
    }),
  )
  return facts
}

export function viewOf(partition: PartitionApi, facts: LeaderFacts | null): PartitionView {
  if (facts === null) return partition
  const { index, leader, leaderEpoch, replicas, inSyncReplicas } = partition
  const { start: logStartOffset, end: highWatermark, bytes: storedBytes, openBytes: bytes, newestMs } = facts
  const segments: PartitionView['segments'] = (countMax, before) =>
    partition
      .segments(countMax, before)
      .map(segment => (segment.end === null ? { ...segment, bytes, maxTimestamp: newestMs } : segment))
  const placement = { index, leader, leaderEpoch, replicas, inSyncReplicas }
  return { ...placement, logStartOffset, highWatermark, storedBytes, sealedBytes: partition.sealedBytes, segments }
}
