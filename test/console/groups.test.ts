/** The screens of groups and queues, in Chromium. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Page } from 'playwright-core'
import type { Offset } from '../../src/base/ids.ts'
import { startBroker } from '../../src/index.ts'
import { openConsole } from './browser.ts'
import { commit, fill, join, queueWithDead } from './groups.ts'

const configs = { 'group.initial.rebalance.delay.ms': 0, 'offsets.topic.num.partitions': 1 }
const markup = '<img src=x onerror=alert(1)>/?#%\u202e\u0007'

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const dialogButton = (page: Page, name: string) => page.getByRole('dialog').getByRole('button', { name, exact: true })
const stat = (page: Page, label: string, value: string) =>
  page
    .locator('.stat', { has: page.getByText(label, { exact: true }) })
    .getByText(value, { exact: true })
    .waitFor()

test("the console shows a group's offsets and members, and resets the offsets once the members have left", async () => {
  await using broker = await startBroker({ http: true, configs })
  await broker.createTopic('orders', { partitions: 4 })
  await fill(broker, 'orders', [500, 400, 590, 300])
  await commit(broker, 'billing', 'orders', [100, 400, 560, 250])
  await commit(broker, markup, 'orders', [500])
  await using member = await join(broker, 'billing', { orders: [0, 1, 3] })
  await using tab = await openConsole(broker, '/groups')
  const { page } = tab
  await page.getByRole('link', { name: 'billing' }).waitFor()
  await tab.check('groups')
  await tab.go('/topics/orders/groups')
  await page.getByRole('link', { name: 'billing' }).click()
  await stat(page, 'Lag', '480')
  await page.getByRole('img', { name: 'The log runs from offset 0 to 500; the position is 100.' }).waitFor()
  await tab.check('group')
  await page.getByRole('link', { name: '560' }).click()
  await page.locator('tbody tr:first-child', { hasText: 'job 560' }).waitFor()
  await page.goBack()
  await page.getByRole('link', { name: 'Members' }).click()
  await page.getByText('0–1, 3').waitFor()
  await tab.check('group-members')

  await button(page, 'Reset').click()
  await page.getByText('The group has 1 active member.').waitFor()
  assert.ok(await dialogButton(page, 'Move 4 positions').isDisabled())
  await member.leave()
  await page.getByText('The group has 1 active member.').waitFor({ state: 'detached' })
  await page.getByLabel('Offset', { exact: true }).check()
  await page.getByRole('spinbutton', { name: 'Offset' }).fill('300')
  await page.getByText('The group will read 360 records again and skip 250 records.').waitFor()
  await tab.check('group-reset')
  // Hold one poll, so that the preview is out of date when it is confirmed.
  await new Promise(held => page.route('**/reset?to=*', held, { times: 1 }))
  await commit(broker, 'billing', 'orders', [110])
  await dialogButton(page, 'Move 4 positions').click()
  await page.getByText('has moved in orders-0 since the preview').waitFor()
  await page.getByText('skip 240 records').waitFor()
  await dialogButton(page, 'Move 4 positions').click()
  await stat(page, 'Lag', '590')
  await broker.engine.topicByName('orders')?.partitions[0]?.deleteRecords(450 as Offset)
  await stat(page, 'Lag', '440')
  await page.getByRole('link', { name: 'Positions' }).click()
  await page.getByText('Up to 150 records left the log before the group read them.').waitFor()
  await tab.check('group-missed')

  await commit(broker, '..', 'orders', [470])
  await tab.go('/groups/..')
  await stat(page, 'Lag', '30 incomplete')
  await button(page, 'Delete').click()
  await dialogButton(page, 'Delete group').click()
  await page.getByText('2 groups', { exact: true }).waitFor()

  await tab.go('/groups')
  await page.getByRole('link', { name: '<img src=x onerror=alert(1)>' }).click()
  await page.getByRole('heading', { level: 1 }).getByText('RLO').waitFor()
  await button(page, 'Delete').click()
  await tab.check('group-delete')
  await dialogButton(page, 'Delete group').click()
  await page.getByText('1 group', { exact: true }).waitFor()
})

test("the console counts a queue's jobs by state, and lists dead jobs until they are retried", async () => {
  await using broker = await startBroker({ http: true, configs })
  await using tab = await openConsole(broker, '/queues')
  const { page } = tab
  await page.getByText('No queues yet').waitFor()
  const dead = ['{"to":"ada@example.org","template":"welcome"}', markup, Buffer.from([0xff, 0, 1]), 'x'.repeat(500_000)]
  await queueWithDead(broker, 'mail', dead)
  await page.reload()
  await page.getByRole('columnheader', { name: 'Blocked' }).waitFor()
  await tab.check('queues')
  await page.getByRole('link', { name: 'mail' }).first().click()
  for (const state of ['Ready', 'Locked', 'Delayed', 'Blocked']) await stat(page, state, '1')
  await stat(page, 'Dead', '4')
  await tab.check('queue')
  await page.getByRole('link', { name: 'Dead jobs' }).click()
  await page.getByText('<img src=x onerror=alert(1)>').waitFor()
  await page.getByText('0xff0001').waitFor()
  await button(page, 'Details of partition 0, offset 3').click()
  await page.getByText('The beginning of 488 KiB').waitFor()
  await tab.check('queue-dead')
  await button(page, 'Details of partition 0, offset 0').click()
  await page.getByRole('link', { name: 'mail, partition 0, offset 0' }).click()
  await page.getByText('ada@example.org').first().waitFor()
  await page.goBack()
  await button(page, 'Retry dead jobs').click()
  await tab.check('queue-retry')
  await dialogButton(page, 'Retry').click()
  await page.getByText('Retried 4 jobs').waitFor()
  await page.getByText('No dead jobs').waitFor()
  await stat(page, 'Ready', '5')
  await button(page, 'Reset').click()
  await page.getByLabel('Latest').check()
  await page.getByRole('dialog').getByRole('cell', { name: '+8' }).waitFor()
  await dialogButton(page, 'Move 1 position').click()
  await stat(page, 'Ready', '0')
})
