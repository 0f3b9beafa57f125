/** Real clients with `client.rack` read from the follower in their rack, and go on when that node loses its replica. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Agent } from '../../conformance/harness/agent.ts'
import { loadLanguage, prepare, reasonAgainst } from '../../conformance/harness/prepare.ts'
import type { NodeId } from '../../src/base/ids.ts'
import { ropeOf } from '../../src/base/rope.ts'
import { startCluster } from '../../src/embed/cluster/cluster.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { readBatchHeader } from '../../src/wire/record-batch.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { eventually } from '../support/waiting.ts'

const history = 100
const prepareMsMax = 300_000
const timeoutMs = 60_000

/** `consume` reads the first `count` records of the topic `t` as a client in rack b, and returns their offsets. */
async function check(consume: (bootstrap: string, count: number) => Promise<readonly number[]>): Promise<void> {
  await using cluster = await startCluster({ brokers: 4, racks: ['a', 'b', 'c', 'd'] })
  const { engine } = cluster.broker(1)
  const spec = { name: 't', partitions: 1, replicationFactor: 3, configs: new Map() }
  assert.equal((await engine.createTopic({ ...spec, assignments: [[1, 2, 3] as NodeId[]] })).error, 'NONE')
  const partitionAt = (id: number) => cluster.broker(id).engine.topicByName('t')?.partitions[0]
  const partition = partitionAt(1)!
  const append = async () => {
    const bytes = buildBatch([{ value: 'v'.repeat(1000) }], { baseTimestamp: Date.now() })
    assert.equal((await partition.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)).error, 'NONE')
  }
  const servedByFollower = () => (partitionAt(2)?.traffic.bytesOut ?? 0) >= partition.traffic.bytesIn
  await cluster.writerOf('t', 0)
  for (let i = 0; i < history; i++) await append()
  await eventually(timeoutMs, 'node 2 keeps up', () => partition.readReplicas(partition.highWatermark).length === 2)
  const consuming = consume(cluster.brokers[0]!, history + 2)
  await eventually(timeoutMs, 'node 2 has served the history', servedByFollower)
  await append()
  await eventually(timeoutMs, 'node 2 has served a new record', servedByFollower)
  assert.equal(partition.traffic.bytesOut, 0, 'the leader, in another rack, has served nothing')
  await engine.reassign(partition.topicId, [{ partition: 0, replicas: [1, 3, 4] as NodeId[] }])
  await eventually(
    timeoutMs,
    'node 2 has no replica of the open segment',
    () => partitionAt(2)?.isReadReplica === false,
  )
  await append()
  assert.deepEqual(await consuming, [...Array(history + 2).keys()])
}

it('librdkafka fetches from the follower in its rack until that replica moves', { skip: withoutKcat }, () =>
  check(async (bootstrap, count) => {
    const words = ['-C', '-t', 't', '-o', 'beginning', '-c', String(count), '-f', '%o\\n', '-X', 'client.rack=b']
    return String((await kcat(bootstrap, words)).stdout)
      .trim()
      .split('\n')
      .map(Number)
  }),
)

for (const [folder, client] of [
  ['java', 'kafka-clients'],
  ['go', 'franz-go'],
] as const) {
  const { language, folders } = await loadLanguage(folder)
  it(`${client} fetches from the follower in its rack until that replica moves`, {
    skip: reasonAgainst(language) ?? false,
    timeout: prepareMsMax + 2 * timeoutMs,
  }, async () => {
    assert.equal(await prepare(language, folders, prepareMsMax), null)
    const program = language.agents(folders).find(one => one.client === client)!
    await check(async (bootstrap, count) => {
      await using agent = await Agent.start({ ...program, env: { AGENT_RACK: 'b' } }, folders.source, bootstrap)
      const asked = { topic: 't', partition: 0, from: 0, count, timeoutMs, isolation: 'read_committed' } as const
      return (await agent.ask('consume', asked)).records.map(({ offset }) => offset)
    })
  })
}
