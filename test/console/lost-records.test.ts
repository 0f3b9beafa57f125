/** The forms and dialogs with which a user could lose records, or store them twice or in the wrong form. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { serveRegistry } from '../../src/services/registry/operations.ts'
import { commit, fill } from './groups.ts'
import { logIn } from './login.ts'
import { sharedTab } from './shared-tab.ts'

const { broker, tab, page, dialog, api, button, dialogButton } = await sharedTab()
const dayMs = 86_400_000

async function valuesOf(topic: string, encoding: BufferEncoding = 'utf8') {
  const values = []
  for await (const { value } of broker.read(topic, { partition: 0 })) values.push(value?.toString(encoding))
  return values
}

async function openProduce(topic: string) {
  await tab.go(`/topics/${topic}/records`)
  await page.getByRole('heading', { name: topic, exact: true }).waitFor()
  await button('Produce').click()
}

async function choose(lines: readonly string[]) {
  await dialog.getByLabel('A file').check()
  const file = { name: 'a.txt', mimeType: 'text/plain', buffer: Buffer.from(lines.join('\n')) }
  await dialog.getByLabel('File', { exact: true }).setInputFiles(file)
}

/** 200 of these take three requests. */
const longLines = Array.from({ length: 200 }, (_, i) => `line ${i + 1} `.padEnd(6_000, 'x'))

test('an import sends nothing if a later line is too large, and names that line', async () => {
  await broker.createTopic('large', { partitions: 1, configs: { 'max.message.bytes': 10_000 } })
  await openProduce('large')
  await choose(longLines.with(100, 'x'.repeat(9_935)))
  await dialog.getByText(/Line 101: .*exceeds max.message.bytes/).waitFor()
  assert.ok(await dialog.getByRole('button', { name: /^Produce/ }).isDisabled())
  await choose(longLines)
  await dialogButton('Produce 200 records').click()
  await dialog.waitFor({ state: 'detached' })
  assert.deepEqual(await valuesOf('large'), longLines)
})

test('an import that broke off goes on behind what is stored, also after a reload and a correction', async () => {
  await broker.createTopic('resumed', { partitions: 1 })
  await openProduce('resumed')
  let requests = 0
  await page.route('**/topics/resumed/records', route =>
    ++requests === 2
      ? route.fulfill({ status: 429, json: { code: 'TOO_MANY', message: 'a quota' } })
      : route.continue(),
  )
  await choose(longLines)
  await dialogButton('Produce 200 records').click()
  await dialog.getByText('82 of 200 records are produced').waitFor()
  await page.reload()
  await button('Produce').click()
  await choose(longLines.with(0, 'another beginning'))
  await dialog.getByText('stopped after 82 records, and this file begins differently').waitFor()
  const corrected = longLines.with(150, 'corrected')
  await choose(corrected)
  await dialog.getByLabel('Skip the 82 records that are stored').waitFor()
  await tab.check('import-resumed')
  await dialogButton('Produce 118 records').click()
  await dialog.waitFor({ state: 'detached' })
  assert.deepEqual(await valuesOf('resumed'), corrected)
})

test('an import warns of timestamps that retention would delete, and refuses those of the future', async () => {
  await broker.createTopic('old')
  await openProduce('old')
  const exported = (ageMs: number) =>
    JSON.stringify({ topic: 't', partition: 0, offset: 0, timestampMs: Date.now() - ageMs, value: 'v' })
  await choose([30 * dayMs, 7 * dayMs - 120_000, dayMs].map(exported))
  await dialog.getByLabel('Keep timestamps').check()
  await dialog.getByText('Retention would delete 2 records').waitFor()
  await tab.check('import-old')
  await choose([0, -dayMs].map(exported))
  await dialog.getByText(/Line 2: .*is out of range/).waitFor()
  await dialogButton('Cancel').click()
})

test('Enter in a field of the record sends nothing', async () => {
  await broker.createTopic('entered', { partitions: 1 })
  await openProduce('entered')
  await dialog.getByRole('button', { name: 'Produce', exact: true, disabled: false }).waitFor()
  await dialog.getByLabel('Key').fill('ada')
  await dialog.getByLabel('Key').press('Enter')
  await dialog.getByLabel('Value', { exact: true }).fill('meant')
  await dialogButton('Produce').click()
  await dialog.waitFor({ state: 'detached' })
  assert.deepEqual(await valuesOf('entered'), ['meant'])
})

const register = (subject: string, schema: string, schemaType = 'AVRO') =>
  broker.withGateway(gateway => serveRegistry(gateway, 'add', { subject }, { schema, schemaType }))

