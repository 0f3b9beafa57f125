/**
 * A program as it was written for release f258459: everything that the package added since release 1db316c is used once, as
 * docs/queue-reference.md and docs/tables.md had it. It must compile and run against every later release, so it is never edited.
 */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { type EmbeddedBroker, type EmbeddedTable, type NamedQueue, startBroker } from '../../../src/index.ts'
import type { CancelOptions } from '../../../src/queue.ts'

interface Imports {
  csv: { rows: number }
  url: string
}

const waitMs = 30_000

export async function program(): Promise<void> {
  await using broker = await startBroker({ tables: true, http: true })
  const settings = { partitions: 1, keyConcurrency: 1, partitionConcurrency: 10, onError: () => {} }
  await Promise.all([table(broker), cancellation(await broker.queue<Imports>('imports', { ...settings, named: true }))])
}

async function table(broker: EmbeddedBroker): Promise<void> {
  await broker.createTopic('orders', { configs: { 'tidelog.table': true } })
  await broker.produce('orders', { value: 'first order' })
  const { rows, errorRows, metadataFile, files }: EmbeddedTable = await broker.waitForTable('orders')
  assert.deepEqual([rows, errorRows, files.length], [1, 0, 1])
  assert.ok([metadataFile, ...files].every(path => existsSync(path)))
  assert.equal((await fetch(`${broker.catalog}/v1/namespaces/topics/tables/orders`)).status, 200)
}

async function cancellation(imports: NamedQueue<Imports>): Promise<void> {
  await imports.add({ id: 'first', key: 'ada', name: 'csv', value: { rows: 3 } })
  await imports.add({ id: 'second', key: 'ada', name: 'url', value: 'later' })
  const running: CancelOptions = { running: true }
  const { promise, resolve, reject } = Promise.withResolvers<unknown[]>()
  const worker = imports.work(async job => {
    worker.pause()
    try {
      const { blocked } = await imports.info()
      const outcome = await imports.cancel('first', running)
      await job.progress(1)
      resolve([job.name === 'csv' && job.value.rows, blocked, outcome, job.signal.reason?.code])
    } catch (error) {
      reject(error)
    }
    job.signal.throwIfAborted()
  })
  assert.deepEqual(await promise, [3, 1, 'locked', 'CANCELLED'])
  await worker.idle()
  await worker.stop()
  const [next] = await imports.take({ waitMs })
  assert.equal(next?.name === 'url' && next.value.toUpperCase(), 'LATER')
}
