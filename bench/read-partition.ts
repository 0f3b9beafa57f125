/**
 * A consumer of one partition of a topic, from its beginning. As a program it reads several at a pace until its input ends, and prints a line when it begins,
 * then how many bytes those were: beside a broker it can then be given a priority of its own.
 *
 *   read-partition.ts PORT TOPIC PARTITIONS BYTES-PER-SECOND
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { peekRope } from '../src/base/rope.ts'
import { endOf } from '../src/log/segments/scan.ts'
import { apis } from '../src/wire/api-keys.ts'
import { batchHeaderBytes, readBatchHeader } from '../src/wire/record-batch.ts'
import { KafkaClient } from '../test/support/kafka-client.ts'

/** Ends when there is nothing more, or with `signal`. */
export async function readPartition(
  port: number,
  topic: string,
  partition: number,
  { signal, bytesPerSecond = Number.POSITIVE_INFINITY }: { signal?: AbortSignal; bytesPerSecond?: number } = {},
): Promise<number> {
  await using client = await KafkaClient.connect(port)
  const beganMs = performance.now()
  let bytes = 0
  for (let fetchOffset = 0; signal?.aborted !== true; ) {
    const asked = [{ partition, fetchOffset, partitionMaxBytes: 4 << 20 }]
    const answer = await client.call(apis.fetch, 12, {
      maxWaitMs: 500,
      minBytes: 1,
      maxBytes: 8 << 20,
      topics: [{ topic, partitions: asked }],
    })
    const found = answer.responses[0]?.partitions[0]
    if (found?.errorCode !== 0) throw new Error(`a fetch ended with ${found?.errorCode}`)
    const records = found.records
    for (let at = 0; records !== null && at < records.length; ) {
      const header = readBatchHeader(peekRope(records, at, at + batchHeaderBytes))
      if (header.baseOffset > fetchOffset) throw new Error(`offset ${fetchOffset} is missing`)
      fetchOffset = endOf(header)
      at += header.bytes
    }
    bytes += records?.length ?? 0
    if (fetchOffset >= found.highWatermark) break
    const aheadMs = (bytes / bytesPerSecond) * 1000 - (performance.now() - beganMs)
    if (aheadMs > 1) await sleep(aheadMs)
  }
  return bytes
}

if (process.argv[1] === import.meta.filename) {
  const [port, topic, partitions, bytesPerSecond] = process.argv.slice(2)
  const ended = new AbortController()
  process.stdin.resume().on('end', () => ended.abort())
  console.log('ready')
  const options = { signal: ended.signal, bytesPerSecond: Number(bytesPerSecond) }
  const readers = Array.from({ length: Number(partitions) }, (_, i) =>
    readPartition(Number(port), topic as string, i, options),
  )
  const bytes = (await Promise.all(readers)).reduce((sum, one) => sum + one, 0)
  console.log(bytes)
  process.exit()
}
