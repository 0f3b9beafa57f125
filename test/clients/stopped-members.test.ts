/** A static member that has left keeps its partitions, so our tools must not show it as running. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { apiAt } from '../support/openapi.ts'

const portOf = (address: string | null) => Number(/\d+$/.exec(address ?? '')?.[0])

it('`group info` and the HTTP API of every node mark a static member that has stopped', async () => {
  const configs = { 'offsets.topic.num.partitions': '1', 'group.consumer.session.timeout.ms': '60000' }
  await using cluster = await startCluster({ brokers: 2, http: true, configs })
  await cluster.createTopic('t')
  const cli = new Cli(cluster.broker(1).bootstrap)
  await cli.run(['group', 'info', 'g'])
  const coordinator = cluster.broker(await cluster.writerOf('__consumer_offsets', 0))
  await using client = await KafkaClient.connect(portOf(coordinator.bootstrap))
  const beat = async (name: string, more: object) => {
    const body = { groupId: 'g', memberId: name, instanceId: name, memberEpoch: 0, ...more }
    assert.equal((await client.call(apis.consumerGroupHeartbeat, 1, body)).errorCode, 0)
  }
  for (const name of ['gone', 'here'])
    await beat(name, { rebalanceTimeoutMs: 60_000, subscribedTopicNames: ['t'], topicPartitions: [] })
  await beat('gone', { memberEpoch: -2 })

  assert.match(await cli.text(['group', 'info', 'g']), /^gone \(stopped\) .*\nhere {2}/m)
  const described = [await cli.json(['group', 'info', 'g', '-o', 'json'])]
  for (const id of [1, 2])
    for (const path of ['groups', 'summaries/groups'])
      described.push(JSON.parse((await apiAt(portOf(cluster.broker(id).http))('GET', `/api/v1/${path}/g`)).text))
  for (const { members } of described as { members: { stopped?: boolean }[] }[])
    assert.deepEqual(
      members.map(({ stopped }) => stopped),
      [true, undefined],
    )
})
