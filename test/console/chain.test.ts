import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startBroker } from '../../src/embed/broker.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { type ConsoleTab, openConsole } from './browser.ts'

const records = (count: number, bytes: number) => Array.from({ length: count }, () => ({ value: 'x'.repeat(bytes) }))

const segments = ({ page }: ConsoleTab, name: string | RegExp = /^Written by/) => page.getByRole('gridcell', { name })

test('the segment chain screen shows a failover, and a new node taking over partitions', async () => {
  await using cluster = await startCluster({ http: true })
  await cluster.createTopic('orders', { partitions: 8, configs: { 'tidelog.segment.records': 10 } })
  const produce = async (rounds: number) => {
    for (let i = 0; i < rounds * 8; i++)
      await cluster.broker(1).produce('orders', records(5, 300 + 90 * (i % 8)), { partition: i % 8 })
  }
  await produce(5)
  await using tab = await openConsole(cluster.broker(1), '/chain')
  const { page } = tab
  await segments(tab, /^Written by node 2\. Open\./)
    .first()
    .waitFor()
  const writers = page.getByRole('list', { name: 'Writers' }).getByRole('listitem')

  await cluster.kill(2)
  await segments(tab, /^Written by node 2\. Sealed: its writer was gone/)
    .first()
    .waitFor()
  await writers.filter({ hasText: /Node 2 writes 0 of 8 partitionsDown/ }).waitFor()
  await page
    .getByText(/^Failover: .* from node 2 \(orders\)/)
    .first()
    .waitFor()
  await produce(3)
  await segments(tab, /its writer was gone/)
    .first()
    .hover()
  await tab.check('chain-failover')

  await cluster.restart(2)
  await cluster.add()
  await writers.filter({ hasText: /Node 4 writes [1-3] of 8/ }).waitFor()
  await segments(tab, /^Written by node 4\. Open\./)
    .first()
    .waitFor()
  await page.getByText('Node 4 joined the cluster').waitFor()
})

test('the segment chain screen draws segments to scale, works by keyboard, and pages long lists', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('long', { configs: { 'tidelog.segment.records': 1 } })
  await broker.createTopic('sizes', { partitions: 30, configs: { 'tidelog.segment.records': 1 } })
  for (let i = 0; i < 60; i++) await broker.produce('long', records(1, 100))
  for (const bytes of [10_000, 30_000, 100]) await broker.produce('sizes', records(1, bytes), { partition: 0 })
  await using tab = await openConsole(broker, '/chain')
  const { page } = tab
  await page.getByText('Partitions 1–24 of 31').waitFor()
  assert.equal(
    await page
      .getByRole('rowgroup')
      .first()
      .getByRole('gridcell', { name: /^Written by/ })
      .count(),
    40,
  )
  const ofSizes = page
    .getByRole('rowgroup')
    .last()
    .getByRole('gridcell', { name: /^Written by/ })
  const small = await ofSizes.nth(0).boundingBox()
  const large = await ofSizes.nth(1).boundingBox()
  assert.equal(Math.round(large!.width / small!.width), 3)
  await tab.check('chain-standalone')

  await page.getByRole('radio', { name: 'Picture' }).focus()
  for (const key of ['Tab', 'ArrowDown', 'ArrowRight']) await page.keyboard.press(key)
  const details = page.locator('.segment-details')
  await details.getByText('sizes-0').waitFor()
  await details.getByText('1 to 1').waitFor()
  const activeId = await page.getByRole('grid').getAttribute('aria-activedescendant')
  assert.equal(activeId, await ofSizes.nth(1).getAttribute('id'))
  await page.keyboard.press('Escape')
  await details.waitFor({ state: 'detached' })

  await page.getByRole('button', { name: 'Next page' }).click()
  await page.getByText('Partitions 25–31 of 31').waitFor()
  await page.getByRole('button', { name: 'Previous page' }).click()
  await page.getByText('Partitions 1–24 of 31').waitFor()
  await page.getByRole('searchbox', { name: 'Filter topics' }).fill('<b>')
  await page.getByText('No partition matches').waitFor()

  await tab.go('/chain?q=long')
  await page.getByRole('link', { name: /older segments/ }).click()
  assert.equal(tab.path, '/topics/long/chain?view=table&partition=0')
  await page.getByText(/^1–50 of 6[01]$/).waitFor()
  await tab.check('chain-table')
})
