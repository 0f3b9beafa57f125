/** Appends the records of one `produce` call. Concurrent calls with one record each share their batches. */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import { nodeClock } from '../platform/clock.ts'
import { batchesOf } from '../services/gateway/add-records.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import type { NewRecord } from '../services/gateway/new-records.ts'
import type { KafkaErrorName } from '../wire/kafka-errors.ts'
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
  const send = async (index: number, batch: readonly NewRecord[]) => {
    const untilMs = nodeClock.monotonicMs() + failoverMsMax
    const mayFailOver = () =>
      nodeClock.monotonicMs() < untilMs &&
      majority?.().some(id => found.partitions[index]?.replicas.includes(id)) === true
    const done = await gateway.shared.produce(found, index, batch, mayFailOver)
    if (!undecided.has(done.error)) return orThrow(done).baseOffset
    const why = `No leader of ${topic}-${index} has confirmed the records, which may or may not be stored.`
    throw new TidelogError('TIMED_OUT', `${why} (${done.error})`)
  }
  if (records.length === 1) {
    const index = partition ?? gateway.partitionFor(found, records[0]?.key ?? null)
    return [{ partition: index, offset: await send(index, records) }]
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
        const baseOffset = await send(index, drafts)
        for (const [i, member] of batch.entries()) places[member] = { partition: index, offset: baseOffset + i }
      })
    }
  }
  await window.emptied()
  return places
}
