/**
 * What fetches are told of old records whose objects are missing, damaged, of a newer version, or in a store that is gone; and that nobody
 * deletes such an object.
 */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { crc32c } from '../../src/base/crc32c.ts'
import { parsePartitionKey } from '../../src/objects/keys.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrors } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { root } from '../support/source.ts'
import { clientOf, quick, readAs, send, sendByTurns, whenReady, whenStored, whyNotReady } from '../support/stored.ts'
import { pathsIn, type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const segments = 5
const tiered = { 'remote.storage.enable': 'true', 'local.retention.ms': '0' }
const set = { ...quick, 'tidelog.store.roll.ms': 3_600_000, 'log.segment.delete.delay.ms': 0 }

/** Each record is a segment of its own, and all but the newest are in the store only. */
async function fill(tidelog: Tidelog): Promise<void> {
  const admin = clientOf(tidelog).admin()
  await admin.connect()
  const configs = { ...tiered, 'segment.bytes': '1048576' }
  const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }))
  await admin.createTopics({ topics: [{ topic: 'clicks', numPartitions: 1, configEntries }] })
  await admin.disconnect()
  for (let i = 0; i <= segments; i++) await send(tidelog, 'clicks', [`${i}`.padEnd(600_000, '.')])
  await using client = await KafkaClient.connect(tidelog.port)
  // Local retention takes them in any order; the newest sealed one stays, and the open one.
  const topics = join(tidelog.dataDir, 'topics')
  const onDisk = () => pathsIn(topics).filter(name => name.endsWith('.log'))
  await eventually(30_000, 'the beginning to leave the disk', async () => {
    const partitions = [{ partitionIndex: 0, timestamp: -4 }]
    const { topics } = await client.call(apis.listOffsets, 11, {
      replicaId: -1,
      topics: [{ name: 'clicks', partitions }],
    })
    return (topics[0]?.partitions[0]?.offset ?? 0) >= segments - 1 && onDisk().length <= 2
  })
}

type Told = readonly [error: number, hasRecords: boolean]

/** What one fetch of an offset is told, and whether it got anything. */
async function fetchOnce({ port }: Tidelog, fetchOffset: number): Promise<Told> {
  await using client = await KafkaClient.connect(port)
  const partitions = [{ partition: 0, fetchOffset, partitionMaxBytes: 1 }]
  const { responses } = await client.call(apis.fetch, 12, {
    maxWaitMs: 0,
    minBytes: 1,
    topics: [{ topic: 'clicks', partitions }],
  })
  const answer = responses[0]?.partitions[0]
  return [answer?.errorCode ?? -1, (answer?.records?.length ?? 0) > 0]
}

/** The same in the end: what the store is late with is there at the next fetch. */
const fetchAt = (tidelog: Tidelog, offset: number): Promise<Told> =>
  eventually(30_000, `an answer at offset ${offset}`, async () => {
    const told = await fetchOnce(tidelog, offset)
    return (told[0] !== kafkaErrors.NONE || told[1]) && told
  })

const good = [kafkaErrors.NONE, true] as const

