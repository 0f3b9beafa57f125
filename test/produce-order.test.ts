/** Pipelined producers on real sockets, against engines in this process: backpressure, order after a refusal, segment limits. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import type { NodeId } from '../src/base/ids.ts'
import { ropeOf } from '../src/base/rope.ts'
import type { Broker } from '../src/broker/broker.ts'
import { machineClock, startNode } from '../src/broker/testing/engine-broker.ts'
import { EngineCluster } from '../src/broker/testing/engine-cluster.ts'
import type { ProduceError } from '../src/chain/events.ts'
import type { PartitionApi } from '../src/engine/api/storage.ts'
import type { Engine } from '../src/engine/engine.ts'
import { MemoryDisk } from '../src/io/testing/disk.ts'
import { kafkaService } from '../src/server/kafka/dispatch.ts'
import { defaultLimits } from '../src/server/net/connection-limits.ts'
import { kafkaFraming } from '../src/server/net/framing.ts'
import { Listener } from '../src/server/net/listener.ts'
import { apis } from '../src/wire/api-keys.ts'
import { type BatchOptions, buildBatch } from '../src/wire/build-batch.ts'
import { KafkaClient } from './support/kafka-client.ts'

const mib = 1 << 20
const times = <T>(count: number, make: (i: number) => T) => Array.from({ length: count }, (_, i) => make(i))
const batch = (value: string | Buffer, options: BatchOptions = {}) =>
  buildBatch([{ value }], { baseTimestamp: Date.now(), ...options })
const errorsOf = (outcomes: readonly { readonly error: string }[]) => outcomes.map(({ error }) => error)

/** A topic `t` that this node leads, and a listener for it. */
async function serve(node: { engine: Engine; broker: Broker }, configs: Record<string, string> = {}) {
  const { engine, broker } = node
  const nodes = engine.nodes().map(({ nodeId }) => nodeId as NodeId)
  const spec = { name: 't', partitions: 2, replicationFactor: nodes.length, assignments: [nodes, nodes] }
  await engine.createTopic({ ...spec, configs: new Map(Object.entries(configs)) })
  const partition = engine.topicByName('t')?.partitions[0] as PartitionApi
  const listener = await Listener.open({
    name: 'kafka',
    host: '127.0.0.1',
    port: 0,
    portOption: 'port',
    advertise: null,
    service: kafkaService(() => broker),
    framing: kafkaFraming,
    limits: defaultLimits,
    requestBudgetBytesMax: 128 * mib,
    connectionsMax: 10,
    connectionsPerAddressMax: 10,
    clock: machineClock,
    log: pino({ enabled: false }),
    onFault: assert.ifError,
  })
  const client = await KafkaClient.connect(listener.port)
  const until = (isSo: () => boolean) =>
    new Promise<void>(resolve => {
      if (isSo()) resolve()
      partition.onChange(() => isSo() && resolve())
    })
  await until(() => partition.isReady)
  return {
    client,
    partition,
    until,
    sealed: () => partition.segments().filter(({ end }) => end !== null),
    send: (bytes: Buffer, index = 0) => client.produce('t', index, bytes, { timeoutMs: 60_000 }),
    /** The core refuses the next batch, and takes those behind it. */
    refuseOnce(error: ProduceError) {
      const { produce } = engine.node.partitions
      engine.node.partitions.produce = (_partition, _batch, _acks, onResult) => {
        engine.node.partitions.produce = produce
        onResult({ ok: false, error, isDefinite: true })
      }
    },
    async [Symbol.asyncDispose]() {
      await client[Symbol.asyncDispose]()
      await listener.close(0)
    },
  }
}

describe('a fast producer', () => {
  const large = Buffer.alloc(300_000)

  for (const nodes of [1, 3]) {
    it(`is slowed down but never refused, and no segment exceeds segment.bytes (${nodes} nodes)`, async () => {
      await using cluster = await EngineCluster.start(nodes)
      await using t = await serve(cluster.node(1), { 'segment.bytes': `${2 * mib}` })
      const one = batch(large)
      const outcomes = await Promise.all(times(100, () => t.send(one)))
      assert.deepEqual(
        outcomes.map(({ error, baseOffset }) => (error === 'NONE' ? baseOffset : error)),
        times(100, i => i),
      )
      const full = { bytes: Math.floor((2 * mib) / one.length) * one.length, sealReason: 'size', writer: 1 }
      const sealed = t.sealed().map(({ bytes, sealReason, writer }) => ({ bytes, sealReason, writer }))
      assert.deepEqual(sealed, Array(16).fill(full))
    })
  }

  it('loses nothing with acks=0', async () => {
    await using cluster = await EngineCluster.start(3)
    await using t = await serve(cluster.node(1))
    // Only a leader with a lease takes what no quorum acknowledges.
    await cluster.until('the first lease', () => cluster.node(1).engine.isLeased)
    const topicData = [{ name: 't', partitionData: [{ index: 0, records: ropeOf(batch(large)) }] }]
    for (let i = 0; i < 80; i++) t.client.tell(apis.produce, 9, { acks: 0, timeoutMs: 60_000, topicData })
    assert.deepEqual(await t.send(batch('last')), { error: 'NONE', baseOffset: 80, message: null })
  })

  it('fills six segments with 60 records at tidelog.segment.records=10, and the last is sealed without a further write', async () => {
    await using node = await startNode(new MemoryDisk())
    await using t = await serve(node, { 'tidelog.segment.records': '10' })
    await Promise.all(times(60, i => t.send(batch(`${i}`))))
    await t.until(() => t.sealed().at(-1)?.end === 60)
    assert.deepEqual(
      t.sealed().map(({ end }) => end),
      [10, 20, 30, 40, 50, 60],
    )
  })
})

