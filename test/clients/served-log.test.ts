/** What becomes of an embedded log's records and cursors when `tidelog start` serves its directory. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { type LogOptions, openLog } from '../../src/index.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { folderOf, soonAfter } from '../released/releases.ts'
import { unpack } from '../support/archive.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const dayMs = 86_400_000
const set = { 'log.retention.check.interval.ms': 1000, 'offsets.retention.check.interval.ms': 200 }

async function retentionOf(client: KafkaClient, resourceName: string) {
  const resources = [{ resourceType: 2, resourceName, configurationKeys: ['retention.ms'] }]
  return (await client.call(apis.describeConfigs, 4, { resources })).results[0]?.configs[0]?.value
}

async function storedRetention(dataDir: string, ...names: readonly string[]) {
  await using tidelog = await Tidelog.start({ dataDir })
  await using client = await KafkaClient.connect(tidelog.port)
  return await Promise.all(names.map(name => retentionOf(client, name)))
}

async function leaveOrdinaryTopic(dataDir: string): Promise<void> {
  await using tidelog = await Tidelog.start({ dataDir })
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('ordinary')
}

/** Serves the directory a month later, until the broker has expired an ordinary topic's record and offset. */
async function serveLater(dataDir: string, more = {}): Promise<void> {
  await using tidelog = await Tidelog.start({
    dataDir,
    set: { ...set, ...more },
    env: soonAfter(Date.now() + 30 * dayMs),
  })
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('control')
  await client.produce('control', 0, buildBatch([{ value: 'old', timestampMs: Date.now() }]))
  const committed = [
    { name: 'control', partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] },
  ]
  const commit = {
    groupId: 'control',
    generationIdOrMemberEpoch: -1,
    memberId: '',
    retentionTimeMs: 1,
    topics: committed,
  }
  const isCommitted = async () =>
    (await client.call(apis.offsetCommit, 2, commit)).topics[0]?.partitions[0]?.errorCode === 0
  await eventually(30_000, 'the commit', isCommitted)
  await eventually(30_000, 'the expiry of the ordinary record and offset', async () => {
    const { groups } = await client.call(apis.listGroups, 0, {})
    const topics = [{ name: 'control', partitions: [{ partitionIndex: 0, timestamp: -2 }] }]
    const start = (await client.call(apis.listOffsets, 1, { replicaId: -1, topics })).topics[0]?.partitions[0]?.offset
    return start === 1 && groups.every(({ groupId }) => groupId !== 'control')
  })
}

async function contentsOf(dataDir: string) {
  await using log = await openLog(dataDir, { name: 'events' })
  const events = log.stats()
  const other = (await log.beside('other')).stats()
  return {
    events: [events.start, events.end],
    other: [other.start, other.end],
    cursor: await log.cursor('mailer').position(),
  }
}

const unpackEarlierLog = (dataDir: string) => unpack(join(folderOf('f258459'), 'log.tar.gz'), dataDir)
const earlierLog = { events: [1, 4], other: [0, 1], cursor: 2 }

it('a broker deletes no record and no cursor of an embedded log', async () => {
  await using dir = await tempDir()
  const log = await openLog(dir.path, { name: 'events' })
  await log.appendAll(['a', 'b'])
  await log.cursor('mailer').save(1)
  await (await log.beside('other')).append('c')
  await log.close()
  await serveLater(dir.path)
  assert.deepEqual(await contentsOf(dir.path), { events: [0, 2], other: [0, 1], cursor: 1 })
})

it('a broker recognizes the directory of an earlier openLog, and deletes nothing of it', async () => {
  await using dir = await tempDir()
  unpackEarlierLog(dir.path)
  // With one partition for offsets, only the journal tells.
  await serveLater(dir.path, { 'offsets.topic.num.partitions': 1 })
  assert.deepEqual(await contentsOf(dir.path), earlierLog)
})

it('a broker with a small journal recognizes such a directory by its cursors', async () => {
  await using dir = await tempDir()
  unpackEarlierLog(dir.path)
  await serveLater(dir.path, { 'tidelog.journal.bytes': 32 << 20 })
  assert.deepEqual(await contentsOf(dir.path), earlierLog)
})

it("each openLog stores the program's retention with all logs of the directory, unless a log has its own", async () => {
  await using dir = await tempDir()
  const open = async (configs: LogOptions['configs'] = {}) =>
    (await openLog(dir.path, { name: 'events', configs })).close()
  unpackEarlierLog(dir.path)
  await open({ 'log.retention.ms': 1000 * dayMs })
  {
    await using tidelog = await Tidelog.start({ dataDir: dir.path })
    await using client = await KafkaClient.connect(tidelog.port)
    assert.equal(await retentionOf(client, 'other'), `${1000 * dayMs}`)
    const configs = [{ name: 'retention.ms', value: '5', configOperation: 0 }]
    await client.call(apis.incrementalAlterConfigs, 1, {
      resources: [{ resourceType: 2, resourceName: 'events', configs }],
      validateOnly: false,
    })
  }
  await open()
  assert.deepEqual(await storedRetention(dir.path, 'events', 'other'), ['5', '-1'])
})

it("a broker's own topics keep their retention, also if openLog adds a log beside them", async () => {
  await using dir = await tempDir()
  await leaveOrdinaryTopic(dir.path)
  assert.deepEqual(await storedRetention(dir.path, 'ordinary'), [`${7 * dayMs}`])
  await (await openLog(dir.path)).close()
  assert.deepEqual(await storedRetention(dir.path, 'ordinary', 'log'), [`${7 * dayMs}`, '-1'])
})
