import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset, SegmentId } from '../../base/ids.ts'
import type { Partition, PartitionId, Replica, Segment } from '../../chain/segment.ts'
import { MetadataCluster, node } from '../../cluster/testing/cluster.ts'
import type { Change, Plan } from './plan.ts'
import { Settler, type SettlerEvent, type Situation } from './settler.ts'

const command = { version: 0, logStartOffset: 0 as Offset, removed: [], segments: [] }
const change: Change = { kind: 'change', command, gaps: [], fallbacks: [] }
const unlisted = { id: 999 as SegmentId }

/** Node 1 of three, with a topic of two partitions. The events are about the first. */
class Restored {
  readonly cluster = new MetadataCluster().withNodes('a', 'b', 'c')
  readonly topicId = this.cluster.createTopic(1, 2, {}, 'orders')
  readonly first: PartitionId = { topicId: this.topicId, index: 0 }
  readonly second: PartitionId = { topicId: this.topicId, index: 1 }
  readonly core = new Settler()
  partition = this.cluster.metadata.partition(this.first) as Partition
  readonly listed = this.partition.chain[0] as Segment
  monotonicMs = 0

  constructor() {
    this.core.holdAll()
  }

  begun(): this {
    this.core.begin([this.first, this.second])
    return this
  }

  get situation(): Situation {
    const { nodes, topics } = this.cluster.metadata
    const self = this.listed.replicas.find(({ nodeId }) => nodeId === 1) as Replica
    return { metadata: { nodes, topics, partition: () => this.partition }, self, monotonicMs: this.monotonicMs }
  }

  step(event: SettlerEvent) {
    return this.core.step(this.first, event, this.situation)
  }

  plan(plan: Plan) {
    return this.step({ type: 'planned', partition: this.partition, plan })
  }

  /** Finds that the chain needs no change, and that this node has these replicas. */
  settle(...offers: { id: SegmentId }[]) {
    assert.deepEqual(this.plan({ kind: 'settled' }), { do: 'listOffers' })
    return this.step({ type: 'listed', offers })
  }

  assertStillOffers(): void {
    assert.ok(this.core.isUnsettled(this.first))
    assert.ok(this.core.offersUnlisted(this.first))
  }
}

