/** A newcomer's first minute, with the real program: start it, open the address that it names, send a record and find it by its text. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { mustRun } from '../support/commands.ts'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'
import { openConsole } from './browser.ts'

test('a new user sends a record with the command from the overview, and finds it by its text', async () => {
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({ dataDir: dir.path, httpPort: 0 })
  const [, url = ''] = await tidelog.logs(/the console is at (http:\/\/localhost:\d+\/)/)
  await using tab = await openConsole(url, '/', { permissions: ['clipboard-read', 'clipboard-write'] })
  const { page } = tab

  await page.getByRole('button', { name: 'Copy the command that produces' }).click()
  const copied = () => page.evaluate<string>('navigator.clipboard.readText()')
  await eventually(20_000, 'the copied line', async () => (await copied()).includes(' produce '))
  await mustRun({ cwd: root }, 'sh', '-c', await copied())

  await page.getByRole('searchbox', { name: 'Find a record by its text' }).fill('CALM')
  await page.keyboard.press('Enter')
  await page.getByRole('table', { name: 'Matches in hello' }).getByRole('button').click()
  await page.getByRole('region', { name: 'Value' }).getByText('the sea is calm tonight').waitFor()
  assert.match(tab.path, /^\/topics\/hello\/records\?/)
  await tab.check('first-record')
})
