/**
 * Scenarios for Raft leader elections: one random run that concentrates on them, and scripted runs with partially
 * connected members. A member that cannot lead must not disrupt the leader. PreVote and CheckQuorum exist to prevent
 * endless elections.
 */
import type { Prng } from '../../../src/base/prng.ts'
import type { Conditions } from '../conditions.ts'
import type { ClusterScenario } from '../run.ts'
import { type Stage, story } from './stage.ts'

const elections: ClusterScenario = {
  name: 'elections',
  title: 'the Raft leader changes many times a second, and members have their disks replaced',
  conditions: restless,
}

function restless({ tuning, clients, network, ...drawn }: Conditions, prng: Prng): Conditions {
  return {
    ...drawn,
    tuning: {
      ...tuning,
      nodes: prng.pick([3, 4, 5]),
      partitions: 1,
      tickMs: 10,
      raftTickMs: 10,
      controlMs: 40,
      proposeTimeoutMs: 100,
      snapshotEntries: prng.pick([5, 20, 100]),
      raft: { ...tuning.raft, electionTicks: 6, heartbeatTicks: 2, trailingEntries: prng.pick([0, 3, 20]) },
      chain: { ...tuning.chain, rollRecords: prng.pick([1, 5, 20]) },
    },
    network: { ...network, delayMinMs: 0.1, delayMeanMs: prng.pick([0.5, 2, 10]) },
    troubles: {
      crash: prng.pick([500, 1500, 5000]),
      partition: prng.pick([1500, 4000]),
      'one-way partition': 3000,
      flapping: prng.pick([200, 1000]),
      stall: 4000,
      transfer: prng.pick([40, 150, 1000]),
      'slow disk': 3000,
      'power loss': prng.pick([600, 3000]),
      wipe: prng.pick([1000, 4000]),
    },
    clients: { ...clients, producers: 0, followers: 0, producerPauseMs: 60, readerPauseMs: 400, trimPauseMs: null },
    troubledMs: prng.between(3000, 10_000),
  }
}

// ── partially connected members

const calm = { clients: { producers: 0, producerPauseMs: 50 } } as const

/**
 * Checks that the leader and its term do not change for `forMs`. While a majority hears the leader, a member that
 * cannot lead must not affect it.
 */
function keepsItsLeader(stage: Stage, forMs: number): void {
  const { leader } = stage.cluster
  const term = leader?.raft.term
  stage.wait(forMs)
  const now = stage.cluster.leader
  const isSame = now !== null && now.host.nodeId === leader?.host.nodeId && now.raft.term === term
  stage.promise(isSame, `L5: a leader that a majority hears goes on leading, from term ${term} to ${now?.raft.term}`)
}

const deafMember = story(
  'deaf-member',
  'a Raft member can send but not receive: it asks for pre-votes, and does not raise the term',
  calm,
  stage => {
    stage.begin()
    const leader = stage.leadAmong(stage.allNodes)
    const deaf = stage.prng.pick(stage.allBut(leader))
    stage.wait(500)
    stage.cluster.cut(stage.allBut(deaf), [deaf], false)
    keepsItsLeader(stage, stage.prng.between(2000, 6000))
    stage.cluster.heal(stage.allBut(deaf), [deaf], false)
    keepsItsLeader(stage, 2000)
  },
)

const halfConnected = story(
  'half-connected-member',
  'the Raft leader and one member cannot reach each other, while the other members reach both',
  calm,
  stage => {
    stage.begin()
    const leader = stage.leadAmong(stage.allNodes)
    const member = stage.prng.pick(stage.allBut(leader))
    stage.wait(500)
    stage.cluster.cut([leader], [member])
    keepsItsLeader(stage, stage.prng.between(2000, 6000))
    stage.cluster.heal([leader], [member])
    keepsItsLeader(stage, 2000)
  },
)

