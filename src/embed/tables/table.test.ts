import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { MarkerWriter } from '../../coordinator/transactions/marker-writer.ts'
import { rowsIn } from '../../formats/tables/testing/table.ts'
import { connect } from '../../kafka.ts'
import { type EmbeddedBroker, startBroker } from '../broker.ts'

const configs = { 'tidelog.table': true }

async function valuesOf(broker: EmbeddedBroker): Promise<string[]> {
  const { files, rows, metadataFile } = await broker.waitForTable('orders')
  assert.ok(existsSync(metadataFile))
  const found = await Promise.all(files.map(file => rowsIn({ bytes: readFileSync(file) })))
  const values = found.flat().map(({ _kafka: { value } }) => String(value))
  assert.equal(values.length, rows)
  return values.sort()
}

test('the Iceberg table from waitForTable() matches its topic after snapshots and resets, and close() deletes it', async () => {
  await using broker = await startBroker({ tables: true })
  await broker.createTopic('orders', { partitions: 2, configs })
  assert.deepEqual(await valuesOf(broker), [])
  await broker.produce('orders', [{ value: 'a' }, { value: 'b' }])
  assert.deepEqual(await valuesOf(broker), ['a', 'b'])
  await broker.produce('orders', { value: 'c' })
  const snapshot = await broker.snapshot()
  for (const value of ['d', 'e']) {
    await broker.produce('orders', { value })
    assert.deepEqual(await valuesOf(broker), ['a', 'b', 'c', value])
    await broker.reset(snapshot)
  }
  await broker.reset()
  await broker.createTopic('orders', { configs })
  await broker.produce('orders', { value: 'f' })
  assert.deepEqual(await valuesOf(broker), ['f'])
  const { metadataFile } = await broker.waitForTable('orders')
  await broker.close()
  assert.ok(!existsSync(metadataFile))
})

test('the table from waitForTable() has the transaction that has just committed', async t => {
  await using broker = await startBroker({ tables: true })
  await broker.createTopic('orders', { configs })
  await broker.waitForTable('orders')
  await using kafka = connect(broker.bootstrap, { transactionalId: 'shop' })
  const { write } = MarkerWriter.prototype
  t.mock.method(
    MarkerWriter.prototype,
    'write',
    async function (this: MarkerWriter, ...args: Parameters<typeof write>) {
      await setTimeout(200)
      return write.apply(this, args)
    },
  )
  await kafka.transaction(tx => tx.produce(kafka.topic('orders'), { value: 'a' }))
  assert.equal((await broker.waitForTable('orders')).rows, 1)
})

test('an embedded broker that is not set up for Iceberg tables names the missing option or config', async () => {
  await using broker = await startBroker()
  await assert.rejects(broker.createTopic('orders', { configs }), /tidelog\.table cannot be true.*tables: true/)
  await assert.rejects(broker.waitForTable('orders'), { code: 'NOT_FOUND' })
  await broker.createTopic('orders')
  await assert.rejects(broker.waitForTable('orders'), /needs the config tidelog\.table=true/)
  assert.throws(() => broker.catalog, /needs the option http: true/)
  await assert.rejects(startBroker({ tables: true, storage: { dir: 'unused' } }), /leave out storage/)
})
