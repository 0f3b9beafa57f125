/** The routes that read records, on real brokers; every response is held against the OpenAPI description. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { startBroker } from '../../src/index.ts'
import { codecs } from '../../src/io/compute.ts'
import { compress } from '../../src/platform/compute/compress.ts'
import type { PageRecord, RecordsPage } from '../../src/services/gateway/browse/types.ts'
import { startCluster } from '../../src/testing.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type Api, apiAt, basic } from '../support/openapi.ts'
import { quick } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'

const portOf = (address: string | null) => Number(address?.split(':')[1])
const textOf = ({ value }: PageRecord) => (value !== null && 'text' in value ? value.text : value)
const numbered = (count: number) => Array.from({ length: count }, (_, i) => `v${i}`)

async function page(api: Api, query = '', topic = 't'): Promise<RecordsPage> {
  const { status, body, text } = await api<RecordsPage>('GET', `/api/v1/topics/${topic}/records?${query}`)
  assert.equal(status, 200, text)
  return body
}

/** All pages. */
async function walk(api: Api, query = '', topic = 't'): Promise<PageRecord[]> {
  const records: PageRecord[] = []
  for (let next = await page(api, query, topic); ; ) {
    assert.deepEqual(next.unavailable, [])
    records.push(...next.records)
    if (next.done) return records
    const { cursor } = query.includes('order=oldest') ? next.newer : next.older
    next = await page(api, `${query.replace(/(?:timeMs|offset)=\d+/, '')}&cursor=${cursor}`, topic)
  }
}

async function exported(api: Api, query = ''): Promise<Record<string, unknown>[]> {
  const { text } = await api('GET', `/api/v1/topics/t/export?${query}`)
  return text
    .split('\n')
    .slice(0, -1)
    .map(line => JSON.parse(line))
}

test('the records API reads every compression codec, and reports and skips corrupt or oversized batches', async () => {
  await using broker = await startBroker({ http: true })
  await using client = await KafkaClient.connect(portOf(broker.bootstrap))
  const api = apiAt(portOf(broker.http))
  await broker.createTopic('t')
  const send = async (value: string, codec: (typeof codecs)[number], pack: (plain: Buffer) => Buffer) => {
    const batch = buildBatch([{ value, timestampMs: Date.now() + 60_000 }], { compression: { codec, compress: pack } })
    assert.equal((await client.produce('t', 0, batch)).error, 'NONE')
  }
  const huge = gzipSync(Buffer.alloc(70 << 20), { level: 1 })
  for (const codec of codecs) await send(`by ${codec}`, codec, plain => compress(codec, null, plain))
  await send('', 'gzip', () => huge)
  await send('', 'gzip', () => gzipSync('these are no records'))
  await broker.produce('t', { value: 'last' })

  const all = await page(api, 'order=oldest&limit=500')
  const records = await walk(api, 'order=oldest&search=BY')
  assert.deepEqual(
    records.map(one => [one.compression, textOf(one)]),
    codecs.map(codec => [codec, `by ${codec}`]),
  )
  assert.deepEqual((await walk(api, 'search=z.{2}d$&match=pattern')).map(textOf), ['by zstd'])
  const problems = (await exported(api)).filter(line => 'problem' in line)
  assert.deepEqual(
    problems.map(({ offset, end }) => [offset, end]),
    [
      [5, 6],
      [6, 7],
    ],
  )
  assert.match(String(problems[0]?.['problem']), /decompresses to more than/)
  assert.equal(all.unreadable[0]?.offset, 5)
  assert.equal((await walk(api)).length, 6)
})

