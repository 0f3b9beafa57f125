/** The screens of a queue whose workers use the library, in Chromium. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { queuesOf } from '../../src/services/queues/service.ts'
import { openConsole } from './browser.ts'
import { logIn } from './login.ts'
import { cellsOf } from './rows.ts'

const configs = { 'offsets.topic.num.partitions': 1 }

/** A queue of 100 jobs, of which a worker holds the first and has finished the others. */
async function busyQueue() {
  const broker = await startBroker({ http: true, configs })
  const mail = await broker.queue<number>('mail', { group: 'senders', partitions: 1, lockMs: 600_000 })
  await mail.add(Array.from({ length: 100 }, (_, value) => ({ value })))
  const jobs = await mail.take({ max: 100, waitMs: 10_000 })
  assert.equal(jobs.length, 100)
  await Promise.all(jobs.slice(1).map(job => job.accept()))
  return broker
}

test('the console shows a queue as working, not empty, although its workers are not group members', async () => {
  await using broker = await busyQueue()
  await using tab = await openConsole(broker, '/groups')
  const { page } = tab
  assert.match(await cellsOf(page, 'senders'), /^senders\|queue\|working\|not counted\|mail\|1\|/)
  await tab.go('/topics/mail/groups')
  await page.getByRole('heading', { name: 'mail' }).waitFor()
  assert.match(await cellsOf(page, 'senders'), /^senders\|queue\|working\|not counted\|1\|/)
  await tab.go('/')
  await page.getByText('Groups with the most lag').first().waitFor()
  assert.match(await cellsOf(page, 'senders'), /^senders\|not counted\|1\|/)
  await tab.go('/queues/senders')
  await page.getByRole('link', { name: 'Positions' }).waitFor()
  assert.doesNotMatch(String(await page.getByRole('main').textContent()), /empty|members/i)
})

test("a queue's progress bar shows jobs as finished even if an earlier job is still unfinished", async () => {
  await using broker = await busyQueue()
  await using tab = await openConsole(broker, '/queues/senders')
  const bar = tab.page.locator('.log-bar')
  const finished = tab.page.locator('.log-before')
  const share = (await finished.boundingBox())!.width / (await bar.boundingBox())!.width
  assert.ok(share > 0.9 && share < 1, `${share} of the bar is painted as finished`)
  assert.equal(await bar.getAttribute('aria-label'), 'The log runs from offset 0 to 100; 1 job is unfinished.')
})

test("a queue's settings are shown to a user who may describe its configs", async () => {
  await using broker = await startBroker({ http: true, configs })
  const settings = { attempts: 3, backoffMs: 90_000, order: 'key', deadLetters: 'dlq.mail' } as const
  await (await broker.queue('mail', settings)).take({ waitMs: 0 })
  const more = { rateMax: 5, ratePerMs: 60_000, keepUnfinished: true }
  await broker.withGateway(gateway => queuesOf(gateway).setup('mail', { topic: 'mail', ...more }))
  await broker.addUser('admin', 'admin-secret')
  await broker.addUser('ada', 'ada-secret')
  await broker.addRule({ user: 'ada', operations: 'describe', topic: 'mail', group: 'mail' })
  await using tab = await openConsole(broker, '/queues/mail')
  const { page } = tab
  await logIn(tab, 'ada', 'ada-secret')
  await page.getByRole('link', { name: 'Settings' }).click()
  await page.getByText('DESCRIBE_CONFIGS').first().waitFor()
  assert.doesNotMatch(String(await page.getByRole('main').textContent()), /dlq\.mail/)

  await broker.addRule({ user: 'ada', operations: 'describe-configs', topic: 'mail', group: 'mail' })
  await page.reload()
  assert.equal(await cellsOf(page, 'Attempts'), 'Attempts|3|attempts|share.delivery.count.limit')
  assert.match(await cellsOf(page, 'First backoff'), /\|1 min 30 s\|backoffMs\|/)
  assert.match(await cellsOf(page, 'Lock duration'), /\|30 s default\|lockMs\|/)
  assert.match(await cellsOf(page, 'Rate limit'), /\|5 jobs in a window\|/)
  assert.match(await cellsOf(page, 'Rate window'), /\|1 min\|/)
  assert.match(await cellsOf(page, 'Order'), /\|per key\|/)
  assert.match(await cellsOf(page, 'Dead letters'), /\|dlq\.mail\|/)
  assert.match(await cellsOf(page, 'Isolation'), /\|read_committed, unless only Kafka share consumers use the queue/)
  assert.match(await cellsOf(page, 'Retention'), /\|7 d default\|/)
  assert.match(await cellsOf(page, 'Retention waits for'), /\|mail\|keepUnfinished\|/)
  assert.match(await cellsOf(page, 'Job ids are kept'), /\|1 h default\|idWindowMs\|/)
  await tab.check('queue-settings')
})
