/** A compacted topic, by a real process and real clients: what is left is what Apache Kafka leaves, and nobody stands still at a gap. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { Kafka, logLevel } from 'kafkajs'
import { compactionFile, playCompaction } from '../../conformance/apache-kafka/compaction.ts'
import { emptiedBatchesFile, playEmptying } from '../../conformance/apache-kafka/emptied-batches.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

interface Place extends AsyncDisposable {
  /** For clients: all nodes. */
  readonly address: string
  readonly port: number
  /** Of the node that leads a topic's only partition. */
  portOf(topic: string): Promise<number>
}

const set = { 'log.cleaner.backoff.ms': 50 }

async function oneNode(dir: string): Promise<Place> {
  const tidelog = await Tidelog.start({ dataDir: dir, set })
  const { port, address } = tidelog
  return { address, port, portOf: async () => port, [Symbol.asyncDispose]: () => tidelog[Symbol.asyncDispose]() }
}

async function threeNodes(dir: string): Promise<Place> {
  const cluster = await Machines.start({ dir, set, canBeCut: false })
  const leads = (topic: string) => cluster.leaderOf(topic, 0).catch(() => null)
  return {
    address: cluster.address,
    port: cluster.node(1).port,
    portOf: async topic => (await eventually(30_000, `a leader of ${topic}`, () => leads(topic))).port,
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  }
}

for (const [where, start] of Object.entries({ 'on one node': oneNode, 'on three nodes': threeNodes })) {
  test(`compaction leaves the same records as in Apache Kafka, and clients read all of them, ${where}`, async t => {
    await using dir = await tempDir()
    await using place = await start(dir.path)
    const left = await playCompaction(place.port, 'compacted', place.portOf)
    const recorded = JSON.parse(readFileSync(compactionFile, 'utf8')) as typeof left
    assert.deepEqual(left, recorded)
    for (const [deleteRetentionMs, lines] of Object.entries(left)) {
      const topic = `compacted-${deleteRetentionMs}`
      const offsets = lines.map(line => Number.parseInt(line, 10))
      await t.test(`kcat reads ${topic}`, { skip: withoutKcat }, async () => {
        const { stdout } = await kcat(place.address, ['-C', '-t', topic, '-e', '-q', '-f', '%o\n'])
        assert.deepEqual(stdout.trim().split('\n').map(Number), offsets)
      })
    }
  })

  test(`kafkajs reads past compacted offsets at the log start and between segments, ${where}`, async () => {
    await using dir = await tempDir()
    await using place = await start(dir.path)
    const topic = 'gaps'
    await using first = await KafkaClient.connect(place.port)
    await first.createTopic(topic, 1, {
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': 0,
      'segment.ms': 20,
      'segment.bytes': 1_048_576,
    })
    await using client = await KafkaClient.connect(await place.portOf(topic))
    for (const key of ['a', 'a', 'b', 'a', 'a', 'a', 'c', 'd']) {
      const { error } = await client.produce(topic, 0, buildBatch([{ key, value: key, timestampMs: Date.now() }]))
      assert.equal(error, 'NONE')
      await sleep(40)
    }
    const read = async () =>
      (await client.readAll(topic, 0)).flatMap(({ records }) => records.map(({ offset }) => offset))
    const offsets = await eventually(30_000, 'that it is compacted', async () => {
      const left = await read()
      return left.length === 4 && left
    })
    assert.deepEqual(offsets, [2, 5, 6, 7])
    assert.deepEqual(await readWithKafkajs(place.address, topic, offsets.length), offsets)
  })
}

async function readWithKafkajs(address: string, topic: string, count: number): Promise<number[]> {
  const kafka = new Kafka({ brokers: address.split(','), logLevel: logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: `reads ${topic}` })
  const found: number[] = []
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const all = Promise.withResolvers<void>()
  await consumer.run({
    eachMessage: async ({ message }) => {
      found.push(Number(message.offset))
      if (found.length === count) all.resolve()
    },
  })
  const timer = setTimeout(() => all.reject(new Error(`${found.length} of ${count} records came`)), 30_000)
  try {
    await all.promise
  } finally {
    clearTimeout(timer)
    await consumer.disconnect()
  }
  return found
}

test('compaction keeps the same producer batches as Apache Kafka, and sequence numbers survive a restart', async () => {
  await using dir = await tempDir()
  const options = { dataDir: dir.path, set: { ...set, 'log.segment.delete.delay.ms': 0 } }
  await using first = await Tidelog.start(options)
  await using client = await KafkaClient.connect(first.port)
  const { batches, nudge } = await playEmptying(client, topicId => join(dir.path, 'topics', `${topicId}-0`))
  const recorded = JSON.parse(readFileSync(emptiedBatchesFile, 'utf8')) as string[]
  const rounds = () => first.logged('info').filter(line => line.includes('"records"')).length
  // Also after more rounds than a marker takes to go.
  const isAsRecorded = () => nudge().then(() => rounds() >= 6 && isDeepStrictEqual(batches(), recorded))
  await eventually(60_000, 'what Kafka leaves', isAsRecorded).catch(() => assert.deepEqual(batches(), recorded))
  const producersAt = async (one: KafkaClient) => {
    const { topics } = await one.call(apis.describeProducers, 0, {
      topics: [{ name: 'emptied', partitionIndexes: [0] }],
    })
    return topics[0]?.partitions[0]?.activeProducers.map(({ producerId, lastSequence }) => [producerId, lastSequence])
  }
  const before = await producersAt(client)
  assert.equal(before?.length, 6)
  await first.kill()
  await using second = await Tidelog.start(options)
  await using later = await KafkaClient.connect(second.port)
  assert.deepEqual(await producersAt(later), before)
  const read = await later.readAll('emptied', 0)
  assert.ok(read.length > 0 && read.every(({ records }) => records.length > 0), 'clients are given no empty batch')
})
