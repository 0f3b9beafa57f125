/** Scenarios in which an operator reassigns partitions to other nodes, as with Kafka's tools. */
import type { NodeId } from '../../../src/base/ids.ts'
import { moveOf } from '../../../src/cluster/assignment.ts'
import type { ClusterScenario } from '../run.ts'
import { story } from './stage.ts'

/** Small segments, so that there are sealed segments to copy. */
const staging = { tuning: { nodes: 5 }, clients: { producers: 3, producerPauseMs: 15 }, chain: { rollRecords: 100 } }

const sentElsewhere = story(
  'sent-elsewhere',
  'a partition is reassigned under load: all its data moves, no client notices, and the first new replica becomes the leader',
  staging,
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    for (let i = 0; i < 3; i++) {
      stage.until('there is something to copy', () => stage.record.chain.length > 2 + i)
      const recoveries = cluster.witness.reached.recoveries
      const there = stage.open.replicas.map(({ nodeId }) => nodeId)
      const nodes = [...stage.allBut(...there), prng.pick(there)].sort(() => prng.float() - 0.5)
      stage.untilNowAndThen('it is on its way', () => {
        if (stage.record.assignment.join() !== nodes.join()) cluster.reassign(0, nodes)
        return stage.record.assignment.join() === nodes.join()
      })
      const isThere = () => moveOf(stage.record) === null && stage.writer === nodes[0]
      stage.until('it is there', isThere)
      stage.promise(cluster.witness.reached.recoveries === recoveries, 'nothing has to be recovered')
      stage.untilWritten()
    }
  },
)

const calledOff = story(
  'move-called-off',
  'a partition is reassigned to nodes of which one is down: when the reassignment is cancelled, it returns to its former nodes',
  staging,
  stage => {
    stage.begin()
    const { cluster, prng } = stage
    stage.until('there is something to copy', () => stage.record.chain.length > 3)
    const home = stage.open.replicas.map(({ nodeId }) => nodeId)
    const others = stage.allBut(...home)
    const absent = prng.pick(others)
    cluster.crash(absent)
    stage.untilNowAndThen('it is on its way', () => {
      if (moveOf(stage.record) === null) cluster.reassign(0, [...others, home[0] as NodeId])
      return moveOf(stage.record) !== null
    })
    stage.wait(prng.between(0, 5000))
    stage.promise(moveOf(stage.record)?.adding.includes(absent) === true, 'it waits for a node that is down')
    stage.untilNowAndThen('it goes back', () => {
      if (moveOf(stage.record) !== null) cluster.reassign(0, [])
      return moveOf(stage.record) === null
    })
    const isAtHome = () => stage.record.chain.every(one => one.replicas.every(({ nodeId }) => home.includes(nodeId)))
    stage.until('it is where it was', isAtHome)
    stage.untilWritten()
    cluster.startNode(absent)
  },
)

export const moves: readonly ClusterScenario[] = [sentElsewhere, calledOff]
