/** A short walk through the main screens in Firefox. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { startBroker } from '../../src/index.ts'
import { tempDir } from '../support/temp-dir.ts'
import { openFirefox } from './firefox.ts'
import { commit, fill } from './groups.ts'

const named = (tag: string, text: string) => `//${tag}[normalize-space()="${text}" or @aria-label="${text}"]`

test('Firefox shows the main screens, and searches, imports and configures', async () => {
  await using broker = await startBroker({ http: true })
  await broker.createTopic('orders', { partitions: 1 })
  await fill(broker, 'orders', [30])
  await commit(broker, 'billing', 'orders', [10])
  await using dir = await tempDir()
  await using firefox = await openFirefox(dir.path)
  const { find, click } = firefox
  await firefox.go(`http://${broker.http}/`)
  await find(named('a', 'billing'))
  for (const name of ['Groups', 'Queues', 'Schemas', 'Chain', 'Cluster', 'Access', 'Topics']) {
    await click(`//nav${named('a', name)}`)
    await find(`//main[.${named('h1', name)}][not(.//*[@aria-label="Loading"])]`)
  }
  await click(named('a', 'orders'))
  await firefox.fill(named('input', 'Search keys, values and headers'), 'job 17')
  await click(named('mark', 'job 17'))
  await find(named('*', 'Copy link'))

  const file = join(dir.path, 'lines.txt')
  await writeFile(file, '\ufeffGrüße\r\n007\r\n', 'utf16le')
  await click(named('button', 'Produce'))
  await click(named('label', 'A file'))
  await firefox.chooseFile('//input[@type="file"]', file)
  await find(named('button', 'Produce 2 records'))
  if (process.env['SHOTS']) await firefox.screenshot(join(process.env['SHOTS'], 'firefox.png'))
  await click(named('button', 'Produce 2 records'))
  await find(named('*', 'Produced 2 records'))

  await click(named('a', 'Configs'))
  await click(named('button', 'Edit retention.ms'))
  await firefox.fill('//*[@class="config-editor"]//input', '1 day')
  await click(named('button', 'Review'))
  await click(named('button', 'Apply'))
  await find(named('*', 'Changed 1 config of orders'))
  assert.equal(broker.engine.topicByName('orders')?.configs.get('retention.ms'), '86400000')
  assert.deepEqual(firefox.faults, [])
})
