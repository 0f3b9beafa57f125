/** Machines, disks and links that stay bad for a minute. The cluster must make progress, and with few leader changes. */
import type { NodeId } from '../../../src/base/ids.ts'
import type { PeerMessage } from '../../../src/node/peer-messages.ts'
import { nodeSettings } from '../../../src/node/settings.ts'
import { steadyStyle } from '../producer.ts'
import { slowDown } from './slowness.ts'
import { isChain, type Stage, story } from './stage.ts'

const partitions = 6
const { resendMs, replicaTimeoutMs, appendBytesMax, inflightBytesMax } = nodeSettings.chain
const likeProduction = {
  tuning: { nodes: 3, partitions, founders: 'all' },
  raft: nodeSettings.raft,
  chain: { resendMs, replicaTimeoutMs, appendBytesMax, inflightBytesMax },
  clients: { producers: 0, followers: 0, producerPauseMs: 200, readerPauseMs: 1000 },
} as const

const stepMs = 50
const segmentsOf = ({ cluster }: Stage) => cluster.partitions.map(({ index }) => cluster.openSegment(index))
const leaderChanges = (stage: Stage) => segmentsOf(stage).reduce((sum, { leaderEpoch }) => sum + leaderEpoch, 0)
const leads = (stage: Stage, nodeId: NodeId) => segmentsOf(stage).some(({ writer }) => writer === nodeId)
const termOf = ({ cluster }: Stage) => Math.max(...cluster.live.map(({ node }) => node.raft.term))
const isSick = ({ cluster }: Stage, nodeId: NodeId) => cluster.live.some(({ node }) => node.isSick(nodeId))

/** Begins a scenario on a network that keeps messages in order, as a connection does. */
function begin(stage: Stage): void {
  const { network } = stage.cluster
  network.settings = { ...network.settings, delayMeanMs: 0, doubling: 0 }
  stage.begin()
  stage.until('all nodes lead', () => stage.allNodes.every(nodeId => leads(stage, nodeId)))
  stage.wait(6000)
}

/** Calls `step` regularly. No partition may stand still for 15 s, and leaders may change `changesMax` times. */
function endure(stage: Stage, forMs: number, changesMax: number, step = () => {}): void {
  const { cluster, run } = stage
  const before = leaderChanges(stage)
  for (let passedMs = 0; passedMs < forMs; passedMs += stepMs) {
    step()
    stage.wait(stepMs)
    const oldestMs = Math.min(...cluster.partitions.map(({ index }) => run.clients.lastAcknowledgedAtMs(index)))
    stage.promise(cluster.nowMs - oldestMs < 15_000, 'a partition has acknowledged nothing for 15 s')
  }
  const changes = leaderChanges(stage) - before
  stage.promise(changes <= changesMax, `leaders changed ${changes} times`)
}

/** Returns a step that makes each node stall and run in turn. */
function stalling({ cluster, allNodes }: Stage, stallMs: () => number, runMs: () => number): () => void {
  const dueMs = new Map(allNodes.map(nodeId => [nodeId, cluster.nowMs + runMs()]))
  return () => {
    for (const [nodeId, atMs] of dueMs) {
      if (atMs > cluster.nowMs) continue
      const forMs = stallMs()
      cluster.stall(nodeId, forMs)
      dueMs.set(nodeId, cluster.nowMs + forMs + runMs())
    }
  }
}

const allStall = story(
  'all-stall',
  'every machine stalls repeatedly for 2 s: timeouts lengthen, and failover is fast again once the stalls end',
  likeProduction,
  stage => {
    const { cluster, prng } = stage
    begin(stage)
    const step = stalling(
      stage,
      () => 2000,
      () => prng.between(3000, 9000),
    )
    endure(stage, 40_000, 3 * partitions, step)
    endure(stage, 30_000, 0, step)
    stage.wait(90_000)
    const { writer } = stage
    cluster.stall(writer, 8000)
    stage.promise(
      cluster.until(() => stage.writer !== writer, 5000),
      'timeouts are short again',
    )
  },
)

