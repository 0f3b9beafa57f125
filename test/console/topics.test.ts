/** The screens of topics, in Chromium. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Page } from 'playwright-core'
import { noTopicId } from '../../src/base/ids.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { startBroker } from '../../src/index.ts'
import { copyBatchesApi, linkTopicsApi, promoteTopicApi } from '../../src/services/links/messages.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { apiAt } from '../support/openapi.ts'
import { openConsole } from './browser.ts'
import { commit, fill, portOf } from './groups.ts'
import { logIn } from './login.ts'

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const dialogButton = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name, exact: true })
const rowOf = (page: Page, name: string) =>
  page.getByRole('row').filter({ has: page.getByRole('link', { name, exact: true }) })

test('the console creates, lists, filters, sorts and pages topics', async () => {
  await using broker = await startBroker({ http: true, configs: { 'offsets.topic.num.partitions': 1 } })
  await using tab = await openConsole(broker, '/topics')
  const { page } = tab
  await page.getByText('No topics yet').waitFor()
  await button(page, 'Create topic').click()
  await page.getByLabel('Name').fill('<img src=x>')
  await page.getByLabel('Partitions').fill('3')
  await page.getByLabel('Old records').selectOption({ label: 'Compacted: keep the newest record of each key' })
  await page.getByLabel('Other configs').fill('\ufeffsegment.ms = 60000 \r\n\n')
  await dialogButton(page, 'Create topic').click()
  await page.getByRole('alert').waitFor()
  await page.getByLabel('Name').fill('customers')
  await tab.check('topic-create')
  await page.keyboard.press('Enter')
  await page.getByText('compacted', { exact: true }).waitFor()
  assert.equal(broker.engine.topicByName('customers')?.configs.get('segment.ms'), '60000')
  assert.equal(await button(page, 'Trim').count(), 0)
  assert.equal(await page.evaluate('getComputedStyle(document.querySelector("main .button")).userSelect'), 'none')
  await broker.produce('customers', [{ key: 'k', value: 'v' }])

  await broker.createTopic('orders', { partitions: 3 })
  await broker.createTopic(`payments.${'very-long-name.'.repeat(14)}v1`)
  await fill(broker, 'orders', [500, 400, 300])
  await commit(broker, 'billing', 'orders', [100, 400, 250])
  await commit(broker, 'audit', 'orders', [500, 400, 300])
  await page.getByRole('main').getByRole('link', { name: 'Topics' }).click()
  await rowOf(page, 'orders').waitFor()
  assert.match(
    (await rowOf(page, 'orders').getByRole('cell').allTextContents()).join('|'),
    /^orders\|3\|1\.2K\|[\d.]+ KiB\|.*\|billing\+1\|450$/,
  )
  await rowOf(page, 'customers').getByText('≤ 1').waitFor()
  await page.getByText('Records are counted by offsets').waitFor()
  await tab.check('topics')
  await page.getByLabel('Internal topics').check()
  await rowOf(page, '__consumer_offsets').waitFor()

  await Promise.all(Array.from({ length: 55 }, (_, i) => broker.createTopic(`log-${100 + i}`)))

  await page.getByLabel('Filter topics').fill('LOG-')
  await page.getByText('1–50 of 55').waitFor()
  await button(page, 'Next page').click()
  await rowOf(page, 'log-154').waitFor()
  assert.equal(tab.path, '/topics?internal=true&q=LOG-&page=2')
  await page.getByLabel('Filter topics').fill('')
  await button(page, 'Size').click()
  await page.locator('tbody tr:first-child', { hasText: 'orders' }).waitFor()
  await page.reload()
  await page.locator('tbody tr:first-child', { hasText: 'orders' }).waitFor()
})

test('the console adds partitions and deletes records and topics, but spares a topic that was recreated', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('orders', { partitions: 3 })
  await fill(broker, 'orders', [500, 400, 50])
  await using tab = await openConsole(broker, '/topics/orders/partitions')
  const { page } = tab
  await button(page, 'Add partitions').click()
  await tab.check('topic-grow')
  await dialogButton(page, 'Add partitions').click()
  await page.getByText('4 partitions', { exact: true }).waitFor()

  await button(page, 'Trim').click()
  await page.getByLabel('Before an offset').check()
  await page.getByLabel('Offset', { exact: true }).fill('100')
  await dialogButton(page, 'Delete up to 250 records').waitFor()
  assert.ok(await dialogButton(page, 'Delete up to 250 records').isDisabled())
  await page.getByLabel('Type orders to confirm').fill('orders')
  // It must not submit: the dialog is used again below.
  await page.getByLabel('Offset', { exact: true }).press('Enter')
  await tab.check('topic-trim')
  // Records that the preview has not shown must stay.
  await new Promise(held => page.route('**/trim?to=*', held))
  await fill(broker, 'orders', [0, 0, 50])
  await dialogButton(page, 'Delete up to 250 records').click()
  await page.getByText('750', { exact: true }).waitFor()
  await tab.check('topic-partitions')
  await page.getByRole('link', { name: 'Traffic' }).click()
  await page.getByRole('heading', { name: 'Lag' }).waitFor()

  await button(page, 'Delete').click()
  assert.ok(await dialogButton(page, 'Delete topic').isDisabled())
  await page.getByLabel('Type orders to confirm').fill('orders')
  await page.getByText('This deletes up to 750 records').waitFor()
  await tab.check('topic-delete')
  // The page must not see the moment without the topic, which would close the dialog.
  await page.route('**/summaries/topics/orders*', route => route.abort())
  await broker.deleteTopic('orders')
  await broker.createTopic('orders')
  await page.unrouteAll()
  await page.getByText('1 partition', { exact: true }).waitFor()
  await dialogButton(page, 'Delete topic').click()
  await page.getByText('was deleted and created again').waitFor()
  await dialogButton(page, 'Cancel').click()
  await button(page, 'Delete').click()
  await page.getByLabel('Type orders to confirm').fill('orders')
  await page.keyboard.press('Enter')
  await page.getByText('No topics yet').waitFor()
  await page.goBack()
  await page.getByText('There is no such topic').waitFor()
})

