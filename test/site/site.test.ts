/** The site that `npm run docs` builds, in Chromium. A tab fails if it asks another origin for anything. `SHOTS=folder` saves pictures. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { globSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { extname, join } from 'node:path'
import { after, before, it } from 'node:test'
import type { Page } from 'playwright-core'
import { openConsole } from '../console/browser.ts'
import { root } from '../support/source.ts'

const built = join(root, 'site/dist')
const types: Record<string, string> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
}
const fileOf = ({ pathname }: URL) => join(built, pathname.replace(/\/$/, '/index.html'))
const urlOf = (path = '/') => new URL(path, `http://127.0.0.1:${(server.address() as AddressInfo).port}`)
const server = createServer(async (request, response) => {
  const file = fileOf(urlOf(request.url))
  const body = await readFile(file).catch(() => null)
  response.writeHead(body === null ? 404 : 200, { 'content-type': types[extname(file)] ?? '' }).end(body)
})
const open = (path: string, width = 1280) => openConsole(urlOf(path).href, '', { viewport: { width, height: 800 } })

async function shoot(page: Page, name: string): Promise<void> {
  const { SHOTS } = process.env
  if (SHOTS !== undefined) await page.screenshot({ path: join(SHOTS, `${name}.png`) })
}

before(async () => {
  execFileSync('npm', ['run', 'docs'], { cwd: root })
  await once(server.listen(0, '127.0.0.1'), 'listening')
})
after(() => server.close())

for (const width of [1280, 360]) {
  it(`a search of the docs site for "dead letters" leads to that section, at a width of ${width} pixels`, async () => {
    await using tab = await open('/', width)
    const { page } = tab
    // The button works once Vue has taken over the page.
    await page.waitForFunction('document.querySelector("#app").__vue_app__ !== undefined')
    await page.getByRole('button', { name: 'Search' }).click()
    await page.getByRole('searchbox').fill('dead letters')
    const result = page.getByRole('link', { name: 'Queue reference > Dead letters' })
    await result.waitFor()
    await shoot(page, `search-${width}`)
    await result.click()
    await page.waitForURL('**/docs/queue-reference.html#dead-letters')
    await page.waitForFunction('Math.abs(document.querySelector("#dead-letters")?.getBoundingClientRect().top) < 200')
    await shoot(page, `found-${width}`)
  })
}

it("the docs site lists every page of the manual in its navigation, and each fits a phone's width", async () => {
  await using tab = await open('/', 360)
  const { page } = tab
  const paths = await page.evaluate<string[]>('[...document.querySelectorAll(".VPSidebar a")].map(a => a.pathname)')
  for (const file of globSync('docs/[a-z]*.md', { cwd: root }).filter(file => !file.includes('README')))
    assert.ok(paths.includes(`/${file.replace('.md', '.html')}`), file)
  for (const path of ['/', '/api/tidelog/queue/functions/connect.html', ...paths]) {
    assert.equal((await page.goto(urlOf(path).href))?.status(), 200, path)
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 360, path)
    await shoot(page, `phone${path.replaceAll('/', '-')}`)
  }
})

it('the docs site has an API reference for each entry point', async () => {
  const functions = {
    tidelog: 'startBroker',
    'tidelog/testing': 'startCluster',
    'tidelog/queue': 'connect',
    'tidelog/kafka': 'connect',
  }
  for (const [entryPoint, name] of Object.entries(functions)) {
    await using tab = await open(`/api/${entryPoint}/`)
    await tab.page.getByRole('link', { name, exact: true }).click()
    await tab.page.getByText(`function ${name}(`).first().waitFor()
    await shoot(tab.page, name)
  }
})

it('the docs site shows {{double braces}} as text, and does not evaluate them as a template', () => {
  assert.ok(readFileSync(join(built, 'docs/cli.html'), 'utf8').includes('<code>{{Random 10 20}}</code>'))
})

it('the docs site links only to headings that exist', () => {
  const pages = globSync('**/*.html', { cwd: built }).map(urlOf)
  const texts = new Map(pages.map(page => [fileOf(page), readFileSync(fileOf(page), 'utf8')]))
  const links = pages.flatMap(page =>
    [...texts.get(fileOf(page))!.matchAll(/<a href="([^":]*#[^"]+)"/g)].map(([, link = '']) => new URL(link, page)),
  )
  assert.ok(links.length > 500)
  const broken = links.filter(link => !texts.get(fileOf(link))?.includes(`id="${decodeURI(link.hash.slice(1))}"`))
  assert.deepEqual(broken.map(String), [])
})
