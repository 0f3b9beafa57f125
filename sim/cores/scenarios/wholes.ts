/**
 * Scenarios with faults that hit all nodes, at once or in sequence, and with many small failures whose effects must not
 * accumulate.
 */
import type { ClusterScenario } from '../run.ts'
import { story } from './stage.ts'

const powerLoss = story(
  'whole-cluster-power-loss',
  'all nodes lose power at the same moment, with all kinds of writes in flight, and keep their disks',
  { tuning: { partitions: 2 }, clients: { producers: 4, producerPauseMs: 15 }, chain: { rollRecords: 100 } },
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    for (let i = prng.between(1, 4); i > 0; i--) {
      stage.until('records are in flight', () => stage.isInFlight)
      cluster.losePower()
      for (const nodeId of stage.allNodes) {
        cluster.timeline.after(prng.between(10, 2000), null, () => cluster.startNode(nodeId))
      }
      stage.until('all are back', () => cluster.live.length === cluster.hosts.length)
      stage.untilWritten()
    }
  },
)

const rollingRestart = story(
  'rolling-restart',
  'every node is restarted, one after the other, when the one before is back',
  { tuning: { partitions: 2 } },
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    for (const nodeId of stage.allNodes) {
      cluster.crash(nodeId)
      stage.wait(prng.between(10, 1500))
      cluster.startNode(nodeId)
      stage.until('it is back', () => stage.node(nodeId)?.chain != null)
      stage.untilWritten()
      stage.wait(prng.between(0, 500))
    }
  },
)

const writersRestart = story(
  'writer-restarts-at-once',
  'the partition leader restarts before any node notices: it counts as a new incarnation, and its segment is recovered',
  {},
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    for (let i = prng.between(1, 5); i > 0; i--) {
      const { open, writer } = stage
      cluster.crash(writer)
      stage.wait(prng.between(1, 20))
      cluster.startNode(writer)
      stage.untilGoesOn(open.id)
    }
  },
)

const singleCopy = story(
  'single-copy-waits-for-its-node',
  'the only replica’s node is down: no other node becomes the leader, and no record is lost when it returns',
  { tuning: { replicas: 1, minInsync: 1, nodes: 3 } },
  stage => {
    stage.begin()
    const { open, cluster, prng, writer } = stage
    stage.leadAwayFrom(writer)
    cluster.crash(writer)
    stage.wait(prng.between(2000, 5000))
    stage.promise(stage.open.id === open.id, 'a segment is not sealed without its only copy')
    cluster.startNode(writer)
    stage.untilWritten()
  },
)

const goesOn = story(
  'single-copy-goes-on',
  'the only replica’s node restarts repeatedly: it continues the same segment, and consumers see no leader change',
  {
    tuning: { replicas: 1, minInsync: 1, nodes: 3 },
    clients: { producers: 4, producerPauseMs: 10 },
    chain: { rollRecords: 100_000 },
  },
  stage => {
    stage.begin()
    const { open, cluster, prng, writer } = stage
    for (let i = prng.between(2, 6); i > 0; i--) {
      stage.until('records are in flight', () => stage.isInFlight)
      cluster.crash(writer)
      stage.wait(prng.between(1, 1500))
      cluster.startNode(writer)
      stage.untilWritten()
    }
    const { id, leaderEpoch } = stage.open
    stage.promise(id === open.id && leaderEpoch === open.leaderEpoch, 'a restart with the only copy is no failover')
  },
)

const twoCopies = story(
  'two-copies-one-dies',
  'the leader of two replicas dies, where commits need both: the follower has every committed record',
  prng => ({ tuning: { replicas: 2, minInsync: prng.pick([1, 2]), nodes: prng.pick([3, 4]) } }),
  stage => {
    stage.begin()
    const { open, cluster, prng, writer } = stage
    stage.leadWithout(writer)
    cluster.crash(writer)
    if (prng.chance(0.5)) cluster.wipe(writer)
    stage.untilGoesOn(open.id)
    cluster.startNode(writer)
    stage.untilWritten()
  },
)

const flapping = story(
  'flapping-keeps-chain-short',
  'a link or a node flaps while almost nothing is written: the metadata keeps no empty segments',
  { clients: { producers: 0, producerPauseMs: 1500 }, chain: { replicaTimeoutMs: 300 } },
  stage => {
    stage.until('records are committed', () => stage.committed() > 0)
    const { cluster, prng } = stage
    const { rolls } = cluster.witness.reached
    for (let i = 0; i < 12; i++) {
      const { writer } = stage
      const other = prng.pick(stage.others)
      if (prng.chance(0.5)) {
        cluster.cut([writer], [other])
        stage.wait(prng.between(50, 800))
        cluster.heal([writer], [other])
      } else {
        const victim = prng.pick([writer, other])
        cluster.crash(victim)
        stage.wait(prng.between(50, 800))
        cluster.startNode(victim)
      }
      stage.wait(prng.between(50, 500))
    }
    stage.untilWritten()
    if (cluster.witness.reached.rolls < rolls + 2) stage.cut('too few segments were begun')
    const { chain } = stage.record
    stage.promise(
      chain.every(({ base, end }) => end === null || end > base),
      'no sealed segment of the chain is empty',
    )
  },
)

export const wholes: readonly ClusterScenario[] = [
  powerLoss,
  rollingRestart,
  writersRestart,
  singleCopy,
  goesOn,
  twoCopies,
  flapping,
]
