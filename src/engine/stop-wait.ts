/**
 * Delays a graceful shutdown while another node is away (`tidelog.stop.wait.ms`), because a supervisor that stops nodes in
 * a fixed order does not check the others. The wait is a health note, from which other nodes learn of it too.
 */
import type { NodeId } from '../base/ids.ts'
import { type Clock, sleep } from '../io/clock.ts'
import { type ClusterNote, nodesText } from '../wire/internal/cluster-findings.ts'
import type { Engine } from './engine.ts'
import { viewCluster } from './health/cluster-view.ts'

const checkMs = 500

/** Resolves when this node should begin its shutdown. `say` gets each new reason for waiting. */
export async function waitToStop(
  engine: Engine,
  clock: Clock,
  waitMs: number,
  say: (message: string) => void,
): Promise<void> {
  if (waitMs === 0) return
  const untilMs = clock.monotonicMs() + waitMs
  const self = `node ${engine.nodeId}`
  let message = `${self} is about to stop`
  engine.health.addNotes((): ClusterNote[] => [{ code: 'NODE_STOPPING', message }])
  for (let wasClear = false; clock.monotonicMs() < untilMs; await sleep(clock, checkMs)) {
    if (engine.node.isOver) return
    const stopping = await engine.health.stoppingNodes()
    if (engine.node.others.every(nodeId => stopping.includes(nodeId) || !engine.node.isLive(nodeId))) return
    await engine.health.countReplicas()
    const awaited = awaitedNodes(engine, stopping)
    // Another node may have ended its wait just before this one began. A second check finds it leaving.
    if (awaited.length === 0 && (wasClear || stopping.length === 0)) return
    wasClear = awaited.length === 0
    const reason = `${self} was told to stop, and serves on for up to ${Math.ceil(waitMs / 1000)} s while it waits for ${nodesText(awaited)}`
    if (wasClear || reason === message) continue
    message = reason
    say(message)
  }
  say(`${self} stops although another node is away, because tidelog.stop.wait.ms has passed`)
}

/** The nodes that are down, lack replicas or a vote, or stop first. None if the cluster does not rely on this node. */
function awaitedNodes(engine: Engine, stopping: readonly NodeId[]): NodeId[] {
  const { nodes, drains } = viewCluster(engine, engine.topics(), 0)
  const members = nodes.filter(({ nodeId }) => !drains.some(drain => drain.nodeId === nodeId && drain.isRemovable))
  if (!members.some(({ nodeId, isUp }) => nodeId === engine.nodeId && isUp)) return []
  return members.flatMap(({ nodeId, behind, isVoter, staysLearner = false }) => {
    const isWhole = engine.node.isStaying(nodeId) && behind === 0 && (isVoter || staysLearner)
    const goesFirst = nodeId > engine.nodeId && stopping.includes(nodeId)
    return nodeId !== engine.nodeId && (!isWhole || goesFirst) ? [nodeId] : []
  })
}
