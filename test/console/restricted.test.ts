/** The console in Chromium where something is not allowed: read-only, off, off loopback, foreign pages and hosts, and few ACLs. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, it } from 'node:test'
import { chromium, type Locator } from 'playwright-core'
import { startBroker } from '../../src/index.ts'
import { chromiumPath, openConsole } from './browser.ts'
import { addTenant, commit, fill, portOf, queueWithDead } from './groups.ts'
import { logIn } from './login.ts'

const users = { admin: 'admin-secret', ada: 'ada-secret' }

describe('the console', () => {
  it('in read-only mode lets users log in and browse, and says why its buttons are disabled', async () => {
    await using broker = await startBroker({ http: true, users, console: 'read-only' })
    await using tab = await openConsole(broker, '/access')
    await logIn(tab, 'admin', users.admin)
    await tab.page.getByText('Read-only', { exact: true }).waitFor()
    for (const name of ['Create user', 'Delete ada']) {
      const button = tab.page.getByRole('button', { name })
      assert.ok(await button.isDisabled())
      assert.match((await button.getAttribute('title')) ?? '', /--console read-only/)
    }
    await tab.check('read-only')
  })

  it('is not served if it is turned off', async () => {
    await using broker = await startBroker({ http: true, console: 'off' })
    await using tab = await openConsole(broker)
    await tab.page.getByText('"paths"').waitFor()
  })

  it('hides records from a proxied client if the broker has no users, and says how to allow them', async () => {
    await using broker = await startBroker({ http: true })
    await broker.createTopic('orders')
    await fill(broker, 'orders', [1])
    const extraHTTPHeaders = { 'x-forwarded-for': '192.0.2.7' }
    await using tab = await openConsole(broker, '/topics/orders/records', { extraHTTPHeaders })
    await tab.page.getByRole('main').getByText('TIDELOG_HTTP_WRITES=any').waitFor()
    await tab.page.getByText('Read-only', { exact: true }).waitFor()
    assert.equal(await tab.page.getByText('job 0').count(), 0)
    await tab.check('not-local')
  })

  it('gives a page on another port of the same host no session, no records and no write access', async () => {
    await using broker = await startBroker({ http: true })
    await broker.createTopic('orders')
    const received: string[] = []
    await using foreign = createServer((request, response) => {
      received.push(JSON.stringify(request.headers))
      response.writeHead(200, { 'content-type': 'text/html', connection: 'close' }).end('<title>foreign</title>')
    })
    await once(foreign.listen(0, '127.0.0.1'), 'listening')
    await using tab = await openConsole(broker, '/topics')
    await tab.page.getByRole('link', { name: 'orders' }).waitFor()
    const page = await tab.page.context().newPage()
    await page.goto(`http://127.0.0.1:${(foreign.address() as AddressInfo).port}/`)
    const topic = `http://${broker.http}/api/v1/topics/orders`
    const attempt = (url: string, options: object) =>
      page.evaluate(`fetch('${url}', ${JSON.stringify(options)}).then(response => response.type, () => 'blocked')`)
    const body = JSON.stringify({ records: [{ value: 'a' }] })
    const json = { 'content-type': 'application/json' }
    assert.equal(await attempt(topic, { method: 'DELETE' }), 'blocked')
    assert.equal(await attempt(`${topic}/records`, { method: 'POST', headers: json, body }), 'blocked')
    assert.equal(await attempt(`${topic}/records`, {}), 'blocked')
    await attempt(`${topic}/records`, { method: 'POST', mode: 'no-cors', body })
    assert.equal(broker.engine.topicByName('orders')?.partitions[0]?.highWatermark, 0)
    const followed = page.waitForResponse(`${topic}/records`)
    await page.evaluate(`void setTimeout(() => { location.href = '${topic}/records' })`)
    assert.equal((await followed).status(), 403)

    await broker.addUser('admin', users.admin)
    await tab.page.reload()
    await logIn(tab, 'admin', users.admin)
    await tab.page.getByRole('link', { name: 'orders' }).waitFor()
    const session = await tab.page.evaluate<string>('localStorage["tidelog.session"]')
    await page.goto(`http://127.0.0.1:${(foreign.address() as AddressInfo).port}/`)
    assert.deepEqual(await page.evaluate('[localStorage.length, document.cookie]'), [0, ''])
    assert.ok(received.length >= 2 && !received.join().includes(session))
  })

  it('is not served under a foreign host name that resolves to this machine', async () => {
    await using broker = await startBroker({ http: true })
    const args = ['--disable-background-networking', '--no-proxy-server', '--host-resolver-rules=MAP * 127.0.0.1']
    await using browser = await chromium.launch({ executablePath: chromiumPath ?? '', args })
    const page = await browser.newPage()
    const response = await page.goto(`http://rebound.example:${portOf(broker.http)}/`)
    assert.equal(response?.status(), 403)
    await page.getByText(/^The tidelog console cannot be shown: .*FOREIGN_HOST.*--http-names/s).waitFor()
  })

  it("lets a tenant's super user create a topic and a user, and shows no other tenant on any screen", async () => {
    await using broker = await startBroker({ http: true, users })
    for (const tenant of ['acme', 'globex']) await addTenant(broker, tenant)
    await queueWithDead(broker, 'globex.queue', ['globex-value'], 'dlq.globex.queue')
    await broker.addRule({ user: 'globex/admin', operations: 'read', topic: 'globex.queue' })
    await using tab = await openConsole(broker, '/')
    const { page } = tab
    await logIn(tab, 'acme/admin', 'secret')
    await page.getByText(/produce --create acme\.hello/).waitFor()
    const create = async (path: string, what: string, fill: (dialog: Locator) => Promise<void>) => {
      await tab.go(path)
      await page.getByRole('button', { name: what }).first().click()
      const dialog = page.getByRole('dialog')
      const name = dialog.getByRole('textbox', { name: 'Name' })
      await name.fill(`${await name.inputValue()}new`)
      await fill(dialog)
      await dialog.getByRole('button', { name: what }).click()
    }
    await create('/topics', 'Create topic', async () => {})
    await page.getByRole('heading', { name: 'acme.new' }).waitFor()
    await create('/access', 'Create user', async dialog => {
      for (const field of await dialog.locator('input[type=password]').all()) await field.fill('secret')
    })
    await page.getByRole('table').getByText('acme/new').waitFor()
    const links = await page.locator('nav a').evaluateAll(all => all.map(link => link.getAttribute('href')?.slice(1)))
    for (const path of [...(links as string[]), '/search?q=value', '/access/acls']) {
      await tab.go(path)
      await page.getByRole('heading', { level: 1 }).waitFor()
      await page.getByRole('status', { name: 'Loading' }).first().waitFor({ state: 'detached' })
      assert.doesNotMatch(await page.content(), /globex/, path)
      assert.deepEqual(await page.getByRole('alert').allTextContents(), [], path)
    }
  })

  it('shows no other topic on any screen to a user who may read only one', async () => {
    await using broker = await startBroker({ http: true, users })
    for (const topic of ['orders', 'secret-topic']) {
      await broker.createTopic(topic)
      await fill(broker, topic, [3])
      await commit(broker, 'secret-group', topic, [1])
    }
    await queueWithDead(broker, 'secret-queue', ['secret-value'])
    await broker.addRule({ user: 'ada', operations: 'read', topic: 'orders' })
    await using tab = await openConsole(broker, '/topics')
    const { page } = tab
    await logIn(tab, 'ada', users.ada)
    await page.getByRole('link', { name: 'orders' }).click()
    await page.getByText('job 2').waitFor()
    assert.ok(await page.getByRole('button', { name: 'Produce' }).isDisabled())
    const links = await page.locator('nav a').evaluateAll(all => all.map(link => link.getAttribute('href')?.slice(1)))
    assert.ok(links.length >= 10)
    for (const path of [...(links as string[]), '/search?q=job', '/access/acls']) {
      await tab.go(path)
      await page.getByRole('heading', { level: 1 }).waitFor()
      await page.getByRole('status', { name: 'Loading' }).first().waitFor({ state: 'detached' })
      if (path.startsWith('/search?')) await page.getByRole('main').getByText('orders').first().waitFor()
      assert.doesNotMatch(await page.content(), /secret|dlq\.jobs/, path)
      assert.deepEqual(await page.getByRole('alert').allTextContents(), [], path)
      if (path === '/' || path === '/cluster') await tab.check(`one-topic-${path.slice(1) || 'overview'}`)
    }
  })
})
