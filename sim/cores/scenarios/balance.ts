/**
 * Scenarios in which rolls move load: to a node that joins, off a node that drains, and between unevenly loaded nodes.
 */
import type { NodeId } from '../../../src/base/ids.ts'
import { coolDownMs } from '../../../src/cluster/control/balancer.ts'
import { loadOf } from '../../../src/cluster/node-load.ts'
import type { ClusterScenario } from '../run.ts'
import { type Stage, story } from './stage.ts'
import { drain } from './voters.ts'

const partitions = 12
const quiet = { producers: 0, followers: 0, samplers: 0, producerPauseMs: 400 }

const loadAt = ({ cluster }: Stage, nodeId: number) => loadOf(cluster.witness.reference.loads, nodeId as NodeId)

const writersOf = ({ cluster }: Stage) => cluster.partitions.map(({ index }) => cluster.writerOf(index))

const joins = story(
  'new-node-takes-its-share',
  'a fourth node joins under load: within 5 s it has a quarter of the leaders and open replicas, and no older segments',
  { tuning: { nodes: 3, partitions }, clients: { ...quiet, producerPauseMs: 100 } },
  stage => {
    const { cluster } = stage
    stage.begin()
    const firstNew = cluster.witness.reference.nextSegmentId
    const nodeId = cluster.add()
    stage.wait(5000)
    const { writers, copies } = loadAt(stage, nodeId)
    stage.promise(writers === partitions / 4, `the new node writes ${writers} of ${partitions} partitions`)
    stage.promise(Math.abs(copies - (3 * partitions) / 4) <= 1, `the new node has ${copies} open replicas`)
    const history = [...cluster.host(nodeId).disk.written.segments.keys()].filter(
      id => id < firstNew && cluster.partitions.every(({ index }) => cluster.openSegment(index).id !== id),
    )
    stage.promise(history.length === 0, `segments ${history} were copied to the new node`)
  },
)

const drains = story(
  'draining-node-gives-up-its-open-segments',
  'a node is drained, and the controller may change: within 5 s the node has no open segment, as leader or as follower',
  prng => ({ tuning: { nodes: 4, partitions, rotates: prng.chance(0.3) }, clients: quiet }),
  stage => {
    const { cluster, prng } = stage
    stage.begin()
    const nodeId = stage.writer
    drain(stage, nodeId)
    if (prng.chance(0.5)) cluster.leader?.transfer(prng.pick(stage.allNodes))
    const isEmpty = () => loadAt(stage, nodeId).writers + loadAt(stage, nodeId).copies === 0
    stage.promise(cluster.until(isEmpty, 5000), `node ${nodeId} still has ${JSON.stringify(loadAt(stage, nodeId))}`)
    stage.untilWritten()
  },
)

const steady = story(
  'steady-load-moves-nothing',
  'one node leads all busy partitions: they are spread out within 20 s, and small changes of load then move nothing',
  { tuning: { nodes: 3, partitions, tickMs: 40 }, clients: { ...quiet, producerPauseMs: 2000 } },
  stage => {
    const { cluster, prng } = stage
    // The plan that follows the nodes' start may come before or after the first measurement, so the load begins later.
    const atStart = writersOf(stage)
    stage.wait(7000)
    // The partitions that went to a late node may not move again at once.
    if (`${writersOf(stage)}` !== `${atStart}`) stage.wait(coolDownMs)
    const hot = stage.writer
    const rates = writersOf(stage).map(writer => (writer === hot ? 6_000_000 : 0))
    const small = rates.indexOf(0)
    const serve = (seconds: number, waver: (index: number) => number) => {
      for (let second = 0; second < seconds; second++) {
        for (const [index, rate] of rates.entries()) {
          const counters = stage.node(cluster.writerOf(index))?.trafficOf(index)
          if (counters !== undefined) counters.bytesIn += Math.round(rate * (0.95 + 0.1 * prng.float()) + waver(index))
        }
        stage.wait(1000)
      }
    }
    // Four busy partitions on three nodes leave one with two; a fifth and a sixth make it even.
    rates[small] = 6_000_000
    rates[writersOf(stage).findIndex(writer => writer !== hot && writer !== cluster.writerOf(small))] = 6_000_000
    const first = writersOf(stage)
    serve(19, () => 0)
    stage.promise(`${writersOf(stage)}` === `${first}`, 'partitions moved before the load had been uneven for 20 s')
    serve(12, () => 0)
    const before = writersOf(stage)
    const moved = before.filter((writer, index) => writer !== first[index]).length
    stage.promise(moved <= 4, `${moved} partitions moved, where two busy and two idle ones are enough`)
    const busy = stage.allNodes.map(nodeId => rates.filter((rate, at) => rate > 0 && before[at] === nodeId).length)
    stage.promise(`${busy}` === '2,2,2', `the nodes serve ${busy} busy partitions`)
    // A wavering load must move nothing: the partitions that just moved to the first node may not move again so soon.
    serve(30, index => (before[index] === stage.allBut(hot)[0] && rates[index] === 0 ? 300_000 : 0))
    stage.promise(`${writersOf(stage)}` === `${before}`, 'partitions moved although no node was 10 % off the mean')
  },
)

export const balanceStories: readonly ClusterScenario[] = [joins, drains, steady]
