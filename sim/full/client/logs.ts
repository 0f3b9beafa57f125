/** What the topics contain in the end, as the simulator's own client reads them. */
import { batchHeaderBytes, batchPrefixBytes, codecOfBatch, readBatchHeader } from '../../../src/wire/record-batch.ts'
import { codecs } from '../../single/node.ts'
import type { Placed } from '../../transactions/oracle.ts'
import { committedValues } from '../../transactions/records.ts'
import type { NodesCluster } from '../cluster.ts'
import { KafkaClient, orNull } from '../kafka-client.ts'
import { KafkaServer } from '../transactions.ts'

/** The committed records of each partition, by `partitionName`. A tombstone's value is empty. */
export type Logs = ReadonlyMap<string, readonly Placed[]>

export const partitionName = ({ topic, partition }: { readonly topic: string; readonly partition: number }) =>
  `${topic}-${partition}`

export const logsOf = (logs: Logs, topic: string) => [...logs].filter(([name]) => name.startsWith(`${topic}-`))

export async function readLogs(cluster: NodesCluster, topics: readonly string[]): Promise<Logs> {
  const server = new KafkaServer(new KafkaClient(cluster))
  const logs = new Map<string, Placed[]>()
  for (const topic of topics) {
    for (const partition of cluster.metadata?.topicNamed(topic)?.partitions.keys() ?? []) {
      const records: Placed[] = []
      logs.set(partitionName({ topic, partition }), records)
      for (let from = 0, end = Number.POSITIVE_INFINITY; from < end; ) {
        const answer = await orNull(server.read(topic, partition, from, 1 << 20))
        if (answer?.error !== 'NONE' || answer.bytes.length === 0) await cluster.sleep(20)
        if (answer?.error !== 'NONE') continue
        const { found, next } = committedValues(decompressed(answer.bytes), answer.aborted, from)
        records.push(...found)
        from = next
        end = answer.highWatermark
      }
    }
  }
  return logs
}

/** The same batches with plain records. Their checksums and attributes are not updated. */
export function decompressed(bytes: Buffer): Buffer {
  const batches: Buffer[] = []
  for (let at = 0; at < bytes.length; ) {
    const header = readBatchHeader(bytes, at)
    const body = bytes.subarray(at + batchHeaderBytes, at + header.bytes)
    const records = codecs.decompress(codecOfBatch(header) ?? 'none', body, 1 << 26)
    const batch = Buffer.concat([bytes.subarray(at, at + batchHeaderBytes), records])
    batch.writeInt32BE(batch.length - batchPrefixBytes, 8)
    batches.push(batch)
    at += header.bytes
  }
  return Buffer.concat(batches)
}
