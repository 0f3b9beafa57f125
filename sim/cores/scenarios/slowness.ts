/** Scenarios with nodes, disks and event loops that are slow but alive. Commits must continue regardless. */
import type { NodeId } from '../../../src/base/ids.ts'
import type { ClusterScenario } from '../run.ts'
import { isChain, type Stage, story } from './stage.ts'

/** Uses few, large messages. Simulated links reorder messages, so a burst of small ones would be resent repeatedly. */
const chain = { appendBytesMax: 1 << 20 } as const
const busy = { clients: { producers: 3, producerPauseMs: 20 }, chain } as const

const slowReplica = story(
  'slow-replica',
  'one follower’s disk is a hundred times slower: it stays a replica, and commits do not wait for it',
  busy,
  stage => {
    stage.begin()
    const { open, cluster, prng } = stage
    const replica = prng.pick(stage.others)
    stage.leadAwayFrom(replica)
    slowDown(stage, replica, prng.between(50, 130))
    neverStops(stage, prng.between(2000, 5000))
    const copy = stage.replicaAt(replica)
    stage.until('it is behind', () => copy !== null && copy.durableEnd < stage.committed())
    stage.promise(stage.open.id === open.id, 'a replica that gets on, slowly, is not given up')
    cluster.host(replica).disk.settings = stage.run.conditions.disk
    stage.untilWritten()
  },
)

const slowWriterDisk = story(
  'slow-writer-disk',
  'the partition leader’s disk is slow, and commits continue with the disks of the followers',
  busy,
  stage => {
    stage.begin()
    const { writer, open, prng } = stage
    stage.leadAwayFrom(writer)
    slowDown(stage, writer, prng.between(50, 300))
    const isAhead = () => stage.committed(writer) > (stage.replicaAt(writer, open.id)?.durableEnd ?? Infinity)
    stage.until('commits are ahead of the writer’s disk', isAhead)
    neverStops(stage, prng.between(1000, 4000))
  },
)

const slowRaftDisk = story(
  'slow-raft-disk',
  'the Raft leader’s disk is slow: writes to open segments continue, and only metadata changes wait',
  { ...busy, tuning: { nodes: 5 } },
  stage => {
    stage.begin()
    const { open, prng } = stage
    const leader = stage.leadAmong(stage.allBut(...open.replicas.map(({ nodeId }) => nodeId)))
    slowDown(stage, leader, prng.between(100, 800))
    neverStops(stage, prng.between(500, 1500))
    stage.promise(stage.open.id === open.id, 'a slow leader takes no partition away from anybody')
    stage.roll()
    stage.untilGoesOn(open.id)
  },
)

const longStall = (who: 'raft leader' | 'replica' | 'everybody'): ClusterScenario =>
  story(
    who === 'everybody' ? 'long-stall-of-everybody' : `long-stall-of-the-${who.replace(' ', '-')}`,
    who === 'everybody'
      ? 'all nodes are paused for longer than any lease, and resume at different times'
      : `the ${who.replace('raft', 'Raft')} is paused for longer than its lease, and then gets all delayed messages`,
    busy,
    stage => {
      stage.begin()
      const { cluster, prng } = stage
      const { leader } = cluster
      const replica = prng.pick(stage.others)
      if (who === 'replica') stage.leadAwayFrom(replica)
      const sleepers =
        who === 'everybody' ? stage.allNodes : [who === 'replica' ? replica : (leader?.host.nodeId ?? replica)]
      for (const nodeId of sleepers) cluster.stall(nodeId, prng.between(2000, 5000))
      stage.until('they are awake', () => cluster.hosts.every(host => !host.isStalled))
      stage.untilWritten()
    },
  )

const backlogLimit = story(
  'backlog-limit',
  'a follower falls behind by more than the backlog limit: the segment is sealed without it',
  { ...busy, chain: { ...chain, backlogBytesMax: 5000, replicaTimeoutMs: 20_000, rollRecords: 1_000_000 } },
  stage => {
    stage.begin()
    const { open, prng, writer } = stage
    const replica = prng.pick(stage.others)
    stage.leadAwayFrom(replica)
    const acks = stage.lose((from, to, message) => from === replica && to === writer && isChain(message))
    stage.until('the segment is sealed', () => stage.open.id !== open.id)
    stage.promise(stage.segment(open.id)?.sealReason === 'replica lost', 'it is sealed because a replica is lost')
    acks()
    stage.untilGoesOn(open.id)
  },
)