test('a value is encoded with the schema of the topic, unless the user chooses plain text', async () => {
  await register('Tide', JSON.stringify({ type: 'record', name: 'Tide', fields: [{ name: 'height', type: 'int' }] }))
  await broker.createTopic('tides', { partitions: 1 })
  await broker.produce('tides', { value: Buffer.of(0, 0, 0, 0, 1, 2) })
  await openProduce('tides')
  await dialog.getByLabel('Value', { exact: true }).fill('{"height":"low"}')
  await dialogButton('Produce').click()
  await dialog.locator('.field', { hasText: /does not fit the schema.*height/ }).waitFor()
  await tab.check('produce-schema')
  await dialog.getByLabel('Value', { exact: true }).fill('{"height":2}')
  await dialogButton('Produce').click()
  await dialog.waitFor({ state: 'detached' })

  await button('Produce').click()
  await choose(['{"height":3}', '{"depth":4}'])
  await dialog.getByText(/Line 2: .*does not fit the schema/).waitFor()
  const exported = (fields: object) => JSON.stringify({ topic: 't', partition: 0, offset: 0, ...fields })
  await choose([{ value: '{"height":3}' }, { valueBase64: 'AAAAAAEI' }, { value: null }].map(exported))
  await dialogButton('Produce 3 records').click()
  await dialog.waitFor({ state: 'detached' })

  await button('Produce').click()
  await dialog.getByLabel('Encoding').selectOption('Plain, without a schema')
  await dialog.getByLabel('Value', { exact: true }).fill('{}')
  await dialogButton('Produce').click()
  await dialog.waitFor({ state: 'detached' })
  const encoded = ['02', '04', '06', '08'].map(height => `0000000001${height}`)
  assert.deepEqual(await valuesOf('tides', 'hex'), [...encoded, undefined, '7b7d'])
})

test('the check of records encodes for Protobuf and JSON Schema, and refuses an unknown subject', async () => {
  await broker.createTopic('typed')
  await register('proto', 'syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 2; }', 'PROTOBUF')
  await register('json', '{"type":"object"}', 'JSON')
  const check = (value: string, schema: object) =>
    api('POST', '/api/v1/topics/typed/records/check', { records: [{ value }], ...schema })
  const bodyOf = async (value: string, schema: object) => {
    const [{ base64 }] = (await check(value, schema)).body['values'] as [{ base64: string }]
    return Buffer.from(base64, 'base64').subarray(5)
  }
  assert.equal((await bodyOf('{"b":1}', { subject: 'proto', message: 'B' })).toString('hex'), '02021001')
  assert.equal(String(await bodyOf('{ "b": 1 }', { subject: 'json' })), '{"b":1}')
  assert.match((await check('{', { subject: 'json' })).text, /does not fit the schema/)
  assert.equal((await check('{}', { subject: 'proto', message: 'C' })).status, 400)
  assert.equal((await check('{}', { subject: 'none' })).status, 400)
})

test('a config shows and takes units, and its review counts the records that it would delete', async () => {
  await broker.createTopic('kept', { partitions: 2 })
  await fill(broker, 'kept', [20, 10], Date.now() - 4 * dayMs)
  await fill(broker, 'kept', [5])
  await tab.go('/topics/kept/configs?q=retention.ms')
  await button('Edit retention.ms').click()
  const field = page.getByRole('textbox', { name: 'retention.ms' })
  await field.fill('30')
  await page.getByText('30 ms', { exact: true }).waitFor()
  await button('Review').click()
  await dialog.getByText('This deletes up to 35 of 35 records').waitFor()
  await tab.check('configs-deleting')
  await dialogButton('Cancel').click()
  await field.fill('3 months')
  await page.getByText('Write a number of ms, or').waitFor()
  assert.ok(await button('Review').isDisabled())
  await field.fill('3 days')
  await button('Review').click()
  await dialogButton('Apply and delete up to 30 records').click()
  await dialog.waitFor({ state: 'detached' })
  assert.equal(broker.engine.topicByName('kept')?.configs.get('retention.ms'), String(3 * dayMs))
})

test('the preview of a size limit counts the segments that retention would delete', async () => {
  await broker.createTopic('sized', { partitions: 1, configs: { 'tidelog.segment.records': 100 } })
  const partition = broker.engine.topicByName('sized')?.partitions[0]
  const { promise: rolled, resolve } = Promise.withResolvers<void>()
  const stop = partition?.onChange(() => partition.segments().some(({ end }) => end !== null) && resolve())
  await fill(broker, 'sized', [100])
  await fill(broker, 'sized', [7])
  await rolled
  stop?.()
  const deleted = async (query: string) => (await api('GET', `/api/v1/topics/sized/retention?${query}`)).body
  assert.deepEqual(await deleted('ms=-1&bytes=1'), { records: 107, deleted: 100 })
  assert.deepEqual(await deleted('ms=-1&bytes=1000000'), { records: 107, deleted: 0 })
})

test('the console asks before it drops configs that are not applied', async () => {
  await broker.createTopic('edited')
  await tab.go('/topics/edited/configs?q=segment.ms')
  await button('Edit segment.ms').click()
  await page.getByRole('textbox', { name: 'segment.ms' }).fill('1h30m')
  await page.getByRole('link', { name: 'Partitions' }).click()
  await dialogButton('Keep editing').click()
  assert.equal(tab.path, '/topics/edited/configs?q=segment.ms')
  assert.equal(await page.getByRole('textbox', { name: 'segment.ms' }).inputValue(), '1h30m')
  assert.equal(await page.evaluate('dispatchEvent(new Event("beforeunload", { cancelable: true }))'), false)
  await page.getByRole('link', { name: 'Partitions' }).click()
  await dialogButton('Discard').click()
  await page.getByRole('columnheader', { name: 'Leader' }).waitFor()
})

