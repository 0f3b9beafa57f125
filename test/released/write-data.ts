/**
 * Writes the data directories that every later release must open, with the release whose promise they are:
 *
 *     node test/released/write-data.ts CHECKOUT test/released/NAME
 *
 * `stopped` was left in order, `killed` by SIGKILL, twice, with a damaged record between. `backup` is what `tidelog backup` wrote of a
 * running broker, and `log` was written by `openLog`. The first three have the contents of `queues.ts` and of `level-13.ts` to `level-17.ts`. Beside each archive stands what the release itself read from it last.
 * They are made once, by the release, and never again.
 */
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Kafka, logLevel } from 'kafkajs'
import { compress } from '../../src/platform/compute/compress.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { type BatchOptions, buildBatch, type RecordDraft } from '../../src/wire/build-batch.ts'
import { pack } from '../support/archive.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { storedCodecs } from '../support/stored-batches.ts'
import { tempDir } from '../support/temp-dir.ts'
import { TextClient } from '../support/text-client.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { contentsOf } from './contents.ts'
import { leaveLevel13 } from './level-13.ts'
import { leaveLevel14 } from './level-14.ts'
import { leaveLevel15 } from './level-15.ts'
import { leaveLevel16 } from './level-16.ts'
import { leaveLevel17 } from './level-17.ts'
import { leaveJobs } from './queues.ts'

/** The smallest there are: journal files are mostly zeros. */
const set = {
  'tidelog.journal.bytes': 16 << 20,
  'offsets.topic.num.partitions': 2,
  'tidelog.audit.topic.enable': 'true',
}
const keepForEver = { 'retention.ms': -1 }
const rot = 'this value will be damaged'

const [checkout, target] = process.argv.slice(2).map(path => resolve(path))
if (checkout === undefined || target === undefined) throw new Error('usage: write-data.ts CHECKOUT FOLDER')

/** The release's own program in place of this checkout's. */
const start = (dataDir: string) =>
  Tidelog.start({
    dataDir,
    set,
    textPort: 0,
    httpPort: 0,
    under: ['sh', '-c', 'shift; exec "$0" "$@"', join(checkout, 'bin', 'tidelog')],
  })

await writeBroker('stopped', async (dir, tidelog) => {
  await keep('stopped', dir, tidelog, () => tidelog.stop())
})
await writeBroker('killed', async (dir, first) => {
  await damage(dir, first)
  await using second = await start(dir)
  await using client = await KafkaClient.connect(second.port)
  // The segment is full, and is sealed with its hole.
  await produce(client, 'damaged', [{ value: 'behind the damage' }, { value: 'the last of its segment' }])
  await produce(client, 'damaged', [{ value: 'in the next segment' }])
  await keep('killed', dir, second, () => second.kill())
})
await writeBroker('backup', async (_, tidelog) => {
  await using backups = await tempDir()
  execFileSync(join(checkout, 'bin', 'tidelog'), ['backup', backups.path, '--brokers', tidelog.address])
  await keep('backup', backups.path, tidelog, () => tidelog.stop())
})
await writeLog()

async function writeBroker(name: string, leave: (dir: string, tidelog: Tidelog) => Promise<void>): Promise<void> {
  await using dir = await tempDir()
  const data = join(dir.path, name)
  await using tidelog = await start(data)
  await using client = await KafkaClient.connect(tidelog.port)
  await fillTopics(client)
  await fillJournal(client, data)
  await sendSequences(client)
  await leaveJobs(tidelog.httpPort)
  await leaveLevel13(tidelog, { program: join(checkout!, 'bin', 'tidelog') })
  await leaveLevel14(tidelog.httpPort)
  await leaveLevel15(tidelog.httpPort)
  await leaveLevel16(tidelog, { hasTable: false })
  await leaveLevel17(tidelog, { hasTable: false })
  // Last, so that it is still in the journal alone.
  await client.createTopic('damaged', 1, { ...keepForEver, 'tidelog.segment.records': 4 })
  await produce(client, 'damaged', [{ value: 'before the damage' }])
  await produce(client, 'damaged', [{ value: rot }])
  await commitOffsets(client, tidelog)
  await leave(data, tidelog)
}

async function keep(name: string, dir: string, tidelog: Tidelog, end: () => Promise<unknown>): Promise<void> {
  {
    await using client = await KafkaClient.connect(tidelog.port)
    const contents = await contentsOf(client)
    writeFileSync(join(target!, `${name}.json`), JSON.stringify({ leftAtMs: Date.now(), contents }))
  }
  await end()
  pack(dir, join(target!, `${name}.tar.gz`))
}

async function produce(
  client: KafkaClient,
  topic: string,
  records: readonly RecordDraft[],
  options: BatchOptions = {},
) {
  const batch = buildBatch(records, { baseTimestamp: Date.now(), ...options })
  const { error, message } = await client.produce(topic, 0, batch)
  if (error !== 'NONE') throw new Error(`${topic}: ${error} ${message}`)
}

