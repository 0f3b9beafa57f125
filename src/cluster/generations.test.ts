/** A new life gives no number again that the life before may have given, whatever both were made from. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { newestFeatureLevel } from '../base/feature-levels.ts'
import type { PartitionId } from '../chain/segment.ts'
import { beginGenerationCommand } from './generations.ts'
import type { Metadata } from './metadata.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { id, MetadataCluster } from './testing/cluster.ts'

const dayMs = 86_400_000
const nowMs = Date.UTC(2026, 5, 1)

function oldState(): { readonly cluster: MetadataCluster; readonly partition: PartitionId } {
  const cluster = new MetadataCluster().withNodes('', '', '')
  cluster.apply({ do: 'setFeatureLevel', level: newestFeatureLevel })
  return { cluster, partition: { topicId: cluster.createTopic(1, 2), index: 1 } }
}

/** What a life makes of the same state that begins `atMs`. */
function lifeOf({ metadata: state }: MetadataCluster, era: number, atMs: number): Metadata {
  const metadata = decodeMetadata(encodeMetadata(state))
  assert.deepEqual(metadata.apply(beginGenerationCommand(metadata, era, atMs), id(0xf00)), { ok: true, value: 0 })
  return metadata
}

const numbersOf = (metadata: Metadata, partition: PartitionId) => [
  metadata.nextSegmentId,
  metadata.nextProducerId,
  metadata.partition(partition)?.leaderEpoch ?? 0,
]

function assertHigher(metadata: Metadata, partition: PartitionId, before: readonly number[]): void {
  const now = numbersOf(metadata, partition)
  assert.ok(
    now.every((number, i) => number > (before[i] as number)),
    `${now} after ${before}`,
  )
}

describe('a cluster that is restored from an older state', () => {
  it('skips the ids and leader epochs that may have been used since that state', () => {
    const { cluster, partition } = oldState()
    const first = lifeOf(cluster, 0, nowMs)
    assertHigher(first, partition, numbersOf(cluster.metadata, partition))
    // That one goes on for a day, and its leader changes each minute.
    const epochs = (first.partition(partition)?.leaderEpoch ?? 0) + 24 * 60
    const second = lifeOf(cluster, 0, nowMs + dayMs)
    assert.ok((second.partition(partition)?.leaderEpoch ?? 0) > epochs)
  })

  it('gets higher ids and leader epochs with each restore, even if the clock stands still', () => {
    for (const atMs of [0, nowMs, Date.UTC(3000, 0)]) {
      const { cluster, partition } = oldState()
      let before = numbersOf(cluster.metadata, partition)
      for (const era of [1, 2, 5]) {
        const generation = lifeOf(cluster, era, atMs)
        assertHigher(generation, partition, before)
        before = numbersOf(generation, partition)
        assert.ok((before[2] as number) < 2 ** 31 - 2 ** 29, 'there is room for as many changes as ever')
      }
    }
  })

  it('raises its ids and epochs only once if several nodes take over at the same time', () => {
    const { cluster, partition } = oldState()
    const one = beginGenerationCommand(cluster.metadata, 2, nowMs)
    const other = beginGenerationCommand(cluster.metadata, 2, nowMs + 5000)
    cluster.apply(one)
    const begun = numbersOf(cluster.metadata, partition)
    const outcome = cluster.metadata.apply(other, id(0xf00))
    assert.equal(outcome.ok ? '' : outcome.error, 'STALE')
    assert.deepEqual(numbersOf(cluster.metadata, partition), begun)
  })
})