describe('the settler', () => {
  it('holds no partition on a node that was not restored, but wants a change saved', () => {
    const { first } = new Restored()
    const core = new Settler()
    core.noteChange(first)
    assert.ok(core.isDone)
    assert.ok(!core.isUnsettled(first))
    assert.ok(core.hasUnsavedChange)
  })

  it('holds all partitions until it knows which ones concern the node', () => {
    const { core, first, second } = new Restored()
    core.noteChange(second)
    assert.ok(core.isUnsettled(first) && core.offersUnlisted(first))
    core.begin([first])
    assert.deepEqual(core.unsettled, [first])
    assert.ok(!core.isUnsettled(second) && !core.offersUnlisted(second))
  })

  it('releases each partition by itself, at once if the chain lists all that the node offers', () => {
    const one = new Restored().begun()
    assert.deepEqual(one.settle(one.listed), { do: 'release' })
    assert.deepEqual(one.core.unsettled, [one.second])
    assert.ok(!one.core.isDone)
    assert.deepEqual(one.core.step(one.second, { type: 'topicDeleted' }, one.situation), { do: 'release' })
    assert.ok(one.core.isDone)
  })

  it('stops offering an unlisted replica, and releases it only once the version has risen', () => {
    const one = new Restored().begun()
    assert.deepEqual(one.settle(one.listed, unlisted), { do: 'raiseVersion', current: one.partition })
    assert.ok(one.core.isUnsettled(one.first))
    assert.ok(!one.core.offersUnlisted(one.first))
    assert.deepEqual(one.step({ type: 'versionRaised' }), { do: 'release' })
  })

  it('withdraws a replica of a segment that the chain lists only for other nodes', () => {
    const one = new Restored().begun()
    const replicas = one.listed.replicas.filter(({ nodeId }) => nodeId !== 1)
    one.partition = { ...one.partition, chain: [{ ...one.listed, replicas }] }
    assert.equal(one.settle(one.listed)?.do, 'raiseVersion')
  })

  it('tries again with the newer version while the chain is as planned', () => {
    const one = new Restored().begun()
    one.settle(unlisted)
    one.partition = { ...one.partition, version: one.partition.version + 1 }
    assert.deepEqual(one.step({ type: 'versionRefused' }), { do: 'raiseVersion', current: one.partition })
    assert.ok(!one.core.offersUnlisted(one.first))
  })

  it('offers its replicas again if the chain has changed since the plan', () => {
    const one = new Restored().begun()
    one.settle(unlisted)
    one.partition = { ...one.partition, chain: [] }
    assert.equal(one.step({ type: 'versionRefused' }), null)
    one.assertStillOffers()
  })

  it('offers its replicas again if it does not learn whether the version has risen', () => {
    const one = new Restored().begun()
    one.settle(unlisted)
    assert.equal(one.step({ type: 'failed' }), null)
    one.assertStillOffers()
  })

  it('releases no partition before its latest change is saved, even one from before the first round', () => {
    const one = new Restored()
    one.core.noteChange(one.first)
    one.begun()
    assert.equal(one.plan({ kind: 'settled' }), null)
    assert.equal(one.step({ type: 'topicDeleted' }), null)
    const inSnapshot = one.core.lastChange
    one.core.noteChange(one.first)
    one.core.noteSaved(inSnapshot)
    assert.ok(one.core.hasUnsavedChange)
    assert.equal(one.plan({ kind: 'settled' }), null)
    one.core.noteSaved(one.core.lastChange)
    assert.ok(!one.core.hasUnsavedChange)
    one.core.noteChange(one.second)
    assert.deepEqual(one.settle(one.listed), { do: 'release' })
  })

  it('keeps a partition whose chain another node changes during the withdrawal', () => {
    const one = new Restored().begun()
    one.settle(unlisted)
    one.core.noteChange(one.first)
    assert.ok(!one.core.offersUnlisted(one.first))
    assert.equal(one.step({ type: 'versionRaised' }), null)
    one.assertStillOffers()
  })

  it('changes no chain until a node that counts as up has been silent for ten seconds on end', () => {
    const one = new Restored().begun()
    one.core.noteAbsent([node(2)], 0)
    one.core.noteAbsent([], 500)
    one.core.noteAbsent([node(2)], 1000)
    one.core.noteAbsent([node(2)], 10_000)
    one.monotonicMs = 10_999
    assert.equal(one.plan(change), null)
    one.monotonicMs = 11_000
    assert.deepEqual(one.plan(change), { do: 'restoreChain', before: one.partition, change })
    one.assertStillOffers()
  })

  it('changes a chain at once without a node that counts as down', () => {
    const one = new Restored().begun()
    one.cluster.apply({ do: 'setNodeUp', nodeId: node(2), incarnation: 1, isUp: false })
    one.core.noteAbsent([node(2)], 0)
    assert.equal(one.plan(change)?.do, 'restoreChain')
  })

  it('names the absent nodes and the waiting partitions, until the next plan', () => {
    const one = new Restored().begun()
    one.core.noteAbsent([node(3), node(2)], 0)
    assert.equal(one.plan({ kind: 'wait' }), null)
    const { message, ...problem } = one.core.problem(one.situation)
    assert.match(message, /at node 1 waits for nodes 2 and 3,/)
    assert.deepEqual(problem, { code: 'RESTORE_WAITING', places: [{ topic: 'orders', text: 'orders-0' }], total: 1 })
    one.plan(change)
    assert.equal(one.core.problem(one.situation).code, 'CATCHING_UP')
  })
})
