/** One broker and one tab for all tests of a file, which saves their starts. Each test uses topics of its own. */
import assert from 'node:assert/strict'
import { after, afterEach } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { apiAt } from '../support/openapi.ts'
import { openConsole } from './browser.ts'
import { portOf } from './groups.ts'

export async function sharedTab() {
  const broker = await startBroker({ http: true })
  after(() => broker.close())
  const tab = await openConsole(broker, '/topics')
  const { page } = tab
  afterEach(async () => {
    await page.unrouteAll({ behavior: 'ignoreErrors' })
    assert.deepEqual(tab.takeFaults(), [])
  })
  const dialog = page.getByRole('dialog')
  return {
    broker,
    tab,
    page,
    dialog,
    api: apiAt(portOf(broker.http)),
    button: (name: string) => page.getByRole('button', { name, exact: true }),
    dialogButton: (name: string) => dialog.getByRole('button', { name, exact: true }),
  }
}
