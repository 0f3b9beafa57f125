/** Scenarios in which nodes join or shut down gracefully. Clients should not notice. */
import type { NodeId } from '../../../src/base/ids.ts'
import type { ClusterScenario } from '../run.ts'
import { type Stage, story } from './stage.ts'

const newCluster = story(
  'founded-by-one',
  'one node founds a cluster and the others join: a second later all are voters, and every partition has all its replicas',
  { tuning: { founders: 'one' } },
  stage => {
    const { cluster } = stage
    const voters = () => cluster.leader?.membership.filter(({ role }) => role === 'voter').length
    stage.until('all nodes are voters', () => voters() === cluster.hosts.length)
    stage.promise(cluster.nowMs < 1000, `a new cluster is whole within a second, not ${cluster.nowMs.toFixed(0)} ms`)
    stage.begin()
  },
)

/** The longest that a partition may be without a writer when its writer shuts down gracefully. */
const gapMsMax = 100

/** Runs until `isOver`, and returns the longest interval in which no writer would have accepted a record. */
function longestGap(stage: Stage, isOver: () => boolean): number {
  let longestMs = 0
  let writableMs = stage.cluster.nowMs
  stage.until('the node has stopped', () => {
    const { nowMs } = stage.cluster
    if (stage.writing()?.phase === 'writing') writableMs = nowMs
    longestMs = Math.max(longestMs, nowMs - writableMs)
    return isOver()
  })
  return longestMs
}

const handOver = story(
  'leaves-in-good-order',
  'nodes stop gracefully, one after the other: each first hands over its partitions and the Raft leadership',
  { tuning: { partitions: 3 }, clients: { producers: 3 } },
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    for (const nodeId of [stage.writer, ...stage.allNodes] as NodeId[]) {
      stage.until('all copies are there', () => stage.open.replicas.length === 3)
      stage.wait(prng.between(200, 1000))
      const wroteBefore = stage.writer === nodeId
      const recoveries = cluster.witness.reached.recoveries
      const written = cluster.partitions.map(({ index }) => index).filter(index => cluster.writerOf(index) === nodeId)
      let isOver = false
      cluster.stop(nodeId, () => {
        isOver = true
      })
      const gapMs = longestGap(stage, () => isOver)
      const who = `node ${nodeId}${wroteBefore ? ', the writer,' : ''}`
      stage.promise(gapMs <= gapMsMax, `${who} leaves a partition without a writer for ${gapMs.toFixed(0)} ms`)
      const isIn = (index: number) => cluster.openSegment(index).replicas.some(replica => replica.nodeId === nodeId)
      stage.promise(!written.some(isIn), `nobody counts on ${who} for what it wrote`)
      stage.untilWritten()
      stage.promise(cluster.witness.reached.recoveries === recoveries, `nothing of ${who} has to be recovered`)
      stage.wait(prng.between(10, 300))
      cluster.startNode(nodeId)
      stage.until('it is back', () => stage.node(nodeId)?.chain != null)
    }
  },
)

const rotation = story(
  'writers-take-turns',
  'a topic’s leader rotates with each full segment, and every node gets a turn',
  { tuning: { rotates: true }, chain: { rollRecords: 60 }, clients: { producers: 3, producerPauseMs: 15 } },
  stage => {
    stage.begin()
    const { allNodes } = stage
    const recoveries = stage.cluster.witness.reached.recoveries
    for (let i = 0; i < 2 * allNodes.length; i++) {
      const { open, writer } = stage
      stage.untilGoesOn(open.id)
      const next = allNodes.find(nodeId => nodeId > writer) ?? allNodes[0]
      stage.promise(stage.writer === next, `node ${next} follows node ${writer}, not node ${stage.writer}`)
    }
    stage.promise(stage.cluster.witness.reached.recoveries === recoveries, 'nothing has to be recovered')
  },
)

export const comings: readonly ClusterScenario[] = [newCluster, handOver, rotation]
