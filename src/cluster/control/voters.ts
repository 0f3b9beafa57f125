/**
 * Which nodes vote in the metadata quorum, and the next step towards that (docs/internals/decisions/0047-three-or-five-voters.md).
 * Pure. Every node is a member of Raft; those that do not vote are learners.
 *
 * Below feature level 10 every node votes, because a controller of an earlier release would promote the learners again.
 *
 * A voter is replaced in two steps, a promotion and then a demotion, and only if that makes the set of voters strictly better.
 * So the changes come to an end, and a new controller continues from whatever it finds.
 */
import type { NodeId } from '../../base/ids.ts'
import { type Membership, type MembershipChange, majorityOf, type Seat, seatOf } from '../../raft/membership.ts'
import { elastic } from '../commands.ts'
import { mayStore, mayVote } from '../eligibility.ts'
import { type Metadata, machineOf, type Node } from '../metadata.ts'
import { noDisk } from '../peer-records.ts'

type Records = Pick<Metadata, 'nodes' | 'removedNodes' | 'featureLevel'>

export interface QuorumView {
  readonly metadata: Records
  readonly membership: Membership
  readonly leader: NodeId
  /** It is in contact with the leader now. */
  readonly isLive: (nodeId: NodeId) => boolean
  /** It has been down for so long that it is not waited for. */
  readonly isAbsent: (nodeId: NodeId) => boolean
  /** No segment needs this draining node any more. Expensive. */
  readonly isDrained: (nodeId: NodeId) => boolean
}

export type QuorumStep =
  /** The first of these changes that Raft accepts is made. None: there is nothing to do. */
  | { readonly do: 'change'; readonly choices: readonly MembershipChange[] }
  /** The leader drains or is to lose its vote, and first hands over to one of these voters. */
  | { readonly do: 'transfer'; readonly successors: readonly NodeId[] }

export function nextQuorumStep(view: QuorumView): QuorumStep {
  const { metadata, membership } = view
  // The vote of a disk that is gone counts against every majority, so it goes first.
  const gone = membership.filter(seat => isGone(metadata, seat))
  const others = gone.filter(({ nodeId }) => nodeId !== view.leader)
  if (others.length > 0) return change('remove', others)
  if (gone.length > 0 && successorsOf(view).length > 0) return { do: 'transfer', successors: successorsOf(view) }
  const seated = new Set(membership.map(({ nodeId }) => nodeId))
  // Whether it is up does not matter: a node that is no member does not know the leader, and so gets no lease.
  const newcomers = [...metadata.nodes].filter(([nodeId, { diskId }]) => !seated.has(nodeId) && diskId !== noDisk)
  if (newcomers.length > 0) {
    const members = newcomers.map(([nodeId, { diskId }]) => ({ nodeId, diskId }))
    return change('addLearner', members)
  }
  if (metadata.featureLevel >= elastic) return chooseVoters(view)
  const learners = membership.filter(({ role }) => role === 'learner')
  return change('promote', learners)
}

