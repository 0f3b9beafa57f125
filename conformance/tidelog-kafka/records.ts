/** What `tidelog/kafka` writes and reads, compared with Java's client and with the log itself. */
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ConsumedRecord, connect, type Topic } from '../../src/kafka.ts'
import { oldMessages } from '../../src/link/testing/old-messages.ts'
import { KafkaClient } from '../../test/support/kafka-client.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type Agent, Unsupported } from '../harness/agent.ts'
import { bootstrapOf } from '../harness/broker.ts'
import { holds, same } from '../harness/expect.ts'
import { type Stage, unique } from '../harness/stage.ts'
import { Crowd } from '../scenarios/crowd.ts'
import { committedValues, storedIn } from '../scenarios/stored.ts'
import { java } from './clients.ts'

const waitMs = 60_000
const text = { codec: 'string' } as const
const plainly = { codec: 'none', acks: -1, idempotent: false } as const

/** The keys have every length of tail that murmur2 treats differently, and bytes that are negative in Java. */
export async function keys(stage: Stage): Promise<void> {
  const keys = Array.from({ length: 400 }, (_, i) => `${i}${['', 'é', '鍵', '🔑'][i % 4]!.repeat(i % 13)}`).concat('')
  const foreign = await stage.another(java)
  await using kafka = connect(bootstrapOf(stage.broker))
  for (const partitions of [7, 12]) {
    const topic = await stage.topic('keys', partitions)
    await foreign.ask('produce', {
      ...plainly,
      topic,
      records: keys.map(key => ({ key, value: 'java', partition: -1 })),
    })
    await kafka.topic(topic, text).produce(keys.map(key => ({ key, value: 'ours' })))
    for (let partition = 0; partition < partitions; partition++) {
      const records = (await storedIn(stage.broker, topic, partition)).flatMap(batch => batch.records)
      const keysOf = (writer: string) =>
        records
          .filter(({ value }) => `${value}` === writer)
          .map(({ key }) => `${key}`)
          .sort()
      holds(records.length > 0, `partition ${partition} of ${partitions} is empty`)
      same(`the list of keys in partition ${partition} of ${partitions}`, keysOf('ours'), keysOf('java'))
    }
  }
}

/** Two transactional producers and a plain one interleave. Records that must be read have a value that begins with `+`. */
export async function transactionalLog(stage: Stage): Promise<void> {
  const topic = await stage.topic('transactions')
  const a = await stage.another(java)
  const b = await stage.another(java)
  for (const agent of [a, b]) await agent.ask('initTransactions', { transactionalId: unique('interleaved') })
  await using kafka = connect(bootstrapOf(stage.broker))
  const log = kafka.topic(topic, text)
  const write = (agent: Agent, ...values: string[]) =>
    agent.ask('writeInTransaction', { topic, records: values.map(value => ({ partition: 0, value })) })
  const end = (agent: Agent, commit: boolean) => agent.ask('endTransaction', { commit })

  await write(a, 'a1', 'a2')
  await write(b, '+b1', '+b2')
  await log.produce({ value: '+plain1' })
  await write(a, 'a3')
  await end(a, false)
  await write(a, '+a4')
  await end(b, true)
  await write(b, 'b3', 'b4')
  await end(a, true)
  await write(a, 'a5')
  await end(a, false)
  await end(b, false)
  await write(b, 'b5')
  await end(b, false)
  await write(b, '+b6')
  await log.produce({ value: '+plain2' })
  await end(b, true)
  await write(b, 'b7')
  await write(a, 'open')
  await end(b, false)
  const last = await log.produce({ value: 'behind the open one' })
  await eventually(waitMs, 'the last commit', async () =>
    (await committedValues(stage.broker, topic, 0)).includes('+b6'),
  )

  const lines = await storedLines(stage, topic)
  const due = lines.filter(line => line.includes('+'))
  for (let from = 0; from <= last.offset + 1; from++) {
    const wanted = due.filter(line => Number.parseInt(line, 10) >= from)
    // The first read also waits for a record that must not come.
    const limits =
      from === 0 ? { count: due.length + 1, timeoutMs: 5_000 } : { count: wanted.length, timeoutMs: waitMs }
    const { records } = await b.ask('consume', { topic, partition: 0, from, isolation: 'read_committed', ...limits })
    same(`what Java reads from offset ${from}`, records.map(lineOf), wanted)
  }
  const waiting = readLines(log, 0)
  await sleep(1000)
  await end(a, false)
  const all = [...due, ...lines.filter(line => line.includes('behind the open one'))]
  same('what a read gives that began before the abort', await waiting, all)
  for (let from = 0; from <= last.offset + 1; from++) {
    const wanted = all.filter(line => Number.parseInt(line, 10) >= from)
    same(`what is read from offset ${from}`, await readLines(log, from), wanted)
  }
}

/**
 * The client asks for 1 MiB of each partition. Kafka cuts off the batch that crosses this limit, and sends a larger
 * one whole only if no other partition precedes it in the response.
 */
