/** Memory that is used again while somebody still looks at it is silent corruption: here it is overwritten as soon as it is given back. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pino } from 'pino'
import { BufferPool } from '../src/base/buffer-pool.ts'
import { Prng } from '../src/base/prng.ts'
import { startNode } from '../src/broker/testing/engine-broker.ts'
import { MemoryDisk } from '../src/io/testing/disk.ts'
import { nodeClock } from '../src/platform/clock.ts'
import { kafkaService } from '../src/server/kafka/dispatch.ts'
import { defaultLimits } from '../src/server/net/connection-limits.ts'
import { Listener } from '../src/server/net/listener.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { FrameReader } from '../src/wire/frame.ts'
import { KafkaClient } from './support/kafka-client.ts'

const partitions = 4
const rounds = 60

test('requests of all sizes, pipelined by several clients, are stored and served byte for byte', async () => {
  await using node = await startNode(new MemoryDisk(), { set: { 'num.partitions': String(partitions) } })
  const pool = new BufferPool(2 << 20, true)
  const listener = await Listener.open({
    name: 'kafka',
    host: '127.0.0.1',
    port: 0,
    portOption: 'port',
    advertise: null,
    service: kafkaService(() => node.broker),
    framing: limits => new FrameReader(limits, pool),
    limits: defaultLimits,
    requestBudgetBytesMax: 64 << 20,
    connectionsMax: 10,
    connectionsPerAddressMax: 10,
    clock: nodeClock,
    log: pino({ level: 'silent' }),
    onFault: error => assert.fail(error as Error),
  })
  try {
    await using admin = await KafkaClient.connect(listener.port)
    await admin.createTopic('t', partitions)
    const sent = await Promise.all(Array.from({ length: partitions }, (_, i) => produceAll(listener.port, i)))
    for (const [partition, batches] of sent.entries()) {
      let at = 0
      for (let offset = 0; offset < batches.length; ) {
        const { bytes, batches: found } = await admin.fetch('t', partition, offset)
        assert.ok(found.length > 0)
        for (const { at: start, end } of placesOf(bytes)) {
          const stored = bytes.subarray(start, end)
          // The broker's own are the offset and the leader epoch in front.
          assert.ok(
            stored.subarray(16).equals((batches[at++] as Buffer).subarray(16)),
            `partition ${partition}, batch ${at - 1}`,
          )
          offset++
        }
      }
    }
  } finally {
    await listener.close(0)
  }
  assert.ok(pool.lentBytes <= 16 << 20, 'but for what the log cache keeps, all memory has come back')
})

/** One record a batch, of all sizes; several are on their way at a time. */
async function produceAll(port: number, partition: number): Promise<Buffer[]> {
  const prng = new Prng(partition + 1)
  await using client = await KafkaClient.connect(port)
  const batches = Array.from({ length: rounds }, (_, i) => {
    const length = 2 ** (4 + prng.between(0, 15)) + prng.between(0, 1000)
    return buildBatch([{ value: Buffer.alloc(length, `${partition}.${i};`), timestampMs: Date.now() }])
  })
  for (let i = 0; i < rounds; i += 5) {
    const some = batches.slice(i, i + 5)
    const answers = await Promise.all(some.map(batch => client.produce('t', partition, Buffer.from(batch))))
    assert.ok(answers.every(({ error }) => error === 'NONE'))
  }
  return batches
}

function placesOf(bytes: Buffer): { at: number; end: number }[] {
  const places: { at: number; end: number }[] = []
  for (let at = 0; at < bytes.length; at = (places.at(-1) as { end: number }).end) {
    places.push({ at, end: at + 12 + bytes.readInt32BE(at + 8) })
  }
  return places
}
