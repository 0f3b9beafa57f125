/** The lists of a queue's jobs, their errors, and the buttons that pause, cancel and retry, in Chromium. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Page } from 'playwright-core'
import type { ClusterBroker } from '../../src/embed/cluster/cluster.ts'
import { startBroker } from '../../src/index.ts'
import { queuesOf } from '../../src/services/queues/service.ts'
import { startCluster } from '../../src/testing.ts'
import { openConsole } from './browser.ts'
import { queueWithDead } from './groups.ts'
import { logIn } from './login.ts'
import { cellsOf, rowOf } from './rows.ts'

const configs = { 'offsets.topic.num.partitions': 1 }
const markup = '<img src=x onerror=alert(1)>'
const hourMs = 3_600_000

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const confirm = (page: Page, name: string) =>
  page.getByRole('dialog').getByRole('button', { name, exact: true }).click()
const mainText = async (page: Page) => String(await page.getByRole('main').textContent())

const openMail = (broker: Pick<ClusterBroker, 'queue'>) =>
  broker.queue<string>('mail', { partitions: 1, lockMs: 600_000, deadLetters: 'dlq.mail' })

test('the console of any node lists locked, delayed and dead jobs, and shows their errors as plain text', async () => {
  await using cluster = await startCluster({ http: true, configs })
  const mail = await openMail(cluster)
  await mail.add(
    ['held', 'again', 'broken'].map(value => ({
      key: `key-${value}`,
      value,
      id: `id-${value}`,
      headers: { 'tidelog-name': 'send' },
    })),
  )
  const [, again, broken] = await mail.take({ max: 3, waitMs: 10_000 })
  await mail.add({ value: 'later', delayMs: 2.5 * hourMs })
  await again!.release({ delayMs: 1.5 * hourMs, error: new Error('the server is busy') })
  await broken!.reject(`${markup}\u202e\n${'<b>long</b>'.repeat(1_000_000)}`)
  const leader = cluster.broker(1).engine.topicByName('mail')!.partitions[0]!.leader
  await using tab = await openConsole(cluster.broker((leader % 3) + 1), '/queues/mail')
  const { page } = tab
  await page.locator('summary', { hasText: markup }).click()
  await page.locator('.last-error').getByRole('link', { name: 'mail, partition 0, offset 2' }).waitFor()
  await tab.check('queue-last-error')
  await page.locator('summary').click()

  await page.getByRole('link', { name: 'Locked jobs' }).click()
  assert.match(await cellsOf(page, '"held"'), /^in \d+ min\|send\|id-held\|key-held\|"held"\|none\|1\|$/)
  assert.equal(await page.locator('tbody tr').count(), 1)
  await tab.check('queue-locked')

  await page.getByRole('link', { name: 'Delayed jobs' }).click()
  assert.match(
    await cellsOf(page, '"again"'),
    /^in 1 h\|send\|id-again\|key-again\|"again"\|Error: the server is busy\|1\|$/,
  )
  assert.equal(await cellsOf(page, '"later"'), 'in 2 h|none|none|none|"later"|none|0|')
  await button(page, 'Details of partition 0, offset 1').click()
  assert.match(String(await page.locator('.detail').textContent()), /Due[\d :-]+UTC.*busy\s+at .*jobs\.test\.ts/s)
  await tab.check('queue-delayed')

  await page.getByRole('link', { name: 'Dead jobs' }).click()
  assert.ok((await cellsOf(page, '"broken"')).includes(`|send|id-broken|key-broken|"broken"|${markup}RLO|`))
  await button(page, 'Details of partition 0, offset 2').click()
  const details = String(await page.locator('.detail').textContent())
  assert.ok(details.includes('<b>long</b>') && details.length < 3_000)
  assert.equal(await page.getByRole('main').locator('img, b').count(), 0)
  await tab.check('queue-dead-error')
})

test('the console finds a delayed job by its id, runs it at once, and shows its progress and result', async () => {
  await using broker = await startBroker({ http: true, configs })
  const mail = await broker.queue<string>('mail', { lockMs: 600_000, keepResultsMs: hourMs })
  const id = 'ada/1 &?#ü'
  await mail.add({ id, value: 'welcome', delayMs: hourMs })
  await using tab = await openConsole(broker, '/queues/mail/find')
  const { page } = tab
  await page.getByLabel('Job id').fill('ada')
  await button(page, 'Find').click()
  await page.getByText('No job with this id was found').waitFor()
  await page.getByLabel('Job id').fill(id)
  await page.keyboard.press('Enter')
  await page.getByText('"welcome"').waitFor()
  await tab.check('queue-find')
  await button(page, 'Run now').click()
  await confirm(page, 'Run now')
  await page.getByRole('heading', { name: 'ready' }).waitFor()

  await page.getByRole('link', { name: 'Ready jobs' }).click()
  assert.match(await cellsOf(page, '"welcome"'), /\|none\|"welcome"\|none\|0\|$/)
  await tab.check('queue-ready')
  await page.goBack()
  const [job] = await mail.take({ waitMs: 10_000 })
  await job!.progress({ percent: 40 })
  await page.getByText('{"percent":40}').waitFor()
  await job!.accept({ result: markup })
  await page.getByText(markup).waitFor()
  await page.locator('.stat', { hasText: /Completed\s*1/ }).waitFor()
  assert.equal(await button(page, 'Cancel job').count(), 0)
})

test("the console shows a queue's history of finished jobs, and discards dead jobs", async () => {
  await using broker = await startBroker({ http: true, configs })
  await openMail(broker)
  await using tab = await openConsole(broker, '/queues/mail/history')
  const { page } = tab
  await page.getByText('This queue keeps no history').waitFor()
  const mail = await broker.queue<string>('mail', { keepResultsMs: hourMs, keepHistory: true })
  await mail.add(['sent', 'bounced', 'lost'].map(value => ({ name: 'welcome', value })))
  mail.work(job => (job.value === 'sent' ? markup : job.reject('no such address')))
  assert.match(await cellsOf(page, '"lost"'), /\|dead\|welcome\|none\|"lost"\|no such address\|1\|$/)
  await button(page, 'Details of partition 0, offset 0').click()
  await page.getByText(markup).waitFor()
  await tab.check('queue-history')
  await page.getByLabel('State').selectOption('dead')
  await rowOf(page, '"sent"').waitFor({ state: 'detached' })

  await page.getByRole('link', { name: 'Dead jobs' }).click()
  await button(page, 'Discard partition 0, offset 1').click()
  await tab.check('queue-discard')
  await confirm(page, 'Discard')
  await rowOf(page, '"bounced"').waitFor({ state: 'detached' })
  assert.equal((await mail.info()).dead, 1)
  await button(page, 'Discard dead jobs').click()
  await confirm(page, 'Discard')
  await page.getByText('No dead jobs').waitFor()
})

test("the console pages a long list of jobs, and shows one list for each topic of a queue's group", async () => {
  await using broker = await startBroker({ http: true, configs })
  const mail = await openMail(broker)
  await mail.add(Array.from({ length: 60 }, (_, index) => ({ value: `mail ${index}`, delayMs: hourMs })))
  await (await broker.queue<string>('texts', { group: 'mail' })).add({ value: 'text', delayMs: hourMs })
  await using tab = await openConsole(broker, '/queues/mail/delayed')
  const { page } = tab
  await rowOf(page, '"mail 49"').waitFor()
  await button(page, 'Next page').click()
  await rowOf(page, '"mail 50"').waitFor()
  assert.deepEqual([await page.locator('tbody tr').count(), await button(page, 'Next page').isDisabled()], [10, true])
  await page.getByLabel('Topic').selectOption('texts')
  await rowOf(page, '"text"').waitFor()
  await tab.check('queue-two-topics')
})

test('cancelling or retrying one job in the console leaves the other jobs unchanged', async () => {
  await using broker = await startBroker({ http: true, configs })
  const mail = await openMail(broker)
  await mail.add([{ value: 'first' }, { value: 'second' }])
  await Promise.all((await mail.take({ max: 2, waitMs: 10_000 })).map(job => job.reject()))
  await mail.add(['unwanted', 'gone', 'wanted'].map(value => ({ value, delayMs: hourMs })))
  await using tab = await openConsole(broker, '/queues/mail/delayed')
  const { page } = tab
  await button(page, 'Cancel partition 0, offset 2').click()
  await tab.check('queue-cancel')
  await confirm(page, 'Cancel job')
  await rowOf(page, '"unwanted"').waitFor({ state: 'detached' })

  await button(page, 'Cancel partition 0, offset 3').click()
  await broker.withGateway(gateway => queuesOf(gateway).cancel('mail', { topic: 'mail', partition: 0, offset: 3 }))
  await confirm(page, 'Cancel job')
  await page.getByText('The job is already finished or cancelled.').waitFor()
  await confirm(page, 'Keep job')

  await page.getByRole('link', { name: 'Dead jobs' }).click()
  await button(page, 'Retry partition 0, offset 1').click()
  await tab.check('queue-retry-one')
  await confirm(page, 'Retry')
  await rowOf(page, '"second"').waitFor({ state: 'detached' })
  await rowOf(page, '"first"').waitFor()
  assert.deepEqual(
    (await mail.take({ max: 10, waitMs: 10_000 })).map(({ value }) => value),
    ['second'],
  )
  assert.equal((await mail.info()).delayed, 1)
})

test('a queue that is paused in the console is marked as paused, and delivers no job until it is resumed', async () => {
  await using broker = await startBroker({ http: true, configs })
  const mail = await openMail(broker)
  await using tab = await openConsole(broker, '/queues/mail')
  const { page } = tab
  await button(page, 'Pause').click()
  await confirm(page, 'Pause')
  await page.getByText('paused', { exact: true }).waitFor()
  await mail.add({ value: 'waiting' })
  assert.deepEqual(await mail.take({ waitMs: 200 }), [])
  await tab.check('queue-paused')
  await tab.go('/queues')
  await page.getByRole('cell', { name: 'paused' }).click()
  await button(page, 'Resume').click()
  await confirm(page, 'Resume')
  await button(page, 'Pause').waitFor()
  assert.equal((await mail.take({ waitMs: 10_000 }))[0]?.value, 'waiting')
})

test('a read-only console lists the jobs, and can neither pause, cancel nor retry', async () => {
  await using broker = await startBroker({ http: true, configs, console: 'read-only' })
  await queueWithDead(broker, 'mail', ['dead'])
  await using tab = await openConsole(broker, '/queues/mail/delayed')
  const { page } = tab
  const assertRefused = async (name: string) => {
    assert.ok(await button(page, name).isDisabled())
    assert.match(String(await button(page, name).getAttribute('title')), /--console read-only/)
  }
  await assertRefused('Pause')
  await assertRefused('Cancel partition 0, offset 3')
  await page.getByRole('link', { name: 'Dead jobs' }).click()
  await assertRefused('Retry partition 0, offset 0')
})

test('a user who may only describe a queue sees its counts, but no jobs or errors, and cannot pause it', async () => {
  await using broker = await startBroker({ http: true, configs })
  const mail = await openMail(broker)
  await mail.add({ value: 'secret value' })
  await (await mail.take({ waitMs: 10_000 }))[0]!.release({ delayMs: hourMs, error: 'secret error' })
  await broker.addUser('admin', 'admin-secret')
  await broker.addUser('ada', 'ada-secret')
  await broker.addRule({ user: 'ada', operations: 'describe', topic: 'mail', group: 'mail' })
  await using tab = await openConsole(broker, '/queues/mail/delayed')
  const { page } = tab
  await logIn(tab, 'ada', 'ada-secret')
  await page.getByText('You may not see this').waitFor()
  assert.match(await mainText(page), /Delayed1/)
  assert.doesNotMatch(await mainText(page), /secret|Last error/)
  assert.ok(await button(page, 'Pause').isDisabled())

  await broker.addRule({ user: 'ada', operations: 'read', topic: 'mail' })
  await page.reload()
  assert.match(await cellsOf(page, '"secret value"'), /\|secret error\|/)
  assert.ok(await page.getByRole('button', { name: /^Cancel/ }).isDisabled())
})
