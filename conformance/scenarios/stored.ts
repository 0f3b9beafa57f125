/** What the broker really has, read over a connection of the harness's own: no client library stands between. */
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { followingLeader } from '../../test/support/at-leader.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { parseBatches, type StoredBatch, type StoredRecord } from '../../test/support/stored-batches.ts'
import { eventually } from '../../test/support/waiting.ts'
import type { Broker } from '../harness/broker.ts'

const leaderMsMax = 30_000
/** A fetch that does not wait may come back empty while the broker reads from its object store. */
const storeMsMax = 20_000

/** Around an outage, a shared listener closes connections, and these readers do not reconnect. So they avoid it. */
const directLeaderOf = ({ host, port, directPort = port }: Broker, topic: string, partition: number) =>
  leaderOf(host, directPort, topic, partition)

export function storedIn(broker: Broker, topic: string, partition: number): Promise<StoredBatch[]> {
  const findLeader = () => directLeaderOf(broker, topic, partition)
  return followingLeader({ topic, partition }, findLeader, client => client.readAll(topic, partition, 0, storeMsMax))
}

export async function leaderOf(host: string, port: number, topic: string, partition: number) {
  await using client = await KafkaClient.connect(port, host)
  return await eventually(leaderMsMax, `a leader of ${topic}-${partition}`, async () => {
    const { brokers, topics } = await client.call(apis.metadata, 12, { topics: [{ name: topic }] })
    const found = topics[0]?.partitions.find(({ partitionIndex }) => partitionIndex === partition)
    return brokers.find(({ nodeId }) => nodeId === found?.leaderId)
  })
}

/** The values that a reader of committed records gets. */
export async function committedValues(broker: Broker, topic: string, partition: number): Promise<string[]> {
  return (await committedRecords(broker, topic, partition)).map(({ value }) => String(value))
}

/** What a reader of committed records gets, in the order of the log. */
export function committedRecords(broker: Broker, topic: string, partition: number): Promise<StoredRecord[]> {
  const findLeader = () => directLeaderOf(broker, topic, partition)
  return followingLeader({ topic, partition }, findLeader, client => readCommitted(client, topic, partition))
}

async function readCommitted(client: KafkaClient, topic: string, partition: number): Promise<StoredRecord[]> {
  const found: StoredRecord[] = []
  const aborted = new Map<bigint, number[]>()
  for (let offset = 0, maxWaitMs = 0; ; ) {
    const answer = await client.call(apis.fetch, 12, {
      maxWaitMs,
      minBytes: 1,
      isolationLevel: 1,
      topics: [{ topic, partitions: [{ partition, fetchOffset: offset, partitionMaxBytes: 16 << 20 }] }],
    })
    const read = answer.responses[0]!.partitions[0]!
    if (read.errorCode !== 0) throw new Error(`${topic}-${partition}: ${kafkaErrorName(read.errorCode)}`)
    const batches = parseBatches(Buffer.concat(read.records?.chunks ?? []))
    if (batches.length === 0 && offset >= read.lastStableOffset) return found
    if (batches.length === 0 && maxWaitMs > 0) throw new Error(`${topic}-${partition} has nothing at ${offset}`)
    maxWaitMs = batches.length === 0 ? storeMsMax : 0
    for (const { producerId, firstOffset } of read.abortedTransactions ?? []) {
      const of = aborted.get(BigInt(producerId)) ?? []
      if (!of.includes(firstOffset)) aborted.set(BigInt(producerId), [...of, firstOffset])
    }
    for (const batch of batches) {
      offset = batch.endOffset
      const open = aborted.get(batch.producerId) ?? []
      const isAborted = open.some(firstOffset => firstOffset <= batch.baseOffset)
      if (isControl(batch)) {
        // It ends the transaction that began first.
        if (isAborted)
          aborted.set(
            batch.producerId,
            open.filter(firstOffset => firstOffset > batch.baseOffset),
          )
      } else if (!isAborted || !isTransactional(batch)) found.push(...batch.records)
    }
  }
}

const isTransactional = ({ bytes }: StoredBatch) => (bytes.readInt16BE(21) & 0x10) !== 0
const isControl = ({ bytes }: StoredBatch) => (bytes.readInt16BE(21) & 0x20) !== 0

export async function storedValues(broker: Broker, topic: string, partitions: number): Promise<string[]> {
  const values: string[] = []
  for (let partition = 0; partition < partitions; partition++) {
    for (const { records } of await storedIn(broker, topic, partition)) {
      values.push(...records.map(({ value }) => String(value)))
    }
  }
  return values
}