const slowProcessors = story(
  'slow-processors',
  'all nodes are short of CPU: the controller stays the same, and no node is replaced before its lengthened lease expires',
  likeProduction,
  stage => {
    const { cluster, prng } = stage
    begin(stage)
    const step = stalling(
      stage,
      () => prng.between(300, 1200),
      () => prng.between(20, 200),
    )
    endure(stage, 30_000, partitions, step)
    const term = termOf(stage)
    endure(stage, 20_000, 0, () => {
      step()
      stage.promise(
        cluster.live.every(({ node }) => node.isLeased),
        'every node keeps its lease',
      )
    })
    stage.promise(termOf(stage) === term, 'the controller stays')
    // Cuts a node off, in half of the runs while leases get short again. The witness checks the end of its lease, under
    // this controller or the next.
    if (prng.chance(0.5))
      stage.until('new leases are short', () => cluster.leader?.metadata.leaseLength.newMs === 0, 90_000)
    const nodeId = prng.pick(stage.allNodes)
    cluster.cut([nodeId], stage.allBut(nodeId))
    // This covers the longest election plus the next controller's longest wait.
    stage.wait(25_000)
    stage.promise(!leads(stage, nodeId), 'a silent node is replaced within the bound')
  },
)

/** Lets a node receive two thirds of the batches that it has been getting. Returns a function that ends that. */
function thinLink(stage: Stage, nodeId: NodeId): () => void {
  const { cluster } = stage
  const bytesOf = (sent: PeerMessage) =>
    sent.type === 'chain' && 'batches' in sent.message
      ? sent.message.batches.reduce((sum, one) => sum + one.bytes, 0)
      : 0
  let bytes = 0
  let msPerByte = 0
  let freeMs = 0
  cluster.network.interceptors.push((_from, to, message, deliver) => {
    const size = to === nodeId ? bytesOf(message as PeerMessage) : 0
    bytes += size
    if (size * msPerByte === 0) return false
    freeMs = Math.max(freeMs, cluster.nowMs) + size * msPerByte
    cluster.timeline.after(freeMs - cluster.nowMs, null, deliver)
    return true
  })
  stage.wait(4000)
  msPerByte = 6000 / bytes
  return () => cluster.network.healAll()
}

/** Each link of a node waits for retransmissions now and then, but never for so long that its connection ends. */
function lostPackets(stage: Stage, nodeId: NodeId): () => void {
  const { cluster, prng, allNodes } = stage
  let isLossy = true
  for (const peerId of allNodes.filter(one => one !== nodeId)) {
    let held: (() => void)[] | null = null
    const hold = () => {
      if (!isLossy) return
      held = []
      cluster.timeline.after(1600, null, () => {
        for (const deliver of held ?? []) deliver()
        held = null
        stage.node(peerId)?.node.conditions.noteSilence(nodeId)
        cluster.timeline.after(prng.between(4000, 6000), null, hold)
      })
    }
    cluster.network.interceptors.push(
      (from, to, _message, deliver) => from === nodeId && to === peerId && held?.push(deliver) !== undefined,
    )
    cluster.timeline.after(prng.between(0, 2000), null, hold)
  }
  return () => {
    isLossy = false
  }
}

function slowDisk(stage: Stage, nodeId: NodeId): () => void {
  slowDown(stage, nodeId, 1500)
  return () => {
    stage.cluster.host(nodeId).disk.settings = stage.run.conditions.disk
  }
}

const sickNode = (name: string, fault: typeof slowDisk) =>
  story(
    name,
    'a node that is much slower than the others gives up its partitions, and leads again when it has recovered',
    likeProduction,
    stage => {
      begin(stage)
      const nodeId = stage.prng.pick(stage.allNodes)
      const end = fault(stage, nodeId)
      endure(stage, 20_000, partitions)
      stage.promise(!leads(stage, nodeId) && stage.cluster.leader?.host.nodeId !== nodeId, 'a sick node does not lead')
      endure(stage, 30_000, partitions)
      end()
      stage.promise(
        stage.cluster.until(() => leads(stage, nodeId), 90_000),
        'it gets partitions back',
      )
    },
  )

