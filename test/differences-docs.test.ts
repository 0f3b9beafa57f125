/** The manual calls an unlisted difference from Kafka a bug, so its list of missing APIs must be complete. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { it } from 'node:test'
import { apiByKey } from '../src/wire/api-keys.ts'
import { kafkaBrokerApis, withoutKafkaMessages } from '../src/wire/testing/kafka-messages.ts'

/** Only brokers send these, to the share coordinator. */
const betweenNodes = /ShareGroupState/

it('the manual lists exactly the APIs of a Kafka broker that tidelog lacks', { skip: withoutKafkaMessages }, () => {
  const page = readFileSync(new URL('../docs/differences.md', import.meta.url), 'utf8')
  const section = page.split('\n## ').find(text => text.startsWith('Unsupported features')) ?? ''
  const listed = Array.from(section.matchAll(/`([A-Z]\w+)`/g), ([, name]) => name)
  const missing = kafkaBrokerApis().filter(({ name, key }) => apiByKey(key) === undefined && !betweenNodes.test(name))
  assert.deepEqual(listed.sort(), missing.map(({ name }) => name).sort())
})