/** The node was removed, is lost, or has another disk by now. */
function isGone({ nodes, removedNodes }: Records, { nodeId, diskId }: Seat): boolean {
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

interface Candidate extends Seat {
  readonly isLive: boolean
  readonly rack: string
  readonly machine: string
  /** What speaks against its vote, whoever else votes. */
  readonly cost: number
}

/** Each outweighs any number of those after it. */
const costs = { absent: 1e8, draining: 1e6, notPreferred: 1e4, sameRack: 1e2, sameMachine: 1 }

function chooseVoters(view: QuorumView): QuorumStep {
  const { metadata, membership, isAbsent } = view
  const present = [...metadata.nodes].filter(([, { diskId }]) => diskId !== noDisk)
  const able = present.filter(([nodeId, node]) => mayVote(node) && !isAbsent(nodeId)).map(([, node]) => node)
  const preferred = preferredOf(metadata, able)
  const candidates = membership.map(seat => candidateOf(view, seat, preferred))
  const voters = candidates.filter(({ role }) => role === 'voter')
  // A node is removed only after it has lost its vote. Where too few others stay, it keeps the vote until it is drained.
  const areTooFew = present.filter(([, node]) => mayVote(node)).length < 3
  const counted = areTooFew ? present.filter(([nodeId, node]) => mayVote(node) || !view.isDrained(nodeId)) : present
  const wanted = votersWanted(metadata, counted.length, preferred)
  if (voters.length > wanted) return demoteOne(view, voters)
  // A draining node may stay a voter for lack of others, but its removal must not wait for an election.
  const successors = mayVote(metadata.nodes.get(view.leader)) ? [] : successorsOf(view)
  if (successors.some(nodeId => mayVote(metadata.nodes.get(nodeId)))) return { do: 'transfer', successors }
  const learners = candidates.filter(({ role, isLive }) => role === 'learner' && isLive)
  const bestFirst = (some: Candidate[]) => some.sort((a, b) => costAmong(voters, a) - costAmong(voters, b))
  if (voters.length < wanted) {
    // An even number of voters survives no more failures than one voter less, and needs one more node for a majority.
    const staysEven = voters.length % 2 === 1 && learners.length < 2
    return change('promote', staysEven ? [] : bestFirst(learners))
  }
  const isBetter = (learner: Candidate) =>
    voters.some(voter => costAmong(voters, learner, voter) < costAmong(voters, voter))
  return change('promote', bestFirst(learners.filter(isBetter)))
}

/**
 * Five voters only where five nodes are fit for it, and where they survive the loss of a rack or a machine if three would.
 * Two nodes have one voter: with two, the loss of either would stop both.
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

/** Those of the nodes that the voters should be chosen from. */
function preferredOf(metadata: Records, able: readonly Node[]): Node[] {
  // A node that stores no records may be thrown away with its disk at any time.
  const storing = able.filter(mayStore)
  // A node that names no rack may be in any of them.
  const named = storing.filter(({ rack }) => rack !== '')
  if (new Set(named.map(({ rack }) => rack)).size >= 3) return named
  if (storing.length === able.length) return storing
  // One of two racks or machines has a majority, unless a broker in a third breaks the tie.
  for (const domainOf of failureDomains(metadata)) {
    const domains = new Set(storing.map(domainOf))
    const third = domains.size === 2 && able.find(node => domainOf(node) !== '' && !domains.has(domainOf(node)))
    if (third) return [...storing, third]
  }
  return storing
}

function candidateOf({ metadata, isLive, isAbsent }: QuorumView, seat: Seat, preferred: readonly Node[]): Candidate {
  const { nodeId, diskId, role } = seat
  const node = metadata.nodes.get(nodeId)
  const unfit = !mayVote(node) ? costs.draining : preferred.includes(node as Node) ? 0 : costs.notPreferred
  const cost = isAbsent(nodeId) ? costs.absent : unfit
  const machine = node === undefined ? '' : machineOf(node, metadata.nodes.values())
  return { nodeId, diskId, role, isLive: isLive(nodeId), rack: node?.rack ?? '', machine, cost }
}

/** What a candidate adds to the cost of the other voters, not counting the one that it would replace. */
function costAmong(voters: readonly Candidate[], candidate: Candidate, replaced?: Candidate): number {
  let { cost } = candidate
  for (const voter of voters) {
    if (voter === candidate || voter === replaced) continue
    if (voter.rack === candidate.rack) cost += costs.sameRack
    if (voter.machine === candidate.machine) cost += costs.sameMachine
  }
  return cost
}

/** A voter that is down goes first, however briefly it has been: then the voters that are left have a live majority. */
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

/** Whether a node has the place in the quorum that it is to have: it votes, or it is a learner and the voters are enough. */
export function isSeated(metadata: Records, membership: Membership, nodeId: NodeId): boolean {
  const node = metadata.nodes.get(nodeId)
  const seat = node === undefined ? null : seatOf(membership, { nodeId, diskId: node.diskId })
  if (seat?.role !== 'learner') return seat !== null
  if (metadata.featureLevel < elastic) return false
  const voters = membership.filter(one => one.role === 'voter' && !isGone(metadata, one))
  const areEnoughFor = (nodes: Node[]) =>
    voters.length >= votersWanted(metadata, nodes.length, preferredOf(metadata, nodes))
  const active = [...metadata.nodes.values()].filter(mayVote)
  // The controller counts a node that is down until it is absent.
  return voters.length >= 5 || areEnoughFor(active.filter(({ isUp }) => isUp)) || areEnoughFor(active)
}

/** Voters that are gone for good, if the others are too few to keep a majority after one more loss. */
export function votersInTheWay(metadata: Records, membership: Membership): NodeId[] {
  const voters = membership.filter(({ role }) => role === 'voter')
  const gone = voters.filter(seat => isGone(metadata, seat))
  return voters.length - gone.length > majorityOf(membership) ? [] : gone.map(({ nodeId }) => nodeId)
}
