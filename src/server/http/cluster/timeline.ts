/**
 * Serves the timeline of rolls and failovers in the topics that the caller may describe. It includes node events if the
 * caller may describe the cluster.
 */

import { runSteps } from '../../../io/steps.ts'
import { type ChainEvent, chainEvents } from '../../../services/activity/chain-events.ts'
import { nodeEventsApi } from '../../../services/activity/messages.ts'
import { mergeEvents, type NodeEvent, nodeEventKinds } from '../../../services/activity/node-events.ts'
import { parametersIn } from '../query.ts'
import type { ReadCall } from '../route.ts'
import type { CallerView } from '../subject.ts'
import { maySeeCluster, selectTopics } from './selection.ts'
import { eventsOfKindMax, type Timeline, type TimelineEvent } from './types.ts'

const leaseMsMax = 10_000

export async function describeTimeline(seen: CallerView, { query }: ReadCall): Promise<Timeline> {
  const { topic } = parametersIn(query, ['topic'])
  const { metadata } = seen.engine().node
  const topics = selectTopics(seen, topic).flatMap(({ id }) => metadata.topics.get(id) ?? [])
  const [seals, ofNodes] = await Promise.all([
    runSteps(seen.clock, chainEvents(topics)),
    maySeeCluster(seen) ? nodeEvents(seen) : [],
  ])
  const events: TimelineEvent[] = [
    ...ofNodes.map(event => ({ kind: event.kind, atMs: Math.round(timeOf(event, seals)), node: event.nodeId })),
    ...seals.map(({ to, topics, ...seal }) => ({
      ...seal,
      to: [...to].sort((a, b) => a - b),
      topics: [...topics].sort().slice(0, 3),
      topicCount: topics.size,
    })),
  ]
  const newest = [...Map.groupBy(events, ({ kind }) => kind).values()].flatMap(ofKind => ofKind.slice(-eventsOfKindMax))
  return { events: newest.sort((a, b) => a.atMs - b.atMs).reverse() }
}

/**
 * Returns an event's time. A node's `down` event gets the time of the resulting failover, which begins when the
 * connections break. The node is marked down only when its lease expires, a few seconds later.
 */
function timeOf({ kind, nodeId, atMs }: NodeEvent, seals: readonly ChainEvent[]): number {
  const isCause = (seal: ChainEvent) =>
    seal.kind === 'failover' && seal.from === nodeId && seal.atMs <= atMs && atMs - seal.atMs < leaseMsMax
  return (kind === 'down' ? seals.findLast(isCause)?.atMs : undefined) ?? atMs
}

async function nodeEvents({ broker }: CallerView): Promise<NodeEvent[]> {
  const replies = await broker().activity.askAll(nodeEventsApi, {})
  // Drop unknown kinds of events, which a node on a later release may report.
  const isKnown = (event: { readonly kind: string }): event is NodeEvent =>
    nodeEventKinds.some(kind => kind === event.kind)
  return mergeEvents(
    Array.from(replies.values(), reply => (reply?.events ?? []).flatMap(one => (isKnown(one) ? one : []))),
  )
}
