/**
 * Sums the last hour's history of all nodes, and reports which nodes' data is missing. A node keeps its history
 * (`MetricsHistoryBuffer`) only in memory and loses it on a restart.
 */
import type { NodeId, TopicId } from '../../base/ids.ts'
import type { ClusterNode, Traffic } from '../../engine/api/storage.ts'
import type { ClusterMetricsCollector, Reply } from './activity.ts'
import { historyApi } from './messages.ts'
import type { NodeEvent } from './node-events.ts'
import { type Point, slotCount, slotMs, sumTraffic } from './ring.ts'

export interface HistoryQuery {
  readonly nodes: readonly Pick<ClusterNode, 'nodeId' | 'isUp' | 'incarnation'>[]
  readonly nowMs: number
  /** Null selects all topics. */
  readonly topicIds: readonly TopicId[] | null
  readonly maySeeGroup: (groupId: string) => boolean
}

export interface ClusterHistory {
  /** Start time of the first point. Each point covers one time slot of ten seconds. */
  readonly fromMs: number
  /**
   * One point per time slot. A value is NaN if no node has data for the slot, or if a running node could not measure
   * it.
   */
  readonly points: readonly Point[]
  /**
   * Time ranges whose sums may be too low: the named node may have served clients then, but its data is unavailable.
   */
  readonly missing: readonly { readonly nodeId: NodeId; readonly fromMs: number; readonly toMs: number }[]
  /** The current rates, or null if a live node has not responded. */
  readonly current: Traffic | null
}

type History = Reply<typeof historyApi>

export async function clusterHistory(
  activity: Pick<ClusterMetricsCollector, 'ask' | 'events'>,
  { nodes, nowMs, topicIds, maySeeGroup }: HistoryQuery,
): Promise<ClusterHistory> {
  const firstSlot = Math.floor(nowMs / slotMs) - slotCount
  const fromMs = firstSlot * slotMs
  const askNode = async (nodeId: NodeId) => {
    const all = await activity.ask(nodeId, historyApi, { firstSlot, topicIds, groupIds: null })
    if (all === null || all.groupIds.every(maySeeGroup)) return all
    return activity.ask(nodeId, historyApi, { firstSlot, topicIds, groupIds: all.groupIds.filter(maySeeGroup) })
  }
  const replies = await Promise.all(nodes.map(({ nodeId }) => askNode(nodeId)))
  const histories = replies.filter(reply => reply !== null)
  const points = Array.from({ length: slotCount }, (_, i) => sumAt(histories, i, fromMs))
  const { events } = activity
  const removed = events.filter(({ kind, nodeId }) => kind === 'removed' && !nodes.some(one => one.nodeId === nodeId))
  const unknownUntil = new Map(removed.map(({ nodeId, atMs }) => [nodeId, atMs]))
  for (const [i, { nodeId, incarnation }] of nodes.entries()) {
    const startedAtMs = replies[i]?.startedAtMs ?? Number.POSITIVE_INFINITY
    // A node in its first incarnation served no clients before it started, so none of its data is missing.
    if (replies[i] === null || incarnation > 1) unknownUntil.set(nodeId, startedAtMs)
  }
  const missing = [...unknownUntil].flatMap(([nodeId, untilMs]) => {
    const own = events.filter(event => event.nodeId === nodeId)
    const lacks = (i: number) => {
      const startMs = fromMs + i * slotMs
      return !Number.isNaN(points[i]?.bytesIn) && startMs + slotMs <= untilMs && mayHaveServed(own, startMs, untilMs)
    }
    return rangesOf(lacks).map(([from, to]) => ({ nodeId, fromMs: fromMs + from * slotMs, toMs: fromMs + to * slotMs }))
  })
  const isComplete = nodes.every(({ isUp }, i) => !isUp || replies[i] !== null)
  return { fromMs, points, missing, current: isComplete ? sumTraffic(histories.map(({ current }) => current)) : null }
}

/** Sums the traffic and lag of one time slot over the nodes that had started by the end of that slot. */
function sumAt(histories: readonly History[], index: number, fromMs: number): Point {
  const endMs = fromMs + (index + 1) * slotMs
  const points = histories.flatMap(({ startedAtMs, points }) => (startedAtMs < endMs ? (points[index] ?? []) : []))
  if (points.length === 0) return { recordsIn: Number.NaN, bytesIn: Number.NaN, bytesOut: Number.NaN, lag: Number.NaN }
  return { ...sumTraffic(points), lag: points.reduce((sum, { lag }) => sum + lag, 0) }
}

/**
 * Whether the node that `events` describe may have served clients in the time slot from `startMs`, before `untilMs`.
 * False only if the local node observed that the described node was down or had not joined yet.
 */
function mayHaveServed(events: readonly NodeEvent[], startMs: number, untilMs: number): boolean {
  const changes = events.filter(({ kind }) => ['joined', 'started', 'returned', 'down'].includes(kind))
  const next = changes.find(({ atMs }) => atMs > startMs)
  const wasAbsent = next?.kind === 'joined' || changes.findLast(({ atMs }) => atMs <= startMs)?.kind === 'down'
  // Ignore an event within one slot of `untilMs`: it is the start of the node's current process, which is observed
  // shortly before that process begins to record its history.
  return !wasAbsent || (next !== undefined && next.atMs < Math.min(startMs + slotMs, untilMs - slotMs))
}

function rangesOf(holds: (index: number) => boolean): [from: number, to: number][] {
  const ranges: [number, number][] = []
  for (let i = 0; i < slotCount; i++) {
    if (!holds(i)) continue
    const last = ranges.at(-1)
    if (last?.[1] === i) last[1]++
    else ranges.push([i, i + 1])
  }
  return ranges
}
