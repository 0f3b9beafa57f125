/**
 * Decides which nodes vote in the metadata quorum, and the next step towards that
 * (decision 47). Pure. Every node is a Raft member, and those that do not
 * vote are learners.
 *
 * A voter is replaced in two steps, a promotion and then a demotion, and only if that makes the set of voters strictly
 * better. So the changes terminate, and a new controller can continue from any intermediate state.
 */

import type { NodeId } from '../../base/ids.ts'
import {
  type Membership,
  type MembershipChange,
  type MemberWithRole,
  majorityOf,
  membershipEntryOf,
  votersOf,
} from '../../raft/membership.ts'
import { mayStore, mayVote } from '../eligibility.ts'
import { type Metadata, machineOf } from '../metadata.ts'
import { noDisk } from '../peer-records.ts'
import type { Node } from '../state/nodes.ts'

type Records = Pick<Metadata, 'nodes' | 'removedNodes'>

export interface QuorumView {
  readonly metadata: Records
  readonly membership: Membership
  readonly leader: NodeId
  /** Whether the node is in contact with the leader now. */
  readonly isLive: (nodeId: NodeId) => boolean
  /** Whether the node has been down for so long that another node should take its vote. */
  readonly isAbsent: (nodeId: NodeId) => boolean
  /** Whether no segment needs this draining node any more. Expensive to compute. */
  readonly isDrained: (nodeId: NodeId) => boolean
}

export type QuorumStep =
  /**
   * The Raft leader applies the first of these membership changes that Raft accepts. An empty list means that there is
   * nothing to do.
   */
  | { readonly do: 'change'; readonly choices: readonly MembershipChange[] }
  /** The leader is draining or must lose its vote, so it first transfers the leadership to one of these voters. */
  | { readonly do: 'transfer'; readonly successors: readonly NodeId[] }

export function nextQuorumStep(view: QuorumView): QuorumStep {
  const { metadata, membership } = view
  // Remove members whose disk is gone first, because their votes can never help to form a majority.
  const gone = membership.filter(seat => isGone(metadata, seat))
  const others = gone.filter(({ nodeId }) => nodeId !== view.leader)
  if (others.length > 0) return change('remove', others)
  if (gone.length > 0 && successorsOf(view).length > 0) return { do: 'transfer', successors: successorsOf(view) }
  const seated = new Set(membership.map(({ nodeId }) => nodeId))
  // Add new nodes as learners even if they seem down: a node outside the Raft group does not know the leader, so it
  // cannot get the lease that would show it as live.
  const newcomers = [...metadata.nodes].filter(([nodeId, { diskId }]) => !seated.has(nodeId) && diskId !== noDisk)
  if (newcomers.length > 0) {
    const members = newcomers.map(([nodeId, { diskId }]) => ({ nodeId, diskId }))
    return change('addLearner', members)
  }
  return chooseVoters(view)
}

/** Whether the member's node was removed, is lost, or now has another disk. */
function isGone({ nodes, removedNodes }: Records, { nodeId, diskId }: MemberWithRole): boolean {
  const node = nodes.get(nodeId)
  return node === undefined ? removedNodes.has(nodeId) : node.diskId !== diskId
}

function change(kind: MembershipChange['kind'], members: readonly MembershipChange['member'][]): QuorumStep {
  return { do: 'change', choices: members.map(({ nodeId, diskId }) => ({ kind, member: { nodeId, diskId } })) }
}

function successorsOf({ membership, metadata, leader, isLive }: QuorumView): NodeId[] {
  const live = membership.filter(({ nodeId, role }) => role === 'voter' && nodeId !== leader && isLive(nodeId))
  const staying = live.filter(({ nodeId }) => mayVote(metadata.nodes.get(nodeId)))
  return (staying.length > 0 ? staying : live).map(({ nodeId }) => nodeId)
}

interface Candidate extends MemberWithRole {
  readonly isLive: boolean
  readonly rack: string
  readonly machine: string
  /** How unsuitable the node is as a voter, regardless of the other voters. */
  readonly cost: number
}

/** The penalties for choosing a node as a voter. Each outweighs any sum of the smaller ones. */
const costs = { absent: 1e8, draining: 1e6, notPreferred: 1e4, sameRack: 1e2, sameMachine: 1 }

function chooseVoters(view: QuorumView): QuorumStep {
  const { metadata, membership, isAbsent } = view
  const present = [...metadata.nodes].filter(([, { diskId }]) => diskId !== noDisk)
  const able = present.filter(([nodeId, node]) => mayVote(node) && !isAbsent(nodeId)).map(([, node]) => node)
  const preferred = preferredOf(metadata, able)
  const candidates = membership.map(seat => candidateOf(view, seat, preferred))
  const voters = candidates.filter(({ role }) => role === 'voter')
  // A node must lose its vote before it is removed. If fewer than three nodes remain without the draining ones, a
  // draining node keeps its vote until it is drained.
  const areTooFew = present.filter(([, node]) => mayVote(node)).length < 3
  const counted = areTooFew ? present.filter(([nodeId, node]) => mayVote(node) || !view.isDrained(nodeId)) : present
  const wanted = votersWanted(metadata, counted.length, preferred)
  if (voters.length > wanted) return demoteOne(view, voters)
  // A draining node may stay a voter for lack of others, but it must not stay the leader, or its removal would have to
  // wait for an election.
  const successors = mayVote(metadata.nodes.get(view.leader)) ? [] : successorsOf(view)
  if (successors.some(nodeId => mayVote(metadata.nodes.get(nodeId)))) return { do: 'transfer', successors }
  const learners = candidates.filter(({ role, isLive }) => role === 'learner' && isLive)
  const bestFirst = (some: Candidate[]) => some.sort((a, b) => costAmong(voters, a) - costAmong(voters, b))
  if (voters.length < wanted) {
    // An even number of voters tolerates no more failures than one voter fewer, and needs one more node for a majority.
    const staysEven = voters.length % 2 === 1 && learners.length < 2
    return change('promote', staysEven ? [] : bestFirst(learners))
  }
  const isBetter = (learner: Candidate) =>
    voters.some(voter => costAmong(voters, learner, voter) < costAmong(voters, voter))
  return change('promote', bestFirst(learners.filter(isBetter)))
}

