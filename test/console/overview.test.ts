import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { symlinkSync, writeFileSync } from 'node:fs'
import { get } from 'node:https'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { firstLines, type Tool } from '../../src/console/overview/first-lines.ts'
import { startBroker } from '../../src/embed/broker.ts'
import { startCluster } from '../../src/embed/cluster.ts'
import type { Listeners } from '../../src/server/http/cluster/types.ts'
import { withoutKcat } from '../support/kcat.ts'
import { tempDir } from '../support/temp-dir.ts'
import { type ConsoleTab, openConsole } from './browser.ts'
import { commit, fill } from './groups.ts'
import { logIn } from './login.ts'

const record = 'the sea is calm tonight\n'

/** Runs lines as a user pastes them, in a folder that looks like a checkout. `files` become variables with their paths. */
async function paste(lines: readonly string[], variables: object = {}, files: Record<string, string | undefined> = {}) {
  await using dir = await tempDir()
  for (const name of ['bin', 'src', 'node_modules'])
    symlinkSync(join(import.meta.dirname, '../..', name), join(dir.path, name))
  for (const [name, text = ''] of Object.entries(files)) writeFileSync(join(dir.path, name), text)
  const env = {
    ...process.env,
    ...variables,
    ...Object.fromEntries(Object.keys(files).map(name => [name, join(dir.path, name)])),
  }
  return (await promisify(execFile)('sh', ['-ec', lines.join('\n')], { cwd: dir.path, env, timeout: 30_000 })).stdout
}

async function shownLines({ page }: ConsoleTab): Promise<string[]> {
  await page.getByRole('button', { name: 'Copy the command that consumes' }).waitFor()
  return page.locator('.first-steps .code-block > .text').allTextContents()
}

test('the lines for a first record work, and the overview then shows the topic', async () => {
  await using broker = await startBroker({ http: true, configs: { 'auto.create.topics.enable': false } })
  await using tab = await openConsole(broker)
  const lines = await shownLines(tab)
  await tab.check('overview-empty')
  await tab.page.getByRole('radio', { name: 'kcat' }).check()
  await tab.page.getByText('This broker does not create topics automatically').waitFor()
  assert.equal(await paste(lines), record)
  await tab.page.getByText('1 partition', { exact: true }).waitFor()
  await tab.page.getByText('There is a topic now.').waitFor()
})

test('with TLS and users the lines authenticate, and hold no password', { skip: withoutKcat }, async () => {
  const password = 'it’s $ecret'
  await using broker = await startBroker({ http: true, tls: true, users: { ada: password } })
  await using tab = await openConsole(`https://${broker.http}`, '/', { ignoreHTTPSErrors: true })
  await logIn(tab, 'ada', password)
  const own = await shownLines(tab)
  await tab.check('overview-empty-secured')
  await tab.page.getByRole('radio', { name: 'kcat' }).check()
  await tab.page
    .getByText(/kcat -b/)
    .first()
    .waitFor()
  const lines = [...(await shownLines(tab)), ...own]
  assert.doesNotMatch(lines.join(), /ecret/)
  assert.equal(await paste(lines, { KAFKA_PASSWORD: password }, { CA_FILE: broker.tlsFor().ca }), record.repeat(3))
})

test('with client certificates the lines present one', { skip: withoutKcat }, async () => {
  await using broker = await startBroker({ http: true, tls: { clientAuth: 'required' } })
  const { ca, cert, key } = broker.tlsFor('ada')
  const [response] = await once(
    get(`https://${broker.http}/api/v1/listeners`, { ca, cert, key, agent: false }),
    'response',
  )
  const { listeners, command } = (await json(response)) as Listeners
  const lines = (['kcat', 'tidelog'] satisfies Tool[]).flatMap(tool => {
    const { produce, consume } = firstLines(tool, {
      listener: listeners[0]!,
      pageHost: 'localhost',
      user: null,
      command,
    })!
    return [produce, consume]
  })
  assert.equal(await paste(lines, {}, { CA_FILE: ca, CERT_FILE: cert, KEY_FILE: key }), record.repeat(3))
})

test('rates, lag and the groups that lag most; a lost node leaves its part unknown', async () => {
  await using cluster = await startCluster({ http: true })
  const broker = cluster.broker(1)
  await cluster.createTopic('orders', { partitions: 3 })
  await fill(broker, 'orders', [400, 300, 200])
  await commit(broker, '<b>billing\u202e', 'orders', [100, 0, 0])
  await commit(broker, 'shipping', 'orders', [400, 290, 200])
  await using tab = await openConsole(broker)
  const { page } = tab
  await page.getByRole('heading', { name: 'Healthy' }).waitFor()
  await page.getByRole('img', { name: /^Records per second\. .* highest [1-9]/ }).waitFor()
  await page.getByRole('img', { name: /^Lag of consumer groups.* now 810,/ }).waitFor()
  const rows = await page.getByRole('table', { name: 'Groups with the most lag' }).getByRole('link').allTextContents()
  assert.deepEqual(rows, ['<b>billingRLO', 'shipping'])
  await cluster.kill(3)
  await page.getByText('2 of 3', { exact: true }).waitFor()
  await page.getByText(/the part of node 3 is not known/).waitFor()
  await tab.check('overview-degraded')
})

test('with 1,000 topics and 10,000 partitions the first screen loads under 500 kB', async t => {
  await using broker = await startBroker({ http: true })
  const names = Array.from({ length: 1_000 }, (_, i) => `a-topic-with-a-name-of-ordinary-length-${i}`)
  for (let i = 0; i < names.length; i += 100)
    await Promise.all(names.slice(i, i + 100).map(name => broker.createTopic(name, { partitions: 10 })))
  for (const name of names.slice(0, 20)) await commit(broker, `readers-of-${name}`, name, [0])
  await using tab = await openConsole(broker)
  const { page } = tab
  await page.getByText('10,000 partitions').waitFor()
  await page.getByRole('table', { name: 'Groups with the most lag' }).waitFor()
  await page.getByRole('img', { name: /^Records per second/ }).waitFor()
  await page.getByText('Node 1 started').waitFor()
  await page.evaluate('document.fonts.ready')
  const sizes = await page.evaluate<number[]>('performance.getEntries().flatMap(entry => entry.transferSize ?? [])')
  const bytes = sizes.reduce((sum, size) => sum + size, 0)
  t.diagnostic(`${bytes} bytes in ${sizes.length} responses`)
  assert.ok(bytes > 50_000 && bytes < 500_000, `${bytes} bytes`)
})
