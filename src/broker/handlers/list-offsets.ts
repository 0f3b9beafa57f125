/**
 * ListOffsets: returns each partition's first offset at or after a timestamp, or -1 if no record is that recent. The
 * log ends at the high watermark, or with `read_committed` at the last stable offset.
 *
 * Version 1+ returns a single offset, 4+ has leader epochs, and 5+ has OFFSET_NOT_AVAILABLE. Special timestamps: latest
 * and earliest in all versions, the maximum timestamp in 7+, the earliest local offset in 8+, the latest tiered offset
 * in 9+, and the earliest offset pending upload in 11+.
 */

import { forEachConcurrently, Slots } from '../../base/concurrently.ts'
import { isWorthARetry } from '../../base/faults.ts'
import { type LeaderEpoch, noTopicId, type Offset } from '../../base/ids.ts'
import type { FoundRecord, PartitionApi } from '../../engine/api/storage.ts'
import { Turns } from '../../io/turns.ts'
import { apis } from '../../wire/api-keys.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import {
  type ListOffsetsRequest,
  type ListOffsetsResponse,
  listOffsetsTimes,
} from '../../wire/messages/list-offsets.ts'
import { accessRules } from '../access/api-permissions.ts'
import { type ConnectionContext, isOfClient, type RequestContext } from '../request/context.ts'
import { confirmedFinder, findTopic, type PartitionFinder } from '../request/find-partition.ts'
import { handler } from '../request/handler.ts'

type AskedTopic = ListOffsetsRequest['topics'][number]
type AskedPartition = AskedTopic['partitions'][number]
type ListedPartition = ListOffsetsResponse['topics'][number]['partitions'][number]

interface Listed {
  readonly error: KafkaErrorName
  readonly offset: number
  readonly timestamp: number
  readonly leaderEpoch: number
}

/**
 * The most lookups that run at once, for a request and for a client's connection. A lookup by time may wait for a file
 * or the object store.
 */
const lookupsMax = 16
const searchSlots = new WeakMap<ConnectionContext, Slots>()
const readCommitted = 1
const nothing: Listed = { error: 'NONE', offset: -1, timestamp: -1, leaderEpoch: -1 }

export const listOffsets = handler({
  api: apis.listOffsets,

  topicsOf,

  async handle(request: ListOffsetsRequest, context): Promise<ListOffsetsResponse> {
    const findLed = await confirmedFinder(context, topicsOf(request))
    const turns = new Turns(context.deps.clock)
    const topics = request.topics.map(({ name }) => ({ name, partitions: [] as ListedPartition[] }))
    function* lookups() {
      for (const [place, asked] of request.topics.entries())
        yield* lookupsOf(asked, topics[place]!.partitions, request, context, findLed)
    }
    await forEachConcurrently(lookupsMax, lookups(), async lookup => {
      if (turns.isOver()) await turns.next()
      await lookup()
    })
    return { topics }
  },

  failed: (request: ListOffsetsRequest, error): ListOffsetsResponse => ({
    topics: request.topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map(({ partitionIndex }) => ({ partitionIndex, errorCode: kafkaErrors[error] })),
    })),
  }),
})

function topicsOf({ topics }: ListOffsetsRequest) {
  return topics.map(({ name, partitions }) => ({ name, partitions: partitions.map(one => one.partitionIndex) }))
}

/** Returns a task for each of the topic's partitions. A task puts its result into `listed`, in request order. */
function* lookupsOf(
  { name, partitions }: AskedTopic,
  listed: ListedPartition[],
  { replicaId, isolationLevel }: ListOffsetsRequest,
  context: RequestContext,
  findLed: PartitionFinder,
): Generator<() => Promise<void>> {
  const topic = findTopic(context, accessRules.listOffsets, false, name, noTopicId)
  const seen = new Set<number>()
  for (const [place, asked] of partitions.entries()) {
    const { partitionIndex, currentLeaderEpoch } = asked
    const isRepeated = seen.has(partitionIndex)
    seen.add(partitionIndex)
    yield async () => {
      const partition = isRepeated
        ? 'INVALID_REQUEST'
        : replicaId >= 0
          ? accessRules.listOffsets.refusal
          : findLed(topic, partitionIndex, currentLeaderEpoch)
      const { error, leaderEpoch, offset, timestamp } =
        typeof partition === 'string'
          ? failure(partition)
          : await list(partition, asked, isolationLevel === readCommitted, context)
      const epoch = context.version >= 4 ? { leaderEpoch } : {}
      listed[place] = { partitionIndex, errorCode: kafkaErrors[error], offset, timestamp, ...epoch }
    }
  }
}

