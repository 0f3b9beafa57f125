import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { placeReplicas } from './replicas.ts'

const place = (replicas: readonly (readonly number[])[], nodes: readonly number[], count: number) =>
  placeReplicas(
    replicas.map((each, partition) => ({ partition, replicas: each })),
    nodes,
    count,
  ).map(({ partition, replicas: found }) => [partition, ...found])

describe('changing the replication factor', () => {
  it('keeps existing replicas, and spreads new ones over the nodes', () => {
    assert.deepEqual(place([[1], [1], [1], [1]], [1, 2, 3], 2), [
      [0, 1, 2],
      [1, 1, 3],
      [2, 1, 2],
      [3, 1, 3],
    ])
    assert.deepEqual(place([[1]], [1, 2, 3], 3), [[0, 1, 2, 3]])
  })

  it('keeps the preferred leader when it removes replicas, and skips partitions that have the right number', () => {
    assert.deepEqual(place([[2, 3, 1], [3]], [1, 2, 3], 1), [[0, 2]])
  })
})
