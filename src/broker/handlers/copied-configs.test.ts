/** Configs that programs copy from cluster to cluster, though they have no effect here: MirrorMaker, Terraform, backups. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apis } from '../../wire/api-keys.ts'
import { errorIn, type TestBroker, testBroker } from '../testing/test-broker.ts'

const topic = 2

const copied = {
  'delete.retention.ms': '3600000',
  'flush.messages': '10000',
  'flush.ms': '1000',
  'leader.replication.throttled.replicas': '0:1, 1:1',
  'max.compaction.lag.ms': '86400000',
  'min.cleanable.dirty.ratio': '0.1',
  'min.compaction.lag.ms': '60000',
  preallocate: 'true',
  'unclean.leader.election.enable': 'true',
}

const entries = Object.entries(copied).map(([name, value]) => ({ name, value }))

async function create(kafka: TestBroker, validateOnly = false) {
  const topics = [{ name: 't', numPartitions: 1, replicationFactor: 1, assignments: [], configs: entries }]
  const { topics: answers } = await kafka.ask(apis.createTopics, 7, { topics, timeoutMs: 1000, validateOnly })
  return answers[0]!
}

async function overrides(kafka: TestBroker): Promise<Record<string, string | null>> {
  const resources = [{ resourceType: topic, resourceName: 't', configurationKeys: null }]
  const { results } = await kafka.ask(apis.describeConfigs, 4, { resources })
  const own = results[0]!.configs.filter(({ configSource }) => configSource === 1)
  return Object.fromEntries(own.map(({ name, value }) => [name, value]))
}

test('a topic can be created with configs copied from Kafka, and describes them unchanged', async () => {
  const kafka = await testBroker()
  assert.equal(errorIn(await create(kafka, true)), 'NONE')
  assert.equal(kafka.storage.topicByName('t'), undefined)
  const made = await create(kafka)
  assert.equal(errorIn(made), 'NONE')
  assert.deepEqual(made.configs?.find(({ name }) => name === 'flush.ms')?.value, '1000')
  assert.deepEqual(await overrides(kafka), copied)
})

test('configs copied from Kafka can be altered, one by one or all together', async () => {
  const kafka = await testBroker()
  await kafka.storage.add('t')
  const resources = [{ resourceType: topic, resourceName: 't', configs: entries }]
  const all = (validateOnly: boolean) => kafka.ask(apis.alterConfigs, 2, { resources, validateOnly })
  assert.deepEqual((await all(true)).responses.map(errorIn), ['NONE'])
  assert.deepEqual(await overrides(kafka), {})
  assert.deepEqual((await all(false)).responses.map(errorIn), ['NONE'])
  assert.deepEqual(await overrides(kafka), copied)
  const change = async (name: string, value: string) => {
    const configs = [{ name, configOperation: 0, value }]
    const asked = [{ resourceType: topic, resourceName: 't', configs }]
    return errorIn(
      (await kafka.ask(apis.incrementalAlterConfigs, 1, { resources: asked, validateOnly: false })).responses[0],
    )
  }
  assert.equal(await change('min.compaction.lag.ms', '5'), 'NONE')
  assert.equal(await change('max.compaction.lag.ms', '4'), 'INVALID_CONFIG', 'less than the minimum')
  assert.deepEqual(await overrides(kafka), { ...copied, 'min.compaction.lag.ms': '5' })
})