test('the dialogs that trim and delete a topic count the records that are written while they are open', async () => {
  await broker.createTopic('filling', { partitions: 1 })
  await tab.go('/topics/filling/partitions')
  await page.getByRole('heading', { name: 'filling', exact: true }).waitFor()
  await button('Delete').click()
  await dialog.getByText('up to 0 records').waitFor()
  await fill(broker, 'filling', [500])
  await dialog.getByText('up to 500 records').waitFor()
  await dialogButton('Cancel').click()

  await button('Trim').click()
  await dialog.getByLabel('All records').check()
  await dialogButton('Delete up to 500 records').waitFor()
  await fill(broker, 'filling', [100])
  await dialogButton('Delete up to 600 records').waitFor()
  await dialogButton('Cancel').click()
})

test('the console asks again if a topic has gained records since its figures were loaded', async () => {
  await broker.createTopic('raced', { partitions: 1 })
  await tab.go('/topics/raced/partitions')
  await page.getByRole('heading', { name: 'raced', exact: true }).waitFor()
  await page.route('**/summaries/topics/raced?recent=true', () => {})
  await Promise.all([page.waitForResponse('**/summaries/topics/raced'), button('Delete').click()])
  await dialog.getByLabel('Type raced to confirm').fill('raced')
  await dialog.getByText('up to 0 records').waitFor()
  await fill(broker, 'raced', [500])
  await dialogButton('Delete topic').click()
  await dialog.getByText('now has 500 records').waitFor()
  assert.ok(broker.engine.topicByName('raced'))
  await dialogButton('Delete topic').click()
  await page.getByText('Deleted the topic raced').waitFor()
})

test('the dialog that resets a group counts the records that are written while it is open', async () => {
  await broker.createTopic('skipped', { partitions: 1 })
  await fill(broker, 'skipped', [10])
  await commit(broker, 'skipping', 'skipped', [4])
  await tab.go('/groups/skipping')
  await button('Reset').click()
  await dialog.getByLabel('Latest').check()
  await dialog.getByText('skip 6 records').waitFor()
  await fill(broker, 'skipped', [100])
  await dialog.getByText('skip 106 records').waitFor()
  await dialogButton('Cancel').click()
})

const errorOf = (label: string) =>
  page.locator('.field', { has: page.getByLabel(label, { exact: true }) }).getByRole('alert')

test('an error of a new topic appears beside its field', async () => {
  await tab.go('/topics')
  await button('Create topic').click()
  await dialog.getByLabel('Name').fill('no spaces')
  await dialogButton('Create topic').click()
  await errorOf('Name').waitFor()
  await dialog.getByLabel('Name').fill('valid')
  await dialog.getByLabel('Other configs').fill('segment.ms=soon')
  await dialogButton('Create topic').click()
  await errorOf('Other configs').waitFor()
  assert.equal(await dialog.getByRole('alert').count(), 1)
  await dialog.getByLabel('Other configs').fill('segment.ms=2 h')
  await dialogButton('Create topic').click()
  await dialog.waitFor({ state: 'detached' })
  assert.equal(broker.engine.topicByName('valid')?.configs.get('segment.ms'), '7200000')
})

// This test comes last, because its user turns authentication on.
test("an error of an ACL, a user or an access check has its field's label in place of the API's name", async () => {
  await broker.addUser('root', 'secret')
  await tab.go('/access/acls')
  await page.reload()
  await logIn(tab, 'root', 'secret')
  await button('Create ACL').click()
  await dialog.getByLabel('User', { exact: true }).fill('ada')
  await dialog.getByLabel('Name', { exact: true }).fill('orders')
  await dialog.getByLabel('From address').fill('laptop')
  await dialog.getByLabel('Read', { exact: true }).check()
  await dialogButton('Create ACL').click()
  assert.match(String(await errorOf('From address').textContent()), /^From address must be one IP address/)
  await tab.check('acl-refused')
  await dialogButton('Cancel').click()

  await tab.go('/access/users')
  await button('Create user').first().click()
  await dialog.getByLabel('Name').fill('User:ada')
  for (const label of ['Password', 'Repeat the password'])
    await dialog.getByLabel(label, { exact: true }).fill('secret')
  await dialogButton('Create user').click()
  assert.match(String(await errorOf('Name').textContent()), /^Name must not contain a colon/)
  await dialogButton('Cancel').click()

  await tab.go('/access/check?user=ada&name=orders&host=laptop')
  await page.locator('.field').getByText('From address must be one IP address.').waitFor()
  assert.equal(await page.getByRole('alert').count(), 0)
})
