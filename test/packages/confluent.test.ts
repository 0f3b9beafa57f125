/** @confluentinc/kafka-javascript, with its default settings, on an embedded broker. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { installConfluent, loadConfluent, noConfluent as skip } from '../support/confluent.ts'
import { eventually } from '../support/waiting.ts'

it("Confluent's JavaScript consumer gets each record once across calls of `broker.reset()`", { skip }, async t => {
  const why = await installConfluent('quick')
  if (why !== null) return t.skip(why)
  const { Kafka } = loadConfluent('quick')
  await using broker = await startBroker()
  await broker.createTopic('t', { partitions: 2 })
  await broker.produce('t', { value: 'seed' })
  const seeded = await broker.snapshot()
  const kafka = new Kafka({ kafkaJS: { brokers: [broker.bootstrap] } })
  const producer = kafka.producer()
  const consumer = kafka.consumer({ kafkaJS: { groupId: 'app' } })
  const sent: string[] = []
  const got: string[] = []
  try {
    await Promise.all([producer.connect(), consumer.connect()])
    await consumer.subscribe({ topics: ['t'] })
    await consumer.run({
      eachMessage: async ({ message }: { message: { value: Buffer } }) => got.push(String(message.value)),
    })
    await eventually(30_000, 'the assignment', () => consumer.assignment().length === 2)
    const joined = await broker.snapshot()
    for (const snapshot of [joined, joined, undefined, seeded, undefined, undefined]) {
      await broker.reset(snapshot)
      const messages = [0, 1, 1].map((partition, i) => ({ partition, value: String(sent.length + i) }))
      sent.push(...messages.map(({ value }) => value))
      await producer.send({ topic: 't', messages })
      await eventually(30_000, `${sent.length} records`, () => got.length >= sent.length)
    }
    await broker.waitForLag('app', 0, { timeoutMs: 30_000 })
    assert.deepEqual(got.sort(), sent.sort())
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()])
  }
})
