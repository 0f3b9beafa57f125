/** Searches, filters, time ranges and exports find exactly the records that the user means. */
import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { test } from 'node:test'
import { sharedTab } from './shared-tab.ts'

const { broker, tab, page, dialog, api, button, dialogButton } = await sharedTab()
const status = (text: string) => page.getByRole('status').filter({ hasText: text }).waitFor()
const searchBox = page.getByRole('searchbox')

async function exported(format: string): Promise<string> {
  await button('Export').click()
  await dialog.getByLabel('Format').selectOption(format)
  const [download] = await Promise.all([page.waitForEvent('download'), dialogButton('Download').click()])
  return readFile(await download.path(), 'utf8')
}

const orders = [
  { id: 'ORD-2041', total: 100, note: '=1+1', data: { action: 'ship' }, Event: 'sale' },
  { id: 'ORD-2042', total: 12.5, note: '007', data: { action: 'pack' }, Event: 'return' },
]
await broker.createTopic('orders', { partitions: 2 })
for (const [partition, order] of orders.entries())
  await broker.produce('orders', { value: JSON.stringify(order) }, { partition })

const beganMs = Math.floor(Date.now() / 60_000) * 60_000 - 3_600_000
const minutes = [50, 10, 40, 20, 60, 5, 30]
const at = (minute: number) => beganMs + minute * 60_000
await broker.createTopic('late', { partitions: 1 })
for (const minute of minutes) await broker.produce('late', { value: `minute ${minute}`, timestampMs: at(minute) })
const minutesIn = (text: string) => Array.from(text.matchAll(/minute (\d+)/g), ([, minute]) => Number(minute))

test('the API selects exactly the records of a time range, although their timestamps are out of order', async () => {
  const get = async (path: string) => minutesIn((await api('GET', `/api/v1/topics/late/${path}`)).text)
  assert.deepEqual(await get(`export?timeMs=${at(20)}`), [10, 20, 5])
  assert.deepEqual(await get(`export?timeMs=${at(40)}&order=oldest`), [50, 40, 60])
  assert.deepEqual(await get(`records?sinceMs=${at(20)}&untilMs=${at(40)}`), [30, 20, 40])
  assert.deepEqual(await get(`records?sinceMs=${at(55)}&order=oldest`), [60])
  assert.deepEqual(await get(`records?sinceMs=${at(61)}`), [])
})

test('the console shows and exports exactly the records of a time range', async () => {
  const local = (minute: number) => new Date(at(minute)).toISOString().slice(0, 16)
  await tab.go('/topics/late/records')
  await page.getByLabel('Start').selectOption('In a time range')
  await page.getByLabel('From', { exact: true }).fill(local(10))
  await page.getByLabel('To', { exact: true }).fill(local(30))
  await status('3 matches')
  assert.deepEqual(minutesIn(String(await page.locator('.record-value').allTextContents())), [30, 20, 10])
  await tab.check('time-range')
  assert.deepEqual(minutesIn(await exported('JSON lines')), [10, 20, 30])
})

test('the search box keeps a character that is typed just after a search has begun', async () => {
  await tab.go('/search')
  await searchBox.waitFor()
  await page.evaluate(`(async () => {
    const box = document.querySelector('.records-search input')
    const rendered = () => new Promise(done => setTimeout(done))
    const type = async text => {
      box.value += text
      box.dispatchEvent(new Event('input'))
      await rendered()
    }
    await type('ORD-')
    box.dispatchEvent(new KeyboardEvent('keydown', { key: 'Enter' }))
    await type('2')
    await new Promise(done => requestAnimationFrame(() => requestAnimationFrame(done)))
    await type('042')
  })()`)
  assert.equal(await searchBox.inputValue(), 'ORD-2042')
  await page.waitForURL(/q=ORD-2042/)
})

test('a search ignores the spaces around a pasted text', async () => {
  await tab.go('/topics/orders/records')
  await status('2 records')
  await searchBox.fill('\u00a0ORD-2042 ')
  await status('1 match in')
})

test('a second Enter searches again', async () => {
  await broker.createTopic('again')
  for (const [index, path] of ['/topics/again/records', '/search'].entries()) {
    await tab.go(`${path}?q=parcel-${index}`)
    await page.getByText('No record matches').waitFor()
    await broker.produce('again', { value: `parcel-${index}` })
    await searchBox.press('Enter')
    await page.locator('mark', { hasText: `parcel-${index}` }).waitFor()
  }
})

test('a search leaves the position of a shared link, and says so if it covers only a part of the topic', async () => {
  await tab.go('/topics/orders/records?partition=0&offset=0&record=0:0')
  await status('1 record')
  await searchBox.fill('ORD-2042')
  await page.locator('mark', { hasText: 'ORD-2042' }).waitFor()
  await tab.go('/topics/orders/records?partition=0&q=ORD-2042')
  await page.getByText('No match in this part of the topic').waitFor()
  await button('Search the whole topic').click()
  await page.locator('mark', { hasText: 'ORD-2042' }).waitFor()
})

test('a filter takes a plus sign, spaces, and a text that begins with an operator', async () => {
  for (const [field, operand] of Object.entries({ total: '+100', id: ' ORD-2041 ', note: '=1+1' })) {
    await tab.go('/topics/orders/records')
    await status('2 records')
    await button('Filter by field').click()
    await dialog.getByLabel('Field', { exact: true }).fill(field)
    await page.keyboard.press('Enter')
    await dialog.getByLabel('Text or number').fill(operand)
    await page.keyboard.press('Enter')
    await status('1 match in')
    await button(`Remove the filter ${field} equals ${operand.trim()}`).click()
  }
  assert.match((await api('GET', '/api/v1/topics/orders/records?where=total=%20100')).text, /ORD-2041/)
})

test('a CSV export has the chosen columns, in which numbers stay numbers and text stays text', async () => {
  await tab.go('/topics/orders/records?columns=total,note,@x')
  await status('2 records')
  const rows = (await exported('CSV with semicolons')).split('\r\n').map(row => row.split(';').slice(5, 8).join(';'))
  assert.deepEqual(rows, [`"total";"note";"'@x"`, `100;"'=1+1";`, `12,5;"'007";`, ''])
})

test("the audit topic's labels apply to no other topic", async () => {
  await tab.go(`/topics/orders/records?columns=data.action`)
  await page.getByRole('columnheader', { name: 'data.action' }).waitFor()
  await button('Filter by field').click()
  await dialog.getByLabel('Field', { exact: true }).fill('Event')
  await dialog.getByLabel('Text or number').fill('sale')
  await page.keyboard.press('Enter')
  await status('1 match in')
})
