/** What `underFaults` concludes. The suite `any-language` has the planted bugs for each client. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import kafkajs from 'kafkajs'
import { KafkaClient } from '../../../test/support/kafka-client.ts'
import { connect } from '../../clients/queue/connection.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import type { EmbeddedBroker } from '../broker.ts'
import { underFaults } from './under-faults.ts'

/** Whether each of the writes was acknowledged at its first attempt. */
async function write(broker: EmbeddedBroker, count = 1): Promise<boolean> {
  const topic = `t${Math.random()}`
  await broker.createTopic(topic)
  let isClean = true
  for (let left = count; left > 0; left--) {
    await using client = await KafkaClient.connect(Number(broker.bootstrap.split(':')[1]))
    const result = await client
      .produce(topic, 0, buildBatch([{ value: 'x', timestampMs: Date.now() }]))
      .catch(() => null)
    isClean &&= result?.error === 'NONE'
  }
  return isClean
}

describe('underFaults(), which reruns a test with injected faults,', () => {
  it("fails with the test's own error and the name by which the fault can be replayed", async () => {
    let runs = 0
    const test = async (broker: EmbeddedBroker) => assert.ok(++runs && (await write(broker)), 'my words')
    const fault = 'lost-response/topic1/record1'
    const message =
      /^my words\n\nThe broker stored the write of record 1 .* set replay to 'lost-response\/topic1\/record1'/
    await assert.rejects(underFaults(test), { name: 'AssertionError', message, stack: /set replay/, fault })
    assert.equal(runs, 4)
    await assert.rejects(underFaults(test, { replay: fault }), { message })
    assert.equal(runs, 5)
  })

  it('blames no fault if the test also fails without faults, or if the failure does not recur', async () => {
    const failingAt = (...failing: number[]) => {
      let runs = 0
      return async (broker: EmbeddedBroker) => {
        await write(broker)
        if (failing.includes(++runs)) throw new Error('by chance')
      }
    }
    await assert.rejects(underFaults(failingAt(1)), { message: 'by chance' })
    await assert.rejects(underFaults(failingAt(2, 3, 4)), { message: /no fault is to blame/, fault: null })
    const report = { passed: ['refusal/topic1/record1'], notRepeated: ['lost-response/topic1/record1'] }
    assert.partialDeepStrictEqual(await underFaults(failingAt(2)), report)
  })

  it('does not count a repeat that missed its fault as a pass', async () => {
    const missingUntil = (last: number) => {
      let runs = 0
      return async (broker: EmbeddedBroker) => (++runs > 2 && runs <= last) || assert.ok(await write(broker))
    }
    const fault = 'lost-response/topic1/record1'
    await assert.rejects(underFaults(missingUntil(5)), { fault, message: /was lost\. To run only/ })
    await assert.rejects(underFaults(missingUntil(100)), { fault, message: /No repeat met this fault.*fixed keys/ })
  })

  it('also warns if the reruns end in a failure', async t => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    let runs = 0
    const test = async (broker: EmbeddedBroker) => ++runs === 2 || assert.ok(await write(broker))
    await assert.rejects(underFaults(test), { fault: 'refusal/topic1/record1' })
    await assert.rejects(underFaults(() => assert.fail()))
    assert.equal(warn.mock.callCount(), 1)
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /never met them: lost-response.*fixed keys/)
  })

  it('tries at most `faultsMax` faults, alternating between their kinds', async () => {
    let runs = 0
    assert.deepEqual(await underFaults(broker => write(broker, runs++ === 0 ? 9 : 1), { faultsMax: 3 }), {
      passed: ['lost-response/topic1/record1', 'refusal/topic1/record1'],
      notMet: ['lost-response/topic1/record2'],
      notRepeated: [],
      isLimited: true,
    })
  })

  it('reports a test that hangs under a fault as timed out', async () => {
    const test = async (broker: EmbeddedBroker) => (await write(broker)) || new Promise(() => {})
    const options = { replay: 'refusal/topic1/record1', timeoutMs: 2000 }
    await assert.rejects(underFaults(test, options), { code: 'TIMED_OUT', message: /The test then timed out/ })
  })

  it('warns of a test that could meet no fault, and with `requireFaults` fails it', async t => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    await underFaults(() => {})
    assert.match(String(warn.mock.calls[0]?.arguments[0]), /^No fault was possible.*bootstrap address/)
    const options = { requireFaults: true }
    await assert.rejects(
      underFaults(() => {}, options),
      { code: 'USAGE', message: /^No fault was possible/, fault: null },
    )
    await assert.rejects(
      underFaults(() => {}, { ...options, replay: 'refusal/topic1/record1' }),
      { message: /never met them: refusal/ },
    )
    assert.equal((await underFaults(write, options)).passed.length, 2)
  })

  it('refuses invalid options', async () => {
    for (const options of [
      { replay: 'refusal' },
      { kinds: ['crash'] },
      { broker: { storage: { dir: '.' } } },
      { runs: 1 },
      { requireFaults: 'no' },
      { broker: 'mine' },
    ])
      await assert.rejects(
        underFaults(() => assert.fail(), options as never),
        { code: 'CONFIG' },
      )
  })

  it('makes a consumer receive part of a compressed batch twice, by evicting it from its group', async () => {
    const got: string[] = []
    const test = async (broker: EmbeddedBroker) => {
      await broker.createTopic('t')
      const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
      const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner })
      const consumer = kafka.consumer({ groupId: 'g' })
      await using _ = {
        [Symbol.asyncDispose]: async () => void (await Promise.all([producer.disconnect(), consumer.disconnect()])),
      }
      await producer.connect()
      const messages = ['a', 'b', 'c'].map(value => ({ value, headers: { h: value } }))
      await producer.send({ topic: 't', messages, compression: kafkajs.CompressionTypes.GZIP })
      await consumer.subscribe({ topic: 't', fromBeginning: true })
      await consumer.run({
        eachMessage: async ({ message }) => void got.push(`${message.offset}${message.value}${message.headers?.['h']}`),
      })
      await broker.waitForLag('g', 0, { timeoutMs: 60_000 })
    }
    const replay = 'redelivery/topic1/partition0/offset1'
    assert.deepEqual((await underFaults(test, { replay })).passed, [replay])
    assert.deepEqual(got, ['0aa', '1bb', '0aa', '1bb', '2cc'])
  })

  for (const commits of [false, true]) {
    it(`${commits ? 'redelivers' : 'does not redeliver'} the last record if the consumer ${commits ? 'commits it' : 'stops without a commit'}`, async () => {
      const test = async (broker: EmbeddedBroker) => {
        await broker.createTopic('t')
        await broker.produce('t', { value: 'a' })
        const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrap], logLevel: kafkajs.logLevel.NOTHING })
        const consumer = kafka.consumer({ groupId: 'g', maxWaitTimeInMs: 100 })
        await using _ = { [Symbol.asyncDispose]: () => consumer.disconnect() }
        await consumer.subscribe({ topic: 't', fromBeginning: true })
        const got = Promise.withResolvers<void>()
        await consumer.run({ autoCommit: commits, eachMessage: async () => got.resolve() })
        await (commits ? broker.waitForLag('g', 0, { timeoutMs: 60_000 }) : got.promise)
      }
      const report = { passed: commits ? ['redelivery/topic1/partition0/offset0'] : [], notMet: [] }
      assert.deepEqual(await underFaults(test), { ...report, notRepeated: [], isLimited: false })
    })
  }

  for (const isRemote of [false, true]) {
    it(`runs a queue job a second time unless it has no attempt left (${isRemote ? 'over HTTP' : 'in the process'})`, async () => {
      const test = (attempts: number) => async (broker: EmbeddedBroker) => {
        await using remote = isRemote ? connect(`http://${broker.http}`) : null
        const queue = await (remote ?? broker).queue('pay', { attempts })
        let charges = 0
        queue.work(() => void charges++)
        const { id } = await queue.add({ value: 1, generateId: true })
        await queue.idle({ timeoutMs: 30_000 })
        assert.equal(charges, 1, id.toUpperCase())
      }
      const options = { broker: { http: true } }
      await assert.rejects(underFaults(test(2), options), {
        fault: 'repeated-job/topic1/partition0/offset0',
        actual: 2,
      })
      assert.deepEqual((await underFaults(test(1), options)).passed, [])
    })
  }
})
