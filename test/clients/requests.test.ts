/**
 * Requests over a socket: what may be asked in which version, the order of answers, and the rules of producing that only raw
 * requests can break.
 */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { zstdCompressSync } from 'node:zlib'
import { noTopicId, type TopicId } from '../../src/base/ids.ts'
import { ropeOf, sliceRope } from '../../src/base/rope.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { type BatchOptions, buildBatch, updateBatchCrc } from '../../src/wire/build-batch.ts'
import { decodeResponse, encodeRequest } from '../../src/wire/exchange.ts'
import { kafkaErrors } from '../../src/wire/kafka-errors.ts'
import type { Draft } from '../../src/wire/messages/schema.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually, soonMs, within } from '../support/waiting.ts'

/** As Apache Kafka 4.4.0 has them, written out: a change of ours must not change this table by itself. */
const advertised: Readonly<Record<number, readonly [number, number]>> = {
  0: [0, 13],
  1: [4, 18],
  2: [1, 11],
  3: [0, 13],
  8: [2, 10],
  9: [1, 10],
  10: [0, 6],
  11: [0, 9],
  12: [0, 4],
  13: [0, 5],
  14: [0, 5],
  15: [0, 6],
  16: [0, 5],
  17: [0, 1],
  18: [0, 5],
  19: [2, 7],
  20: [1, 6],
  21: [0, 2],
  22: [0, 5],
  23: [2, 4],
  24: [0, 5],
  25: [0, 4],
  26: [0, 5],
  27: [1, 2],
  28: [0, 6],
  29: [1, 3],
  30: [1, 3],
  31: [1, 3],
  32: [1, 4],
  33: [0, 2],
  35: [1, 5],
  36: [0, 2],
  37: [0, 3],
  38: [1, 3],
  39: [1, 2],
  40: [1, 2],
  41: [1, 3],
  42: [0, 3],
  43: [0, 2],
  44: [0, 1],
  45: [0, 1],
  46: [0, 0],
  47: [0, 0],
  48: [0, 1],
  49: [0, 1],
  50: [0, 0],
  51: [0, 0],
  55: [0, 2],
  57: [0, 2],
  60: [0, 2],
  61: [0, 0],
  64: [0, 0],
  65: [0, 0],
  66: [0, 2],
  68: [0, 1],
  69: [0, 1],
  74: [0, 1],
  75: [0, 0],
  76: [1, 1],
  77: [1, 1],
  78: [1, 2],
  79: [1, 2],
  88: [0, 1],
  89: [0, 1],
  90: [0, 1],
  91: [0, 0],
  92: [0, 0],
}

const batchOf = (values: readonly string[], options: BatchOptions = {}) =>
  buildBatch(
    values.map(value => ({ value })),
    { baseTimestamp: Date.now(), ...options },
  )

/** The start of what Python's library writes unless told otherwise. */
const linkedLz4 = {
  codec: 'lz4',
  compress: () => Buffer.from('04224d1848401098020000000000521c010000', 'hex'),
} as const

