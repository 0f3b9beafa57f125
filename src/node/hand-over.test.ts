import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import type { Chain } from '../chain/core.ts'
import type { PartitionId } from '../chain/segment.ts'
import { placeNext } from '../cluster/control/placement.ts'
import type { ChainOrder } from '../cluster/control/round.ts'
import { MetadataCluster } from '../cluster/testing/cluster.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { ShutdownHandOver } from './hand-over.ts'
import type { NodeView } from './view.ts'

/** Of three nodes the writer of a partition stops: who gets that, and who is asked to lead Raft. */
function leave({
  replicas,
  full,
  isSlow = false,
}: {
  replicas: number
  /** Its partition waits for other nodes. */
  isSlow?: boolean
  full: (copies: readonly NodeId[], others: readonly NodeId[]) => readonly NodeId[]
}) {
  const cluster = new MetadataCluster().withNodes('', '', '')
  const nodes = [...cluster.metadata.nodes.keys()]
  const partition: PartitionId = { topicId: cluster.createTopic(1, 1, { replicas, minInsync: 1 }), index: 0 }
  const open = cluster.last(partition)
  const self = open.writer
  const copies = open.replicas.map(({ nodeId }) => nodeId).filter(nodeId => nodeId !== self)
  const isStaying = (nodeId: NodeId) => nodeId !== self
  const fullNodes = full(
    copies,
    nodes.filter(nodeId => isStaying(nodeId) && !copies.includes(nodeId)),
  )
  const freeSpaceOf = (nodeId: NodeId) => (fullNodes.includes(nodeId) ? 'none' : 'lasting')
  const writers = new Map([[open.id, { partition, segment: open.id, phase: 'writing' }]])
  const clock = new ManualClock()
  const { metadata } = cluster
  const view = {
    ports: { clock },
    peer: { nodeId: self, incarnation: 1 },
    others: nodes.filter(isStaying),
    leader: self,
    isLeader: true,
    metadata,
    tell: () => {},
  }
  let writer: NodeId | null = null
  let leader: NodeId | null = null
  const ports = {
    chain: () => ({ writers }) as unknown as Chain,
    isStaying,
    freeSpaceOf,
    isSick: () => false,
    voters: () => nodes,
    place: (id: PartitionId, preferred: NodeId) =>
      placeNext({ metadata, partition: id, isLive: isStaying, freeSpaceOf, avoid: [], reason: 'rotation', preferred }),
    order: (order: ChainOrder) => {
      assert.ok(order.type === 'placement')
      if (order.isUrgent !== true && isSlow) writers.get(open.id)!.phase = 'draining'
      else {
        writer = order.next?.writer ?? null
        writers.clear()
      }
    },
    transferLead: (to: NodeId) => {
      leader = to
      view.isLeader = false
    },
  }
  let isOver = false
  new ShutdownHandOver(view as unknown as NodeView, ports, 1000, () => (isOver = true)).start()
  clock.advance(isSlow ? 900 : 100)
  assert.ok(isOver)
  return { writer, leader, replicas: copies }
}

it('a stopping node hands its partitions and the Raft leadership to a node with free disk space', () => {
  for (const at of [0, 1]) {
    const { writer, leader, replicas } = leave({ replicas: 3, full: others => [others[at] as NodeId] })
    assert.equal(writer, replicas[1 - at])
    assert.equal(leader, replicas[1 - at])
  }
})

it('a stopping node hands over to a node without a replica if the other replicas have full disks', () => {
  const { writer, leader, replicas } = leave({ replicas: 2, full: others => others })
  assert.ok(writer !== null && leader === writer && !replicas.includes(writer))
})

it('a stopping node still hands over its partitions if all other nodes have full disks', () => {
  const { writer, leader, replicas } = leave({ replicas: 2, full: (others, rest) => [...others, ...rest] })
  assert.ok(writer !== null && leader !== null && replicas.length === 1)
})

it('a stopping node waits for slow followers for most of its timeout, and then hands over anyway', () => {
  const { writer, replicas } = leave({ replicas: 3, full: () => [], isSlow: true })
  assert.ok(writer !== null && replicas.includes(writer))
})
