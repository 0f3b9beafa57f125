/** The same load over few partitions and over many: what a record waits, and what it costs the broker. */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { ropeOf } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { Tidelog } from '../../test/support/tidelog.ts'
import { type Pace, p99, type Sample } from '../pace.ts'
import { cpuMs } from '../process.ts'
import { columns, type Figures } from '../table/figures.ts'

const topicPartitions = 1_000
const everyMs = 5
/** By then the flusher has had its time. */
const settleMs = 3_000
const batch = buildBatch([{ value: 'x'.repeat(100), timestampMs: Date.now() }])

export const manyPartitions = { few: '10', many: '10,000' } as const
export const partitionsRow = {
  p99: (count: string) => `2,000 records/s over ${count} partitions, p99, ms`,
  cpu: (count: string) => `2,000 records/s over ${count} partitions, CPU ms a second`,
}

export async function measurePartitions(seconds: number, figures: Figures): Promise<void> {
  for (const name of Object.values(manyPartitions)) {
    const count = Number(name.replace(',', ''))
    await using dir = await tempDir()
    await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data') })
    await using client = await KafkaClient.connect(tidelog.port)
    await createPartitions(client, count)
    const { samples, cpuMsPerSecond } = await loadPartitions(tidelog, client, { rate: 2_000, seconds }, i => i % count)
    figures.note(partitionsRow.p99(name), columns.tidelog, p99(samples))
    figures.note(partitionsRow.cpu(name), columns.tidelog, cpuMsPerSecond)
  }
}

export interface Load {
  readonly samples: readonly Sample[]
  readonly cpuMsPerSecond: number
}

/** Topics of a thousand each. */
export async function createPartitions(client: KafkaClient, count: number): Promise<void> {
  for (let from = 0; from < count; from += topicPartitions) {
    await client.createTopic(`many-${from / topicPartitions}`, Math.min(topicPartitions, count - from))
  }
}

/** Requests that are due every few milliseconds, whatever is under way. `place` tells which partition a record goes to. */
export async function loadPartitions(
  tidelog: Tidelog,
  client: KafkaClient,
  { rate, seconds }: Pace,
  place: (record: number) => number,
): Promise<Load> {
  const samples: Promise<Sample>[] = []
  const cpuBefore = cpuMs(tidelog.pid)
  const beganMs = performance.now()
  const perRequest = (rate * everyMs) / 1000
  for (let request = 0; request * everyMs < seconds * 1000; request++) {
    const dueMs = beganMs + request * everyMs
    const waitMs = dueMs - performance.now()
    if (waitMs > 0) await sleep(waitMs)
    const places = new Set(Array.from({ length: perRequest }, (_, i) => place(request * perRequest + i)))
    samples.push(produce(client, places).then(() => ({ dueMs, tookMs: performance.now() - dueMs })))
  }
  const taken = await Promise.all(samples)
  await sleep(settleMs)
  return { samples: taken, cpuMsPerSecond: (cpuMs(tidelog.pid) - cpuBefore) / seconds }
}

async function produce(client: KafkaClient, places: ReadonlySet<number>): Promise<void> {
  const topics = Map.groupBy(places, place => Math.floor(place / topicPartitions))
  const { responses } = await client.call(apis.produce, 9, {
    acks: -1,
    timeoutMs: 30_000,
    topicData: [...topics].map(([topic, partitions]) => ({
      name: `many-${topic}`,
      partitionData: partitions.map(place => ({ index: place % topicPartitions, records: ropeOf(batch) })),
    })),
  })
  for (const { errorCode } of responses.flatMap(({ partitionResponses }) => partitionResponses)) {
    if (errorCode !== 0) throw new Error(`a record was refused: ${errorCode}`)
  }
}
