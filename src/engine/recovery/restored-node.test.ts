import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { id, MetadataCluster, node } from '../../cluster/testing/cluster.ts'
import { RestoredReplicaReconciler, type RestoredReplicaReconcilerDeps } from './restored-node.ts'

/** The metadata has a sealed segment of ten records. The backups of nodes 1 to 3 have its records below `ends`. */
function restoredWith(ends: readonly number[], complete = [1, 2, 3], silent = 0) {
  const cluster = new MetadataCluster()
  cluster.withNodes('', '', '')
  const { metadata } = cluster
  cluster.apply({ do: 'setFeatureLevel', level: metadata.nodes.get(node(1))!.featureLevel })
  const partition = { topicId: cluster.createTopic(0xaa, 1), index: 0 }
  cluster.roll(partition, complete)
  const first = () => cluster.partition(partition).chain[0]!
  const peer = (nodeId: number) => ({ ...metadata.nodes.get(node(nodeId)), nodeId })
  const replicas = (nodeId: number) => [{ partition, segment: first().id, base: 0, end: ends[nodeId - 1], bytes: 1 }]
  const running = new Set<number>()
  const warnings: string[] = []

  async function start(nodeId: number): Promise<boolean> {
    running.add(nodeId)
    const deps = {
      clock: { setTimer: (_ms: number, task: () => void) => void setImmediate(task) },
      node: () => ({
        metadata,
        peer: peer(nodeId),
        connectedPeers: [...running].filter(one => one !== nodeId).map(peer),
      }),
      replicas: () => replicas(nodeId),
      others: () => ({
        ask: async (other: number) =>
          other === silent ? null : { ...peer(other), replicas: replicas(other), corrupt: [] },
      }),
      propose: async (command: never) => metadata.apply(command, id(0x1000 + metadata.applied)),
      warn: (message: string) => warnings.push(...(message.match(/offsets \d+ to \d+/) ?? [])),
    }
    const reconciler = new RestoredReplicaReconciler(deps as unknown as RestoredReplicaReconcilerDeps, metadata)
    return reconciler.reconcile().finally(() => reconciler.close())
  }
  return { start, result: () => [first().end, first().complete, warnings] }
}

describe('a sealed segment after a restore', () => {
  it('is not truncated while a node that has reported its replica does not respond', async () => {
    const { start, result } = restoredWith([0, 7, 3], [2, 3], 2)
    assert.deepEqual([await start(2), await start(3), result()], [true, false, [10, [3], []]])
  })

  const cases = [
    ['keeps the longest of its short replicas', [0, 7, 3], [1, 2, 3], [7, [2], ['offsets 7 to 9']]],
    ['keeps a longer replica that was never listed as complete', [0, 7, 3], [1, 3], [7, [2], ['offsets 7 to 9']]],
    ['waits for the node that has the complete replica', [4, 10, 3], [1, 2, 3], [10, [2], []]],
  ] as const
  for (const [name, ends, complete, expected] of cases)
    it(name, async () => {
      for (const order of ['123', '132', '213', '231', '312', '321']) {
        const nodeIds = [...order].map(Number)
        const [together, inTurn] = [restoredWith(ends, [...complete]), restoredWith(ends, [...complete])]
        assert.deepEqual(await Promise.all(nodeIds.map(together.start)), [true, true, true])
        assert.deepEqual(together.result(), expected, order)
        // The others do not wait for a node that is not listed as complete.
        if (complete.length < 3 && order.endsWith('2')) continue
        for (const nodeId of nodeIds) assert.ok(await inTurn.start(nodeId))
        assert.deepEqual(inTurn.result(), expected, `${order} in turn`)
      }
    })
})
