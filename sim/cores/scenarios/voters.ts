/**
 * Scenarios in which voters drain, crash and are removed. Three or five nodes vote, and the others are learners.
 */

import type { NodeId } from '../../../src/base/ids.ts'
import type { Command } from '../../../src/cluster/commands.ts'
import { defaultControllerSettings } from '../../../src/cluster/control/controller.ts'
import type { ClusterScenario } from '../run.ts'
import { type Stage, story } from './stage.ts'

const voterAbsenceMs = 4000
const controller = { ...defaultControllerSettings, voterAbsenceMs }
const settleMs = 5000

const membersOf = ({ cluster }: Stage, role: 'voter' | 'learner'): NodeId[] =>
  (cluster.leader?.membership ?? []).filter(seat => seat.role === role).map(({ nodeId }) => nodeId)

/** Proposes a command repeatedly until its effect shows in the metadata. */
export function carryOut(stage: Stage, command: Command, isDone: () => boolean): void {
  stage.untilNowAndThen(`${command.do} is applied`, () => {
    if (!isDone()) stage.cluster.leader?.propose(command, () => {})
    return isDone()
  })
}

export function drain(stage: Stage, nodeId: NodeId): void {
  const isDraining = () => stage.cluster.witness.reference.nodes.get(nodeId)?.state === 'draining'
  carryOut(stage, { do: 'setNodeState', nodeId, state: 'draining' }, isDraining)
}

/** Asserts that, within `limitMs`, the voters are `count` running nodes, none of them in `without`. */
function expectVoters(stage: Stage, count: number, without: readonly NodeId[] = [], limitMs = settleMs): NodeId[] {
  const { cluster } = stage
  const isFit = (nodeId: NodeId) => stage.node(nodeId) !== null && !without.includes(nodeId)
  const isSettled = () => {
    const voters = membersOf(stage, 'voter')
    return voters.length === count && voters.every(isFit) && cluster.leader?.isMembershipCommitted === true
  }
  for (let waitedMs = 0; waitedMs < limitMs && !isSettled(); waitedMs += 50) stage.wait(50)
  const voters = membersOf(stage, 'voter')
  stage.promise(isSettled(), `the voters end as ${count} live nodes other than [${without}], not as [${voters}]`)
  return voters
}

function begin(stage: Stage): NodeId[] {
  stage.begin()
  return expectVoters(stage, stage.allNodes.length < 5 ? 3 : 5)
}

const replaced = story(
  'voter-is-replaced',
  'a Raft voter stays a voter through a short outage; after a long one, a learner replaces it',
  prng => ({ tuning: { nodes: prng.pick([4, 5, 6]), controller } }),
  stage => {
    const voters = begin(stage)
    const victim = stage.prng.pick(voters)
    stage.cluster.crash(victim)
    stage.wait(voterAbsenceMs / 2)
    stage.promise(
      stage.cluster.leader === null || membersOf(stage, 'voter').includes(victim),
      'a voter that is down for a moment is waited for',
    )
    const after = expectVoters(stage, stage.allNodes.length === 6 ? 5 : 3, [victim], voterAbsenceMs + settleMs)
    stage.cluster.startNode(victim)
    stage.wait(1000)
    const last = expectVoters(stage, voters.length)
    stage.promise(after.length !== last.length || `${after}` === `${last}`, 'a node that returns displaces no voter')
  },
)

const betweenSteps = story(
  'voter-dies-between-promotion-and-demotion',
  'a voter drains; its successor is promoted, and one of the four voters dies before the demotion',
  { tuning: { nodes: 4, controller } },
  stage => {
    const { cluster, prng } = stage
    const draining = prng.pick(begin(stage))
    cluster.leader?.propose({ do: 'setNodeState', nodeId: draining, state: 'draining' }, () => {})
    stage.until('four nodes vote', () => membersOf(stage, 'voter').length === 4)
    stage.wait(prng.pick([0, 1, 4]))
    const victim = prng.pick(stage.allNodes)
    cluster.crash(victim)
    expectVoters(stage, 3, [victim], voterAbsenceMs + settleMs)
    stage.untilWritten()
    cluster.startNode(victim)
    expectVoters(stage, 3, [draining])
  },
)