test('the second of two users who change one config sees a conflict, even through another node', async () => {
  await using cluster = await startCluster({ brokers: 3, http: true })
  await cluster.createTopic('orders', { partitions: 3, configs: { 'max.message.bytes': 2_097_152 } })
  await using tab = await openConsole(cluster.broker(1), '/topics/orders/configs?q=.b')
  const { page } = tab
  await button(page, 'Edit max.message.bytes').click()
  await button(page, 'Reset max.message.bytes to its default').click()
  await page.getByLabel('Filter configs').fill('retention.')
  await button(page, 'Edit retention.ms').click()
  await page.getByRole('textbox', { name: 'retention.ms' }).fill('3600000')
  await tab.check('topic-configs')
  await button(page, 'Review').click()
  await page
    .getByRole('dialog')
    .getByText(/from604800000 \(7 d\)inheritedto3600000 \(1 h\)/)
    .waitFor()

  const changes = [{ name: 'retention.ms', from: null, to: '86400000' }]
  await apiAt(portOf(cluster.broker(2).http))('PATCH', '/api/v1/topics/orders/configs', { changes })
  await dialogButton(page, 'Apply').click()
  await page.getByRole('alert').getByText("set to '86400000'").waitFor()
  await page.getByText('Another user has changed this config.').waitFor()
  const own = () => Object.fromEntries(cluster.broker(1).engine.topicByName('orders')?.configs ?? [])
  assert.deepEqual(own(), { 'max.message.bytes': '2097152', 'retention.ms': '86400000' })
  await tab.check('topic-configs-conflict')
  await dialogButton(page, 'Replace it').click()
  await dialogButton(page, 'Apply').click()
  await page.getByText('Changed 2 configs of orders').waitFor()
  assert.deepEqual(own(), { 'retention.ms': '3600000' })

  await page.getByRole('link', { name: 'Partitions' }).click()
  await cluster.kill(3)
  await page.getByText('2 of 3 in sync').first().waitFor()
})

test('the console creates a diskless topic, and disables all changes to topics in read-only mode', async () => {
  await using broker = await startBroker({ http: true, stateless: true })
  await using tab = await openConsole(broker, '/topics')
  await button(tab.page, 'Create topic').click()
  await tab.page.getByLabel('Name').fill('clicks')
  await tab.page.getByLabel('Storage').selectOption('tidelog.flush=store')
  await dialogButton(tab.page, 'Create topic').click()
  await tab.page.getByText('diskless', { exact: true }).waitFor()
  assert.equal(broker.engine.topicByName('clicks')?.configs.get('tidelog.flush'), 'store')

  await using readOnly = await startBroker({ http: true, console: 'read-only' })
  await readOnly.createTopic('orders')
  await using other = await openConsole(readOnly, '/topics/orders/configs')
  for (const name of ['Edit retention.ms', 'Add partitions', 'Trim', 'Delete'])
    await other.page.getByRole('button', { name, exact: true, disabled: true }).waitFor()
})

test('a user who may describe one topic sees that topic, and no change is offered', async () => {
  await using broker = await startBroker({ http: true, users: { root: 'secret-1', ada: 'secret-2' } })
  for (const topic of ['orders', 'salaries']) await broker.createTopic(topic)
  await broker.addRule({ user: 'ada', operations: 'describe', topic: 'orders' })
  await using tab = await openConsole(broker, '/topics')
  const { page } = tab
  await logIn(tab, 'ada', 'secret-2')
  await page.getByText('1 topic', { exact: true }).waitFor()
  assert.ok(await button(page, 'Create topic').isDisabled())
  await tab.go('/groups')
  await page.getByText('No groups that you may see').waitFor()
  await tab.go('/access')
  await page.getByText('User:ada is not authorised for this.').waitFor()
  await tab.go('/topics/orders/records')
  await page.getByText('You may not read these records').waitFor()
  await page.getByText('no groups that you may see').waitFor()
  await tab.check('records-not-allowed')
  await tab.go('/topics/orders/configs')
  await page.getByText('needs DESCRIBE_CONFIGS').waitFor()
  assert.equal(await page.getByRole('main').getByRole('button', { disabled: false }).count(), 0)
  await tab.go('/topics/salaries')
  await page.getByText('needs DESCRIBE on the topic').waitFor()
})