const muteFollowers = story(
  'deaf-leader',
  'the Raft leader can send but not receive: it steps down, and another member is elected',
  calm,
  stage => {
    stage.begin()
    const leader = stage.leadAmong(stage.allNodes)
    const { term } = stage.cluster.host(leader).node!.raft
    stage.cluster.cut(stage.allBut(leader), [leader], false)
    const { electionTicks } = stage.cluster.tuning.raft
    // The leader needs up to two election timeouts to notice the lost quorum. The election takes as long again, and
    // occasionally has to be repeated.
    const limitMs = 8 * electionTicks * stage.cluster.tuning.raftTickMs
    const isReplaced = () => {
      const now = stage.cluster.leader
      return now !== null && now.host.nodeId !== leader && now.raft.term > term
    }
    const isInTime = stage.cluster.until(isReplaced, limitMs)
    stage.promise(isInTime, `L5: a leader that hears no majority is replaced within ${limitMs} ms`)
    stage.wait(stage.prng.between(500, 3000))
    stage.cluster.heal(stage.allBut(leader), [leader], false)
  },
)

const handOvers = story(
  'quiet-hand-overs',
  'Raft leadership is transferred repeatedly among healthy nodes: no node is considered dead, and no partition leader is replaced',
  calm,
  stage => {
    stage.begin()
    const { recoveries } = stage.cluster.witness.reached
    for (let i = 0; i < 5; i++) {
      stage.leadAwayFrom(stage.leadAmong(stage.allNodes))
      stage.wait(stage.prng.between(100, 1000))
    }
    const { nodes } = stage.cluster.witness.reference
    stage.promise(
      [...nodes.values()].every(({ isUp }) => isUp),
      'a new leader grants everybody a session',
    )
    stage.promise(stage.cluster.witness.reached.recoveries === recoveries, 'a new leader takes nobody’s segments away')
  },
)

const leaderAndWriter = story(
  'leader-dies-with-its-segments',
  'a Raft leader that also leads partitions dies: its successor moves these partitions without waiting for a whole lease',
  calm,
  stage => {
    stage.begin()
    const { cluster } = stage
    const dead = stage.leadAmong([stage.writer])
    const boot = stage.node(dead)
    cluster.crash(dead)
    for (const node of cluster.live) if (boot !== null) node.losePeer(boot)
    stage.until('another one leads', () => cluster.leader !== null)
    const sinceMs = cluster.nowMs
    stage.until('another one writes', () => stage.writer !== dead && stage.writing()?.phase === 'writing')
    const tookMs = cluster.nowMs - sinceMs
    const { sessionMs } = cluster.tuning.liveness
    stage.promise(tookMs < sessionMs / 2, `the next writer comes ${tookMs.toFixed(0)} ms after the next leader`)
  },
)

const longOutage = story(
  'node-down-for-long',
  'a node is down for a long time: partitions are soon writable without it, and segments do not keep rolling',
  prng => ({ ...calm, tuning: { nodes: prng.pick([3, 3, 4]), replicas: prng.pick([2, 3]), minInsync: 1 } }),
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    cluster.crash(prng.pick([stage.writer, ...stage.others]))
    const downAtMs = cluster.nowMs
    const isWritten = () => stage.run.clients.lastAcknowledgedAtMs(0) > downAtMs + 2000
    stage.promise(cluster.until(isWritten, outageMsMax), `L2: the others take over within ${outageMsMax} ms`)
    const { rolls } = cluster.witness.reached
    stage.wait(3000)
    const count = cluster.witness.reached.rolls - rolls
    stage.promise(count < 10, `L3: without a reason to roll, the segment was rolled ${count} times in 3 s`)
  },
)

/** Allows for a lease to expire, a response timeout, a recovery order that goes to the dead node first, and a roll. */
const outageMsMax = 10_000

export const leaderships: readonly ClusterScenario[] = [
  elections,
  deafMember,
  halfConnected,
  muteFollowers,
  handOvers,
  leaderAndWriter,
  longOutage,
]
