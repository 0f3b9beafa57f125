/** What a node does by itself, and what it does without the others. What it does with them: the simulated cluster. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import type { NewBatch, ProduceResult } from '../chain/events.ts'
import { placeTopic } from '../cluster/control/placement.ts'
import { standaloneAdvice } from '../cluster/refused-disk.ts'
import type { Snapshot } from '../raft/events.ts'
import { DiskImage } from './testing/disk-image.ts'
import { LoneNode, self, topicId } from './testing/lone-node.ts'

const batch: NewBatch = {
  records: 2,
  bytes: 100,
  crc: 1,
  maxTimestamp: 5,
  producerId: -1,
  producerEpoch: -1,
  baseSequence: -1,
  payload: null,
}
const partition = { topicId, index: 0 }

async function withTopic(lone: LoneNode, flush: 'sync' | 'relaxed' = 'sync'): Promise<LoneNode> {
  const { node } = lone
  const replication = { replicas: 1, minInsync: 1, flush, uncleanSeal: false }
  const view = { metadata: node.metadata, isLive: (nodeId: NodeId) => node.isLive(nodeId) }
  const placements = placeTopic(view, { topicId, partitions: 1, replication })
  const topic = { topicId, name: 'orders', partitions: 1, configs: [], nowMs: 0, replication, placements }
  const outcome = node.propose({ do: 'createTopic', ...topic })
  lone.settle()
  assert.deepEqual(await outcome, { ok: true, value: 0 })
  return lone
}

describe('a standalone node', () => {
  it('registers, becomes the leader and accepts records without waiting for any timer', async () => {
    const events: string[] = []
    const lone = new LoneNode({
      hooks: {
        onRegistered: () => events.push('registered'),
        onTopics: changed => events.push(`topics ${changed?.size}`),
        onReadable: (_, highWatermark) => events.push(`readable ${highWatermark}`),
      },
    }).start()
    assert.deepEqual([lone.node.isLeader, lone.node.chain === null, lone.node.peer.incarnation], [true, false, 1])
    await withTopic(lone)
    const results: ProduceResult[] = []
    for (const acks of ['all', 1, 0] as const)
      lone.node.partitions.produce(partition, batch, acks, result => results.push(result))
    assert.equal(results.length, 0, 'nothing is acknowledged before the sync')
    lone.settle()
    assert.deepEqual(
      results.map(result => result.ok && result.base),
      [0, 2],
    )
    assert.deepEqual([lone.node.partitions.highWatermark(partition), lone.node.partitions.logEnd(partition)], [6, 6])
    assert.deepEqual(events, ['registered', 'topics 1', 'readable 2', 'readable 4', 'readable 6'])
    assert.deepEqual([lone.sent, lone.halts], [[], []])
  })

  it('rarely wakes up while it is idle, and still accepts records afterwards', async () => {
    const lone = await withTopic(new LoneNode().start())
    lone.run(2000)
    let asked = 0
    const { monotonicMs } = lone.clock
    lone.clock.monotonicMs = function count() {
      asked++
      return monotonicMs.call(this)
    }
    lone.run(10_000)
    assert.ok(asked <= 20 * 4, `it looked at the clock ${asked} times in ten seconds`)
    const results: boolean[] = []
    lone.node.partitions.produce(partition, batch, 1, result => results.push(result.ok))
    lone.settle()
    assert.deepEqual(results, [true], 'its lease has not run out')
  })

  it('restores its metadata from its disk after a restart', async () => {
    const { image } = await withTopic(new LoneNode().start())
    const next = new LoneNode({ image, seed: 2 }).start()
    assert.equal(next.node.peer.incarnation, 2)
    assert.equal(next.node.metadata.topicNamed('orders')?.partitions.length, 1)
  })

  it('deletes the replicas of a topic whose deletion a crash interrupted', async () => {
    const lone = await withTopic(new LoneNode().start())
    lone.node.partitions.produce(partition, batch, 'all', () => {})
    lone.settle()
    const [segment] = lone.image.segments.values()
    const outcome = lone.node.propose({ do: 'deleteTopic', topicId })
    lone.settle()
    assert.equal((await outcome).ok, true)
    assert.equal(lone.image.segments.size, 0)
    // The process ended before the copy was gone.
    lone.image.segments.set(segment!.id, segment!)
    new LoneNode({ image: lone.image, seed: 2 }).start()
    assert.equal(lone.image.segments.size, 0)
  })

  it('raises the leader epoch of a tidelog.flush=relaxed topic after a power loss', async () => {
    for (const [flush, wasClean, epoch] of [
      ['relaxed', false, 1],
      ['relaxed', true, 0],
      ['sync', false, 0],
    ] as const) {
      const lone = await withTopic(new LoneNode().start(), flush)
      // Not even that there was a copy is left.
      lone.image.segments.clear()
      const next = new LoneNode({ image: lone.image, seed: 2, start: { wasClean } }).start()
      const what = `${flush}, after ${wasClean ? 'a clean stop' : 'a power loss'}`
      assert.equal(next.node.metadata.partition(partition)?.leaderEpoch, epoch, what)
      assert.equal(next.node.partitions.roleOf(partition), 'writer', what)
    }
  })

  it('restarts from its metadata snapshot', async () => {
    const lone = await withTopic(new LoneNode().start())
    const index = await lone.node.saveSnapshot()
    lone.settle()
    assert.equal(index, lone.node.applied)
    assert.equal(lone.image.entries.length, 0)
    const next = new LoneNode({ image: lone.image, seed: 2 }).start()
    assert.equal(next.node.metadata.topicNamed('orders')?.id, topicId)
  })

  it('applies and confirms a metadata command only once the command is on disk', async () => {
    const lone = await withTopic(new LoneNode().start())
    lone.isDiskHeld = true
    let isDecided = false
    const outcome = lone.node.propose({ do: 'deleteTopic', topicId }).then(() => {
      isDecided = true
    })
    await Promise.resolve()
    assert.deepEqual([isDecided, lone.node.metadata.topicNamed('orders') === undefined], [false, false])
    lone.isDiskHeld = false
    lone.settle()
    await outcome
    assert.equal(lone.node.metadata.topicNamed('orders'), undefined)
  })

  it('has current metadata without asking other nodes, and accepts nothing once it has stopped', async () => {
    const lone = new LoneNode().start()
    assert.equal(await lone.node.catchUp(), true)
    await lone.node.stop()
    assert.equal(await lone.node.catchUp(), false)
    await assert.rejects(lone.node.propose({ do: 'deleteTopic', topicId }), { code: 'CLOSED' })
    const results: ProduceResult[] = []
    lone.node.partitions.produce(partition, batch, 'all', result => results.push(result))
    assert.deepEqual(results, [{ ok: false, error: 'NOT_LEADER_OR_FOLLOWER', isDefinite: true }])
  })
})

describe('the start of a node', () => {
  it('succeeds even if every earlier start crashed right after its registration', () => {
    const image = new DiskImage()
    for (let boot = 1; boot < 5; boot++) {
      const lone = new LoneNode({ image, seed: boot }).start()
      assert.deepEqual([lone.halts, lone.node.peer.incarnation], [[], boot])
      assert.deepEqual(image.identity, { ...self, confirmed: boot, attempted: boot })
      // The note is lost.
      image.identity = { ...self, confirmed: 0, attempted: boot }
    }
  })

  it('is refused from an outdated copy of the data directory', () => {
    const image = new DiskImage()
    new LoneNode({ image, seed: 1 }).start()
    const replica = image.identity
    new LoneNode({ image, seed: 2 }).start()
    new LoneNode({ image, seed: 3 }).start()
    image.identity = replica
    const old = new LoneNode({ image, seed: 4 }).start()
    const why = 'node 1 has started since this data directory was copied: it is an older copy'
    assert.deepEqual(old.halts, [`${why}. ${standaloneAdvice}`])
    assert.deepEqual([image.identity, old.node.chain], [replica, null])
  })
})

describe('a node without a quorum', () => {
  const others = [2, 3].map(nodeId => ({ nodeId: nodeId as NodeId, diskId: `d${nodeId}`.repeat(16) as never }))
  const start = {
    nodeIds: () => others.map(({ nodeId }) => nodeId),
    initialMembership: [self, ...others].map(({ nodeId, diskId }) => ({ nodeId, diskId, role: 'voter' as const })),
  }

  it('lets metadata commands time out, and still serves the metadata that it has', async () => {
    const before = await withTopic(new LoneNode().start())
    await before.node.saveSnapshot()
    const { image } = before.settle()
    const snapshot = image.snapshot as Snapshot
    image.snapshot = { ...snapshot, membership: start.initialMembership }
    const lone = new LoneNode({ image, seed: 2, start }).start()
    const refused = assert.rejects(lone.node.propose({ do: 'deleteTopic', topicId }, 700), { code: 'TIMED_OUT' })
    const isCurrent = lone.node.catchUp(300)
    lone.run(1000)
    await refused
    assert.equal(await isCurrent, false)
    assert.deepEqual([lone.node.leader, lone.node.isLeader, lone.halts], [null, false, []])
    assert.equal(lone.node.metadata.topicNamed('orders')?.id, topicId)
  })
})
