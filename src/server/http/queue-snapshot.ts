/**
 * Gathers the queue metrics for one scrape. A group's coordinator reports the record counts, which it gets from the
 * partition leaders, because only the coordinator also knows the queues that no worker uses. Each leader reports its
 * own deliveries and acknowledgements.
 */

import type { AssembledBroker } from '../../assembly/broker.ts'
import { peerConnection } from '../../broker/request/context.ts'
import { Turns } from '../../io/turns.ts'
import { within } from '../../io/waits.ts'
import { queuesOf } from '../../services/queues/service.ts'
import { labelText } from './metric.ts'
import type { QueueSnapshot } from './snapshot-types.ts'
import type { NodeAccess } from './subject.ts'

/**
 * The metric lines that count against the series limit: per partition and per group at the coordinator, and per group's
 * delivery counters at a leader.
 */
export const queueLines = { partition: 8, group: 1, activity: 6 }

/**
 * The timeout for fetching record counts from partition leaders, so that an unresponsive leader does not fail the whole
 * scrape.
 */
export const countMsMax = 3_000
const groupsAtOnce = 64

/** `groupIds` are the share groups that this node coordinates, sorted by name. */
export async function gatherQueues(
  subject: NodeAccess,
  groupIds: readonly string[],
  linesMax: number,
): Promise<QueueSnapshot> {
  const broker = subject.broker()
  const { hasGroup } = broker.ownOverview().shownMetrics
  const unknown = new Map<string, number>()
  const leftOut = new Set<string>()
  let lines = 0
  const fits = (groupId: string, more: number) => {
    if (lines + more > linesMax) leftOut.add(groupId)
    else lines += more
    return !leftOut.has(groupId)
  }
  const turns = new Turns(subject.clock)
  for (const groupId of groupIds.filter(hasGroup)) {
    const { error, queues } = await broker.queueStorage.local.summaries(groupId)
    if (error !== 'NONE') continue
    const topics = [...new Set(queues.map(({ topicId }) => topicId))].flatMap(
      id => subject.engine().topicById(id) ?? [],
    )
    const count = topics.reduce((sum, { partitions }) => sum + partitions.length, 0)
    if (fits(groupId, queueLines.group + count * queueLines.partition)) unknown.set(groupId, count)
    if (turns.isOver(queueLines.group + count)) await turns.next()
  }
  const activity = broker.queues.loaded
    .activity()
    .filter(([groupId]) => hasGroup(groupId) && !leftOut.has(groupId) && fits(groupId, queueLines.activity))
  const partitions = unknown.size === 0 ? [] : await count(subject, broker, unknown)
  return { partitions, unknown, activity, leftOut: leftOut.size, lines }
}

/**
 * Fetches the record counts of the groups in `unknown`, which maps each group to its number of partitions without
 * counts. That number is updated for each group that responds in time.
 */
async function count({ clock }: NodeAccess, broker: AssembledBroker, unknown: Map<string, number>) {
  const queues = queuesOf(broker.ownGateway(peerConnection.principal))
  const partitions: QueueSnapshot['partitions'][number][] = []
  const waiting = [...unknown.keys()].values()
  let isOver = false
  const turns = new Turns(clock)
  const work = async () => {
    for (const group of waiting) {
      const described = await queues.describe(group, undefined, { waitMs: countMsMax / 2 })
      if (isOver) return
      if (described.error !== 'NONE') continue
      unknown.set(group, described.partitions.filter(({ counts }) => counts === null).length)
      for (const { topic, partition, counts } of described.partitions)
        if (counts !== null) partitions.push({ labels: labelText({ group, topic, partition }), of: counts })
      if (turns.isOver(queueLines.group + described.partitions.length)) await turns.next()
    }
  }
  await within(clock, countMsMax, Promise.all(Array.from({ length: groupsAtOnce }, work)))
  isOver = true
  return partitions
}