test('a 10 MiB value is truncated in previews, but searched, downloaded and exported in full', async () => {
  await using broker = await startBroker({ http: true })
  const api = apiAt(portOf(broker.http))
  await broker.createTopic('t', { configs: { 'max.message.bytes': 11 << 20 } })
  const value = `${'x'.repeat(10 << 20)}the end`
  const invalid = Buffer.from([0x61, 0xc3, 0x28])
  for (const record of [{ value: 'small' }, { value }, { key: invalid, value: null }]) await broker.produce('t', record)
  const { text, body } = await api<RecordsPage>('GET', '/api/v1/topics/t/records?search=the+end')
  assert.ok(text.length < 3_000)
  assert.equal(body.records[0]?.match?.text ?? (await walk(api, 'search=the+end'))[0]?.match?.text, 'the end')
  const at = '/api/v1/topics/t/partitions/0/records'
  const one = await api<PageRecord>('GET', `${at}/1`)
  assert.deepEqual(one.body.value, { text: value.slice(0, 256 * 1024), bytes: value.length, cut: true })
  const whole = await api('GET', `${at}/1/value`)
  assert.ok(whole.text === value)
  assert.equal(whole.headers['content-disposition'], 'attachment; filename="t-0-1.value"')
  const lines = await exported(api)
  assert.ok(lines[1]?.['value'] === value)
  assert.deepEqual([lines[2]?.['keyBase64'], lines[2]?.['value']], [invalid.toString('base64'), null])
  for (const path of ['2/value', '3']) assert.equal((await api('GET', `${at}/${path}`)).body['code'], 'UNKNOWN_RECORD')
})

test('an export selects records by search, time, offset and partition, and can be CSV', async () => {
  await using broker = await startBroker({ http: true })
  const api = apiAt(portOf(broker.http))
  await broker.createTopic('t', { partitions: 2 })
  const timestampMs = Date.now()
  for (const [i, value] of numbered(12).entries()) {
    await broker.produce('t', { value, timestampMs: timestampMs + i }, { partition: i % 2 })
  }
  const values = async (query: string) => (await exported(api, query)).map(({ value }) => value)
  assert.deepEqual(await values('search=v1'), ['v10', 'v1', 'v11'])
  assert.deepEqual(await values(`timeMs=${timestampMs + 2}`), ['v0', 'v2', 'v1'])
  assert.deepEqual(await values('order=oldest&offset=4&partitions=1'), ['v9', 'v11'])
  const { text } = await api('GET', '/api/v1/topics/t/export?format=csv-semicolon&search=v0')
  const head = '\ufefftopic;partition;offset;timestamp;key;value;headers;transaction;note\r\n'
  assert.equal(text, `${head}"t";0;0;${new Date(timestampMs).toISOString()};;"v0";;;\r\n`)
})

test('the records API refuses invalid requests with the reason, even on an empty topic', async () => {
  await using broker = await startBroker({ http: true })
  const api = apiAt(portOf(broker.http))
  await broker.createTopic('t')
  const { cursor } = (await page(api)).older
  await broker.deleteTopic('t')
  await broker.createTopic('t')
  const cases = {
    'serach=a': /did you mean search/,
    'limit=501': /from 1 to 500/,
    'partitions=1': /no partition 1/,
    'partitions=0-999999': /not a list/,
    'offset=1&timeMs=1': /only one of/,
    'offset=-1': /whole number/,
    'cursor=x': /not valid/,
    [`cursor=${cursor}`]: /created again/,
    'search=(&match=pattern': /pattern is not valid/,
    'search=a&search=b': /more than once/,
    [`search=${'a'.repeat(1_001)}`]: /more than 1000/,
  }
  for (const [query, cause] of Object.entries(cases)) {
    const { status, text } = await api('GET', `/api/v1/topics/t/records?${query}`)
    assert.equal(status, 400, query)
    assert.match(text, cause)
  }
  assert.equal((await api('GET', '/api/v1/topics/t/export?search=(&match=pattern')).status, 400)
  assert.equal((await api('GET', '/api/v1/topics/none/records')).body['code'], 'UNKNOWN_TOPIC')
})

test('the records API needs the Read permission, and does not reveal whether a forbidden topic exists', async () => {
  await using broker = await startBroker({ http: true, users: { admin: 'open sesame', ada: 'secret' } })
  for (const topic of ['mine', 'described', 'hidden']) {
    await broker.createTopic(topic)
    await broker.produce(topic, { value: topic })
  }
  await broker.addRule({ user: 'ada', operations: 'read', topic: 'mine' })
  await broker.addRule({ user: 'ada', operations: 'describe', topic: 'described' })
  const api = apiAt(portOf(broker.http), basic('ada', 'secret'))
  for (const path of ['records', 'export', ...['', '/value'].map(field => `partitions/0/records/0${field}`)]) {
    const statuses = []
    for (const topic of ['mine', 'described', 'hidden', 'none']) {
      statuses.push((await api('GET', `/api/v1/topics/${topic}/${path}`)).status)
    }
    assert.deepEqual(statuses, [200, 403, 403, 403], path)
    assert.equal((await apiAt(portOf(broker.http))('GET', `/api/v1/topics/mine/${path}`)).status, 401)
  }
})