const allDisksSlow = story('all-disks-slow', 'if all nodes are slow, no leader moves', likeProduction, stage => {
  begin(stage)
  for (const host of stage.cluster.hosts) host.disk.settings = { syncMinMs: 500, syncMeanMs: 50, failure: 0 }
  endure(stage, 40_000, 0)
})

const oneCutLink = story(
  'one-cut-link',
  'two nodes reach the controller but not each other: one gives up its partitions, so that every leader reaches every coordinator',
  likeProduction,
  stage => {
    const { cluster } = stage
    begin(stage)
    const [one, two] = cluster.live.filter(node => node !== cluster.leader)
    if (one === undefined || two === undefined) return stage.cut('a node is down')
    const leading = () => [one, two].filter(({ host }) => leads(stage, host.nodeId)).length
    const heal = stage.disconnect(one.host.nodeId, two.host.nodeId)
    endure(stage, 20_000, partitions)
    stage.promise(leading() === 1, 'one end of the link leads')
    endure(stage, 30_000, 0)
    heal()
    stage.promise(
      cluster.until(() => leading() === 2, 90_000),
      'it gets partitions back',
    )
  },
)

const twoZones = story(
  'two-zones',
  'two zones of two nodes lose their links in any order: the leaders reach each other, and idle partitions stay writable',
  prng => ({
    ...likeProduction,
    tuning: { ...likeProduction.tuning, nodes: 5, partitions: 15, replicas: prng.pick([2, 3]) },
    clients: { ...likeProduction.clients, producerPauseMs: 6000 },
  }),
  stage => {
    const { cluster, prng, run } = stage
    stage.wait(20_000)
    const others = stage.allBut(stage.leadAmong(stage.allNodes))
    const west = [0, 1].flatMap(() => others.splice(prng.between(0, others.length), 1))
    const heals = west.flatMap(nodeId => {
      stage.wait(prng.pick([0, 1000]))
      // A link is silent for a while before its ends notice that.
      cluster.cut([nodeId], others)
      stage.wait(1500)
      cluster.heal([nodeId], others)
      return others.map(peerId => stage.disconnect(nodeId, peerId))
    })
    stage.wait(20_000)
    const leading = [west, others].filter(zone => zone.some(nodeId => leads(stage, nodeId)))
    stage.promise(leading.length === 1, 'one of the zones leads')
    for (const { index } of cluster.partitions) run.clients.addProducer(index, steadyStyle(prng, 500))
    stage.wait(10_000)
    endure(stage, 20_000, cluster.partitions.length)
    for (const heal of heals) heal()
  },
)

/** Delays the appends that `isMeant` selects, as a long queue does. Returns a function that ends that. */
function queueAppends({ cluster }: Stage, isMeant: (from: number, to: number) => boolean): () => void {
  cluster.network.interceptors.push((from, to, message, deliver) => {
    const isQueued = isChain(message as PeerMessage, 'append') && isMeant(from, to)
    if (isQueued) cluster.timeline.after(1200, null, deliver)
    return isQueued
  })
  return () => cluster.network.healAll()
}

const bulkProducer = story(
  'bulk-producer',
  'a producer saturates the network link of whichever node leads its partition: no node is marked as sick',
  likeProduction,
  stage => {
    begin(stage)
    const end = queueAppends(stage, from => from === stage.writer)
    const mustBeWell = () => stage.promise(!stage.allNodes.some(nodeId => isSick(stage, nodeId)), 'load is no sickness')
    endure(stage, 40_000, partitions, () => {
      const traffic = stage.node(stage.writer)?.trafficOf(0)
      if (traffic !== undefined) traffic.bytesIn += 3000 * stepMs
      mustBeWell()
    })
    end()
    endure(stage, 30_000, partitions, mustBeWell)
  },
)

function restart(stage: Stage, nodeId: NodeId, end: 'stop' | 'crash'): void {
  const { cluster } = stage
  cluster[end](nodeId)
  stage.until('others lead', () => stage.node(nodeId) === null && !leads(stage, nodeId))
  // A simulated crash may go unnoticed, whereas a real connection times out.
  for (const { node } of cluster.live) node.losePeer(nodeId)
  stage.wait(500)
  cluster.startNode(nodeId)
}

