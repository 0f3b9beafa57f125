/** Concurrent `produce` calls of an embedded broker. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type EmbeddedBroker, startBroker } from '../index.ts'

function countBatches(broker: EmbeddedBroker, topic: string) {
  const counted = { batches: 0 }
  for (const partition of broker.engine.topicByName(topic)?.partitions ?? []) {
    const { append } = partition
    partition.append = (...given) => {
      counted.batches++
      return append.apply(partition, given)
    }
  }
  return counted
}

test('200 senders of single records share their batches, and each gets the place of its own record', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t', { partitions: 3 })
  const counted = countBatches(broker, 't')
  const sent = new Map<string, string>()
  const send = async (sender: number) => {
    for (let i = 0; i < 5; i++) {
      const [place] = await broker.produce('t', { key: `${sender}`, value: `${sender} ${i}` })
      sent.set(`${place?.partition} ${place?.offset}`, `${sender} ${i}`)
    }
  }
  await Promise.all(Array.from({ length: 200 }, (_, sender) => send(sender)))
  assert.ok(counted.batches <= 100, `${counted.batches} batches for 1,000 records`)
  const stored: [string, string][] = []
  for await (const one of broker.read('t')) stored.push([`${one.partition} ${one.offset}`, `${one.value}`])
  assert.equal(stored.length, 1_000)
  assert.deepEqual(new Map(stored), sent)
})

test('concurrent calls keep their order, and a refused record fails only its own call', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t', { configs: { 'cleanup.policy': 'compact', 'max.message.bytes': '1000' } })
  const calls = [
    { key: 'a', value: '1' },
    { value: 'a compacted topic needs a key' },
    { key: 'b', value: '2' },
    { key: 'c', value: 'too large'.padEnd(2_000) },
    { key: 'x', value: 'from next year', timestampMs: Date.now() + 365 * 86_400_000 },
    { key: 'd', value: '3' },
    [
      { key: 'e', value: '4' },
      { key: 'f', value: '5' },
    ],
    { key: 'g', value: '6' },
  ].map(records => broker.produce('t', records))
  const outcomes = calls.map(call => call.then(([first]) => first?.offset).catch(error => error.code))
  assert.deepEqual(await Promise.all(outcomes), [0, 'REFUSED', 1, 'TOO_LARGE', 'REFUSED', 2, 3, 5])
})

test('shared batches follow a max.message.bytes that was lowered after the first call', async () => {
  await using broker = await startBroker()
  await broker.createTopic('t')
  await broker.produce('t', { value: 'first' })
  const { id, version } = broker.engine.topicByName('t')!
  await broker.engine.configureTopic(id, version, new Map([['max.message.bytes', '1000']]))
  const counted = countBatches(broker, 't')
  const places = await Promise.all(Array.from({ length: 20 }, () => broker.produce('t', { value: 'v'.repeat(600) })))
  assert.deepEqual([places.length, counted.batches], [20, 20])
})
