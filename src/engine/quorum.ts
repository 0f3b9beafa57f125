/**
 * Describes the metadata quorum as one node knows it, and waits until all nodes of a new cluster have become voters or
 * permanent learners.
 */
import type { NodeId } from '../base/ids.ts'
import { isSeated } from '../cluster/control/voters.ts'
import type { Clock } from '../io/clock.ts'
import { within } from '../io/waits.ts'
import type { Node } from '../node/node.ts'
import type { Quorum, QuorumMember, Storage } from './api/storage.ts'

/** How long startup waits for nodes to become voters. Nodes that have just started normally need much less. */
const votesMsMax = 10_000

/**
 * Waits until every node is a voter, or a learner in a quorum with enough voters. A node that is down is not waited
 * for. Neither is a stateless node that has not registered: a restart from the object store needs only a majority of
 * the founding nodes, and the metadata then does not list the others.
 */
export async function whenAllVote(
  clock: Clock,
  engine: { readonly node: Node } & Pick<Storage, 'nodeId' | 'onChange'>,
): Promise<void> {
  const { node, nodeId } = engine
  const hasPlace = (nodeId: NodeId) => {
    const record = node.metadata.nodes.get(nodeId)
    if (record === undefined) return node.metadata.isStateless && nodeId !== engine.nodeId
    return !record.isUp || isSeated(node.metadata, node.raft.membership, nodeId)
  }
  const { promise: allVote, resolve } = Promise.withResolvers<void>()
  const check = () => {
    if ([nodeId, ...node.others].every(hasPlace)) resolve()
  }
  const unsubscribe = engine.onChange(check)
  check()
  await within(clock, votesMsMax, Promise.all([allVote]))
  unsubscribe()
}

/** Only the current Raft leader knows the other members' progress. On any other node it is reported as -1. */
export function quorumOf(node: Pick<Node, 'raft' | 'heardMs' | 'metadata'>, self: NodeId, nowMs: number): Quorum {
  const { term, leader, commit, last, membership, followers } = node.raft
  const placeOf = (nodeId: NodeId) => {
    if (nodeId === self) return { logEndOffset: last, lastFetchMs: nowMs, lastCaughtUpMs: nowMs }
    const match = followers.get(nodeId)
    const heardMs = node.heardMs(nodeId)
    if (match === undefined || heardMs === null) return { logEndOffset: -1, lastFetchMs: -1, lastCaughtUpMs: -1 }
    return { logEndOffset: match, lastFetchMs: heardMs, lastCaughtUpMs: match >= commit ? heardMs : -1 }
  }
  const members = (role: 'voter' | 'learner'): QuorumMember[] =>
    membership
      .filter(seat => seat.role === role)
      .map(({ nodeId, diskId }) => ({ nodeId, directoryId: diskId, ...placeOf(nodeId) }))
  return {
    leaderId: leader ?? (-1 as NodeId),
    leaderEpoch: term,
    highWatermark: commit,
    voters: members('voter'),
    observers: members('learner').map(member => ({
      ...member,
      staysLearner: isSeated(node.metadata, membership, member.nodeId),
    })),
  }
}

/** Whether the quorum has `nodes` members and none of them is waiting to become a voter. */
export function isQuorumComplete({ voters, observers }: Quorum, nodes: number): boolean {
  return voters.length + observers.filter(({ staysLearner }) => staysLearner === true).length === nodes
}