const oneAtATime = story(
  'voters-change-one-at-a-time',
  'a voter is drained while the Raft leader gets no acknowledgements: its demotion waits until its successor’s promotion is committed',
  { tuning: { nodes: 4, controller }, raft: { electionTicks: 20 } },
  stage => {
    const { cluster } = stage
    const voters = begin(stage)
    const leader = stage.leadAmong(voters)
    const nodeId = voters.find(voter => voter !== leader) as NodeId
    cluster.leader?.propose({ do: 'setNodeState', nodeId, state: 'draining' }, () => {})
    stage.until('four nodes vote', () => membersOf(stage, 'voter').length === 4)
    const acks = stage.hold((_, __, message) => message.type === 'raft' && message.message.type === 'appendAck')
    stage.wait(300)
    stage.promise(membersOf(stage, 'voter').length === 4, 'the voters changed again before a change was committed')
    acks.letGo()
    expectVoters(stage, 3, [nodeId])
  },
)

const noMajority = story(
  'learners-make-no-majority',
  'the Raft leader reaches only a learner: it commits nothing, and the two other voters continue without it',
  { tuning: { nodes: 4, controller } },
  stage => {
    const { cluster } = stage
    const voters = begin(stage)
    const leader = stage.leadAmong(voters)
    const others = voters.filter(nodeId => nodeId !== leader)
    cluster.cut(stage.allBut(...others), others)
    let isCommitted = false
    stage.node(leader)?.propose({ do: 'takeSegmentId' }, outcome => (isCommitted = outcome !== null))
    stage.wait(300)
    stage.promise(!isCommitted, 'a leader and a learner committed a command')
    stage.until('another voter leads', () => others.some(nodeId => stage.node(nodeId)?.isLeader === true))
    cluster.heal(stage.allBut(...others), others)
    expectVoters(stage, 3)
  },
)

const removed = story(
  'removed-node-loses-its-seat',
  'a fifth node joins and all five are voters; after its removal, three voters and a learner remain',
  { tuning: { nodes: 4, controller } },
  stage => {
    const { cluster } = stage
    begin(stage)
    const nodeId = cluster.add()
    expectVoters(stage, 5)
    const { nodes } = cluster.witness.reference
    const incarnation = nodes.get(nodeId)?.incarnation ?? 0
    cluster.takeAway(nodeId)
    carryOut(stage, { do: 'removeNode', nodeId, incarnation }, () => !nodes.has(nodeId))
    expectVoters(stage, 3, [nodeId])
    const learners = membersOf(stage, 'learner')
    stage.promise(learners.length === 1 && learners[0] !== nodeId, `the learners are [${learners}]`)
  },
)

const grows = story(
  'one-node-grows-to-three',
  'a second node joins a single node and fails, which causes no outage; once a third joins, all three are voters',
  { tuning: { nodes: 1, replicas: 1, minInsync: 1, controller } },
  stage => {
    const { cluster } = stage
    stage.begin()
    const second = cluster.add()
    stage.until('the second node is a learner', () => membersOf(stage, 'learner').includes(second))
    stage.wait(500)
    expectVoters(stage, 1, [second])
    cluster.crash(second)
    const { id } = stage.open
    stage.roll()
    stage.untilGoesOn(id)
    // Until the second node is marked down, the leader may legitimately start promoting to three voters.
    stage.until('the second node is down', () => cluster.witness.reference.nodes.get(second)?.isUp === false)
    cluster.add()
    stage.wait(1000)
    expectVoters(stage, 1)
    cluster.startNode(second)
    expectVoters(stage, 3)
  },
)

export const voterStories: readonly ClusterScenario[] = [replaced, betweenSteps, oneAtATime, noMajority, removed, grows]
