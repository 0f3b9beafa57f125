/** Reruns on a broker that is already running, for an application that starts once. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs from 'kafkajs'
import { type EmbeddedBroker, startBroker } from '../broker.ts'
import { underFaults } from './under-faults.ts'

const ids = ['1', '2', '3']

/** A consumer of `orders`, and a test that expects it to get each record once. */
async function startTotals(broker: EmbeddedBroker, { isCorrect = false } = {}) {
  await broker.createTopic('orders')
  const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'totals', heartbeatInterval: 100, maxWaitTimeInMs: 50 })
  const counted: string[] = []
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message }) => {
      if (!(isCorrect && counted.includes(String(message.value)))) counted.push(String(message.value))
    },
  })
  const order = async () => {
    await broker.produce(
      'orders',
      ids.map(value => ({ value })),
    )
    await broker.waitForLag('totals', 0, { timeoutMs: 60_000 })
    assert.deepEqual([...counted], ids)
  }
  const test = () => {
    counted.length = 0
    return order()
  }
  return { order, test, [Symbol.asyncDispose]: () => consumer.disconnect() }
}

describe('underFaults() on a running broker', () => {
  it('finds a bug of a consumer that started once, by a name that replays after other tests', async () => {
    await using broker = await startBroker()
    await using totals = await startTotals(broker)
    const fault = 'redelivery/topic=orders/partition0/offset0'
    await assert.rejects(underFaults(totals.test, { broker }), { fault, actual: ['1', ...ids] })
    await broker.createTopic('other')
    await totals.test()
    const message = /offset [1-9]\d* of orders-0 \(offset 0 from the start of the run\)/
    await assert.rejects(underFaults(totals.test, { broker, replay: fault }), { fault, message, actual: ['1', ...ids] })
  })

  it('passes a correct consumer, and gives each run the data from before the first', async () => {
    await using broker = await startBroker()
    await using totals = await startTotals(broker, { isCorrect: true })
    await broker.createTopic('prices')
    await broker.produce('prices', { value: 'before' })
    const test = async (given: EmbeddedBroker) => {
      assert.equal(given, broker)
      assert.equal((await broker.produce('prices', { value: 'within' }))[0]?.offset, 1)
      await totals.test()
    }
    const { passed, ...rest } = await underFaults(test, { broker })
    assert.deepEqual([passed.length, rest], [5, { notMet: [], notRepeated: [], isLimited: false }])
  })

  it('blames no fault if the test leaves state in the application', async () => {
    await using broker = await startBroker()
    await using totals = await startTotals(broker)
    await assert.rejects(underFaults(totals.order, { broker }), { fault: null, message: /must clear/ })
  })

  it('blames the fault from which the application does not recover', async () => {
    await using broker = await startBroker()
    const queue = await broker.queue<string>('pay')
    let isBroken = false
    let latest = ''
    let runs = 0
    queue.work(({ value }) => {
      isBroken ||= value === latest
      latest = value
    })
    const test = async () => {
      await queue.add({ value: `run ${++runs}` })
      await queue.idle({ timeoutMs: 60_000 })
      assert.ok(!isBroken)
    }
    const fault = 'repeated-job/topic=pay/partition0/offset0'
    await assert.rejects(underFaults(test, { broker }), { fault, message: /ran again.*has not recovered/ })
  })

  it('suspects an earlier fault only if a control run fails too', async () => {
    await using broker = await startBroker()
    const queue = await broker.queue<string>('pay')
    queue.work(() => {})
    const failingAt = (...failing: number[]) => {
      let runs = 0
      return async () => {
        assert.ok(!failing.includes(++runs))
        for (const value of ['a', 'b']) await queue.add({ value })
        await queue.idle({ timeoutMs: 60_000 })
      }
    }
    await assert.rejects(underFaults(failingAt(4), { broker }), { fault: null, message: /no fault is to blame/ })
    const message = /not have recovered from the earlier fault 'repeated-job.*offset0'/
    await assert.rejects(underFaults(failingAt(4, 5), { broker }), { fault: null, message })
  })

  it('says so if a test fails while records are withheld for a fault that has not happened yet', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
    // No heartbeat brings the rebalance within the test.
    const times = { heartbeatInterval: 100_000, sessionTimeout: 200_000, maxWaitTimeInMs: 50 }
    const consumer = kafka.consumer({ groupId: 'g', ...times })
    await using _ = { [Symbol.asyncDispose]: () => consumer.disconnect() }
    const fetched = Promise.withResolvers<number>()
    await consumer.subscribe({ topic: 't', fromBeginning: true })
    await consumer.run({ eachBatch: async ({ batch }) => fetched.resolve(batch.messages.length) })
    const test = async () => {
      await broker.produce('t', [{ value: 'a' }, { value: 'b' }])
      assert.equal(await fetched.promise, 2)
    }
    const fault = 'rebalance/topic=t/partition0/offset0'
    await assert.rejects(underFaults(test, { broker, replay: fault }), { fault, message: /withheld records/ })
  })

  it('lets a consumer finish the records of one run before the next begins', async () => {
    await using broker = await startBroker()
    await broker.createTopic('t')
    const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
    const consumer = kafka.consumer({ groupId: 'g', heartbeatInterval: 100, maxWaitTimeInMs: 50 })
    await using _ = { [Symbol.asyncDispose]: () => consumer.disconnect() }
    const handled: string[] = []
    await consumer.subscribe({ topic: 't', fromBeginning: true })
    await consumer.run({
      eachMessage: ({ message }) => sleep(200).then(() => void handled.push(String(message.value))),
    })
    const counts: number[] = []
    const test = () => counts.push(handled.length) && broker.produce('t', { value: 'a' })
    await underFaults(test, { broker, kinds: [] })
    assert.deepEqual([...counts, handled.length], [0, 1, 2])
  })

  it('refuses a second test while one is rerun', async () => {
    await using broker = await startBroker()
    const inner = () => underFaults(() => {}, { broker })
    await assert.rejects(underFaults(inner, { broker }), { code: 'USAGE', message: /one test at a time/ })
  })
})
