/**
 * Drives the console in Chromium. A tab fails its test when it is disposed if the page threw an error, broke its content security
 * policy, opened an alert or sent a request to another origin.
 *
 *     await using broker = await startBroker({ http: true })
 *     await using tab = await openConsole(broker, '/topics')
 *     await tab.page.getByRole('link', { name: 'orders' }).click()
 *     await tab.check('topic')
 *
 * The policy forbids `eval`, so `page.waitForFunction` does not work: wait for a locator.
 */
import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { delimiter, join } from 'node:path'
import { after } from 'node:test'
import { type Browser, type BrowserContextOptions, chromium, type Page } from 'playwright-core'

const programs = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']

/** From `CHROMIUM`, or else from the PATH; null if there is none. */
export const chromiumPath: string | null =
  process.env['CHROMIUM'] ??
  programs
    .flatMap(name => (process.env['PATH'] ?? '').split(delimiter).map(folder => join(folder, name)))
    .find(path => existsSync(path)) ??
  null

const wide = { width: 1280, height: 800 }
const narrow = { width: 360, height: 740 }
const waitMsMax = 20_000

let browser: Promise<Browser> | null = null

/** Tests need not call it. */
export async function closeBrowser(): Promise<void> {
  const open = browser
  browser = null
  await (await open)?.close()
}

if (/\.test\.ts$/.test(process.argv[1] ?? '')) after(closeBrowser)

function launch(): Promise<Browser> {
  assert.ok(chromiumPath !== null, 'these tests need Chromium: put it on the PATH, or name it in CHROMIUM')
  const args = ['--disable-background-networking', '--disable-gpu', '--no-proxy-server', '--font-render-hinting=none']
  return chromium.launch({ executablePath: chromiumPath, args })
}

/** `node`: a broker, `host:port` or a URL. `path`: what follows the `#`. Each tab has cookies of its own. */
export async function openConsole(
  node: string | { readonly http: string | null },
  path = '/',
  options: BrowserContextOptions = {},
): Promise<ConsoleTab> {
  const address = typeof node === 'string' ? node : node.http
  assert.ok(address !== null, 'start the broker with http: true')
  browser ??= launch()
  const defaults = { viewport: wide, locale: 'en-US', timezoneId: 'UTC', reducedMotion: 'reduce' } as const
  const context = await (await browser).newContext({ ...defaults, ...options })
  context.setDefaultTimeout(waitMsMax)
  const tab = new ConsoleTab(await context.newPage(), new URL(address.includes('://') ? address : `http://${address}`))
  await tab.go(path)
  return tab
}

export class ConsoleTab implements AsyncDisposable {
  readonly page: Page
  readonly #base: URL
  readonly #faults: string[] = []

  constructor(page: Page, base: URL) {
    this.page = page
    this.#base = base
    page.on('pageerror', error => this.#fault(`page error: ${error.stack ?? error.message}`))
    page.on('console', message => {
      // A response with an error status is no fault of the page.
      const isOfNetwork = /^Failed to load resource|^WebSocket connection/.test(message.text())
      if (message.type() === 'error' && !isOfNetwork) this.#fault(`console error: ${message.text()}`)
    })
    page.on('request', request => {
      if (new URL(request.url()).origin !== base.origin) this.#fault(`request to another origin: ${request.url()}`)
    })
    page.on('dialog', dialog => {
      this.#fault(`the page opened an alert: ${dialog.message()}`)
      dialog.dismiss().catch(() => {})
    })
  }

  async go(path: string): Promise<void> {
    await this.page.goto(`${this.#base.href}#${path}`)
  }

  /** What follows the `#` now. */
  get path(): string {
    return new URL(this.page.url()).hash.slice(1)
  }

  /**
   * Checks what is on the screen: accessibility in both themes, and that it fits into 360 pixels. With `SHOTS=folder` it also
   * writes `<name>-light.png`, `<name>-dark.png` and `<name>-narrow.png` there.
   */
  async check(name: string): Promise<void> {
    const { page } = this
    const size = page.viewportSize() ?? wide
    if (!(await page.evaluate('"axe" in window'))) await page.evaluate(axeSource())
    await this.#setTheme('dark')
    // Only colours differ between the themes.
    const findings = await this.#violations('dark', { runOnly: ['color-contrast', 'link-in-text-block'] })
    await this.#shoot(`${name}-dark`)
    await this.#setTheme('light')
    findings.push(...(await this.#violations('light', {})))
    await this.#shoot(`${name}-light`)
    await page.setViewportSize(narrow)
    await this.#drawn()
    findings.push(...(await page.evaluate<string[]>(overflowing)))
    await this.#shoot(`${name}-narrow`)
    await page.setViewportSize(size)
    assert.ok(findings.length === 0, `${name}:\n${findings.join('\n')}`)
  }

  /** Returns the faults so far, which then no longer fail the test. */
  takeFaults(): string[] {
    return this.#faults.splice(0)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.page.context().close()
    assert.deepEqual(this.#faults, [])
  }

  /** Printed at once, because a test that then times out would hide it. */
  #fault(text: string): void {
    this.#faults.push(text)
    console.error(text)
  }

  async #setTheme(colorScheme: 'light' | 'dark'): Promise<void> {
    await this.page.emulateMedia({ colorScheme })
    await this.#drawn()
  }

  async #drawn(): Promise<void> {
    await this.page.evaluate('new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))')
  }

  async #violations(theme: string, options: object): Promise<string[]> {
    const given = JSON.stringify({ ...options, resultTypes: ['violations'], preload: false })
    const violations = await this.page.evaluate<Violation[]>(`axe.run(${given}).then(result => result.violations)`)
    return violations.flatMap(({ id, nodes }) =>
      nodes.slice(0, 3).map(node => `${theme}, ${id}: ${node.html.slice(0, 200)}\n  ${node.failureSummary}`),
    )
  }

  async #shoot(name: string): Promise<void> {
    const folder = process.env['SHOTS']
    if (!folder) return
    const { page } = this
    const size = page.viewportSize() ?? wide
    // A window as high as the page keeps the navigation where a user would see it.
    const pageHeight = 'document.querySelector("dialog[open]") ? innerHeight : document.documentElement.scrollHeight'
    await page.setViewportSize({ ...size, height: Math.min(await page.evaluate<number>(pageHeight), 2_400) })
    await page.screenshot({ path: join(folder, `${name}.png`), caret: 'initial' })
    await page.setViewportSize(size)
  }
}

interface Violation {
  readonly id: string
  readonly nodes: readonly { readonly html: string; readonly failureSummary: string }[]
}

const axeSource = () => `${readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8')};0`

/** Runs in the page. A table may scroll sideways; the page and a dialog may not. */
const overflowing = `[document.documentElement, ...document.querySelectorAll('dialog[open]')]
  .filter(box => box.scrollWidth > box.clientWidth)
  .map(box => {
    const edge = box.getBoundingClientRect().left + box.clientWidth + 1
    const beyond = [...box.querySelectorAll('*:not(.table-scroll *)')].find(one => one.getBoundingClientRect().right > edge)
    return 'at 360 px, ' + box.localName + ' is ' + box.scrollWidth + ' px wide: ' + beyond?.outerHTML.slice(0, 200)
  })`
