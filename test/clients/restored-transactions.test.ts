/** Transactions that were open when a disk was lost: the real process comes back from its object store and ends them. */
import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { clientOf, quick, readAs, whenStored } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

it('a transaction that is open in the restored data is aborted, and consumers read past it', async () => {
  await using dir = await tempDir()
  const store = join(dir.path, 'store')
  const options = { dataDir: join(dir.path, 'data'), set: quick, flags: ['--store', store] }
  {
    await using tidelog = await Tidelog.start(options)
    const kafka = clientOf(tidelog)
    const admin = kafka.admin()
    await admin.connect()
    const configEntries = [{ name: 'remote.storage.enable', value: 'true' }]
    await admin.createTopics({ topics: [{ topic: 'orders', numPartitions: 1, configEntries }] })
    await admin.disconnect()
    const producer = kafka.producer({ transactionalId: 'shop', idempotent: true, maxInFlightRequests: 1 })
    await producer.connect()
    const committed = await producer.transaction()
    await committed.send({ topic: 'orders', messages: [{ value: 'kept' }] })
    await committed.commit()
    const open = await producer.transaction()
    await open.send({ topic: 'orders', messages: [{ value: 'never committed' }] })
    // Both records and the marker between them.
    await whenStored(store, { orders: 3, __transaction_state: 5 })
    await tidelog.kill()
    await producer.disconnect().catch(() => undefined)
  }
  await rm(options.dataDir, { recursive: true })

  await using tidelog = await Tidelog.start({ ...options, flags: [...options.flags, '--restore'] })
  const producer = clientOf(tidelog).producer({ transactionalId: 'shop', idempotent: true, maxInFlightRequests: 1 })
  await producer.connect()
  const next = await producer.transaction()
  await next.send({ topic: 'orders', messages: [{ value: 'after' }] })
  await next.commit()
  await producer.disconnect()
  assert.deepEqual(await readAs(tidelog, 'readers', 'orders', 2), ['0:after', '0:kept'])
  assert.match(tidelog.stderr, /a transaction is aborted, as it was open when the data was restored/)
})