const pipelineLimit = story(
  'uncommitted-limit',
  'no follower acknowledges for a while: the leader accepts batches up to its limit, and refuses the rest for a retry',
  { ...busy, chain: { ...chain, uncommittedBytesMax: 600, replicaTimeoutMs: 5000 } },
  stage => {
    stage.begin()
    const { prng, run, writer } = stage
    const acks = stage.hold((_, to, message) => to === writer && isChain(message, 'ack'))
    const { tallies } = run.clients
    const before = tallies['definite refusals']
    stage.until('producers are refused', () => tallies['definite refusals'] > before + 3)
    stage.wait(prng.between(0, 1000))
    acks.letGo()
    stage.untilWritten()
  },
)

const slowMinority = story(
  'slow-minority-never-stops-commits',
  'one follower has a slow disk, network or event loop: the other replicas commit without a pause',
  { ...busy, chain: { ...chain, replicaTimeoutMs: 600 } },
  stage => {
    stage.begin()
    const { prng, cluster } = stage
    for (let i = 0; i < 3; i++) {
      const replica = prng.pick(stage.others)
      stage.leadAwayFrom(replica)
      const slowness = prng.pick(['disk', 'links', 'loop'])
      const held =
        slowness === 'links' ? stage.hold((from, to) => (from === replica || to === replica) && prng.chance(0.7)) : null
      if (slowness === 'disk') slowDown(stage, replica, prng.between(100, 800))
      if (slowness === 'loop') cluster.stall(replica, prng.between(300, 2000))
      neverStops(stage, prng.between(500, 2000))
      held?.letGo('backwards')
      cluster.host(replica).disk.settings = stage.run.conditions.disk
      stage.wait(prng.between(0, 500))
    }
    stage.untilWritten()
  },
)

const replicaWithoutRoom = story(
  'replica-without-room',
  'one follower’s disk is full for a long time: one roll drops it, and it becomes a replica again when it has free space',
  prng => {
    const nodes = prng.pick([2, 3])
    return { ...busy, chain: { ...chain, replicaTimeoutMs: 3000 }, tuning: { nodes, replicas: nodes, minInsync: 1 } }
  },
  stage => {
    stage.begin()
    const { open, cluster, prng } = stage
    const host = cluster.host(prng.pick(stage.others))
    host.isFull = true
    stage.untilGoesOn(open.id)
    const { id } = stage.open
    neverStops(stage, prng.between(5000, 10_000))
    stage.promise(stage.open.id === id, 'a node without room is not asked to take part again and again')
    host.isFull = false
    stage.until('there are all copies again', () => stage.open.replicas.length === cluster.tuning.replicas)
    stage.untilWritten()
  },
)

const writerWithoutRoom = story(
  'writer-without-room',
  'the partition leader’s disk is full for a long time: another node leads until it has free space, and no record is lost',
  prng => {
    const nodes = prng.pick([2, 3])
    const replicas = prng.between(1, nodes)
    return { ...busy, chain: { ...chain, replicaTimeoutMs: 3000 }, tuning: { nodes, replicas, minInsync: 1 } }
  },
  stage => {
    stage.begin()
    const { open, cluster, prng } = stage
    const full = open.writer
    cluster.host(full).isFull = true
    stage.until('another one writes', () => stage.open.state === 'open' && stage.open.writer !== full)
    neverStops(stage, prng.between(5000, 10_000))
    stage.promise(stage.open.writer !== full, 'a node without room writes nothing')
    cluster.host(full).isFull = false
    stage.until('there are all copies again', () => stage.open.replicas.length === cluster.tuning.replicas)
    stage.untilWritten()
  },
)

export function slowDown(stage: Stage, nodeId: NodeId, syncMeanMs: number): void {
  stage.cluster.host(nodeId).disk.settings = { syncMinMs: syncMeanMs / 4, syncMeanMs, failure: 0 }
}

/** The longest allowed pause in commits. It leaves time for a roll. */
const pauseMsMax = 1500

/** Checks L4 for `forMs`: appended records keep being committed, without a long pause. */
function neverStops(stage: Stage, forMs: number): void {
  const { cluster } = stage
  const untilMs = cluster.nowMs + forMs
  let reached = 0
  let sinceMs = cluster.nowMs
  while (cluster.nowMs < untilMs) {
    stage.wait(20)
    const commit = Math.max(stage.open.base, stage.committed())
    if (commit > reached || !stage.isInFlight) sinceMs = cluster.nowMs
    reached = Math.max(commit, reached)
    const pausedMs = cluster.nowMs - sinceMs
    stage.promise(pausedMs < pauseMsMax, `L4: what was appended was not committed for ${Math.round(pausedMs)} ms`)
  }
}

export const slownesses: readonly ClusterScenario[] = [
  slowReplica,
  slowWriterDisk,
  slowRaftDisk,
  longStall('raft leader'),
  longStall('replica'),
  longStall('everybody'),
  backlogLimit,
  pipelineLimit,
  slowMinority,
  replicaWithoutRoom,
  writerWithoutRoom,
]