async function list(
  partition: PartitionApi,
  { timestamp }: AskedPartition,
  isCommitted: boolean,
  { version, connection }: RequestContext,
): Promise<Listed> {
  if (timestamp < 0 && version < (firstVersionOf.get(timestamp) ?? Number.POSITIVE_INFINITY)) {
    return failure('UNSUPPORTED_VERSION')
  }
  // If the end offset is not known yet, clients before version 5 get LEADER_NOT_AVAILABLE instead of
  // OFFSET_NOT_AVAILABLE.
  const end = isCommitted ? partition.lastStableOffset : partition.highWatermark
  if (!partition.isReady || end === null) return failure(version >= 5 ? 'OFFSET_NOT_AVAILABLE' : 'LEADER_NOT_AVAILABLE')
  switch (timestamp) {
    case listOffsetsTimes.latest:
      return at(end, partition.leaderEpoch)
    case listOffsetsTimes.earliest:
      return inEpoch(partition, partition.logStartOffset)
    case listOffsetsTimes.earliestLocal:
      return inEpoch(partition, partition.tiers?.localStart ?? partition.logStartOffset)
    case listOffsetsTimes.latestTiered:
      return lastStored(partition)
    case listOffsetsTimes.earliestPendingUpload:
      return firstNotStored(partition)
    case listOffsetsTimes.maxTimestamp:
      return find(() => partition.findMaxTimestamp(), end, connection)
    default:
      return find(() => partition.findByTime(timestamp), end, connection)
  }
}

/** Runs a search, and ignores a record at or after `end`, which the consumer may not see yet. */
async function find(
  search: () => Promise<FoundRecord | null>,
  end: Offset,
  connection: ConnectionContext,
): Promise<Listed> {
  if (isOfClient(connection) && !searchSlots.has(connection)) searchSlots.set(connection, new Slots(lookupsMax))
  try {
    const record = await (searchSlots.get(connection)?.use(search) ?? search())
    return found(record !== null && record.offset < end ? record : null)
  } catch (error) {
    if (isWorthARetry(error)) return failure('KAFKA_STORAGE_ERROR')
    throw error
  }
}

const firstVersionOf: ReadonlyMap<number, number> = new Map([
  [listOffsetsTimes.latest, 0],
  [listOffsetsTimes.earliest, 0],
  [listOffsetsTimes.maxTimestamp, 7],
  [listOffsetsTimes.earliestLocal, 8],
  [listOffsetsTimes.latestTiered, 9],
  [listOffsetsTimes.earliestPendingUpload, 11],
])

function at(offset: number, leaderEpoch: LeaderEpoch | -1): Listed {
  return { error: 'NONE', offset, timestamp: -1, leaderEpoch }
}

function inEpoch(partition: PartitionApi, offset: Offset): Listed {
  return at(offset, partition.epochOf(offset))
}

function lastStored(partition: PartitionApi): Listed {
  const end = partition.tiers?.storedEnd ?? null
  return end === null || end <= partition.logStartOffset ? nothing : inEpoch(partition, (end - 1) as Offset)
}

/** Returns the earliest offset pending upload. If everything is uploaded, that is the next offset to be written. */
function firstNotStored(partition: PartitionApi): Listed {
  const { tiers, logStartOffset } = partition
  return tiers === null ? nothing : inEpoch(partition, Math.max(tiers.storedEnd ?? 0, logStartOffset) as Offset)
}

function found(record: FoundRecord | null): Listed {
  if (record === null) return nothing
  return { error: 'NONE', offset: record.offset, timestamp: record.timestampMs, leaderEpoch: record.leaderEpoch }
}

function failure(error: KafkaErrorName): Listed {
  return { ...nothing, error }
}