describe('unreadable objects in the object store', { timeout: 200_000 }, () => {
  let dir: TempDir
  let store: string
  let options: TidelogOptions
  const objects = () => {
    const keys = pathsIn(store)
    const found = keys.flatMap(key => parsePartitionKey(key) ?? []).sort((a, b) => a.base - b.base)
    return found.map(({ base }) => ({
      base,
      path: join(store, keys.find(key => parsePartitionKey(key)?.base === base) ?? ''),
    }))
  }

  before(async () => {
    dir = await tempDir()
    store = join(dir.path, 'store')
    options = { dataDir: join(dir.path, 'data'), httpPort: 0, set, flags: ['--store', store] }
    await using tidelog = await Tidelog.start(options)
    await fill(tidelog)
    await whenStored(store, { clicks: segments })
    await tidelog.stop()
  })
  after(() => dir[Symbol.asyncDispose]())

  it('fail only the fetches of their own offsets, and the broker logs the topic and those offsets', async () => {
    const pathOf = (base: number) => objects().find(one => one.base === base)?.path ?? assert.fail(`there is ${base}`)
    const change = (base: number, edit: (bytes: Buffer) => void) => {
      const bytes = readFileSync(pathOf(base))
      edit(bytes)
      writeFileSync(pathOf(base), bytes)
    }
    change(1, bytes => {
      bytes[5000]! ^= 1
    })
    change(2, bytes => {
      const footer = bytes.subarray(bytes.length - 64)
      footer.writeInt16BE(2, 8)
      footer.writeUInt32BE(crc32c(footer.subarray(0, 60)), 60)
    })
    rmSync(pathOf(3))
    await using tidelog = await Tidelog.start(options)
    const told = await Promise.all([0, 1, 2, 3, 4].map(offset => fetchAt(tidelog, offset)))
    assert.deepEqual(told, [
      good,
      [kafkaErrors.CORRUPT_MESSAGE, false],
      [kafkaErrors.KAFKA_STORAGE_ERROR, false],
      [kafkaErrors.CORRUPT_MESSAGE, false],
      good,
    ])
    await tidelog.logs(/offsets 1 to 1 of clicks-0 cannot be read from the object store: .* is corrupt/)
    await tidelog.logs(/offsets 2 to 2 of clicks-0 cannot be read .* has version 2, which this program does not know/)
    await tidelog.logs(/offsets 3 to 3 of clicks-0 cannot be read from the object store: .* is missing/)
    assert.deepEqual(
      objects()
        .map(({ base }) => base)
        .slice(0, 4),
      [0, 1, 2, 4],
      'nothing was deleted',
    )
    await tidelog.stop()
  })

  it('with --store off, fetches of tiered records fail, and DeleteRecords deletes no object', async () => {
    const before = objects()
    await using tidelog = await Tidelog.start({ ...options, flags: ['--store', 'off'] })
    assert.deepEqual(await fetchAt(tidelog, 0), [kafkaErrors.KAFKA_STORAGE_ERROR, false])
    assert.deepEqual(await fetchAt(tidelog, segments), good)
    await using client = await KafkaClient.connect(tidelog.port)
    const partitions = [{ partitionIndex: 0, offset: 1 }]
    const deleted = await client.call(apis.deleteRecords, 2, {
      topics: [{ name: 'clicks', partitions }],
      timeoutMs: 5000,
    })
    assert.equal(deleted.topics[0]?.partitions[0]?.errorCode, 0)
    assert.deepEqual(objects(), before)
  })

  it('after the store was emptied, the broker uploads nothing and still serves its local records', async () => {
    // As `rm -r store/*` does. Without its hidden folder it is a mount point.
    for (const name of readdirSync(store)) if (!name.startsWith('.')) rmSync(join(store, name), { recursive: true })
    await using tidelog = await Tidelog.start(options)
    assert.match(await whyNotReady(tidelog), /^STORE_STOPPED: the object store has no data of this cluster/)
    assert.deepEqual(await fetchAt(tidelog, segments), good)
    for (const turn of [0, 1]) await sendByTurns(tidelog, 'clicks', turn, `${turn}`.repeat(600_000))
    assert.deepEqual(await fetchAt(tidelog, 2), [kafkaErrors.CORRUPT_MESSAGE, false])
    await tidelog.stop()
    assert.deepEqual(objects(), [])
  })

  it('with --accept-data-loss, the broker uploads its local records to the emptied store and uses it again', async () => {
    await using tidelog = await Tidelog.start({ ...options, flags: ['--store', store, '--accept-data-loss'] })
    await tidelog.logs(/the object store was emptied: records on disk are uploaded again/)
    await tidelog.logs(/offsets 4 to 4 of clicks-0 were corrupt in the object store; they were repaired from a replica/)
    await whenReady(tidelog)
    await whenStored(store, { clicks: segments + 2 })
    await tidelog.stop()
    await using next = await Tidelog.start(options)
    await whenReady(next)
    assert.deepEqual(await fetchAt(next, 4), good)
    assert.deepEqual(await fetchAt(next, 2), [kafkaErrors.CORRUPT_MESSAGE, false])
  })
})

it('while the object store is unreachable, fetches of tiered records are empty, and later get a retriable error', async () => {
  await using dir = await tempDir()
  const store = join(dir.path, 'store')
  const options = {
    dataDir: join(dir.path, 'data'),
    set,
    flags: ['--store', store],
    env: { NODE_OPTIONS: `--require=${join(root, 'test', 'support', 'jumping-clock.cjs')}` },
  }
  {
    await using tidelog = await Tidelog.start(options)
    await fill(tidelog)
    await tidelog.stop()
  }
  await using tidelog = await Tidelog.start(options)
  // As a volume that is not mounted any more.
  renameSync(store, `${store} away`)
  assert.deepEqual(await fetchOnce(tidelog, 0), [kafkaErrors.NONE, false])
  assert.deepEqual(await fetchOnce(tidelog, 0), [kafkaErrors.NONE, false])
  process.kill(tidelog.pid, 'SIGUSR2')
  await eventually(30_000, 'an error', async () => (await fetchOnce(tidelog, 0))[0] === kafkaErrors.KAFKA_STORAGE_ERROR)
  renameSync(`${store} away`, store)
  assert.equal((await readAs(tidelog, 'patient', 'clicks', segments + 1)).length, segments + 1)
})
