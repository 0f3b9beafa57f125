/** Clients read a topic whose beginning lies only in an object store, and notice nothing. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { apis } from '../../src/wire/api-keys.ts'
import { listOffsetsTimes } from '../../src/wire/messages/list-offsets.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { TextClient } from '../support/text-client.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const topic = 'clicks'
const records = 300
const valueBytes = 40_000
const startMs = Date.now() - 3_600_000
const textOf = (i: number) => `${i} `.padEnd(valueBytes, String(i % 10))

for (const kind of ['a folder', 'an S3 server'] as const) {
  describe(`a topic whose oldest segments are only in ${kind}`, {
    skip: kind === 'an S3 server' && skipWithoutS3,
  }, () => {
    let s3: S3Server | null = null
    let dir: TempDir
    let tidelog: Tidelog
    let client: KafkaClient
    let kafka: Kafka

    before(async () => {
      dir = await tempDir()
      if (kind === 'an S3 server') s3 = await S3Server.start(join(dir.path, 's3'))
      tidelog = await start()
      client = await KafkaClient.connect(tidelog.port)
      kafka = new Kafka({ brokers: [tidelog.address], logLevel: logLevel.NOTHING })
      await fill()
      await eventually(30_000, 'the beginning to leave the disk', async () => (await border('earliestLocal')) >= 200)
    })
    after(async () => {
      await client[Symbol.asyncDispose]()
      await tidelog[Symbol.asyncDispose]()
      await s3?.kill()
      await dir[Symbol.asyncDispose]()
    })

    const start = () =>
      Tidelog.start({
        dataDir: join(dir.path, 'data'),
        httpPort: 0,
        textPort: 0,
        flags: ['--store', s3?.storeUrl() ?? join(dir.path, 'store')],
        env: s3 === null ? {} : s3Environment,
        set: {
          'remote.log.manager.task.interval.ms': 100,
          'tidelog.store.metadata.ms': 100,
          'log.segment.delete.delay.ms': 0,
        },
      })

    async function fill(): Promise<void> {
      const admin = kafka.admin()
      await admin.connect()
      const configs = { 'remote.storage.enable': 'true', 'local.retention.bytes': '1', 'segment.bytes': '2000000' }
      const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }))
      await admin.createTopics({ topics: [{ topic, numPartitions: 1, configEntries }] })
      await admin.disconnect()
      const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
      await producer.connect()
      for (let i = 0; i < records; i += 10) {
        const messages = Array.from({ length: 10 }, (_, j) => ({
          value: textOf(i + j),
          timestamp: String(startMs + (i + j) * 1000),
        }))
        await producer.send({ topic, messages })
      }
      await producer.disconnect()
    }

    async function border(time: keyof typeof listOffsetsTimes | number): Promise<number> {
      const timestamp = typeof time === 'number' ? time : listOffsetsTimes[time]
      const partitions = [{ partitionIndex: 0, timestamp }]
      const answer = await client.call(apis.listOffsets, 11, { replicaId: -1, topics: [{ name: topic, partitions }] })
      const found = answer.topics[0]?.partitions[0]
      assert.equal(found?.errorCode, 0)
      return found?.offset ?? -1
    }

    async function readByGroup(groupId: string): Promise<string[]> {
      const consumer = kafka.consumer({ groupId })
      await consumer.connect()
      await consumer.subscribe({ topic, fromBeginning: true })
      const values: string[] = []
      await new Promise<void>(resolve => {
        void consumer.run({
          async eachMessage({ message }) {
            values.push(String(message.value))
            if (values.length === records) resolve()
          },
        })
      })
      await consumer.disconnect()
      return values
    }

    /** The page is the same for two seconds, so that it is asked for once. */
    async function getsOfReaders(): Promise<number> {
      const metrics = await (await fetch(`http://127.0.0.1:${tidelog.httpPort}/metrics`)).text()
      const line = /^tidelog_store_requests_total\{op="get",why="read"\} (\d+)$/m.exec(metrics)
      return Number(line?.[1] ?? 0)
    }

    it('has no local file of its first segment, and still starts at offset 0', async () => {
      const topics = join(tidelog.dataDir, 'topics')
      const folder = readdirSync(topics).find(name => existsSync(join(topics, name, `${'0'.repeat(20)}.1.log`)))
      assert.equal(folder, undefined)
      assert.equal(await border('earliest'), 0)
    })

    it('is read completely by ten kafkajs groups with at most 20 requests to the store', async () => {
      const all = await Promise.all(Array.from({ length: 10 }, (_, i) => readByGroup(`group-${i}`)))
      for (const values of all)
        assert.deepEqual(
          values,
          Array.from({ length: records }, (_, i) => textOf(i)),
        )
      const gets = await getsOfReaders()
      assert.ok(gets > 0 && gets <= 20, `${gets} requests for 12 MB in 7 segments`)
    })

    it('is read by kcat, from the beginning and from a time', { skip: withoutKcat }, async () => {
      const run = (from: string) => kcat(tidelog.address, ['-C', '-q', '-e', '-t', topic, '-o', from, '-f', '%o %S\\n'])
      const lines = Array.from({ length: records }, (_, i) => `${i} ${valueBytes}\n`)
      const whole = await run('beginning')
      assert.deepEqual([whole.code, whole.stdout], [0, lines.join('')])
      const since = await run(`s@${startMs + 50_000}`)
      assert.deepEqual([since.code, since.stdout], [0, lines.slice(50).join('')])
    })

    it('shows where each segment is stored, in the HTTP API and in metrics', async () => {
      const answer = await fetch(`http://127.0.0.1:${tidelog.httpPort}/api/v1/topics/${topic}/segments`)
      const { partitions } = (await answer.json()) as { partitions: { segments: { place: string }[] }[] }
      const places = partitions[0]?.segments.map(({ place }) => place).join(' ') ?? ''
      assert.match(places, /^(store ){6,}both disk$/)
      const wanted = { disk: 1, both: 1, store: places.split(' ').length - 2 }
      await eventually(30_000, 'the metrics to say the same', async () => {
        const page = await (await fetch(`http://127.0.0.1:${tidelog.httpPort}/metrics`)).text()
        return Object.entries(wanted).every(([place, count]) =>
          page.includes(`tidelog_topic_segments{topic="${topic}",place="${place}"} ${count}\n`),
        )
      })
    })

    it('is read by the text protocol', async () => {
      await using text = await TextClient.connect(tidelog.textPort)
      assert.equal(await text.say(`GET ${topic}`), `OK ${textOf(0)}`)
      assert.equal(await text.say(`GET ${topic}`), `OK ${textOf(1)}`)
      assert.equal(await text.say(`FETCH ${topic} 1 7`), `OK 8 ${textOf(7)}`)
    })

    it('reports its earliest local, latest tiered and earliest pending offsets in ListOffsets', async () => {
      const local = await border('earliestLocal')
      const stored = await border('latestTiered')
      const waiting = await border('earliestPendingUpload')
      assert.ok(local >= 200 && local <= stored, `${local}, ${stored}`)
      assert.equal(waiting, stored + 1)
      assert.equal(await border(startMs + 7000), 7)
    })

    it('makes a consumer wait while the object store is down, and is readable once the store is back', async t => {
      if (s3 === null) return t.skip('a folder does not go away')
      await tidelog.stop()
      tidelog = await start()
      kafka = new Kafka({ brokers: [tidelog.address], logLevel: logLevel.NOTHING })
      await s3.kill()
      const reading = readByGroup('patient')
      const consumed = await Promise.race([reading, sleep(3000, 'nothing')])
      assert.equal(consumed, 'nothing')
      await s3.restart()
      assert.equal((await reading).length, records)
    })
  })
}
