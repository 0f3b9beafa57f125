/** A backlog of hundreds of partitions, each with a batch that is small in the log and large once it is decompressed. */
import type { ClientNetwork } from './network.ts'
import { ClientProcess } from './process.ts'
import { closeMs } from './programs.ts'

export const wideTopic = 'wide'

/** It is in a header, because the oracles keep all values. */
const padding = Buffer.alloc(160_000)
/** They just fit into one batch of the producer. */
const recordsPerBatch = 3

export async function writeWideTopic(network: ClientNetwork, partitions: number): Promise<void> {
  const process = new ClientProcess(network, 'backlog', { compression: 'zstd', requestTimeoutMs: 30_000 })
  const topic = process.kafka.topic(wideTopic, { codec: 'string' })
  const write = (partition: number) =>
    topic.produce(
      Array.from({ length: recordsPerBatch }, (_, at) => ({
        key: `key-${at}`,
        value: `${wideTopic}:${partition}:${at}`,
        headers: { padding },
        partition,
      })),
    )
  for (let first = 0; first < partitions; first += 20) {
    await Promise.all(Array.from({ length: Math.min(20, partitions - first) }, (_, at) => write(first + at)))
  }
  await process.close(closeMs)
}
