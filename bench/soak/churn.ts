/** The clients of the soak. Most steps use a new connection and a new name, and leave it to the cluster to forget them. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { get } from 'node:https'
import { connect as connectTcp } from 'node:net'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import kafkajs, { type Producer } from 'kafkajs'
import { auditTopicName } from '../../src/cluster/commands.ts'
import { connect } from '../../src/queue.ts'
import { leave } from '../../test/support/kafkajs.ts'
import type { Machines } from '../../test/support/machines.ts'
import { eventually } from '../../test/support/waiting.ts'

export const retentionMs = 180_000
export const eraseWithinMs = 120_000
/** Records are read back this long before their retention ends. */
const marginMs = 45_000
const waitMs = 30_000
const partitions = 3
const configs = {
  local: {},
  tiered: { 'remote.storage.enable': 'true', 'local.retention.ms': '20000' },
  diskless: { 'tidelog.flush': 'store' },
}
const topics = Object.keys(configs)
const tableTopic = 'tiered'

interface Sent {
  readonly topic: string
  readonly partition: number
  readonly offset: number
  readonly key: string
  readonly atMs: number
}

const onPurpose = new Error('on purpose')
const valueFor = (key: string) => key.repeat(50)

export async function openChurn(cluster: Machines, ca: string) {
  const stack = new AsyncDisposableStack()
  const kafka = () =>
    new kafkajs.Kafka({ brokers: cluster.address.split(','), ssl: { ca }, clientId: randomUUID(), logLevel: 0 })
  const urls = cluster.nodes.map(({ httpPort }) => `https://127.0.0.1:${httpPort}`)
  const admin = stack.use(await connected(kafka().admin()))
  const producer = stack.use(await connected(kafka().producer()))
  const create = (topic: string, config: Record<string, string>) => {
    const configEntries = Object.entries(config).map(([name, value]) => ({ name, value }))
    return admin.createTopics({ topics: [{ topic, numPartitions: partitions, configEntries }] })
  }
  for (const [topic, config] of Object.entries(configs))
    await create(topic, { ...config, 'tidelog.table': String(topic === tableTopic) })
  let unread: Sent[] = []
  const counts = { records: 0, jobs: 0, rows: 0, deletedTopics: 0 }
  const beganMs = Date.now()

  async function readBack(records: readonly Sent[]): Promise<void> {
    if (records.length === 0) return
    const missing = new Map(records.map(record => [record.key, record]))
    let aborted = 0
    const consumer = kafka().consumer({ groupId: randomUUID(), maxWaitTimeInMs: 100, maxBytesPerPartition: 1 << 18 })
    await consumer.connect()
    await using _ = { [Symbol.asyncDispose]: () => leave(consumer) }
    await consumer.subscribe({ topics: [...new Set(records.map(({ topic }) => topic))] })
    // The last seek of a partition counts.
    const places = records
      .toSorted((a, b) => b.offset - a.offset)
      .map(({ topic, partition, offset }) => ({ topic, partition, offset: String(offset) }))
    consumer.on(consumer.events.GROUP_JOIN, () => {
      for (const place of places) consumer.seek(place)
    })
    await consumer.run({
      // Otherwise kafkajs seeks by committing, and its fetcher for another node can overwrite the result with the log end.
      autoCommit: false,
      eachBatch: async ({ batch }) => {
        for (const { key, value, offset } of batch.messages) {
          if (`${key}`.startsWith('aborted')) aborted++
          if (missing.get(`${key}`)?.offset === Number(offset) && `${value}` === valueFor(`${key}`))
            missing.delete(`${key}`)
        }
      },
    })
    await eventually(waitMs, 'records', () => missing.size === 0).catch(() =>
      assert.fail(`${missing.size} records are missing, such as ${JSON.stringify(missing.values().next().value)}`),
    )
    assert.equal(aborted, 0, 'records of aborted transactions')
    await consumer.commitOffsets(places.slice(0, 1))
    counts.records += records.length
    counts.rows += records.filter(({ topic }) => topic === tableTopic).length
  }

  const queue = await stack.use(connect(urls, { tls: { ca } })).queue<number>('jobs', {
    attempts: 2,
    backoffMs: 100,
    deadLetters: 'dlq.jobs',
    partitions,
    idWindowMs: 60_000,
    keepResultsMs: 60_000,
    keepHistory: true,
    onError: (error, job) => error !== onPurpose && console.error(job?.id, error),
  })
  const unfinished = new Set<string | null>()
  const ended = ({ id }: { readonly id: string | null }) => {
    if (unfinished.delete(id)) counts.jobs++
  }
  // Job 0 of each round dies, and job 1 is retried.
  queue.work(({ value, attempt }) => (value + attempt > 2 ? value : Promise.reject(onPurpose)), {
    concurrency: 10,
    onCompleted: ended,
    onDead: ended,
  })

  async function records(round: number): Promise<void> {
    const sent = await Promise.all(topics.map(topic => send(producer, topic, round)))
    unread.push(...sent.flat())
  }

  async function transactions(round: number): Promise<void> {
    await using own = await connected(kafka().producer({ transactionalId: randomUUID(), transactionTimeout: 10_000 }))
    const transaction = await own.transaction()
    const isCommitted = round % 4 > 0
    const sent = await send(transaction, topics[round % 3]!, round >> 2, isCommitted ? '' : 'aborted')
    if (isCommitted) await transaction.commit().then(() => unread.push(...sent))
    // The others are left to time out.
    else if (round % 16 > 0) await transaction.abort()
  }

  async function groups(): Promise<void> {
    const dueMs = Date.now() - retentionMs + marginMs
    const { due = [], later = [] } = Object.groupBy(unread, ({ atMs }) => (atMs < dueMs ? 'due' : 'later'))
    unread = later
    await readBack(due)
  }

  async function shortTopics(round: number): Promise<void> {
    const topic = `topic-${round}`
    await create(topic, [...Object.values(configs), { 'cleanup.policy': 'compact' }][round % 4]!)
    await using own = await connected(kafka().producer())
    await readBack(await send(own, topic, round))
    await using connection = connect(urls, { tls: { ca } })
    const short = await connection.queue(topic, { codec: 'bytes' })
    assert.equal((await short.take({ max: 1, waitMs })).length, 1)
    await short.close()
    // By then it has a sealed segment, and objects in the store.
    if (round < 8) return
    await admin.deleteTopics({ topics: [`topic-${round - 8}`] })
    counts.deletedTopics++
  }

  async function jobs(round: number): Promise<void> {
    await using connection = connect(urls[round % 3]!, { tls: { ca }, upgrade: round % 2 === 0 })
    const adder = await connection.queue<number>('jobs')
    const added = Array.from({ length: 20 }, (_, value) => ({ value, id: randomUUID(), delayMs: (value % 2) * 2000 }))
    for (const { id } of added) unfinished.add(id)
    await adder.add(added)
    assert.equal(await adder.result(added[2]!.id, { waitMs }), 2)
  }

  /** Dead jobs hold back their topic's retention until someone discards them. */
  const discards = () => queue.discardDead({ olderThanMs: retentionMs })

  /** Clients that vanish, before their handshake or in the middle of a request. */
  async function connections(round: number): Promise<void> {
    const { port, httpPort, textPort } = cluster.nodes[round % 3]!
    const socket = connectTcp([port, port, port, httpPort, textPort][round % 5]!, '127.0.0.1')
    await once(socket, 'connect')
    if (round % 4 === 0) return void socket.resetAndDestroy()
    const secure = connectTls({ socket, ca })
    await once(secure, 'secureConnect')
    secure.on('error', () => {}).write(Buffer.of(0, 0, 4, 0, 0), () => secure.destroy())
  }

  async function metric(url: string, name: string): Promise<number[]> {
    const [response] = await once(get(`${url}/metrics`, { ca, agent: false }), 'response')
    const metrics = await text(response)
    assert.match(metrics, /^tidelog_build_info/m)
    return Array.from(metrics.matchAll(new RegExp(`^${name}\\{.*\\} (.+)$`, 'gm')), ([, value]) => Number(value))
  }

  async function scrapes(round: number): Promise<void> {
    const dueMs = Date.now() - eraseWithinMs
    const times = await metric(urls[round % 3]!, 'tidelog_erased_through_timestamp_seconds')
    const isInTime = times.length === 2 && times.every(seconds => 1000 * seconds >= dueMs)
    assert.ok(dueMs < beganMs || isInTime, `the disk and the store are erased through ${times}, not ${dueMs / 1000}`)
  }

  /** Call this after all records have been read back. */
  async function checkTable(): Promise<void> {
    let rows = 0
    await eventually(3 * waitMs, 'the rows of the table', async () => {
      rows = Math.max(...(await Promise.all(urls.map(url => metric(url, 'tidelog_table_rows')))).flat())
      return rows >= counts.rows
    })
    assert.equal(rows, counts.rows, 'rows of the table')
  }

  async function checkAuditTopic(): Promise<void> {
    const deleted = new Set<string>()
    const consumer = kafka().consumer({ groupId: randomUUID(), maxWaitTimeInMs: 100 })
    await consumer.connect()
    await using _ = { [Symbol.asyncDispose]: () => leave(consumer) }
    await consumer.subscribe({ topics: [auditTopicName], fromBeginning: true })
    await consumer.run({
      eachMessage: async ({ message }) => {
        const { action, details } = JSON.parse(`${message.value}`).data
        if (action === 'topic deleted') deleted.add(details.topic)
      },
    })
    await eventually(waitMs, 'an audit event for each deleted topic', () => deleted.size === counts.deletedTopics)
  }

  // A coordinator rewrites its log after 25 segments, so its descriptors rise and fall. With only two or three such
  // cycles in a third of the run, their phase would decide the median. The first transaction creates its topic.
  await transactions(1)
  for (const name of ['__consumer_offsets', '__transaction_state']) {
    const topic = { type: kafkajs.ConfigResourceTypes.TOPIC, name }
    const { resources } = await admin.describeConfigs({ resources: [topic], includeSynonyms: false })
    const own = resources[0]!.configEntries
      .filter(({ configSource }) => configSource === kafkajs.ConfigSource.TOPIC_CONFIG)
      .map(({ configName, configValue }) => ({ name: configName, value: configValue }))
    const configEntries = [...own, { name: 'segment.ms', value: '3000' }]
    await admin.alterConfigs({ resources: [{ ...topic, configEntries }], validateOnly: false })
  }

  return {
    /** Each with the time between its rounds. */
    steps: {
      records: [400, records],
      transactions: [1000, transactions],
      groups: [10_000, groups],
      topics: [5000, shortTopics],
      jobs: [1000, jobs],
      discards: [10_000, discards],
      connections: [200, connections],
      scrapes: [5000, scrapes],
    } as const,
    async finish(): Promise<string> {
      await readBack(unread)
      await eventually(waitMs, 'the end of all jobs', () => unfinished.size === 0).catch(async () => {
        const some = await Promise.all([...unfinished].slice(-5).map(async id => (await queue.get(`${id}`)) ?? id))
        assert.fail(`${unfinished.size} jobs have not ended: ${JSON.stringify([await queue.info(), some])}`)
      })
      await Promise.all([checkTable(), checkAuditTopic()])
      return `${counts.records} records were read back, the table has ${counts.rows} rows, and ${counts.jobs} jobs have ended`
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  }
}

async function connected<T extends Pick<Producer, 'connect' | 'disconnect'>>(client: T) {
  await client.connect()
  return Object.assign(client, { [Symbol.asyncDispose]: () => client.disconnect() })
}

async function send(sender: Pick<Producer, 'send'>, topic: string, round: number, prefix = ''): Promise<Sent[]> {
  const partition = round % partitions
  const atMs = Date.now()
  const keys = Array.from({ length: 20 }, () => prefix + randomUUID())
  const [place] = await sender.send({ topic, messages: keys.map(key => ({ key, value: valueFor(key), partition })) })
  return keys.map((key, index) => ({ topic, partition, offset: Number(place?.baseOffset) + index, key, atMs }))
}
