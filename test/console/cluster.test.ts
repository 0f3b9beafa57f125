import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startBroker } from '../../src/embed/broker.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { type ConsoleTab, openConsole } from './browser.ts'
import { portOf } from './groups.ts'

const card = ({ page }: ConsoleTab, id: number) => page.getByRole('region', { name: `Node ${id}`, exact: true })

test('the cluster screen drains a node after a confirmation, or explains why it cannot', async () => {
  await using cluster = await startCluster({ http: true, racks: ['<img src=x>', 'b', 'c'] })
  await cluster.createTopic('orders', { partitions: 6 })
  await cluster.broker(1).produce('orders', [{ value: 'one' }])
  await using tab = await openConsole(cluster.broker(1), '/cluster')
  const { page } = tab
  await card(tab, 1).getByText('<img src=x>').waitFor()
  await card(tab, 3)
    .getByText(/of records/)
    .waitFor()
  assert.equal(await page.getByText('Controller', { exact: true }).count(), 1)

  await page.getByText('Counts of partitions include internal topics').waitFor()
  await page.getByRole('button', { name: 'Add a node' }).click()
  await page.getByText('tidelog start --join').waitFor()
  await tab.check('cluster-add')
  await page.keyboard.press('Escape')

  await page.getByRole('button', { name: 'Drain node 3' }).click()
  const confirm = page.getByRole('dialog').getByRole('button', { name: 'Drain node' })
  await page
    .getByRole('alert')
    .getByText(/only 2 nodes are left for the replicas of orders/)
    .waitFor()
  assert.ok(await confirm.isDisabled())
  assert.doesNotMatch((await page.getByRole('dialog').textContent()) ?? '', /c701309/)
  await tab.check('cluster-drain-refused')

  await cluster.add()
  await confirm.click()
  await card(tab, 3).getByText('tidelog cluster remove 3').waitFor()
  await card(tab, 3).getByText('0 partitions').waitFor()
  await card(tab, 3).getByText('Drained', { exact: true }).waitFor()
  await card(tab, 3).getByText('none that the cluster needs').waitFor()
  await page.getByText('Node 3 began to drain').waitFor()
  await tab.check('cluster-drained')
  await card(tab, 3).getByRole('button', { name: 'Cancel the drain' }).click()
  await page.getByRole('button', { name: 'Drain node 3' }).waitFor()
})

test("the cluster screen shows a dead node as down, and a banner if the console's own node dies", async () => {
  await using cluster = await startCluster({ http: true })
  await cluster.createTopic('orders', { partitions: 3 })
  await cluster.broker(1).produce('orders', [{ value: 'one' }])
  await using tab = await openConsole(cluster.broker(1), '/cluster')
  const { page } = tab
  await card(tab, 3)
    .getByText(/of records/)
    .waitFor()
  await cluster.kill(3)
  await card(tab, 3).getByText('Down', { exact: true }).waitFor()
  await card(tab, 3).getByText('not known').waitFor()
  await page.getByRole('heading', { name: 'Degraded' }).waitFor()
  await page.getByText(/^0 of 3 partitions have all their replicas/).waitFor()
  await page.getByText('Node 3 went down').waitFor()
  await card(tab, 3)
    .getByText(/tidelog cluster remove 3 -b \S+ --dead/)
    .waitFor()
  assert.match((await card(tab, 3).textContent()) ?? '', /Replicas–/)
  await tab.check('cluster-degraded')
  await cluster.restart(3)
  await page.getByRole('heading', { name: 'Healthy' }).waitFor()
  await cluster.kill(1)
  await page.getByText(/This node has not responded since/).waitFor()
  await card(tab, 2).waitFor()
  const other = await page.getByRole('alert').getByRole('link', { name: 'Node 2' }).getAttribute('href')
  assert.match(other ?? '', new RegExp(`^http://[^/]+:${portOf(cluster.broker(2).http)}/#/cluster$`))
})

test('the cluster screen of a stateless cluster shows the object store and its monthly cost', async () => {
  await using cluster = await startCluster({ http: true, stateless: true })
  await cluster.createTopic('orders', { partitions: 3, configs: { 'tidelog.segment.records': 2 } })
  for (let i = 0; i < 18; i++)
    await cluster.broker(1).produce('orders', [{ value: 'x'.repeat(900) }], { partition: i % 3 })
  await using tab = await openConsole(cluster.broker(2), '/cluster')
  await tab.page.getByText('Stateless', { exact: true }).waitFor()
  await tab.page.getByText(/^About \$[\d,.]+ a month/).waitFor()
  await tab.check('cluster-stateless')
  await tab.go('/chain')
  await tab.page
    .getByRole('gridcell', { name: /Open\..*Object store$/ })
    .first()
    .waitFor()
  await tab.check('chain-stateless')
})

test('the cluster screen of a standalone broker shows no drain button and no object store', async () => {
  await using broker = await startBroker({ http: true })
  await using tab = await openConsole(broker, '/cluster')
  await tab.page.getByRole('heading', { name: 'Standalone broker' }).waitFor()
  await tab.page.getByText(/of records/).waitFor()
  assert.equal(await tab.page.getByText(/Drain|object store/).count(), 0)
  await tab.check('cluster-standalone')
})
