/** Large metadata is handled in steps, or by what has changed, with the same results as at once. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Prng } from '../base/prng.ts'
import type { Partition } from '../chain/segment.ts'
import type { Steps } from '../io/steps.ts'
import { redundancyOf, sealSettlesMs } from './redundancy.ts'
import { groupsOf } from './segment-groups.ts'
import { decodeMetadata, encodeMetadata, encodeMetadataInSteps } from './snapshot.ts'
import { id, node } from './testing/cluster.ts'
import { largeCluster } from './testing/large.ts'

const topicId = id(1)

function run<T>(steps: Steps<T>, between = () => {}): { readonly value: T; readonly pauses: number } {
  for (let pauses = 0; ; pauses++) {
    const step = steps.next()
    if (step.done === true) return { value: step.value, pauses }
    between()
  }
}

describe('large metadata', () => {
  for (const [partitions, segments] of [
    [1, 7000],
    [700, 10],
  ] as const) {
    it(`of ${partitions} × ${segments} segments is encoded incrementally, unaffected by concurrent changes`, () => {
      const cluster = largeCluster(partitions, segments)
      const atOnce = encodeMetadata(cluster.metadata)
      const steps = encodeMetadataInSteps(cluster.metadata)
      let topics = 1
      const change = () => {
        cluster.roll({ topicId, index: partitions - 1 })
        cluster.createTopic(++topics, 1)
        cluster.start(2)
      }
      change()
      const encoded = run(steps, change)
      assert.ok(encoded.value.equals(atOnce))
      assert.equal(encoded.pauses, 3)
    })
  }

  it('gets a correct checksum when it is computed incrementally during changes', () => {
    const cluster = largeCluster(25, 1000)
    const sums = [0, 24, 12].map(index => {
      const sum = cluster.metadata.checksumIfQuick()
      cluster.roll({ topicId, index })
      return sum === null
    })
    assert.deepEqual(sums, [true, true, false])
    assert.equal(cluster.metadata.checksumIfQuick(), decodeMetadata(encodeMetadata(cluster.metadata)).checksum())
  })

  it('reports the same ISR and missing replicas whether segments are counted in groups or one by one', () => {
    for (let seed = 1; seed <= 40; seed++) {
      const prng = new Prng(seed)
      const cluster = largeCluster(1, 3)
      const partition = { topicId, index: 0 }
      for (let i = 0; i < 12; i++) {
        if (prng.chance(0.1)) cluster.wipe(prng.between(1, 3))
        if (cluster.last(partition).replicas.some(one => cluster.metadata.nodes.get(one.nodeId)?.diskId !== one.diskId))
          break
        cluster.roll(
          partition,
          prng.pick([
            [1, 2, 3],
            [1, 2],
            [2, 3],
          ]),
          prng.between(1, 1000),
        )
      }
      const nodes = new Map(cluster.metadata.nodes)
      const down = node(prng.between(1, 4))
      for (const [nodeId, one] of nodes) nodes.set(nodeId, { ...one, isUp: nodeId !== down })
      const record = cluster.partition(partition)
      // A seal that seems to lie in the future has them counted one by one, and is too far off to count as recent.
      const last = { ...cluster.last(partition), createdAtMs: 10 * sealSettlesMs }
      const ungrouped: Partition = { ...record, chain: record.chain.with(-1, last) }
      assert.ok(record.chain.length < 4 || (groupsOf(record)?.groups.length ?? 99) <= 3)
      assert.deepEqual(redundancyOf(record, nodes, sealSettlesMs), redundancyOf(ungrouped, nodes, sealSettlesMs))
    }
  })
})
