import assert from 'node:assert/strict'
import { after, before, describe, it, type TestContext } from 'node:test'
import { ConnectionClosed, KafkaClient } from '../../test/support/kafka-client.ts'
import type { TopicId } from '../base/ids.ts'
import { ropeOf } from '../base/rope.ts'
import { type Api, apis } from '../wire/api-keys.ts'
import { buildBatch } from '../wire/build-batch.ts'
import { kafkaErrorName } from '../wire/kafka-errors.ts'
import { type EmbeddedBroker, startBroker } from './broker.ts'
import type { Fault } from './faults.ts'

const error = 'KAFKA_STORAGE_ERROR'
const batch = () => buildBatch([{ value: 'v' }], { baseTimestamp: Date.now() })

describe('a fault with a topic, a partition or a number of times', () => {
  let broker: EmbeddedBroker
  before(async () => {
    broker = await startBroker({ http: true })
  })
  after(() => broker.close())

  /** An empty broker with the topics a and b, of two partitions each. */
  async function prepared(t: TestContext) {
    await broker.reset()
    const client = await KafkaClient.connect(Number(broker.bootstrap.split(':')[1]))
    t.after(() => client[Symbol.asyncDispose]())
    const ids = { a: await client.createTopic('a', 2), b: await client.createTopic('b', 2) }
    const topics = (field: string, partitionOf: (index: number) => unknown) =>
      Object.entries(ids).map(([name, topicId]) => ({ name, topic: name, topicId, [field]: [0, 1].map(partitionOf) }))
    /** The response's error for each partition or topic, such as `a-1 NONE`, sorted. */
    const errorsOf = async (api: Api, version: number, body: object) =>
      rowsOf(await client.call(api, version, body as never), ids).sort()
    const fetched = topics('partitions', partition => ({ partition, fetchOffset: 0, partitionMaxBytes: 1000 }))
    return { client, ids, topics, errorsOf, fetched }
  }
  async function partitionsOf(topic: string) {
    const partitions = []
    for await (const { partition } of broker.read(topic)) partitions.push(partition)
    return partitions
  }
  const versionsOf = ({ request }: Api) =>
    Array.from({ length: request.versions[1] - request.versions[0] + 1 }, (_, at) => request.versions[0] + at)
  const onlyA1 = ['a-0 NONE', `a-1 ${error}`, 'b-0 NONE', 'b-1 NONE']

  it('fails only the matching partitions of a Produce, by name and by id, and stores the others', async t => {
    const { topics, errorsOf } = await prepared(t)
    const produce = (version: number) =>
      errorsOf(apis.produce, version, {
        acks: -1,
        timeoutMs: 10_000,
        topicData: topics('partitionData', index => ({ index, records: ropeOf(batch()) })),
      })
    broker.faults.once('Produce', { error, topic: 'a', partition: 1 })
    assert.deepEqual(await produce(9), onlyA1)
    broker.faults.once('Produce', { error, topic: 'a' })
    assert.deepEqual(await produce(13), [`a-0 ${error}`, `a-1 ${error}`, 'b-0 NONE', 'b-1 NONE'])
    broker.faults.once('*', { error, partition: 0 })
    assert.deepEqual(await produce(13), [`a-0 ${error}`, 'a-1 NONE', `b-0 ${error}`, 'b-1 NONE'])
    assert.deepEqual(await partitionsOf('a'), [0, 1])
    assert.deepEqual(await partitionsOf('b'), [0, 0, 1, 1, 1])
  })

  it('waits for a request of its topic, and ends after `times` requests', async t => {
    const { client } = await prepared(t)
    for (const add of ['once', 'always'] as const) {
      const rule = broker.faults[add]('Produce', { error, topic: 'a', times: 2 })
      const errors = []
      for (const topic of 'babaa') errors.push((await client.produce(topic, 0, batch())).error)
      assert.deepEqual([errors, rule.met], [['NONE', error, 'NONE', error, 'NONE'], 2])
    }
    broker.faults.once('*', { drop: true, topic: 'a' })
    await client.call(apis.listGroups, 0, {})
    await client.latest('b', 0)
    await assert.rejects(client.latest('a', 0), ConnectionClosed)
  })

  it('stores the other partitions of a Produce with acks=0, and closes the connection', async t => {
    const { client, topics } = await prepared(t)
    broker.faults.once('Produce', { error, topic: 'a' })
    const topicData = topics('partitionData', index => ({ index, records: ropeOf(batch()) }))
    client.tell(apis.produce, 9, { acks: 0, timeoutMs: 10_000, topicData } as never)
    await client.closed
    assert.deepEqual([await partitionsOf('a'), await partitionsOf('b')], [[], [0, 1]])
  })

  it('fails only the matching partition or topic in each version of the other APIs', async t => {
    const { topics, errorsOf, fetched } = await prepared(t)
    const partitions = topics('partitions', index => ({
      partitionIndex: index,
      partition: index,
      timestamp: -1,
      offset: 0,
      leaderEpoch: 0,
      committedOffset: 0,
      committedMetadata: '',
    }))
    const ofGroup = { groupId: 'g', topics: topics('partitionIndexes', index => index) }
    const commit = { groupId: 'g', generationIdOrMemberEpoch: -1, memberId: '', topics: partitions }
    const requests: [Api, (version: number) => object][] = [
      [apis.fetch, () => ({ maxWaitMs: 0, minBytes: 0, topics: fetched })],
      [apis.listOffsets, () => ({ replicaId: -1, topics: partitions })],
      [apis.offsetForLeaderEpoch, () => ({ topics: partitions })],
      [apis.deleteRecords, () => ({ topics: partitions, timeoutMs: 10_000 })],
      [apis.offsetCommit, () => commit],
      [apis.offsetFetch, version => (version < 8 ? ofGroup : { groups: [ofGroup] })],
      [apis.offsetDelete, () => commit],
    ]
    broker.faults.always('*', { error, topic: 'a', partition: 1 })
    for (const [api, bodyOf] of requests)
      for (const version of versionsOf(api))
        assert.deepEqual(await errorsOf(api, version, bodyOf(version)), onlyA1, `${api.name} ${version}`)

    broker.faults.always('*', { error, topic: 'a' })
    const named = [{ name: 'a' }, { name: 'b' }]
    for (const version of versionsOf(apis.metadata))
      assert.deepEqual(await errorsOf(apis.metadata, version, { topics: named }), [
        `a ${error}`,
        'b-0 NONE',
        'b-1 NONE',
      ])
    const sized = named.map(one => ({ ...one, count: 3, numPartitions: 1, replicationFactor: 1, configs: [] }))
    const changes: [Api, number, object][] = [
      [apis.createPartitions, 3, { topics: sized.map(one => ({ ...one, assignments: null })), validateOnly: false }],
      [apis.deleteTopics, 5, { topicNames: ['a', 'b'] }],
      [apis.createTopics, 7, { topics: sized.map(one => ({ ...one, assignments: [] })) }],
      [apis.deleteTopics, 6, { topics: named }],
    ]
    for (const [api, version, body] of changes)
      assert.deepEqual(await errorsOf(api, version, { ...body, timeoutMs: 10_000 }), [`a ${error}`, 'b NONE'], api.name)
    assert.equal(broker.engine.topicByName('a')?.partitions.length, 2)
  })

  it('adds the other partitions and their offsets to a transaction', async t => {
    const { client, topics, errorsOf } = await prepared(t)
    const transactionalId = 'shop'
    const { producerId, producerEpoch } = await client.call(apis.initProducerId, 4, {
      transactionalId,
      transactionTimeoutMs: 60_000,
    })
    broker.faults.always('*', { error, topic: 'a', partition: 1 })
    const adding = {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: topics('partitions', index => index),
    }
    assert.deepEqual(await errorsOf(apis.addPartitionsToTxn, 3, adding), onlyA1)
    const ofGroup = { transactionalId, producerId, producerEpoch, groupId: 'g' }
    await client.call(apis.addOffsetsToTxn, 3, ofGroup)
    const offsets = topics('partitions', partitionIndex => ({
      partitionIndex,
      committedOffset: 0,
      committedMetadata: '',
    }))
    assert.deepEqual(await errorsOf(apis.txnOffsetCommit, 3, { ...ofGroup, topics: offsets }), onlyA1)
  })

  it('fails a topic in the Metadata of a topic with many partitions', async t => {
    const { errorsOf } = await prepared(t)
    await broker.createTopic('wide', { partitions: 600 })
    broker.faults.once('Metadata', { error, topic: 'a' })
    const errors = await errorsOf(apis.metadata, 12, { topics: [{ name: 'a' }, { name: 'wide' }] })
    assert.deepEqual([errors[0], errors.length], [`a ${error}`, 601])
  })

  it('meets a partition that only the fetch session names, and returns its records afterwards', async t => {
    const { client, ids, fetched } = await prepared(t)
    const limits = { maxWaitMs: 0, minBytes: 0 }
    const { sessionId } = await client.call(apis.fetch, 13, { ...limits, sessionEpoch: 0, topics: fetched } as never)
    let sessionEpoch = 1
    const fetch = async (more = {}) => {
      const request = { ...limits, sessionId, sessionEpoch: sessionEpoch++, topics: [], ...more }
      const { responses } = await client.call(apis.fetch, 13, request)
      const withRecords = responses.filter(({ partitions }) => partitions.some(one => one.records?.length))
      return [rowsOf(responses, ids).sort(), withRecords.length]
    }
    broker.faults.once('Fetch', { error, topic: 'a', partition: 1, times: 2 })
    assert.deepEqual(await fetch(), [[`a-1 ${error}`], 0])
    for (const topic of 'ab') await broker.produce(topic, { value: 'v' }, { partition: 1 })
    assert.deepEqual(await fetch(), [[`a-1 ${error}`, 'b-1 NONE'], 1])
    assert.deepEqual(await fetch(), [['a-1 NONE', 'b-1 NONE'], 2])
    const rule = broker.faults.once('Fetch', { error, topic: 'a' })
    await fetch({ forgottenTopicsData: [{ topicId: ids.a, partitions: [0, 1] }] })
    assert.equal(rule.met, 0)
  })

  it('locks and acknowledges no record of the matching partition in a share session', async t => {
    const { client, ids, topics, errorsOf } = await prepared(t)
    let shareSessionEpoch = 0
    const next = () => ({ groupId: 'g', memberId: 'm', shareSessionEpoch: shareSessionEpoch++ })
    const limits = { maxWaitMs: 0, minBytes: 0, maxBytes: 1000, maxRecords: 10, batchSize: 10, forgottenTopicsData: [] }
    const fetch = async (topics: object[] = []) => {
      const { responses } = await client.call(apis.shareFetch, 1, { ...next(), ...limits, topics } as never)
      const locked = responses.flatMap(({ partitions }) => partitions.flatMap(one => one.acquiredRecords))
      return { errors: rowsOf(responses, ids).sort(), locked: locked.length }
    }
    await fetch(topics('partitions', partitionIndex => ({ partitionIndex, acknowledgementBatches: [] })))
    for (const topic of 'ab') for (const partition of [0, 1]) await broker.produce(topic, { value: 'v' }, { partition })
    broker.faults.once('ShareFetch', { error, topic: 'a', partition: 1 })
    assert.deepEqual(await fetch(), { errors: onlyA1, locked: 3 })
    assert.deepEqual(await fetch(), { errors: ['a-1 NONE'], locked: 1 })
    const acknowledgementBatches = [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [1] }]
    const accepted = topics('partitions', partitionIndex => ({ partitionIndex, acknowledgementBatches }))
    broker.faults.once('ShareAcknowledge', { error, topic: 'a', partition: 1 })
    assert.deepEqual(await errorsOf(apis.shareAcknowledge, 1, { ...next(), topics: accepted }), onlyA1)
    const again = await errorsOf(apis.shareAcknowledge, 1, { ...next(), topics: accepted })
    assert.deepEqual(
      again.filter(row => row.endsWith('NONE')),
      ['a-1 NONE'],
    )
  })

  it("meets only the calls of its topic's queue, in the program and over HTTP", async t => {
    await prepared(t)
    const a = await broker.queue('a')
    const b = await broker.queue('b')
    const post = async (path: string, body: object) => {
      const headers = { 'content-type': 'application/json', connection: 'close' }
      const init = { method: 'POST', headers, body: JSON.stringify(body) }
      const response = await fetch(`http://${broker.http}/api/v1/${path}`, init)
      await response.arrayBuffer()
      return response.status
    }
    broker.faults.always('*', { error: 'TOPIC_AUTHORIZATION_FAILED', topic: 'a' })
    await b.add({ value: 'job' })
    await assert.rejects(a.add({ value: 'job' }), /TOPIC_AUTHORIZATION_FAILED/)
    const statuses = []
    for (const topic of 'ab') {
      statuses.push(await post(`topics/${topic}/records`, { records: [{ value: 'job' }] }))
      statuses.push(await post(`groups/${topic}/take`, { topic, waitMs: 0 }))
    }
    assert.deepEqual(statuses, [403, 403, 200, 200])
  })

  it('refuses an option that would have no effect, and an invalid value', () => {
    for (const [api, fault, message] of [
      ['Produce', { error, topics: ['b'] }, /no option 'topics'; did you mean topic/],
      ['ListGroups', { drop: true, topic: 'a' }, /cannot be limited to a topic/],
      ['Metadata', { error, topic: 'a', partition: 0 }, /cannot be limited to a partition/],
    ] as const)
      assert.throws(() => broker.faults.once(api, fault as Fault), { code: 'USAGE', message })
    for (const wrong of [{ times: 0 }, { times: 1.5 }, { topic: ['a'] }, { topic: '' }, { partition: -1 }])
      assert.throws(() => broker.faults.once('Produce', { error, ...wrong } as Fault), { code: 'USAGE' })
  })
})

/** Finds the innermost error codes of a response, each with its topic and partition. */
function rowsOf(part: unknown, ids: Readonly<Record<string, TopicId>>, outer?: unknown): string[] {
  if (Array.isArray(part)) return part.flatMap(one => rowsOf(one, ids, outer))
  if (typeof part !== 'object' || part === null) return []
  const { name, topic, topicId, index, partition, partitionIndex, errorCode, partitionErrorCode } = Object(part)
  const of = outer ?? (name || topic || Object.keys(ids).find(one => ids[one] === topicId))
  const inner = rowsOf(Object.values(part).filter(Array.isArray), ids, of)
  const code = errorCode ?? partitionErrorCode
  if (inner.length > 0 || of === undefined || code === undefined) return inner
  const place = [of, index ?? partition ?? partitionIndex].filter(one => one !== undefined)
  return [`${place.join('-')} ${kafkaErrorName(code)}`]
}
