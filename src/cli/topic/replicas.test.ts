import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { placeReplicas } from './replicas.ts'

const place = (replicas: readonly (readonly number[])[], nodes: readonly number[], count: number) =>
  placeReplicas(
    replicas.map((each, partition) => ({ partition, replicas: each })),
    nodes,
    count,
  ).map(({ partition, replicas: found }) => [partition, ...found])

describe('copies of a topic', () => {
  it('stay where they are, and new ones are spread over the nodes', () => {
    assert.deepEqual(place([[1], [1], [1], [1]], [1, 2, 3], 2), [
      [0, 1, 2],
      [1, 1, 3],
      [2, 1, 2],
      [3, 1, 3],
    ])
    assert.deepEqual(place([[1]], [1, 2, 3], 3), [[0, 1, 2, 3]])
  })

  it('go, and the preferred leader’s stays; partitions that have so many are left alone', () => {
    assert.deepEqual(place([[2, 3, 1], [3]], [1, 2, 3], 1), [[0, 2]])
  })
})
