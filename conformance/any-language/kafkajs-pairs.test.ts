/**
 * Planted bugs, each with a correct twin, for kafkajs and the queue. `underFaults` must find each bug within a few reruns,
 * and must raise no alarm for a twin. It cannot find a commit before the work, which only a crash of the application shows.
 */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs, { type Consumer, type EachMessagePayload } from 'kafkajs'
import type { EmbeddedBroker } from '../../src/index.ts'
import { type FaultKind, underFaults } from '../../src/testing.ts'
import { eventually } from '../../test/support/waiting.ts'

const ids = ['1', '2', '3', '4', '5', '6']
const records = ids.map(value => ({ value }))

/** The application of one run. */
class Application extends AsyncDisposableStack {
  readonly broker: EmbeddedBroker
  readonly #kafka: kafkajs.Kafka

  constructor(broker: EmbeddedBroker) {
    super()
    this.broker = broker
    this.#kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
  }

  async producer(idempotent: boolean) {
    await this.broker.createTopic('out')
    const producer = this.#kafka.producer({ idempotent })
    this.defer(() => producer.disconnect())
    await producer.connect()
    return (value: string) => producer.send({ topic: 'out', messages: [{ value }] })
  }

  async consume(
    handle: (id: string, payload: EachMessagePayload, consumer: Consumer) => unknown,
    { autoCommit = true, onJoin = (_partitions: number[], _consumer: Consumer) => {} } = {},
  ) {
    const consumer = this.#kafka.consumer({ groupId: 'g', retry: { restartOnFailure: async () => !this.disposed } })
    this.defer(() => consumer.disconnect())
    consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => onJoin(payload.memberAssignment['in'] ?? [], consumer))
    await consumer.subscribe({ topic: 'in', fromBeginning: true })
    await consumer.run({
      autoCommit,
      eachMessage: async payload => void (await handle(String(payload.message.value), payload, consumer)),
    })
  }

  async fill(): Promise<void> {
    await this.broker.createTopic('in')
    await this.broker.produce('in', records)
  }

  async output(): Promise<string[]> {
    const values = []
    for await (const { value } of this.broker.read('out')) values.push(String(value))
    return values
  }
}

const until = (isDone: () => boolean) => eventually(30_000, 'the last record', isDone)

/** kafkajs wraps the error of a failed commit in one that stops the consumer for good. */
const commit = (consumer: Consumer, { topic, partition, message }: EachMessagePayload) =>
  consumer.commitOffsets([{ topic, partition, offset: String(Number(message.offset) + 1) }]).catch(error => {
    throw error.cause ?? error
  })

type Pairs = Record<string, [FaultKind[], (app: Application, isCorrect: boolean) => Promise<void>]>

