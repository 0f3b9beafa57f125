/** What people are shown of topics and groups is the same at every node, whoever leads. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../../base/ids.ts'
import { passing, ScriptedBrokers } from '../../broker/testing/scripted-brokers.ts'

async function scene() {
  const all = await ScriptedBrokers.open(3, { 'offsets.topic.num.partitions': '3' })
  const spec = { name: 't', partitions: 3, replicationFactor: 3, configs: new Map() }
  await all.node(1).storage.createTopic(spec)
  const gateway = all.node(1).broker.gateway('User:me')
  for (const index of [0, 1, 1, 2, 2, 2]) {
    assert.equal((await passing(all, gateway.produce('t', index, [{ value: Buffer.from('x') }]))).error, 'NONE')
  }
  for (const index of [0, 1, 2])
    assert.equal((await passing(all, gateway.commit('g', 't', index, offset(1)))).error, 'NONE')
  const overview = (id: number) => all.node(id).broker.overview('User:me')
  const ends = async (id: number) => {
    const partitions = all.node(id).storage.topicByName('t')?.partitions ?? []
    return (await passing(all, overview(id).partitions(partitions))).map(({ highWatermark }) => highWatermark)
  }
  return { all, overview, ends }
}

const bounds = () => ({ offsetsMax: 10, lookups: { left: 10 } })

test('every node reports the high watermark of each partition, and all groups with their lag', async () => {
  const { all, overview, ends } = await scene()
  await all.clock.run(5_000)
  for (const id of [1, 2, 3]) {
    assert.deepEqual(await ends(id), [1, 2, 3])
    const { isComplete, groups } = await passing(all, overview(id).allGroups())
    assert.deepEqual([isComplete, groups.map(({ groupId }) => groupId)], [true, ['g']])
    const group = await passing(all, overview(id).group('g', bounds()))
    assert.ok(group !== null && group !== 'LOADING')
    assert.equal(group.described.state, 'Empty')
    assert.deepEqual(
      group.offsets.map(({ partition, end, lag, lagSeconds }) => [partition, end, lag, (lagSeconds ?? -1) >= 5]),
      [
        [0, 1, 0, false],
        [1, 2, 1, true],
        [2, 3, 2, true],
      ],
    )
    assert.equal(await passing(all, overview(id).group('no such', bounds())), null)
  }
})

test('if a leader does not respond, the topic and group overview returns partial results within two seconds', async () => {
  const { all, overview, ends } = await scene()
  const leader = all.cluster.partition('t', 2).leader
  const other = (leader % 3) + 1
  all.kill(leader)
  const beganMs = all.clock.monotonicMs()
  const told = await ends(other)
  assert.ok(all.clock.monotonicMs() - beganMs <= 2_000)
  assert.equal(told[2], 0)
  assert.equal((await passing(all, overview(other).allGroups())).isComplete, false)
})

test("a group's time lag is zero if only a commit marker is unread, whichever node leads the partition", async () => {
  const { all, overview } = await scene()
  const marker = { producerId: 5, producerEpoch: 0, coordinatorEpoch: 0, isCommit: true }
  for (const index of [0, 1, 2]) {
    await passing(
      all,
      all
        .node(1)
        .broker.gateway('User:me')
        .commit('g', 't', index, offset(index + 1)),
    )
    await passing(all, all.cluster.partition('t', index).appendMarker(marker))
  }
  await all.clock.run(5_000)
  for (const lookups of [10, 0]) {
    const group = await passing(all, overview(1).group('g', { offsetsMax: 10, lookups: { left: lookups } }))
    assert.ok(group !== null && group !== 'LOADING')
    assert.deepEqual(
      group.offsets.map(({ lag, lagSeconds }) => [lag, lagSeconds]),
      Array(3).fill([1, 0]),
    )
  }
})

test("every node marks a group's lag as unknown while the partition's leader has no lease", async () => {
  const { all, overview } = await scene()
  all.node(all.cluster.partition('t', 2).leader).storage.isLeased = false
  for (const id of [1, 2, 3]) {
    const group = await passing(all, overview(id).group('g', bounds()))
    assert.ok(group !== null && group !== 'LOADING')
    assert.deepEqual(
      group.offsets.map(({ unknown, lagSeconds }) => [unknown, lagSeconds === null]),
      [
        [undefined, false],
        [undefined, false],
        [true, true],
      ],
    )
  }
})
