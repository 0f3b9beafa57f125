/** Single sign-on in Chromium: a real provider, and two nodes behind a balancer that serves the console under a path. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { request } from 'node:http'
import { join } from 'node:path'
import { after, it } from 'node:test'
import type { Page } from 'playwright-core'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { clientSecret, serve, startProvider } from '../support/identity-provider.ts'
import { tempDir } from '../support/temp-dir.ts'
import { type ConsoleTab, openConsole } from './browser.ts'

const cleanups = new AsyncDisposableStack()
after(() => cleanups.disposeAsync())
let turn = 0
const balancer = cleanups.use(
  await serve((incoming, response) => {
    const { url = '', method, headers } = incoming
    if (!url.startsWith('/tidelog/')) return void response.writeHead(404).end()
    // One node begins each login, and the other finishes it.
    const id = url.endsWith('/session/sso') ? 1 : method === 'POST' ? 2 : (turn++ % 2) + 1
    const target = `http://${cluster.broker(id).http}${url.slice('/tidelog'.length)}`
    const outgoing = request(target, { method, headers }, from =>
      from.pipe(response.writeHead(from.statusCode!, from.headers)),
    )
    incoming.pipe(outgoing).on('error', () => response.destroy())
  }),
)
// The provider is at 127.0.0.1, which makes it another site for the browser.
const consoleUrl = `http://localhost:${balancer.port}/tidelog/`
const provider = cleanups.use(await startProvider({ consoleUrl, users: { admin: { groups: ['sales'] } } }))
const secretFile = join(cleanups.use(await tempDir()).path, 'secret')
await writeFile(secretFile, `${clientSecret}\n`)
const configs = {
  'tidelog.sso.issuer': provider.issuer,
  'tidelog.sso.client.id': 'console',
  'tidelog.sso.client.secret.file': secretFile,
  'tidelog.sso.console.url': consoleUrl,
  'tidelog.groups.claim': 'groups',
  'tidelog.token.user.prefix': 'sso:',
}
const cluster = cleanups.use(await startCluster({ brokers: 2, http: true, users: { admin: 'secret' }, configs }))
for (const topic of ['sales-eu', 'salaries']) await cluster.createTopic(topic)
await cluster.broker(1).addRule({ user: 'Group:sales', operations: 'read', topic: 'sales-', isPrefix: true })
await cluster.broker(2).engine.catchUp()

const button = (page: Page) => page.getByRole('button', { name: 'Log in with single sign-on' })

async function answerProvider(page: Page, name: string): Promise<void> {
  await page.getByRole('textbox', { name: 'Name' }).fill(name)
  await page.keyboard.press('Enter')
}

function assertOnlyProviderVisited(tab: ConsoleTab): void {
  for (const fault of tab.takeFaults())
    assert.ok(fault.startsWith(`request to another origin: ${provider.issuer}/`), fault)
}

it("single sign-on returns to the requested screen, with the permissions of the user's groups", async () => {
  await using tab = await openConsole(consoleUrl, '/topics')
  const { page } = tab
  await button(page).waitFor()
  await tab.check('single-sign-on')
  await button(page).click()
  await answerProvider(page, 'admin')
  await page.getByRole('link', { name: 'sales-eu' }).waitFor()
  assert.equal(page.url(), `${consoleUrl}#/topics`)
  assert.equal(await page.getByRole('link', { name: 'salaries' }).count(), 0)
  assert.equal(await page.locator('.account-name').textContent(), 'sso:admin')
  await page.reload()
  await page.getByRole('button', { name: 'Log out' }).click()
  await button(page).waitFor()
  assertOnlyProviderVisited(tab)
})

it('single sign-on recovers from the Back button and a cancelled login, while another tab also logs in', async () => {
  await using tab = await openConsole(consoleUrl, '/topics')
  const { page } = tab
  await button(page).click()
  await page.getByRole('textbox', { name: 'Name' }).waitFor()
  await page.goBack()
  await button(page).click()
  await answerProvider(page, 'nobody')
  await page.getByText('the login was cancelled').waitFor()

  const other = await page.context().newPage()
  await other.goto(consoleUrl)
  for (const each of [page, other]) await button(each).click()
  await other.getByRole('textbox', { name: 'Name' }).waitFor()
  await answerProvider(page, 'admin')
  await page.getByRole('link', { name: 'sales-eu' }).waitFor()
  assertOnlyProviderVisited(tab)
})

it('single sign-on does not finish a login that began in another browser', async () => {
  const begun = await fetch(`${consoleUrl}api/v1/session/sso`)
  const query = await provider.visit(((await begun.json()) as { login: { url: string } }).login.url, 'admin')
  await using tab = await openConsole(`${consoleUrl}?${query}`)
  await tab.page.getByText('began in another tab or at another address').waitFor()
  assert.equal(tab.page.url(), consoleUrl)
})