const pairs: Pairs = {
  'a sum counts a record twice': [
    ['redelivery', 'rebalance'],
    async (app, isCorrect) => {
      await app.fill()
      const counted: string[] = []
      await app.consume(id => (isCorrect && counted.includes(id)) || counted.push(id))
      await until(() => counted.includes('6'))
      assert.deepEqual(counted, ids)
    },
  ],
  'a producer is not idempotent': [
    ['lost-response'],
    async (app, isCorrect) => {
      const send = await app.producer(isCorrect)
      for (const id of ids) await send(id)
      assert.deepEqual(await app.output(), ids)
    },
  ],
  'sends are not awaited': [
    ['lost-response', 'refusal'],
    async (app, isCorrect) => {
      const send = await app.producer(false)
      await send('1')
      const sending = []
      for (const id of ids.slice(1)) {
        const sent = send(id)
        sending.push(sent)
        // kafkajs can fail a send that meets a reconnection. That must fail this run, and not be an unhandled rejection.
        sent.catch(() => {})
        await (isCorrect ? sent : sleep(50))
      }
      await Promise.all(sending)
      assert.deepEqual([...new Set(await app.output())], ids)
    },
  ],
  'updates rely on an order across partitions': [
    ['late-partition'],
    async (app, isCorrect) => {
      await app.broker.createTopic('in', { partitions: 2 })
      const seen = new Set<string>()
      let version = '0'
      await app.consume(id => {
        if (!seen.has(id) && (!isCorrect || id > version)) version = id
        seen.add(id)
      })
      await app.broker.produce('in', { value: '1' }, { partition: 0 })
      // The second update follows a little later, which is enough as long as no partition is late.
      await eventually(1000, 'the first update', () => seen.size > 0).catch(() => {})
      await app.broker.produce('in', { value: '2' }, { partition: 1 })
      await until(() => seen.size === 2)
      assert.equal(version, '2')
    },
  ],
  'a buffer is dropped after its records were committed': [
    ['rebalance'],
    async (app, isCorrect) => {
      await app.fill()
      const buffer = [] as string[]
      const saved = new Set<string>()
      const handle = async (id: string, payload: EachMessagePayload, consumer: Consumer) => {
        buffer.push(id)
        if (Number(id) % 3 !== 0) return
        for (const one of buffer.splice(0)) saved.add(one)
        if (isCorrect) await commit(consumer, payload)
      }
      await app.consume(handle, { autoCommit: !isCorrect, onJoin: () => void buffer.splice(0) })
      await until(() => saved.has('6'))
      assert.deepEqual([...saved].sort(), ids)
    },
  ],
  'a job charges twice': [
    ['repeated-job'],
    async ({ broker }, isCorrect) => {
      const queue = await broker.queue<string>('pay')
      const charged: string[] = []
      queue.work(({ value }) => void ((isCorrect && charged.includes(value)) || charged.push(value)))
      await queue.add(records)
      await queue.idle({ timeoutMs: 30_000 })
      assert.deepEqual(charged.sort(), ids)
    },
  ],
}

/** For the kinds that a test must ask for. */
const optionalPairs: Pairs = {
  'a worker goes on with its backlog after a rebalance': [
    ['backlog-rebalance'],
    async (app, isCorrect) => {
      await app.fill()
      const backlog = [] as string[]
      const handled = [] as string[]
      const onJoin = (_: number[], consumer: Consumer) => {
        consumer.seek({ topic: 'in', partition: 0, offset: String(handled.length) })
        if (isCorrect) backlog.length = 0
      }
      const worker = setInterval(() => handled.push(...backlog.splice(0, 1)), 300)
      app.defer(() => clearInterval(worker))
      await app.consume(id => backlog.push(id), { autoCommit: false, onJoin })
      await until(() => handled.includes('6'))
      assert.deepEqual(handled, ids)
    },
  ],
  'the state of a partition that returns is not loaded': [
    ['second-member'],
    async (app, isCorrect) => {
      await app.fill()
      let stored = [] as string[]
      let cached = [] as string[]
      const onJoin = (partitions: number[]) => {
        if (partitions.length === 0) cached = []
        else if (isCorrect) cached = stored
      }
      const handle = (id: string) => {
        cached = stored = [...new Set([...cached, id])]
      }
      await app.consume(handle, { onJoin })
      await until(() => stored.includes('6'))
      assert.deepEqual(stored, ids)
    },
  ],
}

for (const [name, [kinds, test]] of Object.entries({ ...pairs, ...optionalPairs })) {
  const isOptional = name in optionalPairs
  describe(name, { concurrency: true }, () => {
    const run = (isCorrect: boolean, faultsMax: number) =>
      underFaults(
        async broker => {
          await using app = new Application(broker)
          await test(app, isCorrect)
        },
        { faultsMax, ...(isOptional && { kinds }) },
      )

    it('`underFaults` finds this planted bug within four reruns', () =>
      assert.rejects(run(false, 4), { fault: new RegExp(`^(${kinds.join('|')})/`) }))

    it('`underFaults` reports no failure once this bug is fixed', async () => {
      const { passed, notRepeated } = await run(true, isOptional ? 3 : 12)
      assert.deepEqual([passed.length > (isOptional ? 0 : 3), notRepeated], [true, []])
    })
  })
}
