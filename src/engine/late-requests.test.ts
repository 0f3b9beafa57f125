/** Requests whose commands reach the controller late get the response that they would have got in time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { apart, errorIn } from '../broker/testing/test-broker.ts'
import { type TimedCluster, timedCluster } from '../broker/testing/timed-cluster.ts'
import { rememberedOutcomesMax } from '../cluster/metadata.ts'
import { apis } from '../wire/api-keys.ts'

/** Holds back the commands of the requests until there are `count` of them and `meanwhile` is done. */
async function late<T>(
  { cluster, until }: TimedCluster,
  count: number,
  requests: () => Promise<T>,
  meanwhile: () => Promise<unknown>,
) {
  const held = new Set<string>()
  cluster.drops = (_to, message, from) =>
    message.type === 'propose' && from === 2 && Boolean(held.add(message.requestId))
  const responses = requests()
  await until('all commands are under way', () => held.size >= count)
  await meanwhile()
  cluster.drops = () => false
  return responses
}

const creation = (name: string) => ({
  timeoutMs: 30_000,
  topics: [{ name, numPartitions: 3, replicationFactor: 3, assignments: [], configs: [] }],
})

test('a delayed admin request takes effect once, even after the metadata has forgotten older results', async () => {
  await using all = await timedCluster(3)
  await all.create(3)
  const { ask, engine } = apart(all.cluster.node(2))
  const quota = {
    entity: [{ entityType: 'client-id', entityName: 'c' }],
    ops: [{ key: 'producer_byte_rate', value: 1000, remove: false }],
  }
  const requests = () =>
    Promise.all([
      ask(apis.createTopics, 7, creation('new')).then(({ topics }) => topics[0]),
      ask(apis.deleteTopics, 4, { topicNames: ['t'], timeoutMs: 30_000 }).then(({ responses }) => responses[0]),
      ask(apis.initProducerId, 4, {
        transactionalId: null,
        transactionTimeoutMs: 1000,
        producerId: -1,
        producerEpoch: -1,
      }),
      ask(apis.alterClientQuotas, 1, { entries: [quota], validateOnly: false }).then(({ entries }) => entries[0]),
    ])
  const { node } = all.cluster.node(1).engine
  const flood = () =>
    Promise.all(Array.from({ length: rememberedOutcomesMax + 1 }, () => node.propose({ do: 'takeSegmentId' })))
  const responses = await late(all, 4, requests, flood)
  assert.deepEqual(responses.map(errorIn), ['NONE', 'NONE', 'NONE', 'NONE'])
  assert.deepEqual(
    engine.topics().map(({ name }) => name),
    ['new'],
  )
})

test('a topic is created even if one of its assigned nodes restarts while the request is delayed', async () => {
  await using all = await timedCluster(3)
  const request = () => all.cluster.node(2).ask(apis.createTopics, 7, creation('new'))
  const { topics } = await late(all, 1, request, () => all.cluster.stop(3).then(() => all.cluster.restart(3)))
  assert.equal(errorIn(topics[0]), 'NONE')
})
