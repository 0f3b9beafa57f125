import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { TopicId } from '../base/ids.ts'
import type { LocalReplicas } from '../node/local-replicas.ts'
import type { BrokerEvent } from './api/events.ts'
import { reportUnknown } from './open-topics.ts'

it('a node reports how much local data it had of each topic that is not in the cluster metadata', () => {
  const topics = ['a', 'b'] as TopicId[]
  const segments = [
    { base: 5, nextOffset: 8, bytes: 300 },
    { base: 8, nextOffset: 9, bytes: 100 },
  ]
  const replicas = { logOf: () => ({ replicas: segments }) } as unknown as LocalReplicas
  const events: BrokerEvent[] = []
  const partitions = [0, 1, 2].map(i => ({ topicId: topics[i >> 1]!, index: i & 1 }))
  reportUnknown(partitions, replicas, event => events.push(event))
  assert.deepEqual(events, [
    {
      event: 'topic unknown',
      topicId: 'a',
      partitions: 2,
      records: 8,
      bytes: 800,
      offsets: '5 to 8 of partition 0, 5 to 8 of partition 1',
    },
    { event: 'topic unknown', topicId: 'b', partitions: 1, records: 4, bytes: 400, offsets: '5 to 8 of partition 0' },
  ])
})
