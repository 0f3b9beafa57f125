import assert from 'node:assert/strict'
import { test } from 'node:test'
import { brokerConfigList } from '../../config/broker-config-list.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { dynamicConfigsByName } from '../../config/dynamic-config-list.ts'
import { topicConfigList } from '../../config/topic-config-list.ts'
import { configSources, describeBrokerConfigs, describeTopicConfigs } from './described-configs.ts'

const { topic, broker, default: byDefault } = configSources

function topicConfig(name: string, set: Record<string, string> = {}, overrides: Record<string, string> = {}) {
  const described = describeTopicConfigs(
    brokerConfigs(set),
    { configs: new Map(Object.entries(overrides)), replicationFactor: 1 },
    1,
  )
  assert.equal(described.length, topicConfigList.length)
  return described.find(config => config.name === name)!
}

function brokerConfig(name: string, set: Record<string, string> = {}, facts: Record<string, string> = {}) {
  return describeBrokerConfigs(brokerConfigs(set), new Map(Object.entries(facts))).find(config => config.name === name)!
}

test('a topic config takes its value from the topic, the broker or the default', () => {
  const segmentBytes = topicConfig('segment.bytes', {}, { 'segment.bytes': '1048576' })
  assert.deepEqual([segmentBytes.value, segmentBytes.source], ['1048576', topic])
  const retention = topicConfig('retention.ms', { 'log.retention.hours': '1' })
  assert.deepEqual([retention.value, retention.source], ['3600000', broker])
  const policy = topicConfig('cleanup.policy')
  assert.deepEqual([policy.value, policy.source], ['delete', byDefault])
})

test('synonyms list all sources of a config in order of precedence', () => {
  const set = { 'log.retention.hours': '1', 'log.retention.minutes': '5' }
  assert.deepEqual(topicConfig('retention.ms', set, { 'retention.ms': '7' }).synonyms, [
    { name: 'retention.ms', value: '7', source: topic },
    { name: 'log.retention.minutes', value: '5', source: broker },
    { name: 'log.retention.hours', value: '1', source: broker },
    { name: 'log.retention.hours', value: '168', source: byDefault },
  ])
  assert.deepEqual(topicConfig('remote.storage.enable').synonyms, [])
  assert.deepEqual(topicConfig('flush.messages').synonyms, [
    { name: 'log.flush.interval.messages', value: '9223372036854775807', source: byDefault },
  ])
  assert.deepEqual(topicConfig('flush.ms').synonyms, [])
})

test('a topic config is described as read-only if the broker does not support it', () => {
  const readOnly = (name: string) => topicConfig(name).readOnly
  assert.deepEqual(['retention.ms', 'cleanup.policy', 'compression.type'].map(readOnly), [false, false, false])
  assert.deepEqual(['flush.ms', 'preallocate', 'remote.storage.enable'].map(readOnly), [false, false, true])
})

test('the documentation string of a config that tidelog ignores says that the config has no effect', () => {
  assert.match(topicConfig('flush.ms').doc, /No effect here: every record is synced/)
  assert.doesNotMatch(topicConfig('segment.bytes').doc, /effect/)
})

test('a broker config that only Apache Kafka uses is described only if it was set', () => {
  const given = brokerConfig('num.io.threads', { 'num.io.threads': '8' })
  assert.deepEqual([given.value, given.source], ['8', broker])
  assert.equal(brokerConfig('num.io.threads'), undefined)
})

test("config types use Kafka's type codes", () => {
  assert.equal(topicConfig('preallocate').typeCode, 1)
  assert.equal(topicConfig('compression.type').typeCode, 2)
  assert.equal(topicConfig('segment.bytes').typeCode, 3)
  assert.equal(brokerConfig('offsets.topic.replication.factor').typeCode, 4)
  assert.equal(topicConfig('retention.ms').typeCode, 5)
  assert.equal(topicConfig('min.cleanable.dirty.ratio').typeCode, 6)
  assert.equal(topicConfig('cleanup.policy').typeCode, 7)
})

test('a broker describes all broker configs and topic defaults, and marks all but the dynamic ones read-only', () => {
  const described = describeBrokerConfigs(brokerConfigs(), new Map())
  const names = described.map(({ name }) => name)
  for (const { name } of brokerConfigList) assert.ok(names.includes(name), name)
  for (const { synonyms } of topicConfigList) for (const { name } of synonyms) assert.ok(names.includes(name), name)
  assert.deepEqual(names, names.toSorted())
  assert.ok(described.every(({ name, readOnly }) => readOnly !== dynamicConfigsByName.has(name)))
  assert.equal(brokerConfig('broker.rack').value, null)
})

test('log.retention.hours is listed as a synonym of log.retention.ms', () => {
  const ms = brokerConfig('log.retention.ms', { 'log.retention.hours': '2' })
  assert.equal(ms.value, null)
  assert.deepEqual(
    ms.synonyms.map(({ name, value }) => [name, value]),
    [
      ['log.retention.hours', '2'],
      ['log.retention.hours', '168'],
    ],
  )
  const hours = brokerConfig('log.retention.hours', { 'log.retention.hours': '2' })
  assert.deepEqual([hours.value, hours.source, hours.synonyms.length], ['2', broker, 2])
})

test('the described "listeners" config shows the address on which the broker really listens', () => {
  const listeners = brokerConfig('listeners', {}, { listeners: 'PLAINTEXT://localhost:19092' })
  assert.deepEqual([listeners.value, listeners.source], ['PLAINTEXT://localhost:19092', broker])
  assert.equal(listeners.synonyms[0]?.value, 'PLAINTEXT://localhost:19092')
})
