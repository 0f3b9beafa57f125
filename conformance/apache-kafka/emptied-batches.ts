/**
 * Which batches of idempotent and transactional producers a compacted topic keeps in its files once their records are replaced: the same is sent to
 * Apache Kafka and to tidelog. As a program (`node conformance/apache-kafka/emptied-batches.ts`) it asks Apache Kafka and writes its answer to
 * `emptied-batches.json`.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { buildBatch } from '../../src/wire/build-batch.ts'
import {
  type BatchHeader,
  batchHeaderBytes,
  controlBit,
  readBatchHeader,
  transactionalBit,
} from '../../src/wire/record-batch.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { ScriptProducer } from './script-producer.ts'
import { startApacheKafka } from './start.ts'

export const emptiedBatchesFile = join(import.meta.dirname, 'emptied-batches.json')

const topic = 'emptied'
/** By producer, in the words of transaction scripts. The key `old` is written again behind all of them. */
const scripts = {
  idempotent: ['init id=none', ...Array(2).fill('write 0 count=2 key=old batch=plain id=none')],
  committed: ['init', ...Array(2).fill(['add 0', 'write 0 key=old', 'end commit']).flat()],
  aborted: ['init', ...Array(2).fill(['add 0', 'write 0 key=gone', 'end abort']).flat()],
  staying: ['init', 'add 0', 'write 0 key=stays', 'write 0 key=old', 'end commit'],
  'epoch-for-each': ['init', ...Array(2).fill(['write 0 key=old version=12', 'end commit version=5']).flat()],
  'marker-only': ['init', 'add 0', 'end commit'],
}

export interface Emptying {
  /** Of each batch that has a producer, as the files are now. */
  batches(): string[]
  /** Gives the broker a reason for one more round. */
  nudge(): Promise<void>
}

/** `folderOf`: of the only partition of a topic. */
export async function playEmptying(client: KafkaClient, folderOf: (topicId: string) => string): Promise<Emptying> {
  const configs = { 'min.cleanable.dirty.ratio': '0.001', 'delete.retention.ms': 0, 'segment.ms': 30 }
  const folder = folderOf(await client.createTopic(topic, 1, { 'cleanup.policy': 'compact', ...configs }))
  const send = async (key: string) => {
    const batch = buildBatch([{ key, value: '', timestampMs: Date.now() }])
    // Kafka says that a topic is made before somebody leads it.
    await eventually(
      30_000,
      'that a batch is taken',
      async () => (await client.produce(topic, 0, batch)).error === 'NONE',
    )
    // Longer than `segment.ms`.
    await sleep(60)
  }
  await send('first')
  const names = new Map<number, string>()
  for (const [name, lines] of Object.entries(scripts)) {
    const numberOf = (producerId: number) => `id ${names.set(producerId, name).size}`
    const producer = new ScriptProducer({
      name,
      client,
      transactionalId: name,
      topic,
      group: '',
      numberOf,
      putForward: null,
    })
    await producer.findCoordinator()
    for (const [verb = '', ...words] of lines.map((line: string) => line.split(' '))) {
      const answer = await producer.do(verb, words)
      if (!/^(id |offset |0 NONE$|NONE$)/.test(answer)) throw new Error(`${name} ${verb}: ${answer}`)
    }
  }
  await send('old')
  let nudges = 0
  return {
    batches: () => headersIn(folder).flatMap(one => (one.producerId < 0 ? [] : lineOf(one, names))),
    nudge: () => send(`new ${nudges++}`),
  }
}

/** While segments are replaced some may be missing, or there twice. */
function headersIn(folder: string): BatchHeader[] {
  const headers: BatchHeader[] = []
  for (const name of readdirSync(folder).filter(one => one.endsWith('.log'))) {
    const bytes = readOrNothing(join(folder, name))
    for (let at = 0; at + batchHeaderBytes <= bytes.length && bytes[at + 16] === 2; at += headers.at(-1)!.bytes)
      headers.push(readBatchHeader(bytes, at))
  }
  return headers.sort((a, b) => a.baseOffset - b.baseOffset)
}

function readOrNothing(path: string): Buffer {
  try {
    return readFileSync(path)
  } catch {
    return Buffer.alloc(0)
  }
}

function lineOf(header: BatchHeader, names: ReadonlyMap<number, string>): string {
  const { baseOffset, lastOffsetDelta, producerId, producerEpoch, baseSequence, recordCount, attributes } = header
  const kind = attributes & controlBit ? 'marker' : attributes & transactionalBit ? 'transactional' : 'plain'
  const whose = `${names.get(producerId)}, epoch ${producerEpoch}, sequence ${baseSequence}`
  return `${baseOffset} to ${baseOffset + lastOffsetDelta}: ${kind} of ${whose}, ${recordCount} records`
}

if (import.meta.main) {
  const kafka = await startApacheKafka({
    configs: { 'log.cleaner.backoff.ms': '100', 'log.cleaner.dedupe.buffer.size': String(8 << 20) },
    java: ['-Xms128m', '-Xmx320m'],
  })
  try {
    await using client = await KafkaClient.connect(kafka.port)
    const { batches, nudge } = await playEmptying(client, () => join(kafka.dataDir, `${topic}-0`))
    // More rounds than a marker takes to go.
    for (let round = 0; round < 12; round++) await nudge().then(() => sleep(500))
    writeFileSync(emptiedBatchesFile, `${JSON.stringify(batches(), null, 2)}\n`)
  } finally {
    await kafka.stop()
  }
}