describe('requests', () => {
  let dir: TempDir
  let tidelog: Tidelog
  let client: KafkaClient

  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path })
    client = await KafkaClient.connect(tidelog.port)
  })
  after(async () => {
    await client[Symbol.asyncDispose]()
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  const software = { clientSoftwareName: 'test', clientSoftwareVersion: '1.0' }
  const closesSoon = (broken: KafkaClient) => within(soonMs, 'the end of the connection', broken.closed)

  it('ApiVersions advertises exactly the implemented APIs, with the version ranges of Kafka 4.4.0', async () => {
    for (const version of [0, 1, 2, 3, 4]) {
      const { errorCode, apiKeys } = await client.call(apis.apiVersions, version, software)
      assert.equal(errorCode, 0)
      assert.deepEqual(
        Object.fromEntries(apiKeys.map(({ apiKey, minVersion, maxVersion }) => [apiKey, [minVersion, maxVersion]])),
        advertised,
      )
    }
  })

  it('any request may be the first on a connection', async () => {
    await using fresh = await KafkaClient.connect(tidelog.port)
    const { clusterId } = await fresh.call(apis.describeCluster, 1, { includeClusterAuthorizedOperations: false })
    assert.match(clusterId, /^[\w-]{22}$/)
  })

  it('an unknown ApiVersions version gets a version 0 error response, and the connection stays open', async () => {
    await using fresh = await KafkaClient.connect(tidelog.port)
    const body = Buffer.from('whatever a future version says')
    const header = Buffer.from([0, 18, 0, 99, 0, 0, 0, 77, 0, 1, 0x61])
    const length = Buffer.alloc(4)
    length.writeInt32BE(header.length + body.length)
    fresh.write(Buffer.concat([length, header, body]))
    const answer = decodeResponse(apis.apiVersions, 0, await within(30_000, 'an answer', fresh.expectAnswer(77)))
    assert.equal(answer.body.errorCode, kafkaErrors.UNSUPPORTED_VERSION)
    assert.deepEqual(
      answer.body.apiKeys.map(({ apiKey, minVersion, maxVersion }) => [apiKey, minVersion, maxVersion]),
      [[18, 0, 5]],
    )
    assert.equal((await fresh.call(apis.apiVersions, 4, software)).errorCode, 0)
  })

  it('ApiVersions with an invalid client software name gets INVALID_REQUEST', async () => {
    for (const name of ['', '-', 'a b', 'käfka']) {
      const body = { ...software, clientSoftwareName: name }
      assert.equal((await client.call(apis.apiVersions, 3, body)).errorCode, kafkaErrors.INVALID_REQUEST, name)
    }
  })

  it('an unknown API and a version that is not served close the connection', async () => {
    const unserved: readonly (readonly [number, number])[] = [
      [9999, 0],
      [-1, 0],
      [apis.fetch.key, 3],
      [apis.fetch.key, 19],
      [apis.produce.key, 2],
      [apis.produce.key, 14],
      [apis.metadata.key, -1],
      [11, 0],
    ]
    for (const [key, version] of unserved) {
      await using fresh = await KafkaClient.connect(tidelog.port)
      const request = Buffer.alloc(4 + 10 + 4)
      request.writeInt32BE(request.length - 4)
      request.writeInt16BE(key, 4)
      request.writeInt16BE(version, 6)
      request.writeInt32BE(1, 8)
      request.writeInt16BE(-1, 12)
      fresh.write(request)
      await closesSoon(fresh)
    }
  })

  it('Metadata before version 12 refuses a topic that is given by id or has no name', async () => {
    const topicId = await client.createTopic('with-id')
    for (const version of [10, 11]) {
      for (const topic of [
        { topicId, name: '' },
        { topicId: noTopicId, name: null },
      ]) {
        const { topics } = await client.call(apis.metadata, version, { topics: [topic] })
        assert.equal(topics[0]?.errorCode, kafkaErrors.INVALID_REQUEST)
      }
    }
    const { topics } = await client.call(apis.metadata, 12, { topics: [{ topicId, name: null }] })
    assert.deepEqual([topics[0]?.errorCode, topics[0]?.name], [0, 'with-id'])
    const { topics: byName } = await client.call(apis.metadata, 10, { topics: [{ name: 'with-id' }] })
    assert.equal(byName[0]?.topicId, topicId)
  })

  it('Produce takes topic ids from version 13 on', async () => {
    const topicId = await client.createTopic('produce-by-id')
    const produce = (id: TopicId) =>
      client.call(apis.produce, 13, {
        acks: -1,
        timeoutMs: 5_000,
        topicData: [{ topicId: id, partitionData: [{ index: 0, records: ropeOf(batchOf(['x'])) }] }],
      })
    assert.equal((await produce(topicId)).responses[0]?.partitionResponses[0]?.errorCode, 0)
    const stranger = await produce('0123456789abcdef0123456789abcdef' as TopicId)
    assert.equal(stranger.responses[0]?.partitionResponses[0]?.errorCode, kafkaErrors.UNKNOWN_TOPIC_ID)
  })

  it('an empty topic list means all topics in Metadata version 0, and no topics in later versions', async () => {
    await client.createTopic('listed')
    const names = async (version: number, topics: readonly { name: string }[] | null) =>
      (await client.call(apis.metadata, version, { topics })).topics.map(({ name }) => name)
    assert.ok((await names(0, [])).includes('listed'))
    assert.deepEqual(await names(1, []), [])
    assert.ok((await names(1, null)).includes('listed'))
    assert.ok((await names(13, null)).includes('listed'))
  })

  it('the first Metadata response for an auto-created topic already names its leader', async () => {
    const ask = (name: string, allowAutoTopicCreation: boolean) =>
      client.call(apis.metadata, 9, { topics: [{ name }], allowAutoTopicCreation })
    const { topics } = await ask('asked-for', true)
    assert.deepEqual(
      topics.map(({ errorCode, partitions }) => [errorCode, partitions.map(({ leaderId }) => leaderId)]),
      [[0, [1]]],
    )
    assert.equal((await client.produce('asked-for', 0, batchOf(['x']))).error, 'NONE')
    assert.equal((await ask('not-asked-for', false)).topics[0]?.errorCode, kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION)
  })

  it('a hundred Metadata requests for the same new topic all get the same topic id', async () => {
    const asks = Array.from({ length: 100 }, () => client.call(apis.metadata, 12, { topics: [{ name: 'raced-for' }] }))
    const answers = await Promise.all(asks)
    assert.deepEqual([...new Set(answers.map(({ topics }) => topics[0]?.errorCode))], [0])
    assert.equal(new Set(answers.map(({ topics }) => topics[0]?.topicId)).size, 1)
  })

  const hostileNames = [
    '../../etc/passwd',
    '.',
    '..',
    'a/b',
    '%2e',
    'nul\0',
    'x'.repeat(250),
    '',
    'ä',
    'a b',
    '__cluster_metadata',
  ]
  for (const name of hostileNames) {
    it(`no topic can be called ${JSON.stringify(name.slice(0, 30))}`, async () => {
      const topic = { name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }
      const made = await client.call(apis.createTopics, 7, { topics: [topic] })
      assert.equal(made.topics[0]?.errorCode, kafkaErrors.INVALID_TOPIC_EXCEPTION)
      const asked = await client.call(apis.metadata, 9, { topics: [{ name }] })
      assert.notEqual(asked.topics[0]?.errorCode, 0)
      const { topics } = await client.call(apis.metadata, 9, { topics: null })
      assert.ok(!topics.some(topic => topic.name === name))
    })
  }

  it('a client cannot create __consumer_offsets, but Metadata makes the broker create it', async () => {
    const name = '__consumer_offsets'
    const topic = { name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }
    const made = await client.call(apis.createTopics, 7, { topics: [topic] })
    assert.equal(made.topics[0]?.errorCode, kafkaErrors.INVALID_TOPIC_EXCEPTION)
    const [asked] = (await client.call(apis.metadata, 9, { topics: [{ name }] })).topics
    assert.deepEqual([asked?.errorCode, asked?.isInternal], [0, true])
  })

  it('names that differ only in a dot and an underscore collide', async () => {
    await client.createTopic('a.b')
    await assert.rejects(client.createTopic('a_b'), /collides/)
  })

  it('responses come in the order of the requests, however long each takes', async () => {
    await client.createTopic('pipelined')
    const answered: string[] = []
    const ask = async <A extends Api>(api: A, version: number, body: Draft<A['request']>) => {
      await client.call(api, version, body)
      answered.push(api.name)
    }
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }]
    await Promise.all([
      ask(apis.fetch, 12, { maxWaitMs: 400, minBytes: 1, topics: [{ topic: 'pipelined', partitions }] }),
      ask(apis.metadata, 9, { topics: [] }),
      ask(apis.findCoordinator, 4, { keyType: 0, coordinatorKeys: ['g'] }),
    ])
    assert.deepEqual(answered, ['Fetch', 'Metadata', 'FindCoordinator'])
  })

  it('a thousand pipelined produce requests keep their order, and so do their offsets', async () => {
    await client.createTopic('thousand')
    const sent = Array.from({ length: 1000 }, (_, i) => client.produce('thousand', 0, batchOf([`${i}`])))
    const outcomes = await Promise.all(sent)
    assert.deepEqual(
      outcomes.map(({ error, baseOffset }) => [error, baseOffset]),
      outcomes.map((_, i) => ['NONE', i]),
    )
    const records = (await client.readAll('thousand', 0)).flatMap(batch => batch.records)
    assert.deepEqual(
      records.map(({ value }) => String(value)),
      records.map((_, i) => `${i}`),
    )
  })

  it('a request that arrives byte by byte gets a normal response', async () => {
    await using fresh = await KafkaClient.connect(tidelog.port)
    const request = encodeRequest(apis.metadata, 9, { correlationId: 5, clientId: 'drip' }, { topics: [] })
    for (let i = 0; i < request.length; i++) fresh.write(sliceRope(request, i, i + 1))
    const frame = await within(30_000, 'an answer', fresh.expectAnswer(5))
    assert.equal(decodeResponse(apis.metadata, 9, frame).body.brokers.length, 1)
  })

  it('a produce request with acks=0 gets no response, and the next request gets one', async () => {
    await client.createTopic('acks-0')
    const data = (topic: string) => ({
      acks: 0,
      timeoutMs: 1_000,
      topicData: [{ name: topic, partitionData: [{ index: 0, records: ropeOf(batchOf(['x'])) }] }],
    })
    for (let i = 0; i < 10; i++) client.tell(apis.produce, 9, data('acks-0'))
    await client.call(apis.metadata, 9, { topics: [] })
    await eventually(30_000, 'all of ten records', async () => (await client.latest('acks-0', 0)) === 10)
  })

  it('a failed produce request with acks=0 closes the connection', async () => {
    await using fresh = await KafkaClient.connect(tidelog.port)
    fresh.tell(apis.produce, 9, {
      acks: 0,
      timeoutMs: 1_000,
      topicData: [{ name: 'nowhere-at-all', partitionData: [{ index: 0, records: ropeOf(batchOf(['x'])) }] }],
    })
    await closesSoon(fresh)
  })

  describe('a batch is refused', () => {
    const base = () => batchOf(['one', 'two'])
    const changed = (change: (batch: Buffer) => void, seal = true) => {
      const batch = base()
      change(batch)
      return seal ? updateBatchCrc(batch) : batch
    }
    const dayMs = 86_400_000
    const cases: readonly (readonly [string, string, () => Buffer])[] = [
      ['with a wrong checksum', 'CORRUPT_MESSAGE', () => changed(batch => batch.writeUInt8(0x55, 70), false)],
      ['with a wrong count of records', 'INVALID_RECORD', () => changed(batch => batch.writeInt32BE(1_000_000, 57))],
      ['with a negative count of records', 'INVALID_RECORD', () => changed(batch => batch.writeInt32BE(-1, 57))],
      ['with no records', 'INVALID_RECORD', () => buildBatch([])],
      ['with a wrong last offset', 'INVALID_RECORD', () => changed(batch => batch.writeInt32BE(5, 23))],
      ['of magic 0', 'INVALID_RECORD', () => changed(batch => batch.writeInt8(0, 16))],
      ['of magic 1', 'INVALID_RECORD', () => changed(batch => batch.writeInt8(1, 16))],
      ['of magic 9', 'INVALID_RECORD', () => changed(batch => batch.writeInt8(9, 16))],
      ['that is a control batch', 'INVALID_RECORD', () => batchOf(['x'], { control: true })],
      ['with a producer and no sequence', 'INVALID_RECORD', () => batchOf(['x'], { producerId: 5, producerEpoch: 0 })],
      ['from the far future', 'INVALID_TIMESTAMP', () => batchOf(['x'], { baseTimestamp: Date.now() + 30 * dayMs })],
      [
        'with LogAppendTime and no timestamp',
        'INVALID_TIMESTAMP',
        () => batchOf(['x'], { logAppendTime: true, maxTimestamp: -1 }),
      ],
      ['with linked lz4 blocks', 'INVALID_RECORD', () => batchOf(['x'], { compression: linkedLz4 })],
      ['larger than the limit', 'MESSAGE_TOO_LARGE', () => batchOf(['x'.repeat(1_048_588)])],
      ['longer than the request', 'CORRUPT_MESSAGE', () => changed(batch => batch.writeInt32BE(1_000_000, 8), false)],
      ['shorter than a header', 'CORRUPT_MESSAGE', () => base().subarray(0, 40)],
      ['beside another', 'INVALID_RECORD', () => Buffer.concat([base(), base()])],
    ]
    for (const [what, error, make] of cases) {
      it(`${what}: ${error}`, async () => {
        const topic = `refused-${cases.findIndex(([name]) => name === what)}`
        await client.createTopic(topic)
        const outcome = await client.produce(topic, 0, make())
        assert.equal(outcome.error, error, outcome.message ?? '')
        assert.equal(outcome.baseOffset, -1)
        assert.equal(await client.latest(topic, 0), 0)
      })
    }

    it('with zstd before Produce version 7: UNSUPPORTED_COMPRESSION_TYPE', async () => {
      await client.createTopic('zstd-early')
      const compression = { codec: 'zstd', compress: (records: Buffer) => zstdCompressSync(records) } as const
      const produce = (version: number) => client.produce('zstd-early', 0, batchOf(['x'], { compression }), { version })
      assert.equal((await produce(6)).error, 'UNSUPPORTED_COMPRESSION_TYPE')
      assert.equal((await produce(7)).error, 'NONE')
    })

    it('in a transaction without a transactional id: TRANSACTIONAL_ID_AUTHORIZATION_FAILED', async () => {
      await client.createTopic('transactional')
      const batch = batchOf(['x'], { producerId: 5, producerEpoch: 0, baseSequence: 0, transactional: true })
      const { error } = await client.produce('transactional', 0, batch)
      assert.equal(error, 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED')
    })

    it('with an invalid acks value: INVALID_REQUIRED_ACKS', async () => {
      await client.createTopic('acks-2')
      assert.equal((await client.produce('acks-2', 0, base(), { acks: 2 })).error, 'INVALID_REQUIRED_ACKS')
    })
  })

  it('an idempotent producer’s retry gets its original offset, and a sequence gap is refused', async () => {
    await client.createTopic('sequences')
    const { producerId, producerEpoch } = await client.call(apis.initProducerId, 4, {
      transactionalId: null,
      transactionTimeoutMs: 60_000,
    })
    const send = (baseSequence: number, values = ['x']) =>
      client.produce('sequences', 0, batchOf(values, { producerId, producerEpoch, baseSequence }))
    for (let i = 0; i < 8; i++) assert.deepEqual((await send(i)).baseOffset, i)
    for (let i = 3; i < 8; i++) {
      const { error, baseOffset } = await send(i)
      assert.deepEqual([error, baseOffset], ['NONE', i], 'the last five are remembered')
    }
    assert.equal((await send(1)).error, 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal((await send(9)).error, 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal((await send(8)).baseOffset, 8)
    assert.equal(await client.latest('sequences', 0), 9)

    await tidelog.kill()
    tidelog = await Tidelog.start({ dataDir: dir.path })
    client = await KafkaClient.connect(tidelog.port)
    const { error, baseOffset } = await send(8)
    assert.deepEqual([error, baseOffset], ['NONE', 8], 'the producer’s window survives a kill')
    assert.equal((await send(9)).baseOffset, 9)
  })

  it('the expected version ranges in this file cover every implemented API', () => {
    const keys = Object.values<Api>(apis).map(({ key }) => String(key))
    assert.deepEqual(keys.sort(), Object.keys(advertised).sort())
  })

  it('the broker logged no errors', () => {
    assert.deepEqual([...tidelog.logged('error'), ...tidelog.logged('fatal')], [])
  })
})
