/** Appends the records of one `produce` call. Concurrent calls with one record each share their batches. */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { PartitionStore, Topic } from '../engine/api/storage.ts'
import { nodeClock } from '../platform/clock.ts'
import { batchesOf } from '../services/gateway/add-records.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import type { NewRecord } from '../services/gateway/new-records.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
import { AppendBatcher } from './append-batcher.ts'
import { orThrow } from './failure.ts'
import { ByteLimitedTaskQueue } from './window.ts'

/** The position of an appended record. */
export interface Appended {
  readonly partition: number
  readonly offset: number
}

/** The maximum bytes that one `produce` call has in flight; a fraction of the log cache. */
const appendBytesMax = 4 << 20
const failoverMsMax = 30_000
/** After these errors, the batch may be stored. */
const undecided: ReadonlySet<KafkaErrorName> = new Set([
  'NOT_LEADER_OR_FOLLOWER',
  'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
  'REQUEST_TIMED_OUT',
])

interface Write {
  readonly topic: string
  readonly records: readonly NewRecord[]
  readonly partition: number | undefined
  /** In a cluster: the brokers that can take over. A batch waits for a new leader while one of them has a replica. */
  readonly majority: (() => readonly NodeId[]) | undefined
}

/**
 * Appends the records in batches by partition, keeping their order. At most `appendBytesMax` are in flight. After a
 * batch fails, no further batch is started.
 */
export async function append(gateway: Gateway, { topic, records, partition, majority }: Write): Promise<Appended[]> {
  const found = orThrow(await gateway.find(topic)).topic
  const [only] = records
  // The topic must not refuse a record for its neighbor's schema id, or a tombstone because it is too full for values.
  if (records.length === 1 && only?.value != null && found.settings.schemaValidation === null) {
    const index = partition ?? gateway.partitionFor(found, only.key ?? null)
    return [{ partition: index, offset: await batcherOf(gateway, found, index, majority).append(only) }]
  }
  const unkeyed = records.some(({ key }) => key == null) ? (partition ?? gateway.partitionFor(found, null)) : 0
  const places: Appended[] = []
  const indexes = Map.groupBy(records.keys(), index => {
    const key = records[index]?.key ?? null
    return partition ?? (key === null ? unkeyed : gateway.partitionFor(found, key))
  })
  const window = new ByteLimitedTaskQueue(appendBytesMax)
  for (const [index, members] of indexes) {
    for (const { members: batch, bytes } of batchesOf(members, records, found)) {
      await window.add(bytes, async () => {
        const drafts = batch.map(member => records[member] as NewRecord)
        const baseOffset = await batcherOf(gateway, found, index, majority).appendAll(drafts)
        for (const [i, member] of batch.entries()) places[member] = { partition: index, offset: baseOffset + i }
      })
    }
  }
  await window.emptied()
  return places
}

/** All calls for a partition go through its batcher, which keeps their order. A reset replaces the gateway. */
const batchers = new WeakMap<Gateway, WeakMap<PartitionStore, { topic: Topic; readonly batcher: AppendBatcher }>>()

function batcherOf(gateway: Gateway, topic: Topic, index: number, majority: Write['majority']): AppendBatcher {
  const store = topic.partitions[index]
  const known = store && batchers.get(gateway)?.get(store)
  if (known !== undefined) {
    // A change of its configs replaces the topic's object.
    known.topic = topic
    return known.batcher
  }
  const send = async (records: readonly NewRecord[]) => {
    const untilMs = nodeClock.monotonicMs() + failoverMsMax
    const mayFailOver = () =>
      nodeClock.monotonicMs() < untilMs && majority?.().some(id => store?.replicas.includes(id)) === true
    const done = await gateway.produce(topic.name, index, records, mayFailOver)
    if (!undecided.has(done.error)) return done
    const why = `No leader of ${topic.name}-${index} has confirmed the records, which may or may not be stored.`
    throw new TidelogError('TIMED_OUT', `${why} (${done.error})`)
  }
  const batcher: AppendBatcher = new AppendBatcher(send, () => {
    const { maxMessageBytes, segmentBytes, segmentRecords } = entry.topic.settings
    return { maxMessageBytes: Math.min(maxMessageBytes, segmentBytes), segmentRecords }
  })
  const entry = { topic, batcher }
  if (store !== undefined) batchers.set(gateway, (batchers.get(gateway) ?? new WeakMap()).set(store, entry))
  return batcher
}