describe('after the broker refuses a batch with a retriable error', () => {
  // More requests than a connection begins at once, and more bytes: the rest is still in the socket when the first is refused.
  for (const [count, bytes] of [
    [5, 10],
    [600, 10],
    [40, mib / 2],
  ] as const) {
    it(`${count} in-flight batches of ${bytes} bytes get the same error, and their retries are written in order`, async () => {
      await using node = await startNode(new MemoryDisk())
      await using t = await serve(node)
      const batches = Array<Buffer>(count).fill(batch(Buffer.alloc(bytes)))
      t.refuseOnce('NOT_ENOUGH_REPLICAS')
      const refused = await Promise.all(batches.map(one => t.send(one)))
      assert.deepEqual(errorsOf(refused), Array(count).fill('NOT_ENOUGH_REPLICAS'))
      const retried = await Promise.all(batches.map(one => t.send(one)))
      assert.deepEqual(
        retried.map(({ baseOffset }) => baseOffset),
        times(count, i => i),
      )
    })
  }

  it('other partitions are not affected', async () => {
    await using node = await startNode(new MemoryDisk())
    await using t = await serve(node)
    t.refuseOnce('NOT_ENOUGH_REPLICAS')
    const own = [t.send(batch('a')), t.send(batch('b'), 1), t.send(batch('c'))]
    assert.deepEqual(errorsOf(await Promise.all(own)), ['NOT_ENOUGH_REPLICAS', 'NONE', 'NOT_ENOUGH_REPLICAS'])
  })

  it('later batches that already wait to be appended get the same error', async () => {
    await using node = await startNode(new MemoryDisk())
    await using t = await serve(node)
    let isBusy = true
    node.engine.node.partitions.mustWait = () => isBusy
    const begun = Promise.withResolvers<void>()
    const handle = node.broker.handle.bind(node.broker)
    let count = 0
    node.broker.handle = (...request) => {
      if (++count === 3) begun.resolve()
      return handle(...request)
    }
    const waiting = times(3, i => t.send(batch(`${i}`)))
    await begun.promise
    t.refuseOnce('KAFKA_STORAGE_ERROR')
    isBusy = false
    assert.deepEqual(errorsOf(await Promise.all(waiting)), Array(3).fill('KAFKA_STORAGE_ERROR'))
    assert.equal(t.partition.logEndOffset, 0)
  })

  for (const isKnown of [true, false]) {
    it(`a ${isKnown ? 'known' : 'new'} idempotent producer gets no false OUT_OF_ORDER_SEQUENCE_NUMBER`, async () => {
      await using node = await startNode(new MemoryDisk())
      await using t = await serve(node)
      const send = (baseSequence: number) => t.send(batch('x', { producerId: 7, producerEpoch: 0, baseSequence }))
      if (isKnown) await send(0)
      const first = isKnown ? 1 : 0
      // The node does not know yet that it leads.
      Object.defineProperty(t.partition, 'leader', { value: 2, configurable: true })
      assert.equal((await send(first)).error, 'NOT_LEADER_OR_FOLLOWER')
      Reflect.deleteProperty(t.partition, 'leader')
      const behind = await Promise.all([send(first + 1), send(first + 2)])
      assert.deepEqual(errorsOf(behind), ['NOT_LEADER_OR_FOLLOWER', 'NOT_LEADER_OR_FOLLOWER'])
      const retried = await Promise.all(times(3, i => send(first + i)))
      assert.deepEqual(
        retried.map(({ baseOffset }) => baseOffset),
        times(3, i => first + i),
      )
      assert.equal((await send(first + 9)).error, 'OUT_OF_ORDER_SEQUENCE_NUMBER', 'a real gap is still reported')
    })
  }
})

it("a corrupt or oversized batch is refused without affecting the producer's other batches", async () => {
  await using node = await startNode(new MemoryDisk())
  await using t = await serve(node, { 'max.message.bytes': '1000' })
  const corrupt = batch('corrupt')
  corrupt[corrupt.length - 2]! ^= 1
  const batches = [corrupt, batch('a'), batch(Buffer.alloc(2000)), batch('b')]
  const outcomes = await Promise.all(batches.map(one => t.send(one)))
  assert.deepEqual(errorsOf(outcomes), ['CORRUPT_MESSAGE', 'NONE', 'MESSAGE_TOO_LARGE', 'NONE'])
})
