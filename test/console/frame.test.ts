import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { openConsole } from './browser.ts'

test('an unknown page says so, and ? lists the shortcuts', async () => {
  await using broker = await startBroker({ http: true })
  await using tab = await openConsole(broker, '/nowhere')
  const { page } = tab
  await page.getByText('The console has no such page').waitFor()
  await tab.check('not-found')
  assert.equal(await page.title(), 'Not found · tidelog')
  await page.keyboard.press('?')
  await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor()
  await tab.check('shortcuts')
  await page.keyboard.press('Escape')
  await page.getByRole('dialog').waitFor({ state: 'detached' })
})
