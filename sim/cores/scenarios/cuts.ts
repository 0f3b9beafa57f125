/** Scenarios in which the writer is partitioned from some of the other nodes, in one or both directions. */
import type { NodeId } from '../../../src/base/ids.ts'
import { grantedMs } from '../../../src/cluster/control/liveness.ts'
import type { ClusterScenario } from '../run.ts'
import { isChain, type Stage, story } from './stage.ts'

const fromRaft = story(
  'cut-from-raft-not-replicas',
  'a partition leader that reaches its followers but not the Raft leader keeps committing until it is fenced',
  {},
  stage => {
    stage.begin()
    const { writer, open } = stage
    stage.leadAwayFrom(writer)
    const before = stage.committed()
    const joined = stage.lose((from, to, message) => (from === writer || to === writer) && !isChain(message))
    stage.until('the writer goes on', () => stage.committed(writer) > before)
    stage.untilSealing(open.id)
    stage.untilSealed(open.id)
    joined()
    stage.untilGoesOn(open.id)
  },
)

const fromMinority = story(
  'cut-from-minority-of-replicas',
  'a partition leader that cannot reach one follower commits with the others, and continues without it',
  { chain: { replicaTimeoutMs: 400 } },
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    const lost = replicaThatDoesNotLead(stage)
    const before = stage.committed()
    cluster.cut([writer], [lost])
    stage.until('the writer goes on', () => stage.committed() > before)
    stage.untilGoesOn(open.id)
    stage.wait(stage.prng.between(0, 2000))
    cluster.heal([writer], [lost])
    stage.untilWritten()
  },
)

const withItsClients = story(
  'cut-off-with-its-clients',
  'a partition leader that reaches only its clients makes no acknowledgement that is later broken',
  {},
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    stage.leadAwayFrom(writer)
    stage.addProducer({ acks: 1, isIdempotent: false, timeoutMs: 300, pauseMs: 10 })
    cluster.cut([writer], stage.allBut(writer))
    stage.untilGoesOn(open.id)
    stage.promise(
      !(stage.committed(writer) > open.base && stage.writing(writer, open.id)?.phase === 'writing'),
      'a writer that reaches nobody commits nothing',
    )
    stage.untilWritten()
    cluster.heal([writer], stage.allBut(writer))
    stage.until('the writer of the past gives up', () => stage.writing(writer, open.id) === null)
    stage.untilWritten()
  },
)

const aloneWithItsClients = story(
  'cut-off-and-enough-for-itself',
  'a partition leader that reaches only its clients does not keep their requests waiting, even with min.insync.replicas=1',
  { tuning: { minInsync: 1 } },
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    stage.leadAwayFrom(writer)
    cluster.cut([writer], stage.allBut(writer))
    stage.untilGoesOn(open.id)
    const held = () => {
      const writing = stage.writing(writer, open.id)
      return writing === null ? 0 : writing.buffer.length + writing.entries.filter(entry => !entry.isAnswered).length
    }
    stage.wait(2 * cluster.tuning.liveness.sessionMs)
    stage.promise(held() === 0, `${held()} requests wait at a writer that was replaced long ago`)
    cluster.heal([writer], stage.allBut(writer))
    stage.until('the writer of the past gives up', () => stage.writing(writer, open.id) === null)
    stage.untilWritten()
  },
)

const withTheRaftLeader = story(
  'cut-off-with-the-raft-leader',
  'a Raft leader that has lost its majority without noticing grants no lease that lasts beyond its replacement',
  prng => ({ tuning: { nodes: prng.pick([3, 5]) }, raft: { electionTicks: 20 } }),
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    const minority = stage.allNodes.length > 3 ? [writer, stage.prng.pick(stage.allBut(writer))] : [writer]
    const majority = stage.allBut(...minority)
    stage.leadAmong([stage.prng.pick(minority)])
    stage.wait(stage.prng.between(0, 1000))
    cluster.cut(minority, majority)
    stage.until('the majority elects a leader', () => majority.some(nodeId => stage.node(nodeId)?.isLeader))
    stage.wait(grantedMs(cluster.tuning.liveness))
    const leased = minority.filter(nodeId => stage.node(nodeId)?.node.isLeased)
    stage.promise(leased.length === 0, 'no lease of a former leader outlasts the session that its successor waits')
    stage.untilGoesOn(open.id)
    cluster.heal(minority, majority)
    stage.untilWritten()
  },
)

