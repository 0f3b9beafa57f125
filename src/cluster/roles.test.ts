/** What the metadata and placement allow of nodes with a single role. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { elastic } from '../base/feature-levels.ts'
import type { DiskId, NodeId, TopicId } from '../base/ids.ts'
import type { Placement } from '../chain/segment.ts'
import type { Command } from './commands.ts'
import { compactingNode } from './compacting-node.ts'
import { placeTopic } from './control/placement.ts'
import { Metadata } from './metadata.ts'
import { decodeMetadata, encodeMetadata } from './snapshot.ts'
import type { NodeRole } from './state/record-schemas.ts'

const topicId = 'a'.repeat(32) as TopicId
const id = { topicId, index: 0 }
const replicationOf = (replicas: number) => ({ replicas, minInsync: 1, flush: 'sync', uncleanSeal: false }) as const

function clusterOf(roles: readonly NodeRole[], level = elastic) {
  const metadata = new Metadata()
  const apply = (command: Command) => metadata.apply(command, String(metadata.applied).padStart(32, '0') as TopicId)
  const register = (node: number, role: NodeRole) => {
    const nodeId = node as NodeId
    const before = metadata.recordedIncarnation(nodeId)
    const diskId = String(node).repeat(32) as DiskId
    const boot = { nodeId, diskId, confirmed: before, attempted: before, incarnation: before + 1 }
    const about = { ...boot, rack: '', addresses: [], wasClean: true, featureLevel: elastic }
    return apply(
      role === 'both' ? { do: 'registerNode', ...about, resumes: true } : { do: 'registerWithRole', ...about, role },
    )
  }
  const place = (replicas: number, assigned: readonly number[] = []) => {
    const topic = { topicId, partitions: 1, replication: replicationOf(replicas), assignments: [assigned as NodeId[]] }
    return placeTopic({ metadata, isLive: () => true }, topic)[0]?.next ?? null
  }
  const create = (next: Placement | null, nodes: readonly number[] = []) =>
    apply({
      do: 'createTopic',
      topicId,
      name: 'orders',
      partitions: 1,
      configs: [],
      nowMs: 0,
      replication: replicationOf(next?.replicas.length ?? 1),
      placements: next === null ? [] : [{ partition: 0, next }],
      assignments: nodes.length === 0 ? [] : [{ partition: 0, nodes: nodes as NodeId[] }],
    })
  apply({ do: 'setFeatureLevel', level })
  for (const [i, role] of roles.entries()) register(i + 1, role)
  return { metadata, register, place, create }
}

const layoutOf = (next: Placement | null) => next && [next.writer, next.replicas.map(({ nodeId }) => nodeId).sort()]

test('a node role (broker or storage) needs feature level 10, and survives a snapshot', () => {
  assert.equal(clusterOf(['broker'], elastic - 1).metadata.nodes.size, 0)
  const { metadata } = clusterOf(['broker', 'storage', 'both'])
  const restored = decodeMetadata(encodeMetadata(metadata))
  assert.deepEqual(
    Array.from(restored.nodes.values(), ({ role }) => role),
    ['broker', 'storage', 'both'],
  )
  assert.equal(restored.checksum(), metadata.checksum())
})

test('a segment needs both a broker to lead it and storage nodes to hold its replicas', () => {
  assert.deepEqual(layoutOf(clusterOf(['storage', 'broker', 'storage']).place(3)), [2, [1, 3]])
  assert.equal(clusterOf(['storage', 'storage']).place(1), null)
  assert.equal(clusterOf(['broker', 'broker']).place(1), null)
})

test('a leader with both roles gets no replica of a partition that is assigned to other storage nodes', () => {
  const { place, create } = clusterOf(['both', 'storage', 'storage'])
  assert.deepEqual(layoutOf(place(2, [2, 3])), [1, [2, 3]])
  assert.equal(create(place(2, [2, 3]), [2, 3]).ok, true)
})

test('an assignment cannot name a broker-only node', () => {
  const outcome = clusterOf(['broker', 'storage']).create(null, [1])
  assert.match(outcome.ok ? '' : outcome.message, /node 1 is only a broker/)
})

test('a storage node that restarts with both roles compacts its partition, but does not become its leader', () => {
  const { metadata, register, place, create } = clusterOf(['broker', 'storage'])
  assert.equal(create(place(1)).ok, true)
  assert.equal(register(2, 'both').ok, true)
  const record = metadata.partition(id)
  assert.deepEqual([record?.chain[0]?.writer, record && compactingNode(metadata, record)], [1, 2])
})

test('a node with replicas cannot register as broker-only, and keeps its role', () => {
  const { metadata, register, place, create } = clusterOf(['both'])
  create(place(1))
  const before = metadata.nodes.get(1 as NodeId)
  const outcome = register(1, 'broker')
  assert.match(outcome.ok ? '' : outcome.message, /has replicas of topic orders.*drain it first/)
  assert.equal(metadata.nodes.get(1 as NodeId), before)
})
