/** Clients of a cluster that lives in the test's own process, while its brokers fail. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import kafkajs from 'kafkajs'
import { startCluster, type TestCluster } from '../../src/testing.ts'
import { leave } from '../support/kafkajs.ts'
import { root } from '../support/source.ts'
import { eventually } from '../support/waiting.ts'

describe('kafkajs with an embedded cluster', () => {
  let cluster: TestCluster
  before(async () => {
    cluster = await startCluster()
  })
  after(() => cluster.close())

  it('keeps producing and consuming while the partition leader is killed three times', async t => {
    await cluster.createTopic('t', { partitions: 3 })
    const retry = { initialRetryTime: 50, maxRetryTime: 500, retries: 30 }
    const kafka = new kafkajs.Kafka({ brokers: cluster.brokers, logLevel: kafkajs.logLevel.NOTHING, retry })
    const producer = kafka.producer({
      idempotent: true,
      maxInFlightRequests: 1,
      createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
    })
    const consumer = kafka.consumer({ groupId: 'g', maxWaitTimeInMs: 100, sessionTimeout: 10_000 })
    t.after(() => Promise.all([producer.disconnect(), leave(consumer)]))
    await Promise.all([producer.connect(), consumer.connect()])
    await consumer.subscribe({ topics: ['t'], fromBeginning: true })
    const received = new Set<string>()
    await consumer.run({ eachMessage: async ({ message }) => void received.add(String(message.value)) })
    const sent: string[] = []
    for (let round = 0; round < 3; round++) {
      const writer = await cluster.writerOf('t', 0)
      for (let i = 0; i < 20; i++) {
        const value = `${round}.${i}`
        const sending = producer.send({ topic: 't', messages: [{ key: 'k', value }] })
        if (i === 10) await cluster.kill(writer)
        await sending
        sent.push(value)
      }
      await cluster.restart()
    }
    const stored: string[] = []
    for await (const { value } of cluster.broker(1).read('t')) stored.push(String(value))
    assert.deepEqual(stored, sent)
    await eventually(30_000, 'the consumer has all of it', () => received.size === sent.length)
  })
})

it('a program exits once its embedded cluster is closed, and the cluster prints nothing', () => {
  const testing = pathToFileURL(join(root, 'src', 'testing.ts')).href
  const program = `
    import { startCluster } from '${testing}'
    const cluster = await startCluster()
    await cluster.createTopic('t')
    await cluster.kill(await cluster.writerOf('t', 0))
    await cluster.restart()
    await cluster.close()
    console.log('done')`
  const args = ['--input-type=module', '--eval', program]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 50_000 })
  assert.deepEqual([status, stdout, stderr], [0, 'done\n', ''])
})