test('the inbound and outbound rates of a topic are both shown in bytes per second', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('orders')
  await broker.createTopic('idle')
  await fill(broker, 'orders', [500])
  await using tab = await openConsole(broker, '/topics')
  const { page } = tab
  await rowOf(page, 'orders').waitFor()
  for (const rate of (await rowOf(page, 'orders').getByRole('cell').allTextContents()).slice(4, 6))
    assert.match(rate, /^[\d.]+ (B|KiB)\/s$/)
  await button(page, 'In').click()
  await page.locator('tbody tr:first-child', { hasText: 'orders' }).click()
  for (const label of ['In', 'Out']) {
    const stat = page.locator('.stat', { has: page.getByText(label, { exact: true }) })
    assert.match(String(await stat.locator('.stat-value').textContent()), /^[\d.]+ (B|KiB)\/s$/)
  }
})

test('the console shows each time with its UTC offset, also across a change to daylight saving time', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('orders', { partitions: 1, configs: { 'retention.ms': -1 } })
  const winter = Date.UTC(2020, 0, 15, 12)
  const summer = Date.UTC(2020, 6, 15, 12)
  await broker.produce(
    'orders',
    [winter, summer].map(timestampMs => ({ value: 'v', timestampMs })),
  )
  await using tab = await openConsole(broker, '/topics/orders/records?record=0:0', { timezoneId: 'America/St_Johns' })
  const { page } = tab
  const zone = /UTC-[23]:30/
  const other = { 'UTC-3:30': '09:30:00.000 UTC-2:30', 'UTC-2:30': '08:30:00.000 UTC-3:30' }
  assert.match(String(await page.getByRole('columnheader', { name: 'Time' }).textContent()), zone)
  const current = zone.exec(String(await page.getByRole('columnheader', { name: 'Time' }).textContent()))?.[0]
  await page.locator('.record-opener', { hasText: other[current as keyof typeof other] }).waitFor()
  await page.getByText('2020-01-15 08:30:00.000 UTC-3:30').last().waitFor()
  await tab.check('records-zone')
  await tab.go(`/topics/orders/records?time=${summer}`)
  await page.locator('.records-filters').getByText('UTC-2:30').waitFor()
  assert.equal(await page.getByLabel('Time', { exact: true }).inputValue(), '2020-07-15T09:30')
  await button(page, 'Trim').click()
  await page.getByLabel('Time in America/St_Johns').waitFor()
  await page.keyboard.press('Escape')
  await tab.go('/')
  assert.match(String(await page.locator('.chart-legend').first().textContent()), zone)
  assert.match(String(await page.locator('.card', { hasText: 'Timeline' }).textContent()), zone)
})

test("the console shows a mirrored topic's lag behind its source, and why a partition has stopped", async () => {
  await using broker = await startBroker({ http: true })
  await using client = await KafkaClient.connect(portOf(broker.bootstrap))
  const topics = [{ name: 'orders', sourceTopicId: noTopicId, partitions: 1, configs: [] }]
  const link = { sourceClusterId: 'east', creates: true, replicationFactor: -1, ownConfigs: [], topics }
  const [{ topicId } = assert.fail()] = (await client.call(linkTopicsApi, 0, link)).topics
  const place = { topicId, partition: 0 }
  await client.call(copyBatchesApi, 0, { partitions: [{ ...place, expectedEnd: 0, sourceStart: 0, sourceEnd: 340 }] })
  await using tab = await openConsole(broker, '/topics/orders')
  const { page } = tab
  await page.getByText('Linked to cluster east').waitFor()
  await page.getByText(/340 records behind\. Last copy .* ago/).waitFor()
  assert.equal(await button(page, 'Add partitions').count(), 0)
  await client.call(copyBatchesApi, 0, { partitions: [{ ...place, problem: 'diverged' }] })
  await page.getByRole('alert').getByText('Partition 0 has stopped: diverged').waitFor()
  await tab.check('topic-linked')
  await client.call(promoteTopicApi, 0, { name: 'orders' })
  await button(page, 'Add partitions').waitFor()
  assert.equal(await page.getByText('Linked to cluster east').count(), 0)
})

test("the console shows the rows, lag and errors of a topic's Iceberg table", async () => {
  await using broker = await startBroker({ http: true, tables: true })
  await broker.createTopic('orders', { configs: { 'tidelog.table': true } })
  await broker.produce('orders', [{ value: 'a' }, { value: Buffer.from([0, 0, 0, 0, 99, 1]) }])
  await broker.waitForTable('orders')
  await using tab = await openConsole(broker, '/topics/orders')
  await tab.page.getByText('Iceberg table topics.orders').waitFor()
  await tab.page.getByText(/2 rows in .* 0 records behind/).waitFor()
  await tab.page.getByText('1 row with an error').waitFor()
  await tab.check('topic-table')
})
