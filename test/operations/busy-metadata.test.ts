/** Administration goes on while the failover of thousands of partitions fills the metadata's log. Real processes. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { tempDir } from '../support/temp-dir.ts'
import { eventually } from '../support/waiting.ts'

it('topics are created and deleted while a node with 3,000 partitions fails', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({ dir: dir.path, canBeCut: false })
  const cli = new Cli(cluster.address)
  await cli.text(['topic', 'create', 'wide', '--partitions', '3000'])
  await cli.text(['cluster', 'health', '--wait', '2m'])
  const errors = new Set<string>()
  let isOver = false
  const administer = async (nodeId: number) => {
    await using client = await KafkaClient.connect(cluster.node(nodeId).port)
    for (let count = 0; !isOver; count++) {
      const name = `topic-${nodeId}-${count}`
      const topics = [{ name, numPartitions: 1, replicationFactor: 2, assignments: [], configs: [] }]
      const [created] = (await client.call(apis.createTopics, 7, { topics, timeoutMs: 30_000 })).topics
      errors.add(kafkaErrorName(created?.errorCode ?? -1))
      if (created?.errorCode !== 0) continue
      const { responses } = await client.call(apis.deleteTopics, 4, { topicNames: [name], timeoutMs: 30_000 })
      errors.add(kafkaErrorName(responses[0]?.errorCode ?? -1))
    }
  }
  const administering = Promise.all([1, 2].map(administer))
  await cluster.node(3).kill()
  const hasMoved = async () => {
    const wide = (await cluster.partitions(1)).filter(({ topic }) => topic === 'wide')
    return wide.every(({ leader, inSync }) => leader > 0 && !inSync.includes(3))
  }
  await eventually(120_000, 'the failover', hasMoved, 500).finally(() => {
    isOver = true
  })
  await administering
  errors.delete('REQUEST_TIMED_OUT')
  assert.deepEqual([...errors], ['NONE'])
})
