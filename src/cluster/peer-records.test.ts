import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { elastic } from '../base/feature-levels.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import { disk, id, MetadataCluster, node } from './testing/cluster.ts'

function clusterOfTwo() {
  const cluster = new MetadataCluster().withNodes('', '')
  cluster.apply({ do: 'setFeatureLevel', level: elastic })
  const take = (diskNumber: number, wanted = -1, known: readonly number[] = []) =>
    cluster.apply({
      do: 'takeNodeId',
      diskId: disk(diskNumber),
      wanted: node(wanted),
      known: known.map(nodeId => ({ nodeId: node(nodeId), host: `founder-${nodeId}`, port: 9093 })),
    })
  return { cluster, metadata: cluster.metadata, take }
}

describe('node ids', () => {
  it('are assigned once per disk, and skip the ids of founding nodes that never registered', () => {
    const { metadata, take } = clusterOfTwo()
    assert.deepEqual([take(1, -1, [1, 2, 7]), take(2), take(1), take(2)], [8, 9, 8, 9])
    assert.deepEqual(decodeMetadata(encodeMetadata(metadata)).peers, metadata.peers)
  })

  it('of removed nodes are reused only on request', () => {
    const { cluster, take } = clusterOfTwo()
    assert.throws(() => take(1, 2), /node 2 is up/)
    for (const state of ['draining', 'removed']) cluster.apply({ do: 'setNodeState', nodeId: node(2), state })
    assert.deepEqual([take(1), take(2, 2)], [3, 2])
    assert.throws(() => take(0xd2), /given up this data directory/)
  })
})

describe('an inter-node address', () => {
  it("can be set only by the node's current process, and is cleared when the cluster is restored", () => {
    const { cluster, metadata, take } = clusterOfTwo()
    const hosts = () => [1, 2].map(nodeId => metadata.peers.get(node(nodeId))?.host)
    const move = { do: 'setPeerAddress', nodeId: node(1), incarnation: 1, host: 'moved', port: 9093 } as const
    cluster.apply(move)
    take(1, -1, [1, 2])
    cluster.start(1)
    assert.equal(metadata.apply({ ...move, host: 'former' }, id(1)).ok, false)
    assert.deepEqual(hosts(), ['moved', 'founder-2'])
    cluster.apply({ do: 'beginLife', from: 0, era: 1, skippedIds: 0, leaderEpoch: 0 })
    assert.deepEqual(hosts(), ['', ''])
  })
})
