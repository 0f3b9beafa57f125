/** Absent nodes, drains and roles, with whole engines in virtual time. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import { timedCluster } from './testing/timed-cluster.ts'

test('the segments of a node that is down are re-replicated after tidelog.cluster.absence.ms', async () => {
  await using all = await timedCluster(4, { set: { 'tidelog.cluster.absence.ms': '4000' } })
  await all.create(3)
  await all.append('k', 'v')
  await all.seal()
  const holders = () => all.chain()[0]?.complete ?? []
  await all.until('all replicas are complete', () => holders().length === 3)
  const before = holders()
  const hasMoved = () => holders().some(nodeId => !before.includes(nodeId))
  await all.cluster.stop(before.find(nodeId => nodeId !== 1) as number)
  await all.wait(3000)
  assert.equal(hasMoved(), false)
  await all.until('another node has the segment', hasMoved, 6000)
})

for (const flush of ['sync', 'relaxed']) {
  test(`a leader without a replica finds offsets by timestamp, also after a failover (flush=${flush})`, async () => {
    await using all = await timedCluster(4, { roles: ['both', 'storage', 'storage', 'broker'] })
    await all.create([2, 3], { 'tidelog.flush': flush })
    const times: number[] = []
    for (let i = 0; i < 7; i++) {
      await all.wait(1000)
      times.push(all.time.nowMs())
      await all.append('k', `${i}`)
      if (i % 2 === 1) await all.seal()
    }
    const check = async () => {
      const partition = all.partition(all.leader())
      assert.ok(!partition.replicas.includes(all.leader() as NodeId))
      const found = await Promise.all([...times, all.time.nowMs() + 1].map(ms => partition.findByTime(ms)))
      assert.deepEqual(
        found.map(one => one?.offset),
        [...times.keys(), undefined],
      )
      assert.equal((await partition.findMaxTimestamp())?.offset, 6)
      assert.equal((await all.read()).length, 7)
    }
    await check()
    await all.cluster.stop(all.leader())
    await all.until('the other broker leads', () => all.leader() > 0)
    await check()
  })
}
