/** Appends the records of one `produce` call. */
import { batchesOf } from '../services/gateway/add-records.ts'
import type { Gateway } from '../services/gateway/gateway.ts'
import type { NewRecord } from '../services/gateway/new-records.ts'
import { orThrow } from './failure.ts'
import { ByteLimitedTaskQueue } from './window.ts'

/** The position of an appended record. */
export interface Appended {
  readonly partition: number
  readonly offset: number
}

/** The maximum bytes that one `produce` call has in flight; a fraction of the log cache. */
const appendBytesMax = 4 << 20

/**
 * Appends the records in batches by partition, keeping their order. At most `appendBytesMax` are in flight. After a
 * batch fails, no further batch is started.
 */
export async function append(
  gateway: Gateway,
  topic: string,
  records: readonly NewRecord[],
  partition: number | undefined,
): Promise<Appended[]> {
  const found = orThrow(await gateway.find(topic)).topic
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
        const { baseOffset } = orThrow(await gateway.produce(topic, index, drafts))
        for (const [i, member] of batch.entries()) places[member] = { partition: index, offset: baseOffset + i }
      })
    }
  }
  await window.emptied()
  return places
}