export async function largeBatches(stage: Stage): Promise<void> {
  const { broker } = stage
  const sizes = [
    [400, 400, 400, 3000, 1, 700, 700],
    [3000, 3000, 1],
    [1, 1500, 1],
  ].map(all => all.map(kB => kB * 1000))
  const topic = await stage.topic('large', sizes.length, { 'max.message.bytes': '4000000' })
  const foreign = await stage.another(java)
  for (const [partition, all] of sizes.entries()) {
    for (const valueBytes of all)
      await foreign.ask('produce', { ...plainly, topic, records: [{ partition, valueBytes }] })
  }
  if (broker.kind === 'apache-kafka') {
    await using client = await KafkaClient.connect(broker.port)
    const { bytes, batches } = await client.fetch(topic, 0, 0, { partitionMaxBytes: 1 << 20 })
    same('the bytes and whole batches of a fetch that Kafka cuts off', [bytes.length, batches.length], [1 << 20, 2])
  }
  const sizesOf = (records: readonly { partition: number; value: string | null }[]) =>
    sizes.map((_, at) => records.filter(({ partition }) => partition === at).map(({ value }) => value?.length))

  await using kafka = connect(bootstrapOf(broker))
  same('the sizes that are read', sizesOf(await readAll(kafka.topic(topic, text))), sizes)
  const crowd = new Crowd(unique('large'), topic, sizes.length)
  await crowd.join(await stage.agent(), { commit: true })
  await crowd.receiveAll(
    sizes.map(all => all.length),
    waitMs,
  )
  same('the sizes that a group gets', sizesOf(crowd.deliveries), sizes)
}

/** Kafka's compaction keeps a producer's last batch without its records, so each line has a producer of its own. */
export async function emptiedBatches(stage: Stage): Promise<void> {
  const configs = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0.001', 'segment.ms': '30' }
  const topic = await stage.topic('emptied', 1, configs)
  const written = ['a b', 'a kept b', 'b', 'a', 'a b', 'x', 'y', 'z'].map(line => line.split(' '))
  for (const keys of written) {
    await using kafka = connect(bootstrapOf(stage.broker))
    await kafka.topic(topic, text).produce(keys.map(key => ({ key, value: key })))
    // The next batch begins a segment.
    await sleep(60)
  }
  const left = ['3 kept', '7 a', '8 b', '9 x', '10 y', '11 z']
  await eventually(waitMs, 'the compaction', async () => (await storedLines(stage, topic)).length <= left.length)
  const batches = await storedIn(stage.broker, topic, 0)
  holds(
    stage.broker.kind === 'tidelog' || batches.some(({ records }) => records.length === 0),
    'compaction has left no empty batch',
  )
  await using kafka = connect(bootstrapOf(stage.broker))
  for (let from = 0; from <= written.flat().length; from++) {
    const wanted = left.filter(line => Number.parseInt(line, 10) >= from)
    same(`what is read from offset ${from}`, await readLines(kafka.topic(topic, text), from), wanted)
  }
}

/** Kafka with KRaft writes only format 2, but it serves a segment that it finds in a new partition's directory. */
export async function oldFormats(stage: Stage): Promise<void> {
  const { broker } = stage
  if (broker.kind !== 'apache-kafka') throw new Unsupported('only Apache Kafka stores these formats')
  const topic = unique('old')
  const dir = join(broker.dataDir!, `${topic}-0`)
  await mkdir(dir)
  await writeFile(
    join(dir, `${'0'.repeat(20)}.log`),
    Buffer.concat(oldMessages.map(([bytes]) => Buffer.from(bytes, 'base64'))),
  )
  await using kafka = connect(bootstrapOf(broker))
  await kafka.createTopic(topic, { partitions: 1, configs: { 'retention.ms': -1 } })
  const log = kafka.topic(topic, text)
  const { offset: last } = await log.produce({ key: 'new', value: 'format 2', timestampMs: 7 })
  const old = oldMessages.flatMap(([, ...lines]) => lines.map(line => line.replace(/\d{19}/, `${2 ** 53 - 1}`)))
  for (let from = 0; from <= last; from++) {
    const records = await readAll(log, from)
    same(
      `what is read from offset ${from}`,
      records.map(({ offset, timestampMs, key, value }) => `${offset} ${timestampMs} ${key}=${value}`),
      [...old, `${last} 7 new=format 2`].filter(line => Number.parseInt(line, 10) >= from),
    )
  }
}

const lineOf = ({ offset, value }: { offset: number; value: unknown }) => `${offset} ${value}`

async function readLines(topic: Topic<string>, from: number): Promise<string[]> {
  return (await readAll(topic, from)).map(lineOf)
}

async function readAll(topic: Topic<string>, from = 0): Promise<ConsumedRecord<string>[]> {
  const records = []
  for await (const record of topic.read({ from })) records.push(record)
  return records
}

async function storedLines({ broker }: Stage, topic: string): Promise<string[]> {
  return (await storedIn(broker, topic, 0)).flatMap(({ records }) => records.map(lineOf))
}
