import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Topic } from '../../engine/api/storage.ts'
import { reportedTopicOf, topicsWithinLimit } from './snapshot.ts'

const topic = (name: string, partitions: number, internal = false) =>
  ({ name, internal, partitions: Array.from({ length: partitions }) }) as unknown as Topic

describe('a snapshot for metrics', () => {
  it('has only whole topics within its limit, and internal topics last', () => {
    const topics = [topic('__consumer_offsets', 50, true), topic('a', 1_500), topic('b', 600), topic('c', 480)]
    assert.deepEqual(
      topicsWithinLimit(topics, 2_000 * 8 + 15).map(({ name }) => name),
      ['a', 'c'],
    )
    assert.deepEqual(
      topicsWithinLimit(topics.slice(0, 2), 2_000 * 8 + 15).map(({ name }) => name),
      ['a', '__consumer_offsets'],
    )
  })

  it('has the partitions that this node leads, and still counts the traffic of those it led before', () => {
    const topicOf = (leaders: number[]) => ({
      ...topic('tides', leaders.length),
      partitions: leaders.map((leader, index) => {
        const traffic = { recordsIn: index, bytesIn: 10, bytesOut: 0 }
        return { index, leader, traffic } as unknown as Topic['partitions'][number]
      }),
    })
    const told = (leaders: number[]) => {
      const found = reportedTopicOf(topicOf(leaders), ({ leader }) => leader === 1)
      return [found?.partitions.map(({ index }) => index), found?.traffic.recordsIn]
    }
    assert.deepEqual(told([1, 2, 1]), [[0, 2], 3])
    assert.deepEqual(told([2, 2, 2]), [[], 3])
  })
})
