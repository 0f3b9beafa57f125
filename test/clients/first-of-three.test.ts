/** A node that was by itself becomes the first of three, with its data directory as it is: its topics get copies, and outlive it. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Machines } from '../support/machines.ts'
import { clientOf, readAs } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const count = 40
const set = { 'offsets.topic.num.partitions': 2, 'group.initial.rebalance.delay.ms': 0 }

it('a standalone broker is joined by two nodes, and its records and group offsets survive its death', async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.layOut({ dir: dir.path, canBeCut: false, set })
  const [first, second, third] = cluster.nodes
  assert.ok(first && second && third)
  {
    await using alone = await Tidelog.start({ ...first.options, flags: [] })
    await using client = await KafkaClient.connect(alone.port)
    await client.createTopic('tides', 2)
    for (let i = 0; i < count; i++) {
      assert.equal((await client.produce('tides', i % 2, buildBatch([{ value: `${i}` }]))).error, 'NONE')
    }
    assert.equal((await readAs(alone, 'harbour', 'tides', count)).length, count)
    await alone.stop()
  }
  await cluster.startAll()
  const cli = new Cli(cluster.address)
  const change = await cli.run(['topic', 'config', 'tides', '--replication-factor', '3'])
  assert.deepEqual(
    [change.code, change.stderr],
    [0, 'topic tides: 3 replicas of 2 partitions; the brokers move the data in the background\n'],
  )
  // Those of __consumer_offsets come by themselves.
  await cluster.whole()
  const again = await cli.run(['topic', 'config', 'tides', '--replication-factor', '4'])
  assert.deepEqual([again.code, again.stderr], [1, 'tidelog: topic tides cannot have 4 replicas: there are 3 nodes\n'])

  await first.kill()
  assert.equal((await readAs(second, 'new', 'tides', count)).length, count)
  const admin = clientOf(third).admin()
  await admin.connect()
  const [offsets] = await admin.fetchOffsets({ groupId: 'harbour', topics: ['tides'] })
  await admin.disconnect()
  const committed = offsets?.partitions.reduce((sum, { offset }) => sum + Number(offset), 0)
  assert.equal(committed, count)
})
