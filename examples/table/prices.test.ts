/** Tests the table with a real broker in the test process. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { startBroker } from 'tidelog'
import { connect } from 'tidelog/kafka'
import { openPrices } from './prices.ts'

it('loads the prices, follows them, and goes on from a saved table', async t => {
  const broker = await startBroker()
  const kafka = connect(broker.bootstrap)
  const stop = new AbortController()
  t.after(async () => {
    stop.abort()
    await kafka.close()
    await broker.close()
  })
  await kafka.createTopic('prices', { partitions: 3, configs: { 'cleanup.policy': 'compact' } })
  const set = (key: string, value: number | null) => kafka.topic<number>('prices').produce({ key, value })
  await Promise.all([set('tea', 3), set('bread', 2), set('tea', 4)])

  const { table } = await openPrices(kafka, stop.signal)
  assert.deepEqual(Object.fromEntries(table.prices), { tea: 4, bread: 2 })
  const saved = structuredClone(table)

  await set('bread', null)
  while (table.prices.has('bread')) await sleep(10)

  const restarted = await openPrices(kafka, stop.signal, saved)
  assert.deepEqual(Object.fromEntries(restarted.table.prices), { tea: 4 })
})
