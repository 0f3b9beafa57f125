import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createChain } from './core.ts'
import type { Peer } from './messages.ts'
import { mayLackCarried } from './resume.ts'
import type { Partition, Segment } from './segment.ts'

/** Whether node 1 recovers the only replica of a segment in its second incarnation, instead of resuming it. */
function recovers({ replicas = 3, minInsync = 1, replicasBefore = 1, openedIn = 1, isStandalone = false }): boolean {
  const chain = createChain({ self: { nodeId: 1, incarnation: 2 } as Peer, restored: [], isStandalone })
  const segment = (id: number, length: number) =>
    ({
      id,
      replicas: Array.from({ length }, (_, i) => ({ nodeId: i + 1, incarnation: openedIn })),
    }) as unknown as Segment
  const open = segment(2, 1)
  const record = { config: { replicas, minInsync }, chain: [segment(1, replicasBefore), open] } as unknown as Partition
  return mayLackCarried(chain, record, open)
}

test('a restart is a failover if the partition may have shrunk to one replica', () => {
  assert.equal(recovers({}), true)
  assert.equal(recovers({ replicas: 1, replicasBefore: 3 }), true, 'its replication factor was lowered')
})

test('every other segment with one replica is resumed', () => {
  assert.equal(recovers({ replicas: 1 }), false)
  assert.equal(recovers({ minInsync: 2 }), false, 'the topic is growing, and no segment could follow on one node')
  assert.equal(recovers({ isStandalone: true }), false)
  assert.equal(recovers({ openedIn: 2 }), false, 'this incarnation still has the batches')
})