test('the bytes that a search reads count against the fetch quota, even if it finds nothing', async () => {
  await using broker = await startBroker({ http: true })
  await using client = await KafkaClient.connect(portOf(broker.bootstrap))
  const api = apiAt(portOf(broker.http))
  await broker.createTopic('t')
  for (let i = 0; i < 8; i++) await broker.produce('t', { value: 'x'.repeat(900_000) })
  const ops = [{ key: 'consumer_byte_rate', value: 1_000, remove: false }]
  const entries = [{ entity: [{ entityType: 'user', entityName: null }], ops }]
  assert.equal(
    (await client.call(apis.alterClientQuotas, 1, { entries, validateOnly: false })).entries[0]?.errorCode,
    0,
  )
  const first = await page(api, 'search=needle')
  assert.ok(!first.done && first.scanned > 0 && first.scanned < 3)
  for (const path of ['records', 'export']) assert.equal((await api('GET', `/api/v1/topics/t/${path}`)).status, 429)
})

test('the records API pages through compacted logs, and moves an outdated cursor to the log start offset', async () => {
  await using broker = await startBroker({ http: true, configs: { 'log.cleaner.backoff.ms': 50 } })
  await using client = await KafkaClient.connect(portOf(broker.bootstrap))
  const api = apiAt(portOf(broker.http))
  const configs = {
    'cleanup.policy': 'compact,delete',
    'tidelog.segment.records': 2_000,
    'min.cleanable.dirty.ratio': 0,
  }
  await broker.createTopic('t', { configs })
  for (const key of ['a', 'b', 'c']) {
    for (let i = 0; i < 4; i++)
      await broker.produce(
        't',
        numbered(1_000).map(value => ({ key, value })),
      )
  }
  for (let i = 0; i < 3; i++)
    await broker.produce(
      't',
      numbered(1_000).map(value => ({ key: 'd', value })),
    )
  const firstTwo = async () => (await page(api, 'order=oldest&limit=2')).records.map(({ offset }) => offset)
  await eventually(30_000, 'compaction', async () => `${await firstTwo()}` === '3999,7999')
  assert.deepEqual(
    (await walk(api, 'offset=9000&limit=1')).filter(one => one.offset < 8_000).map(one => one.offset),
    [7_999, 3_999],
  )
  assert.match((await api('GET', '/api/v1/topics/t/partitions/0/records/5')).text, /compaction has removed it/)

  const { cursor } = (await page(api, 'order=oldest&limit=1')).newer
  const topics = [{ name: 't', partitions: [{ partitionIndex: 0, offset: 14_990 }] }]
  await client.call(apis.deleteRecords, 2, { topics, timeoutMs: 10_000 })
  assert.equal((await page(api, `order=oldest&cursor=${cursor}`)).records[0]?.offset, 14_990)
  assert.equal((await walk(api)).length, 10)
  assert.match((await api('GET', '/api/v1/topics/t/partitions/0/records/5')).text, /begins at offset 14990/)
})

test('a diskless topic is read from the object store after its disk is lost', async () => {
  await using broker = await startBroker({ http: true, stateless: true })
  await broker.createTopic('t', { configs: { 'tidelog.segment.records': 100 } })
  const timestampMs = Date.now()
  const records = numbered(350).map((value, i) => ({ value, timestampMs: timestampMs + i }))
  for (let at = 0; at < records.length; at += 50) await broker.produce('t', records.slice(at, at + 50))
  await broker.wipe()
  const api = apiAt(portOf(broker.http))
  assert.deepEqual((await walk(api, 'limit=120')).map(textOf), numbered(350).reverse())
  assert.deepEqual((await page(api, `timeMs=${timestampMs + 123}&limit=1`)).records.map(textOf), ['v123'])
})

