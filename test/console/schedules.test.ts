/** The list of schedules, in Chromium and over HTTP. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ClusterBroker } from '../../src/embed/cluster/cluster.ts'
import { startBroker } from '../../src/index.ts'
import { changeConfigs } from '../../src/services/gateway/admin/topic-configs.ts'
import type { Timing } from '../../src/services/queues/schedules/api.ts'
import type { ScheduleList } from '../../src/services/queues/schedules/types.ts'
import { apiAt, basic } from '../support/openapi.ts'
import { openConsole } from './browser.ts'
import { portOf } from './groups.ts'
import { logIn } from './login.ts'
import { cellsOf, rowOf } from './rows.ts'

const configs = { 'offsets.topic.num.partitions': 1 }
const users = { admin: 'admin-secret', ada: 'ada-secret' }
const markup = '<img src=x onerror=alert(1)>'
const yearly = { cron: '0 9 1 1 *', timeZone: 'Europe/Berlin' }

async function schedule(broker: ClusterBroker, topic: string, name: string, timing: Timing) {
  const job = { value: Buffer.from(`from ${name}`) }
  assert.equal((await broker.withGateway(({ schedules }) => schedules.set(topic, name, timing, job))).error, 'NONE')
}

test('the console lists job schedules, links each to its last job, and removes a schedule', async () => {
  await using broker = await startBroker({ http: true, configs })
  await using tab = await openConsole(broker, '/queues')
  const { page } = tab
  await page.getByRole('link', { name: 'All schedules' }).click()
  await page.getByText('No schedules').waitFor()
  await broker.queue('mail', { partitions: 1 })
  await broker.createTopic('reports')
  await schedule(broker, 'mail', 'poll', { everyMs: 1_000 })
  await schedule(broker, 'mail', markup, yearly)
  await schedule(broker, 'reports', 'closing', yearly)
  await page.reload()
  assert.match(await cellsOf(page, 'closing'), /^closing\|reports\|0 9 1 1 \* Europe\/Berlin\|in [^|]+\|none\|$/)
  assert.match(String(await rowOf(page, 'closing').getByText(/^in /).getAttribute('title')), /-01-01 08:00:00 UTC$/)
  assert.match(await cellsOf(page, 'poll'), /^poll\|mail\|every 1 s\|/)
  await tab.check('schedules')

  await tab.go('/queues/mail')
  await page.getByRole('link', { name: 'Schedules' }).click()
  await page.getByText('2 schedules').waitFor()
  await rowOf(page, 'poll').getByRole('link').click()
  await page.getByText('tidelog-tick').first().waitFor()
  await page.goBack()
  await page.getByRole('button', { name: `Remove ${markup}` }).click()
  await tab.check('schedule-remove')
  await page.getByRole('button', { name: 'Remove schedule' }).click()
  await page.getByText('1 schedule', { exact: true }).waitFor()
  const left = await broker.withGateway(({ schedules }) => schedules.list())
  assert.deepEqual(left.error === 'NONE' && left.schedules.map(({ name }) => name), ['poll', 'closing'])
})

test('the console warns of a schedule that cannot add its job, and cannot remove it in read-only mode', async () => {
  await using broker = await startBroker({ http: true, configs, console: 'read-only' })
  await broker.createTopic('mail', { partitions: 1 })
  await schedule(broker, 'mail', 'poll', { everyMs: 1_000 })
  const changes = [{ name: 'max.message.bytes', from: null, to: '70' }]
  const shrunk = await broker.withGateway(gateway =>
    gateway.withContext('admin', context => changeConfigs(context, { name: 'mail', id: undefined }, changes)),
  )
  assert.equal(shrunk.error, 'NONE')
  await using tab = await openConsole(broker, '/schedules')
  await tab.page.getByText('The tick that is due has not added its job.').waitFor()
  assert.ok(await tab.page.getByRole('button', { name: 'Remove poll' }).isDisabled())
  await tab.check('schedule-stuck')
})

test('a user needs Describe on a topic to list its schedules, and Write to be offered their removal', async () => {
  await using broker = await startBroker({ http: true, configs, users })
  for (const topic of ['own', 'seen', 'secret']) {
    await broker.createTopic(topic)
    await schedule(broker, topic, `${topic}-daily`, yearly)
  }
  await broker.addRule({ user: 'ada', operations: 'write', topic: 'own' })
  await broker.addRule({ user: 'ada', operations: 'describe', topic: 'seen' })
  const ada = apiAt(portOf(broker.http), basic('ada', users.ada))
  const listed = async (query: string) => {
    const { status, body } = await ada<ScheduleList>('GET', `/api/v1/summaries/schedules?${query}`)
    return status === 200 ? [body.total, ...body.schedules.map(({ name }) => name)] : status
  }
  assert.deepEqual(await listed('limit=1'), [2, 'own-daily'])
  assert.deepEqual(await listed('skip=1'), [2, 'seen-daily'])
  assert.deepEqual(await listed('contains=SE'), [1, 'seen-daily'])
  assert.deepEqual([await listed('topic=secret'), await listed('topic=missing')], [403, 403])

  await using tab = await openConsole(broker, '/schedules')
  await logIn(tab, 'ada', users.ada)
  await tab.page.getByRole('button', { name: 'Remove own-daily' }).waitFor()
  assert.ok(await rowOf(tab.page, 'seen-daily').getByRole('button').isDisabled())
})