async function fillTopics(client: KafkaClient): Promise<void> {
  await client.createTopic('codecs', 1, { ...keepForEver, 'max.message.bytes': 2_000_000 })
  for (const codec of storedCodecs) {
    const records = [1, 2, 3].map(n => ({
      key: `${n}`,
      value: `${codec} `.repeat(50 * n),
      headers: [['n', `${n}`]] as const,
    }))
    await produce(client, 'codecs', [...records, { key: 'tombstone', value: null }], {
      compression: { codec, compress: bytes => compress(codec, null, bytes) },
    })
  }
  await client.createTopic('partitions', 3)
  for (const partition of [0, 2]) {
    await client.produce('partitions', partition, buildBatch([{ value: `in ${partition}`, timestampMs: Date.now() }]))
  }
  await client.createTopic('segments', 1, { ...keepForEver, 'tidelog.segment.records': 4 })
  for (let n = 0; n < 11; n++) await produce(client, 'segments', [{ value: `${2 * n}` }, { value: `${2 * n + 1}` }])
  await trim(client, 'segments', 6)
  await client.createTopic('compacted', 1, { 'cleanup.policy': 'compact', 'compression.type': 'gzip' })
  for (const value of ['first', 'second']) await produce(client, 'compacted', [{ key: 'k', value }])
  await client.createTopic('relaxed', 1, { 'tidelog.flush': 'relaxed', 'retention.bytes': 1_000_000 })
  await produce(client, 'relaxed', [{ value: 'written, not synced' }])
  // As old clients send it: the header does not know the highest timestamp.
  await client.createTopic('old-clients', 1, keepForEver)
  await produce(
    client,
    'old-clients',
    [
      { value: 'old', timestampMs: 1 },
      { value: 'new', timestampMs: Date.now() },
    ],
    {
      maxTimestamp: 1,
    },
  )
  await client.createTopic('deleted')
  await produce(client, 'deleted', [{ value: 'gone' }])
  await client.deleteTopic('deleted')
}

async function trim(client: KafkaClient, name: string, offset: number): Promise<void> {
  const topics = [{ name, partitions: [{ partitionIndex: 0, offset }] }]
  const { topics: answers } = await client.call(apis.deleteRecords, 2, { topics, timeoutMs: 10_000 })
  if (answers[0]?.partitions[0]?.errorCode !== 0) throw new Error(`${name} could not be trimmed`)
}

/** Until journal files are used again and there is a checkpoint table; of the records themselves nothing stays. */
async function fillJournal(client: KafkaClient, dir: string): Promise<void> {
  await client.createTopic('trimmed', 1, { 'file.delete.delay.ms': 1, 'segment.bytes': 1 << 20 })
  for (let n = 0; n < 20; n++) await produce(client, 'trimmed', [{ value: 'x'.repeat(1_000_000) }])
  await trim(client, 'trimmed', 20)
  await eventually(20_000, 'a checkpoint table', () => readdirSync(dir).some(name => /^checkpoint\.\d+$/.test(name)))
}

/** More batches than the window remembers. */
async function sendSequences(client: KafkaClient): Promise<void> {
  await client.createTopic('sequences', 1, keepForEver)
  const { producerId, producerEpoch } = await client.call(apis.initProducerId, 4, {
    transactionalId: null,
    transactionTimeoutMs: 60_000,
  })
  for (let baseSequence = 0; baseSequence < 7; baseSequence++) {
    await produce(client, 'sequences', [{ value: `${baseSequence}`, timestampMs: 1_700_000_000_000 }], {
      producerId,
      producerEpoch,
      baseSequence,
    })
  }
}

async function commitOffsets(client: KafkaClient, tidelog: Tidelog): Promise<void> {
  const partitions = [{ partitionIndex: 0, committedOffset: 7, committedMetadata: 'by hand' }]
  for (const committedOffset of [3, 7]) {
    await client.call(apis.offsetCommit, 8, {
      groupId: 'billing',
      memberId: '',
      topics: [{ name: 'codecs', partitions: [{ ...partitions[0]!, committedOffset }] }],
    })
  }
  const kafka = new Kafka({ brokers: [tidelog.address], logLevel: logLevel.NOTHING })
  const consumer = kafka.consumer({ groupId: 'readers', maxWaitTimeInMs: 50 })
  await consumer.connect()
  await consumer.subscribe({ topics: ['segments', 'compacted'], fromBeginning: true })
  const seen = new Set<string>()
  await consumer.run({ eachMessage: async ({ topic, message }) => void seen.add(`${topic} ${message.offset}`) })
  await eventually(20_000, 'the consumer at the end', () => seen.has('segments 21') && seen.has('compacted 1'))
  await consumer.disconnect()
  await using text = await TextClient.connect(tidelog.textPort)
  for (const command of ['REGISTER lines', 'PUT lines one', 'PUT lines two', 'PUT lines three', 'GET lines']) {
    await text.say(command)
  }
  const committed = () => client.call(apis.offsetFetch, 8, { groups: [{ groupId: 'text', topics: null }] })
  await eventually(20_000, "the text protocol's cursor", async () => (await committed()).groups[0]?.topics.length === 1)
}

/** Killed before the record had left the journal, where it then rots. */
async function damage(dir: string, tidelog: Tidelog): Promise<void> {
  await tidelog.kill()
  const journal = join(dir, 'journal')
  const damaged = readdirSync(journal).filter(name => {
    const bytes = readFileSync(join(journal, name))
    const at = bytes.indexOf(rot)
    if (at < 0) return false
    bytes.write('T', at)
    writeFileSync(join(journal, name), bytes)
    return true
  })
  if (damaged.length !== 1) throw new Error(`${damaged.length} journal files have the record that is to be damaged`)
}

async function writeLog(): Promise<void> {
  await using dir = await tempDir()
  const { openLog } = (await import(
    pathToFileURL(join(checkout!, 'src/index.ts')).href
  )) as typeof import('../../src/index.ts')
  const data = join(dir.path, 'log')
  const log = await openLog(data, { name: 'events' })
  await log.appendAll(['one', { key: 'k', value: 'two', headers: { a: 'b' } }, 'three'])
  await log.seal()
  await log.append('four')
  await log.trim(1)
  await log.cursor('mailer').save(2)
  await (await log.beside('other')).append('beside')
  await log.close()
  pack(data, join(target!, 'log.tar.gz'))
}