const fromClients = story(
  'cut-from-clients-only',
  'a partition leader that no client can reach stays the leader, and accepts their records when they reconnect',
  {},
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    const sinceMs = cluster.nowMs
    cluster.hiddenFromClients.add(writer)
    stage.wait(stage.prng.between(1500, 4000))
    stage.promise(stage.open.id === open.id, 'nobody takes a partition away from a writer that is well')
    stage.promise(
      stage.run.clients.lastAcknowledgedAtMs(0) < sinceMs + 50,
      'clients that reach nobody are told nothing',
    )
    cluster.hiddenFromClients.delete(writer)
    stage.untilWritten()
  },
)

// ── one-way network partitions

const fromWriter = story(
  'one-way-from-writer',
  'all messages from the partition leader are lost, while it still receives messages',
  {},
  stage => {
    stage.begin()
    const { writer, open, cluster } = stage
    stage.leadAwayFrom(writer)
    cluster.cut([writer], stage.allBut(writer), false)
    stage.untilGoesOn(open.id)
    stage.wait(stage.prng.between(0, 1000))
    cluster.heal([writer], stage.allBut(writer), false)
    stage.untilWritten()
  },
)

const toWriter = story(
  'one-way-to-writer',
  'all messages to the partition leader are lost, while its own arrive: only the leader considers its lease expired',
  { clients: { producers: 3 } },
  stage => {
    stage.begin()
    const { writer, cluster } = stage
    stage.leadAwayFrom(writer)
    cluster.cut(stage.allBut(writer), [writer], false)
    const { chain } = stage.node(writer) ?? {}
    stage.until('its lease is over', () => chain !== null && chain !== undefined && chain.nowMs > chain.leaseUntilMs)
    stage.wait(stage.prng.between(0, 3000))
    cluster.heal(stage.allBut(writer), [writer], false)
    stage.untilWritten()
  },
)

const appendsLost = story(
  'one-way-appends-lost',
  'messages from the partition leader to one follower are lost, while the other direction works',
  { chain: { replicaTimeoutMs: 400 } },
  stage => oneWay(stage, (writer, replica) => [[writer], [replica]]),
)

const acksLost = story(
  'one-way-acks-lost',
  'a follower receives all appends, and all its acknowledgements are lost',
  { chain: { replicaTimeoutMs: 400 } },
  stage => oneWay(stage, (writer, replica) => [[replica], [writer]]),
)

function oneWay(stage: Stage, directionOf: (writer: NodeId, replica: NodeId) => [NodeId[], NodeId[]]): void {
  stage.begin()
  const { open, cluster } = stage
  const [from, to] = directionOf(stage.writer, replicaThatDoesNotLead(stage))
  const before = stage.committed()
  cluster.cut(from, to, false)
  stage.until('the writer goes on', () => stage.committed() > before)
  stage.untilGoesOn(open.id)
  stage.wait(stage.prng.between(0, 2000))
  cluster.heal(from, to, false)
  stage.untilWritten()
}

const renewalsLost = story(
  'one-way-renewals-lost',
  'a partition leader’s messages to the Raft leader are lost, so its partitions move to another node',
  {},
  stage => {
    stage.begin()
    const { writer, open } = stage
    const leader = stage.leadAwayFrom(writer)
    const heard = stage.lose((from, to, message) => from === writer && to === leader && !isChain(message))
    stage.untilGoesOn(open.id)
    heard()
    stage.untilWritten()
  },
)

const grantsLost = story(
  'one-way-grants-lost',
  'the Raft leader’s messages to a partition leader are lost, so that node commits without a lease',
  { clients: { producers: 3 } },
  stage => {
    stage.begin()
    const { writer } = stage
    const leader = stage.leadAwayFrom(writer)
    const heard = stage.lose((from, to, message) => from === leader && to === writer && !isChain(message))
    const { chain } = stage.node(writer) ?? {}
    stage.until('its lease is over', () => chain !== null && chain !== undefined && chain.nowMs > chain.leaseUntilMs)
    stage.untilWritten()
    stage.wait(stage.prng.between(0, 2000))
    heard()
    stage.untilWritten()
  },
)

function replicaThatDoesNotLead(stage: Stage): NodeId {
  const lost = stage.prng.pick(stage.others)
  stage.leadAwayFrom(lost)
  return lost
}

export const cuts: readonly ClusterScenario[] = [
  fromRaft,
  fromMinority,
  withItsClients,
  aloneWithItsClients,
  withTheRaftLeader,
  fromClients,
  fromWriter,
  toWriter,
  appendsLost,
  acksLost,
  renewalsLost,
  grantsLost,
]
