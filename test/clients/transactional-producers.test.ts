/**
 * Transactions as programs use them, on one node and on three: kafkajs in a loop of reading, changing and writing, and librdkafka by way of
 * kcat. What single requests are answered, `transactions-recorded.test.ts` shows.
 */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { type EachBatchPayload, Kafka, logLevel, type Producer } from 'kafkajs'
import { startCluster, type TestCluster } from '../../src/embed/cluster/cluster.ts'
import { atLeader } from '../support/at-leader.ts'
import { Cli } from '../support/cli.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { readEnds } from '../support/read-committed.ts'
import { TextClient } from '../support/text-client.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 40_000

for (const brokers of [1, 3]) {
  describe(`transactions on ${brokers === 1 ? 'one node' : `${brokers} nodes`}`, () => {
    let cluster: TestCluster
    let kafka: Kafka

    before(async () => {
      cluster = await startCluster({ brokers, text: true })
      kafka = new Kafka({ brokers: [...cluster.brokers], logLevel: logLevel.NOTHING })
    })
    after(() => cluster.close())

    const producerOf = async (transactionalId: string): Promise<Producer> => {
      const producer = kafka.producer({ transactionalId, idempotent: true, maxInFlightRequests: 1 })
      await producer.connect()
      return producer
    }

    /** What a reader of committed records gets, until `last` has come out of each partition. */
    const readUntil = async (topic: string, last: string, partitions: number): Promise<string[]> => {
      const consumer = kafka.consumer({ groupId: `readers of ${topic}` })
      await consumer.connect()
      await consumer.subscribe({ topic, fromBeginning: true })
      const seen: string[] = []
      await consumer.run({ eachMessage: async ({ message }) => void seen.push(String(message.value)) })
      await eventually(
        waitMsMax,
        `${last} in ${topic}`,
        () => seen.filter(value => value === last).length === partitions,
      )
      await consumer.disconnect()
      return seen
    }

    it('consume-transform-produce is exactly-once although every third transaction aborts', async () => {
      const values = Array.from({ length: 30 }, (_, i) => String(i))
      await cluster.createTopic('in')
      await cluster.createTopic('out', { partitions: 3 })
      const source = kafka.producer()
      await source.connect()
      await source.send({ topic: 'in', messages: values.map(value => ({ value })) })
      await source.disconnect()

      const producer = await producerOf('loop')
      const consumer = kafka.consumer({ groupId: 'loop', maxBytesPerPartition: 300 })
      await consumer.connect()
      await consumer.subscribe({ topic: 'in', fromBeginning: true })
      let tries = 0
      const { promise: finished, resolve: finish } = Promise.withResolvers<void>()
      const eachBatch = async ({ batch }: EachBatchPayload) => {
        for (const { value, offset } of batch.messages) {
          for (let isDone = false; !isDone; ) {
            const transaction = await producer.transaction()
            const messages = [0, 1].map(half => ({ key: `${value}-${half}`, value: `${value}-${half}` }))
            await transaction.send({ topic: 'out', messages })
            const partitions = [{ partition: batch.partition, offset: String(Number(offset) + 1) }]
            await transaction.sendOffsets({ consumerGroupId: 'loop', topics: [{ topic: batch.topic, partitions }] })
            isDone = ++tries % 3 !== 0
            if (isDone) await transaction.commit()
            else await transaction.abort()
          }
          if (String(value) === values.at(-1)) finish()
        }
      }
      await consumer.run({ autoCommit: false, eachBatch })
      await finished
      await consumer.disconnect()
      const end = await producer.transaction()
      const ends = [0, 1, 2].map(partition => ({ partition, value: 'end' }))
      await end.send({ topic: 'out', messages: ends })
      await end.commit()
      await producer.disconnect()

      const seen = await readUntil('out', 'end', 3)
      const wanted = values.flatMap(value => [`${value}-0`, `${value}-1`])
      assert.deepEqual(seen.filter(value => value !== 'end').sort(), wanted.sort())
      const admin = kafka.admin()
      await admin.connect()
      const [offsets] = await admin.fetchOffsets({ groupId: 'loop', topics: ['in'] })
      await admin.disconnect()
      assert.equal(offsets?.partitions[0]?.offset, '30')
    })

    it('the last stable offset does not go back after the leader restarts', async () => {
      await cluster.createTopic('stable')
      const producer = await producerOf('open')
      const committed = await producer.transaction()
      await committed.send({ topic: 'stable', messages: [{ value: 'one' }] })
      await committed.commit()
      const open = await producer.transaction()
      await open.send({ topic: 'stable', messages: [{ value: 'two' }] })
      const writer = await cluster.writerOf('stable', 0)
      await cluster.restart(writer)
      const ends = await atLeader(cluster, { topic: 'stable', partition: 0 }, client => readEnds(client, 'stable', 0))
      assert.deepEqual(ends, [2, 3])
      await producer.disconnect()
    })

    it("the text protocol's GET and `consume --group` return only committed records", async () => {
      await cluster.createTopic('mixed')
      const producer = await producerOf('mixes')
      const write = async (value: string) => {
        const transaction = await producer.transaction()
        await transaction.send({ topic: 'mixed', messages: [{ value }] })
        return transaction
      }
      await (await write('one')).commit()
      await (await write('two')).abort()
      await (await write('three')).abort()
      await (await write('four')).commit()
      const open = await write('five')

      const cli = new Cli(cluster.bootstrap)
      const consumed = async (...words: string[]) => (await cli.text(['consume', 'mixed', ...words])).trim().split('\n')
      assert.deepEqual(await consumed('--isolation=uncommitted'), ['one', 'two', 'three', 'four', 'five'])
      const readers = ['--isolation-level=read_committed', '--group=works'].map(flag =>
        cli.start(['consume', 'mixed', flag]),
      )
      for (const reader of readers)
        await eventually(waitMsMax, 'the wait for the transaction', () => /a transaction is open/.test(reader.stderr))

      const got: string[] = []
      for (let i = 0; i < 3; i++) {
        const [host, port] = cluster.broker((i % brokers) + 1).text!.split(':')
        await using text = await TextClient.connect(Number(port), host)
        got.push(await text.say('GET mixed'))
        if (i === 1) await open.abort()
      }
      assert.deepEqual(got, ['OK one', 'OK four', 'EMPTY'])
      for (const reader of readers) {
        const { code, stdout } = await reader.ended()
        assert.deepEqual([code, stdout], [0, 'one\nfour\n'])
      }
      await producer.disconnect()
    })

    it('kcat produces in a transaction, unless its transaction timeout exceeds the maximum', {
      skip: withoutKcat,
    }, async () => {
      await cluster.createTopic('piped')
      const write = (id: string, input: string, timeoutMs = 60_000) => {
        const configs = [`transactional.id=${id}`, `transaction.timeout.ms=${timeoutMs}`].flatMap(each => ['-X', each])
        return kcat(cluster.brokers[0]!, ['-P', '-t', 'piped', ...configs], { input })
      }
      const refused = await write('pipe', 'never\n', 900_001)
      assert.notEqual(refused.code, 0)
      assert.match(refused.stderr, /timeout/i)
      for (const line of ['one', 'two']) assert.equal((await write('pipe', `${line}\n`)).code, 0)
      const isolation = ['-X', 'isolation.level=read_committed']
      const read = await kcat(cluster.brokers[0]!, ['-C', '-t', 'piped', '-e', '-q', ...isolation])
      assert.equal(read.stdout, 'one\ntwo\n')
    })
  })
}
