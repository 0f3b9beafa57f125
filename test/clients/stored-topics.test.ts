/** A real process whose topics have `tidelog.flush=store`, with a folder as the store. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { clientOf, commit, readAs, send } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const set = { 'offsets.topic.num.partitions': 2, 'group.initial.rebalance.delay.ms': 0, 'tidelog.store.ack.ms': 20 }
const flush = { name: 'tidelog.flush', value: 'store' }

test('acknowledged records of a diskless topic survive a kill, and then the loss of the data directory', async () => {
  await using dir = await tempDir()
  const flags = ['--store', join(dir.path, 'store')]
  const options = { dataDir: join(dir.path, 'data'), set: { ...set, 'tidelog.flush': 'store' }, flags }
  {
    await using tidelog = await Tidelog.start(options)
    const admin = clientOf(tidelog).admin()
    await admin.createTopics({ topics: [{ topic: 'clicks', replicationFactor: 3 }] })
    await admin.disconnect()
    await send(tidelog, 'clicks', ['a', 'b'])
    await tidelog.kill()
  }
  {
    await using tidelog = await Tidelog.start(options)
    await send(tidelog, 'clicks', ['c'])
    await commit(tidelog, 'readers', 'clicks', [1])
    await send(tidelog, 'clicks', ['d'])
    await tidelog.kill()
  }
  await rm(options.dataDir, { recursive: true })
  await using tidelog = await Tidelog.start({ ...options, flags: [...flags, '--restore', '--take-over'] })
  assert.match(tidelog.stderr, /topic clicks is restored with 4 records/)
  await send(tidelog, 'clicks', ['e'])
  assert.deepEqual(await readAs(tidelog, 'readers', 'clicks', 4), ['0:b', '0:c', '0:d', '0:e'])
  await tidelog.stop()
  assert.deepEqual(tidelog.logged('error'), [])
})

test('tidelog.flush=store is refused on a broker without an object store', async () => {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path })
  const admin = clientOf(tidelog).admin()
  await assert.rejects(admin.createTopics({ topics: [{ topic: 'clicks', configEntries: [flush] }] }))
  assert.deepEqual(await admin.listTopics(), [])
  await admin.disconnect()
})