const busyStart = story(
  'busy-start',
  'a node lags after a graceful restart: it is marked as sick only if the lag continues after its startup',
  likeProduction,
  stage => {
    begin(stage)
    const nodeId = stage.prng.pick(stage.allNodes)
    restart(stage, nodeId, 'stop')
    const end = queueAppends(stage, (_, to) => to === nodeId)
    endure(stage, 40_000, 2 * partitions, () => {
      const symptoms = stage.cluster.live.flatMap(({ node }) => node.conditions.all.symptoms)
      stage.promise(symptoms.length === 0, 'a start has no symptoms')
    })
    stage.promise(
      stage.cluster.until(() => isSick(stage, nodeId), 40_000),
      'a lasting lag counts',
    )
    end()
  },
)

const crashesInTurn = story(
  'crashes-in-turn',
  'two of three nodes crash twice each: they are marked as sick, and the third is not',
  likeProduction,
  stage => {
    begin(stage)
    const well = stage.prng.pick(stage.allNodes)
    const crashing = stage.allBut(well)
    for (const [at, nodeId] of [...crashing, ...crashing].entries()) {
      restart(stage, nodeId, 'crash')
      endure(stage, 4000, 2 * partitions, () => stage.promise(!isSick(stage, well), 'a crash blames no other node'))
      stage.promise(isSick(stage, nodeId) === at >= crashing.length, 'the second crash makes a node sick')
    }
  },
)

const dropOuts = story(
  'drop-outs',
  'a node crashes or disconnects every 9 s: it gets no replicas until it is stable, so segments stop rolling',
  likeProduction,
  stage => {
    const { cluster, prng } = stage
    begin(stage)
    const nodeId = prng.pick(stage.allNodes)
    const isCrash = prng.chance(0.5)
    const dropOut = (times: number) => {
      for (let i = 0; i < times; i++) {
        if (isCrash) restart(stage, nodeId, 'crash')
        const heals = isCrash ? [] : stage.allBut(nodeId).map(peerId => stage.disconnect(nodeId, peerId))
        stage.wait(2000)
        for (const heal of heals) heal()
        stage.wait(7000)
      }
      return segmentsOf(stage).map(({ id }) => id)
    }
    const before = dropOut(3)
    const after = dropOut(5)
    const rolled = after.filter(id => !before.includes(id)).length
    stage.promise(rolled === 0, `${rolled} partitions have rolled`)
    stage.promise(
      cluster.until(() => segmentsOf(stage).every(({ replicas }) => replicas.length === 3), 30_000),
      'it gets replicas again',
    )
  },
)

const relapses = story(
  'relapses',
  'a node that keeps crashing waits longer each time until it leads again, and one that restarts as planned does not',
  likeProduction,
  stage => {
    const { cluster } = stage
    begin(stage)
    const nodeId = stage.writer
    const waitAfter = (end: 'stop' | 'crash') => {
      stage.wait(1000)
      restart(stage, nodeId, end)
      const sinceMs = cluster.nowMs
      stage.promise(
        cluster.until(() => leads(stage, nodeId), 60_000),
        'it gets partitions back',
      )
      return cluster.nowMs - sinceMs
    }
    for (const end of ['stop', 'stop', 'crash'] as const)
      stage.promise(waitAfter(end) < 15_000, `a ${end} is no relapse`)
    const second = waitAfter('crash')
    const third = waitAfter('crash')
    stage.promise(second > 15_000 && third > second + 5000, `it waits ${second} and ${third} ms`)
  },
)

export const degradedStories = [
  ...[allStall, slowProcessors, allDisksSlow, oneCutLink, twoZones, relapses],
  ...[bulkProducer, busyStart, crashesInTurn, dropOuts],
  ...[
    sickNode('one-thin-link', thinLink),
    sickNode('one-loses-packets', lostPackets),
    sickNode('one-sick-disk', slowDisk),
  ],
]