test('the records API pages and seeks by time across local segments and tiered storage', async () => {
  await using dir = await tempDir()
  await using broker = await Tidelog.start({
    dataDir: join(dir.path, 'data'),
    httpPort: 0,
    flags: ['--store', join(dir.path, 'store')],
    set: { ...quick, 'log.segment.delete.delay.ms': 0 },
  })
  await using client = await KafkaClient.connect(broker.port)
  const api = apiAt(broker.httpPort)
  const configs = { 'remote.storage.enable': 'true', 'local.retention.ms': 1, 'tidelog.segment.records': 100 }
  await client.createTopic('t', 1, configs)
  const timestampMs = Date.now() - 1_000
  const records = numbered(250).map((value, i) => ({ value, timestampMs: timestampMs + i }))
  for (let at = 0; at < records.length; at += 50) await client.produce('t', 0, buildBatch(records.slice(at, at + 50)))
  const places = async () => (await api('GET', '/api/v1/topics/t/segments')).text.match(/"place":"store"/g)?.length
  await eventually(30_000, 'two segments only in the store', async () => ((await places()) ?? 0) >= 2)
  assert.deepEqual((await walk(api, 'limit=70')).map(textOf), numbered(250).reverse())
  assert.deepEqual((await page(api, `timeMs=${timestampMs + 123}&limit=1`)).records.map(textOf), ['v123'])
})

test("the records API of any node shows transaction states, and continues a dead leader's cursor", async () => {
  await using cluster = await startCluster({ brokers: 3, http: true })
  await cluster.createTopic('t', { partitions: 3 })
  const apiOf = (id: number) => apiAt(portOf(cluster.broker(id).http))
  const open = (transactionalId: string) =>
    TransactionalProducer.open({
      brokers: cluster.brokers,
      transactionalId,
      topic: 't',
      version: 2,
      timeoutMs: 600_000,
    })
  await using one = await open('one')
  await using hanging = await open('hanging')
  const transact = async (value: string) => {
    await one.send(0, value)
    await one.end(value === 'committed')
  }
  for (const value of ['committed', 'aborted']) await transact(value)
  await hanging.send(0, 'open')
  for (const value of ['aborted', 'committed']) await transact(value)
  const expected = ['committed', 'aborted', 'open', 'aborted', 'committed']
  await eventually(
    20_000,
    'the last marker',
    async () => (await page(apiOf(1), 'order=oldest&limit=1')).newer.offsets === 8,
  )
  for (const id of [1, 2, 3]) {
    const records = await walk(apiOf(id), 'order=oldest&limit=2')
    assert.deepEqual(
      records.map(record => [textOf(record), record.transaction]),
      expected.map(state => [state, state]),
    )
  }
  assert.deepEqual(
    (await exported(apiOf(2), 'aborted=hide')).map(line => line['transaction']),
    ['committed', 'open', 'committed'],
  )

  await cluster.createTopic('u', { partitions: 3 })
  const timestampMs = Date.now()
  for (const [i, value] of numbered(30).entries()) {
    await cluster.broker(1).produce('u', { value, timestampMs: timestampMs + i }, { partition: i % 3 })
  }
  for (const id of [1, 2, 3]) {
    assert.deepEqual((await page(apiOf(id), `timeMs=${timestampMs + 13}&limit=2`, 'u')).records.map(textOf), [
      'v13',
      'v12',
    ])
  }
  const leader = await cluster.writerOf('u', 0)
  const [other, last] = [1, 2, 3].filter(id => id !== leader) as [number, number]
  const { older } = await page(apiOf(leader), 'limit=10', 'u')
  await cluster.kill(leader)
  // A page during the failover is complete, or says what it lacks.
  const rest = await eventually(20_000, 'a complete page', async () => {
    const next = await page(apiOf(other), `cursor=${older.cursor}`, 'u')
    return next.unavailable.length === 0 && next.done && next
  })
  assert.deepEqual(rest.records.map(textOf), numbered(20).reverse())

  const alone = apiOf(other)
  await cluster.kill(last)
  const partial = await eventually(20_000, 'a page without leaders', async () => {
    const next = await page(alone, '', 'u')
    assert.ok(next.records.length === 30 || next.unavailable.length > 0)
    return next.unavailable.length > 0 && next
  })
  assert.match(partial.unavailable[0]?.message ?? '', /No leader responds/)
  assert.equal((await alone('GET', '/api/v1/topics/u/export')).body['code'], 'UNAVAILABLE')
})
