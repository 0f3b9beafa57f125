/** The records tab, its dialogs and the search across topics, in Chromium. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import type { Locator, Page } from 'playwright-core'
import { type EmbeddedBroker, startBroker } from '../../src/index.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { openConsole } from './browser.ts'

const cities = ['Lisbon', 'Tromsø', 'Kraków', 'Cork', 'Genoa', 'Bremen', 'Tallinn']
const beganMs = Math.floor(Date.now() / 1000) * 1000 - 600_000

async function fillOrders(broker: EmbeddedBroker, count: number): Promise<void> {
  await broker.createTopic('orders', { partitions: 3 })
  const orders = Array.from({ length: count }, (_, i) => {
    const items = [{ sku: `rope-${10 + (i % 7)}`, quantity: 1 + (i % 4) }]
    const order = { order: 1000 + i, city: cities[i % 7], total: 12.5 + ((i * 37) % 200), paid: i % 5 !== 0, items }
    const value = `${JSON.stringify(order).slice(0, -1)},"ledger":9007199254740993}`
    return { key: `customer-${100 + (i % 23)}`, value, headers: { source: 'shop' }, timestampMs: beganMs + i * 1_000 }
  })
  await broker.produce('orders', orders)
}

const rowsOf = (page: Page) => page.getByRole('table', { name: 'Records' }).locator('tbody tr:not(.detail)')
const status = (page: Page, text: string | RegExp) => page.getByRole('status').filter({ hasText: text }).waitFor()
const button = (within: Page | Locator, name: string) => within.getByRole('button', { name, exact: true })
const firstRowHas = (page: Page, text: string) => rowsOf(page).first().filter({ hasText: text }).waitFor()

async function downloaded(page: Page, trigger: Locator): Promise<Buffer> {
  const [download] = await Promise.all([page.waitForEvent('download'), trigger.click()])
  return readFile(await download.path())
}

test('the records screen pages in both directions from a timestamp, and a copied link opens one record', async () => {
  await using broker = await startBroker({ http: true })
  await fillOrders(broker, 130)
  await using tab = await openConsole(broker, '/topics/orders/records', {
    permissions: ['clipboard-read', 'clipboard-write'],
  })
  const { page } = tab
  await status(page, '50 of about 130 records')
  await firstRowHas(page, '"order":1129')
  await button(page, 'Load older').click()
  await status(page, '100 of about 130')

  await page.getByLabel('Start').selectOption('Jump to a time')
  await page
    .getByLabel('Time', { exact: true })
    .fill(new Date(beganMs + 9_000).toISOString().slice(0, 19).replace(/:00$/, ''))
  await firstRowHas(page, '"order":1009')
  await page.getByText('No older records').waitFor()
  await rowsOf(page).nth(2).getByRole('button').press('Enter')
  const value = page.getByRole('region', { name: 'Value' })
  await value.getByText('9007199254740993').waitFor()
  await tab.check('records')
  await value.getByRole('button', { name: 'items: 1 item' }).click()
  await value.getByText('[ 1 item ]').waitFor()
  await button(page, 'Copy link').click()
  const link = await page.evaluate<string>('navigator.clipboard.readText()')
  await button(page, 'Load newer').click()
  await firstRowHas(page, '"order":1059')

  await tab.go(new URL(link).hash.slice(1))
  await firstRowHas(page, '"order":1007')
  await value.getByText('1007').waitFor()
  await tab.go('/topics/orders/records?record=0:9999')
  await page.getByText('There is no record at offset 9999').waitFor()
})

test('a search shows its progress, can be cancelled and continued, and finds a record in any topic', async () => {
  await using broker = await startBroker({ http: true })
  await fillOrders(broker, 130)
  await broker.createTopic('mail')
  await broker.produce('mail', { key: 'ada', value: 'Your parcel has left for Tromsø' })
  await using tab = await openConsole(broker, '/search')
  const { page } = tab
  await page.getByRole('searchbox').fill('TROMSØ')
  await status(page, 'Found in 2 of 2 topics')
  await tab.check('search')
  await page.getByRole('table', { name: 'Matches in mail' }).getByRole('button').click()
  await page.getByRole('region', { name: 'Value' }).getByText('Your parcel has left for').waitFor()

  // The first response is made short, and the second never comes: a search that is under way.
  await page.route(/\/records\?.*search=cork/, async route => {
    const url = route.request().url()
    if (!url.includes('cursor=')) await route.continue({ url: url.replace('limit=50', 'limit=4') })
  })
  await tab.go('/topics/orders/records?q=cork')
  await page.getByRole('img', { name: /% searched/ }).waitFor()
  await status(page, '4 matches')
  await tab.check('records-searching')
  await button(page, 'Cancel').click()
  await page.unrouteAll({ behavior: 'ignoreErrors' })
  await button(page, 'Continue').click()
  await status(page, '19 matches in 130 records')

  await page.getByRole('button', { name: /regular expression/ }).click()
  await page.getByRole('searchbox').fill('(')
  await page.getByText('The pattern is not valid').waitFor()
  await page.getByRole('searchbox').fill('"order":10(0+)+1,')
  await status(page, '1 match in')
  await page.getByLabel('Fields to search').selectOption('In keys')
  await page.getByText('No record matches').waitFor()
})

test('HTML, control characters, invalid UTF-8, 10 MiB values, tombstones and transactions are displayed correctly', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('odd', { configs: { 'max.message.bytes': 11 << 20 } })
  const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>'
  const large = Buffer.alloc(10 << 20, 'large ')
  await broker.produce('odd', {
    key: markup,
    value: JSON.stringify({ [markup]: 'gpj.\u202eexe\0' }),
    headers: { [markup]: '\x1b[31m' },
  })
  await broker.produce('odd', {
    key: Buffer.from([0, 0, 1, 0xff]),
    value: Buffer.from('\x89PNG\r\n\x1a\n\0\0\0\rIHDR and more of it', 'latin1'),
  })
  await broker.produce('odd', { key: 'big', value: large })
  await broker.produce('odd', { key: 'gone\u202e', value: null })
  const options = { brokers: [broker.bootstrap], topic: 'odd', version: 2, timeoutMs: 600_000 } as const
  await using producer = await TransactionalProducer.open({ ...options, transactionalId: 'a' })
  await producer.send(0, 'never happened')
  await producer.end(false)
  await producer.send(0, 'may happen')

  await using tab = await openConsole(broker, '/topics/odd/records?record=0:1')
  const { page } = tab
  const value = page.getByRole('region', { name: 'Value' })
  await value.getByText('89 50 4e 47 0d 0a 1a 0a').waitFor()
  for (const [text, mark] of [
    ['may happen', 'open transaction'],
    ['never happened', 'aborted'],
    ['goneRLO', 'tombstone'],
  ] as const) {
    await rowsOf(page).filter({ hasText: text }).getByText(mark, { exact: true }).waitFor()
  }
  await tab.check('records-odd')
  await page.getByRole('button', { name: 'partition 0, offset 0' }).click()
  await value.getByText(markup).waitFor()
  assert.match((await value.textContent()) ?? '', /"gpj\.RLOexeNUL"/)
  assert.equal(await page.locator('main img, main script').count(), 0)
  await page.getByRole('button', { name: 'partition 0, offset 2' }).click()
  await page.getByText('The preview has the first 256 KiB of 10 MiB').waitFor()
  assert.ok((await downloaded(page, button(page, 'Download all of it'))).equals(large))
  await page.getByLabel('Hide aborted').check()
  await page.getByText('never happened').waitFor({ state: 'detached' })
})

test('the console produces records from a form or a file, and can import its own export', async () => {
  await using broker = await startBroker({ http: true })
  for (const topic of ['notes', 'copy']) await broker.createTopic(topic, { partitions: 2 })
  await using tab = await openConsole(broker, '/topics/notes/records?live=1')
  const { page } = tab
  const dialog = page.getByRole('dialog')
  await page.getByText('Waiting for the first record').waitFor()
  await broker.produce('notes', { key: Buffer.from([0xff]), value: '=1+1' })
  await firstRowHas(page, '=1+1')

  await button(page, 'Produce').click()
  await dialog.getByLabel('Key').fill('ada')
  await dialog.getByLabel('Partition').fill('2')
  await button(dialog, 'Add header').click()
  await dialog.getByLabel('Name of header 1').fill('reason')
  await dialog.getByLabel('Value of header 1').fill('left')
  await dialog.getByLabel('Tombstone').check()
  await button(dialog, 'Produce').click()
  await dialog.getByText('has no partition 2').waitFor()
  await tab.check('produce')
  await dialog.getByLabel('Partition').fill('1')
  await button(dialog, 'Produce').click()
  await firstRowHas(page, 'tombstone')

  const choose = async (buffer: Buffer) => {
    await dialog.getByLabel('A file').check()
    await dialog.getByLabel('File', { exact: true }).setInputFiles({ name: 'a.txt', mimeType: 'text/plain', buffer })
  }
  await button(page, 'Produce').click()
  await choose(Buffer.from('a\nGrüße', 'latin1'))
  await dialog.getByText('Line 2 is not UTF-8').waitFor()
  await choose(Buffer.from('\ufeff{\r\n  "a": 1\r\n}\r\n'))
  await button(dialog, 'Produce 1 record').waitFor()
  await choose(Buffer.from('\ufeffGrüße\r\n\r\n007\r\n', 'utf16le'))
  await dialog.getByText('1 blank line is left out').waitFor()
  await tab.check('produce-file')
  await button(dialog, 'Produce 2 records').click()
  await firstRowHas(page, '007')

  await button(page, 'Export').click()
  await dialog.getByLabel('Format').selectOption('CSV with commas')
  await tab.check('export')
  assert.match(String(await downloaded(page, button(dialog, 'Download'))), /^\ufefftopic,.*"'007"/s)
  await button(page, 'Export').click()
  const exported = await downloaded(page, button(dialog, 'Download'))
  await tab.go('/topics/copy/records')
  await page.getByText('No records yet').waitFor()
  await button(page, 'Produce').click()
  await choose(exported)
  for (const label of ['Keep partitions', 'Keep timestamps']) await dialog.getByLabel(label).check()
  await button(dialog, 'Produce 4 records').click()
  await status(page, '4 records')
  const recordsOf = async (topic: string) => {
    const all = []
    for (const partition of [0, 1])
      for await (const record of broker.read(topic, { partition })) all.push({ ...record, topic: '' })
    return all
  }
  assert.deepEqual(await recordsOf('copy'), await recordsOf('notes'))
})

test('the live view says how many records it skipped in a burst, and keeps its rows when the node stops', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('busy')
  await using tab = await openConsole(broker, '/topics/busy/records')
  const { page } = tab
  await button(page, 'Live').click()
  await page.getByText('Waiting for the first record').waitFor()
  await broker.produce(
    'busy',
    Array.from({ length: 1_000 }, (_, i) => ({ value: `number ${i}` })),
  )
  await firstRowHas(page, 'number 999')
  await page.getByText('900 came too fast to show').waitFor()
  await broker.close()
  await page.getByRole('alert').getByText('The node does not respond').first().waitFor()
  assert.equal(await rowsOf(page).count(), 100)
})
