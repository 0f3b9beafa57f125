/** Topics that refuse records whose schema id is not registered for them. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { gzipSync } from 'node:zlib'
import { batchOf, errorIn } from '../src/broker/testing/test-broker.ts'
import { strategyPackage } from '../src/config/topic-settings.ts'
import { type ProducerRecord, startBroker } from '../src/index.ts'
import { startCluster } from '../src/testing.ts'
import { apis } from '../src/wire/api-keys.ts'
import { portOf } from './console/groups.ts'
import { ask } from './support/http.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { avroOf, framed, registryAt } from './support/registry.ts'

const values = { 'confluent.value.schema.validation': true }
let broker: Awaited<ReturnType<typeof startBroker>>
let r: ReturnType<typeof registryAt>
before(async () => {
  broker = await startBroker({ http: true, text: true })
  r = registryAt(broker.schemaRegistry)
})
after(() => broker.close())

const withId = (id: number) => ({ value: framed(id, '02') })
const isTaken = (topic: string, record: ProducerRecord) =>
  broker.produce(topic, [record]).then(
    () => true,
    error => (/schema\.validation/.test(error.message) ? false : Promise.reject(error)),
  )

describe('a topic that validates schema ids', () => {
  it('accepts the ids and GUIDs of its subject, also of soft-deleted versions, and null values', async () => {
    await broker.createTopic('orders', { configs: values })
    const id = await r.add('orders-value', avroOf('a'))
    const ofOther = await r.add('other-value', avroOf('b'))
    const ofKeys = await r.add('orders-key', avroOf('c'))
    const inHeader = (name: Buffer) => ({ value: 'data', headers: { __value_schema_id: name } })
    const byGuid = async (id: number) =>
      inHeader(Buffer.from(`01${(await r.ok(`GET /schemas/ids/${id}`)).guid.replaceAll('-', '')}`, 'hex'))
    const good = [withId(id), inHeader(framed(id, '')), await byGuid(id)]
    const bad = [
      ...[ofOther, ofKeys, 0, 2 ** 31 - 1, 2 ** 32 - 1].map(withId),
      ...['', '{"a":1}', Buffer.of(0, 0, 0)].map(value => ({ value })),
      await byGuid(ofOther),
      { ...inHeader(framed(ofOther, '')), ...withId(id) },
    ]
    const taken = (records: readonly ProducerRecord[]) => Promise.all(records.map(one => isTaken('orders', one)))
    assert.deepEqual(await taken([...good, { key: 'any', value: null }]), [true, true, true, true])
    assert.deepEqual(await taken(bad), Array(bad.length).fill(false))
    await r.ok('DELETE /subjects/orders-value')
    assert.deepEqual(await taken(good), [true, true, true])
    await r.ok('DELETE /subjects/orders-value?permanent=true')
    assert.deepEqual(await taken(good), [false, false, false])
  })

  it('validates keys if confluent.key.schema.validation is set', async () => {
    await broker.createTopic('keyed', { configs: { 'confluent.key.schema.validation': true } })
    const ofKeys = await r.add('keyed-key', avroOf('k'))
    const ofValues = await r.add('keyed-value', avroOf('v'))
    const keys = [framed(ofKeys, '02'), null, framed(ofValues, '02'), 'text']
    assert.deepEqual(await Promise.all(keys.map(key => isTaken('keyed', { key, value: 'any' }))), [
      true,
      true,
      false,
      false,
    ])
  })

  const nested = 'syntax = "proto3"; package shop; message First {} message Outer { message Inner {} }'
  for (const [schemaType, name, schema] of [
    ['AVRO', 'shop.Paid', '{"type":"record","name":"Paid","namespace":"shop","fields":[]}'],
    ['JSON', 'Refund', '{"title":"Refund","type":"object"}'],
    ['PROTOBUF', 'shop.Outer.Inner', nested],
  ] as const) {
    it(`accepts only the subject that a record name strategy derives from a ${schemaType} schema`, async () => {
      const byName = `name-${schemaType}`
      const byBoth = `both-${schemaType}`
      const by = (name: string) => ({ ...values, 'confluent.value.subject.name.strategy': strategyPackage + name })
      await broker.createTopic(byName, { configs: by('RecordNameStrategy') })
      await broker.createTopic(byBoth, { configs: by('TopicRecordNameStrategy') })
      const takenAfter = async (subject: string) => {
        const record = withId(await r.add(subject, { schemaType, schema }))
        return [await isTaken(byName, record), await isTaken(byBoth, record)]
      }
      for (const subject of [`${byName}-value`, `${byBoth}-value`, `${byBoth}-eu-${name}`])
        assert.deepEqual(await takenAfter(subject), [false, false], subject)
      assert.deepEqual(await takenAfter(name), [true, false])
      assert.deepEqual(await takenAfter(`${byBoth}-${name}`), [true, true])
    })
  }

  it('refuses a whole batch, compressed or not, and names its invalid records', async () => {
    await using client = await KafkaClient.connect(portOf(broker.bootstrap))
    for (const type of ['producer', 'zstd']) {
      await broker.createTopic(type, { configs: { ...values, 'compression.type': type } })
      const good = withId(await r.add(`${type}-value`, avroOf('a')))
      for (const [at, options] of [{}, { compression: { codec: 'gzip', compress: gzipSync } } as const].entries()) {
        const send = async (...records: Parameters<typeof batchOf>[0]) => {
          const batch = batchOf(records, { ...options, baseTimestamp: Date.now() })
          const topicData = [{ name: type, partitionData: [{ index: 0, records: batch }] }]
          const { responses } = await client.call(apis.produce, 11, { acks: -1, timeoutMs: 30_000, topicData })
          const one = responses[0]!.partitionResponses[0]!
          return [errorIn(one), one.baseOffset, ...one.recordErrors.map(error => error.batchIndex)]
        }
        assert.deepEqual(await send(good, withId(77), good, 'text', withId(77)), ['INVALID_RECORD', -1, 1, 3, 4])
        assert.equal((await send(...Array.from({ length: 2000 }, (_, i) => withId(5000 + i)))).length, 102)
        assert.deepEqual(await send(good), ['NONE', at])
      }
    }
  })

  it('validates records from HTTP and the text protocol', async () => {
    await broker.createTopic('plain', { configs: values })
    const { status, text } = await ask(portOf(broker.http), '/api/v1/topics/plain/records', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ records: [{ value: 'text' }] }),
    })
    assert.equal(status, 400)
    assert.match(text, /record 0 has no schema id.*plain-value/)
    const socket = connect(portOf(broker.text), '127.0.0.1').end('PUT plain text\n')
    assert.match(String(await once(socket, 'data')), /^ERR .*no schema id/)
    socket.destroy()
  })

  it('validates queue jobs, and validates a scheduled job when its schedule is set', async () => {
    await using queue = await broker.queue('jobs', { codec: 'bytes' })
    const good = withId(await r.add('jobs-value', avroOf('a')))
    await using client = await KafkaClient.connect(portOf(broker.bootstrap))
    const configs = [{ name: 'confluent.value.schema.validation', value: 'true', configOperation: 0 }]
    const resources = [{ resourceType: 2, resourceName: 'jobs', configs }]
    await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })
    await assert.rejects(queue.add(withId(77)), /schema 77/)
    await assert.rejects(queue.add({ ...withId(77), id: 'a' }), /schema 77/)
    await assert.rejects(queue.schedule('daily', { everyMs: 86_400_000 }, withId(77)), /schema 77/)
    assert.equal((await queue.add({ ...good, id: 'a' })).offset, 0)
    await queue.schedule('daily', { everyMs: 86_400_000 }, good)
  })

  for (const where of ['a standalone broker', 'a cluster']) {
    it(`accepts a queue's dead letters and job results without a schema id, but no other such record (${where})`, async () => {
      await using cluster = where === 'a cluster' ? await startCluster({ brokers: 3 }) : null
      const node = cluster?.broker(1) ?? broker
      await node.createTopic('dlq.work', { configs: { ...values, 'errors.deadletterqueue.group.enable': true } })
      const ofResults = { 'tidelog.results.accept': true, 'cleanup.policy': 'compact,delete' }
      await node.createTopic('work.results', { partitions: 1, configs: { ...values, ...ofResults } })
      await using queue = await node.queue('work', { codec: 'string', deadLetters: 'dlq.work', keepResultsMs: 60_000 })
      await queue.add({ value: 'no id', id: 'a' })
      await (await queue.take({ waitMs: 30_000 }))[0]!.reject()
      for (const topic of ['dlq.work', 'work.results']) {
        assert.equal(
          (await node.read(topic, { until: 'never', signal: AbortSignal.timeout(30_000) }).next()).value?.offset,
          0,
        )
        await assert.rejects(node.produce(topic, [{ key: 'k', value: 'no id' }]), /no schema id/)
      }
    })
  }
})
