/**
 * Builds the initial state for configurations that do not start with empty disks, by driving a cluster to some point
 * without faults. Messages arrive and writes become durable immediately, unless a step says otherwise.
 */
import type { NodeId } from '../../src/base/ids.ts'
import { invariant } from '../../src/base/invariant.ts'
import type { RaftEvent } from '../../src/raft/events.ts'
import type { Message } from '../../src/raft/messages.ts'
import {
  completeWrite,
  type RaftNode,
  type RaftNote,
  type StepContext,
  settled,
  startStep,
  take,
  waitForTimer,
} from './raft-node.ts'

export interface RaftCluster {
  readonly nodes: RaftNode[]
  readonly notes: RaftNote[]
  /** Partitioned nodes, which neither send nor receive messages. */
  readonly cutOff: Set<number>
  /** The messages that the last step sent to partitioned nodes. */
  undelivered: Message[]
}

/** More deliveries than any of these clusters needs to become idle. */
const deliveriesMax = 10_000

export function clusterOf(nodes: RaftNode[]): RaftCluster {
  return { nodes, notes: [], cutOff: new Set(), undelivered: [] }
}

/** Makes a member campaign, and runs the cluster until it is idle with that member as leader. */
export function elect(cluster: RaftCluster, id: number): void {
  const node = nodeOf(cluster, id)
  run(cluster, node, waitForTimer)
  invariant(node.core.role === 'leader', 'a campaign without faults is won')
}

export function feed(cluster: RaftCluster, id: number, event: RaftEvent): void {
  run(cluster, nodeOf(cluster, id), context => take(context, event))
}

/** Makes the leader send a round of heartbeats, so that all members learn the commit index. */
export function beat(cluster: RaftCluster, id: number): void {
  run(cluster, nodeOf(cluster, id), waitForTimer)
}

export function nodeOf({ nodes }: RaftCluster, id: number): RaftNode {
  const node = nodes.find(({ core }) => core.self.nodeId === (id as NodeId))
  invariant(node !== undefined, 'a script names a node that exists')
  return node
}

function run(cluster: RaftCluster, node: RaftNode, first: (context: StepContext) => void): void {
  const messages = stepOf(cluster, node, first)
  cluster.undelivered = []
  for (let count = 0; messages.length > 0; count++) {
    invariant(count < deliveriesMax, 'a cluster without faults comes to rest')
    const message = messages.shift()!
    if (cluster.cutOff.has(message.to.nodeId)) {
      cluster.undelivered.push(message)
      continue
    }
    const receiver = cluster.nodes.find(({ core }) => core.self.nodeId === message.to.nodeId)
    if (receiver === undefined) continue
    messages.push(...stepOf(cluster, receiver, context => take(context, { type: 'message', message })))
  }
}

function stepOf({ notes, cutOff }: RaftCluster, node: RaftNode, work: (context: StepContext) => void): Message[] {
  const context = startStep(node)
  work(context)
  while (node.pending.length > 0) completeWrite(context)
  settled(node)
  notes.push(...context.notes)
  return cutOff.has(node.core.self.nodeId) ? [] : context.sends
}
