/** Reads a partition as a consumer with `isolation.level=read_committed` has to: aborted records are left out by the list that comes with them. */
import { flattenRope } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import type { KafkaClient } from './kafka-client.ts'
import { parseBatches, type StoredBatch } from './stored-batches.ts'

const controlBit = 0x20
const transactionalBit = 0x10
const abort = 0
/** Little at a time: a transaction may begin before a fetch and end behind it. */
const fetchBytesMax = 20_000

/** All values up to the last stable offset, in order. */
export async function readCommitted(client: KafkaClient, topic: string, partition: number): Promise<string[]> {
  const values: string[] = []
  for (let from = 0; ; ) {
    const partitions = [{ partition, fetchOffset: from, partitionMaxBytes: fetchBytesMax }]
    const bounds = { maxWaitMs: 0, minBytes: 1, maxBytes: fetchBytesMax, isolationLevel: 1 }
    const { responses } = await client.call(apis.fetch, 11, { ...bounds, topics: [{ topic, partitions }] })
    const answer = responses[0]!.partitions[0]!
    if (answer.errorCode !== 0) throw new Error(`fetch of ${topic}-${partition}: ${kafkaErrorName(answer.errorCode)}`)
    const batches = answer.records === null ? [] : parseBatches(flattenRope(answer.records))
    const kept = withoutAborted(batches, answer.abortedTransactions ?? [])
    values.push(...kept.flatMap(({ records }) => records.filter(({ offset }) => offset >= from).map(textOf)))
    const end = batches.at(-1)?.endOffset ?? from
    if (end === from) return values
    from = end
  }
}

/** The last stable offset, and then the high watermark. */
export async function readEnds(client: KafkaClient, topic: string, partitionIndex: number): Promise<number[]> {
  const ends = [1, 0].map(async isolationLevel => {
    const topics = [{ name: topic, partitions: [{ partitionIndex, timestamp: -1 }] }]
    const answer = await client.call(apis.listOffsets, 7, { replicaId: -1, isolationLevel, topics })
    const { errorCode, offset } = answer.topics[0]!.partitions[0]!
    if (errorCode !== 0) throw new Error(`end of ${topic}-${partitionIndex}: ${kafkaErrorName(errorCode)}`)
    return offset
  })
  return await Promise.all(ends)
}

const textOf = ({ value }: { readonly value: Buffer | null }) => String(value)

function withoutAborted(
  batches: readonly StoredBatch[],
  transactions: readonly { readonly producerId: number; readonly firstOffset: number }[],
): StoredBatch[] {
  const left = [...transactions].sort((a, b) => a.firstOffset - b.firstOffset)
  const aborted = new Set<number>()
  return batches.filter(({ producerId: id, endOffset, bytes, records }) => {
    while (left.length > 0 && left[0]!.firstOffset < endOffset) aborted.add(left.shift()!.producerId)
    const producerId = Number(id)
    const attributes = bytes.readInt16BE(21)
    if ((attributes & controlBit) === 0) return (attributes & transactionalBit) === 0 || !aborted.has(producerId)
    if (records[0]?.key?.readInt16BE(2) === abort) aborted.delete(producerId)
    return false
  })
}