/**
 * Returns the number of voters: 1, 3 or 5. Five are used only if five nodes are suitable, and if five would survive the
 * loss of a rack or machine whenever three would. A cluster of two nodes has one voter, because with two voters the
 * loss of either node would stop the cluster.
 */
function votersWanted(metadata: Records, nodes: number, preferred: readonly Node[]): number {
  const spreadsFive = (domainOf: DomainOf) => {
    const domains = [...Map.groupBy(preferred, domainOf).values()]
    return domains.length < 3 || domains.reduce((seats, { length }) => seats + Math.min(length, 2), 0) >= 5
  }
  if (preferred.length >= 5 && failureDomains(metadata).every(spreadsFive)) return 5
  return nodes >= 3 ? 3 : 1
}

type DomainOf = (node: Node) => string

const failureDomains = ({ nodes }: Records): DomainOf[] => [({ rack }) => rack, node => machineOf(node, nodes.values())]

/** The subset of `able` from which voters should be chosen. */
function preferredOf(metadata: Records, able: readonly Node[]): Node[] {
  // Prefer storage nodes, because a node that stores no records may be discarded with its disk at any time.
  const storing = able.filter(mayStore)
  // Prefer nodes with a configured rack, because any other node might share a rack with a voter.
  const named = storing.filter(({ rack }) => rack !== '')
  if (new Set(named.map(({ rack }) => rack)).size >= 3) return named
  if (storing.length === able.length) return storing
  // If the storage nodes are in only two racks or machines, one of those holds a majority of voters. So add a broker
  // from a third as a tie-breaker.
  for (const domainOf of failureDomains(metadata)) {
    const domains = new Set(storing.map(domainOf))
    const third = domains.size === 2 && able.find(node => domainOf(node) !== '' && !domains.has(domainOf(node)))
    if (third) return [...storing, third]
  }
  return storing
}

function candidateOf(
  { metadata, isLive, isAbsent }: QuorumView,
  seat: MemberWithRole,
  preferred: readonly Node[],
): Candidate {
  const { nodeId, diskId, role } = seat
  const node = metadata.nodes.get(nodeId)
  const unfit = !mayVote(node) ? costs.draining : preferred.includes(node as Node) ? 0 : costs.notPreferred
  const cost = isAbsent(nodeId) ? costs.absent : unfit
  const machine = node === undefined ? '' : machineOf(node, metadata.nodes.values())
  return { nodeId, diskId, role, isLive: isLive(nodeId), rack: node?.rack ?? '', machine, cost }
}

/**
 * How unsuitable a node is as a voter: its own penalty, plus those for sharing a rack or machine with voters other than
 * `replaced`.
 */
function costAmong(voters: readonly Candidate[], candidate: Candidate, replaced?: Candidate): number {
  let { cost } = candidate
  for (const voter of voters) {
    if (voter === candidate || voter === replaced) continue
    if (voter.rack === candidate.rack) cost += costs.sameRack
    if (voter.machine === candidate.machine) cost += costs.sameMachine
  }
  return cost
}

/**
 * A voter that is down is demoted first, however briefly it has been down, so that the remaining voters have a live
 * majority.
 */
function demoteOne(view: QuorumView, voters: readonly Candidate[]): QuorumStep {
  const isLeader = ({ nodeId }: Candidate) => nodeId === view.leader
  const [worst] = voters.toSorted(
    (a, b) =>
      +a.isLive - +b.isLive ||
      costAmong(voters, b) - costAmong(voters, a) ||
      +isLeader(a) - +isLeader(b) ||
      b.nodeId - a.nodeId,
  ) as [Candidate]
  if (isLeader(worst)) return { do: 'transfer', successors: successorsOf(view) }
  return change('demote', [worst])
}

// ── for health and for operators

/** Whether a node has its proper role in the quorum: it is a voter, or it is a learner and there are enough voters. */
export function isSeated(metadata: Records, membership: Membership, nodeId: NodeId): boolean {
  const node = metadata.nodes.get(nodeId)
  const seat = node === undefined ? null : membershipEntryOf(membership, { nodeId, diskId: node.diskId })
  if (seat?.role !== 'learner') return seat !== null
  const voters = membership.filter(one => one.role === 'voter' && !isGone(metadata, one))
  const areEnoughFor = (nodes: Node[]) =>
    voters.length >= votersWanted(metadata, nodes.length, preferredOf(metadata, nodes))
  const active = [...metadata.nodes.values()].filter(mayVote)
  // Accept the number of voters that suits either the live nodes or all active nodes, because the controller keeps
  // counting a down node until `voterAbsenceMs` has passed.
  return voters.length >= 5 || areEnoughFor(active.filter(({ isUp }) => isUp)) || areEnoughFor(active)
}

/**
 * The voters that are gone for good, if the remaining voters could not keep a majority after one more failure.
 * Otherwise empty.
 */
export function votersInTheWay(metadata: Records, membership: Membership): NodeId[] {
  const voters = votersOf(membership)
  const gone = voters.filter(seat => isGone(metadata, seat))
  return voters.length - gone.length > majorityOf(membership) ? [] : gone.map(({ nodeId }) => nodeId)
}
