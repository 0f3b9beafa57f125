/** Computes a drain's progress and obstacles, from the metadata and the free space that nodes report. */
import type { NodeId } from '../../base/ids.ts'
import { fenceQuorumOf, isDiskless, type Replica } from '../../chain/segment.ts'
import { replicaThrottle } from '../../cluster/broker-configs.ts'
import { mayStore } from '../../cluster/eligibility.ts'
import { type Holdings, holdingsOf, neededCount, type Pending } from '../../cluster/holdings.ts'
import { isInternalTopic } from '../../config/topic-names.ts'
import type { Node } from '../../node/node.ts'
import { nodesText } from '../../wire/internal/cluster-findings.ts'
import type { Drain, Obstacle } from '../api/departures.ts'

export type Observer = Pick<Node, 'metadata' | 'raft' | 'freeSpaceOf'>

type Cause = readonly [Obstacle['code'], message: string]

/** Computes the progress of a node's drain by scanning all segments. */
export function drainOf(node: Observer, nodeId: NodeId, state: Drain['state']): Drain {
  const holdings = holdingsOf(node.metadata, nodeId)
  const { writes, open, pending, inJournal, bytesToCopy, bytesInStore } = holdings
  const found = new Map<string, { readonly code: Obstacle['code']; readonly topics: Set<string> }>()
  const note = (cause: Cause | null, topic?: string) => {
    if (cause === null) return
    const [code, message] = cause
    const known = found.get(message) ?? { code, topics: new Set() }
    found.set(message, known)
    if (topic !== undefined) known.topics.add(topic)
  }
  const staying = [...node.metadata.nodes].filter(([, one]) => mayStore(one)).map(([id]) => id)
  for (const one of open) note(whyNotRolled(node, one, staying), one.topic)
  for (const one of pending) note(whyNotCopied(node, one, nodeId, staying), one.topic)
  if (inJournal > 0) note(['JOURNAL', 'segments in its journal wait for their upload to the object store'])
  // A removed node stops at once, which could leave the quorum without a majority.
  const votes = isUp(node, nodeId) && node.raft.membership.some(seat => seat.nodeId === nodeId && seat.role === 'voter')
  if (votes) note(['VOTING', 'it still votes in the metadata quorum'])
  return {
    nodeId,
    state,
    leads: writes,
    openSegments: open.length,
    segmentsToCopy: pending.length,
    bytesToCopy,
    bytesInStore,
    obstacles: [...found].map(([message, { code, topics }]) => ({ code, message, topics: [...topics].sort() })),
    isRemovable: neededCount(holdings) === 0 && !votes,
  }
}

const isUp = ({ metadata }: Observer, nodeId: NodeId) => metadata.nodes.get(nodeId)?.isUp === true

const isThere = (node: Observer, { nodeId, diskId }: Replica) =>
  isUp(node, nodeId) && node.metadata.nodes.get(nodeId)?.diskId === diskId

function whyNotRolled(
  node: Observer,
  { partition, segment }: Holdings['open'][number],
  staying: readonly NodeId[],
): Cause | null {
  if (isDiskless(segment)) return null
  const there = segment.replicas.filter(replica => isThere(node, replica)).length
  if (!isUp(node, segment.writer) && there < fenceQuorumOf(segment)) {
    return ['NO_LEADER', 'open segments wait for nodes that are down, or for tidelog cluster recover --topic']
  }
  const needed = node.metadata.partition(partition)?.config.minInsync ?? 1
  if (staying.filter(nodeId => isUp(node, nodeId)).length >= needed) return null
  return ['TOO_FEW_NODES', 'fewer active nodes are up than min.insync.replicas']
}

function whyNotCopied(node: Observer, pending: Pending, leaving: NodeId, staying: readonly NodeId[]): Cause | null {
  const { partition, segment, holders, wanted } = pending
  const { metadata } = node
  if (staying.length < wanted) {
    // The controller is about to lower the replication factor of an internal topic.
    return isInternalTopic(pending.topic)
      ? null
      : ['TOO_FEW_NODES', 'fewer active nodes are left than topics have replicas']
  }
  const sources = segment.replicas.filter(one => segment.complete?.includes(one.nodeId) && isThere(node, one))
  if (sources.length === 0) return ['NO_SOURCE', 'no running node has a complete replica of some segments']
  const assigned = metadata.partition(partition)?.assignment.filter(id => !holders.includes(id) && isUp(node, id)) ?? []
  const others = staying.filter(nodeId => !holders.includes(nodeId))
  const targets = assigned.length > 0 && !assigned.includes(leaving) ? assigned : others
  const able = targets.filter(nodeId => isUp(node, nodeId) && node.freeSpaceOf(nodeId) === 'lasting')
  if (able.length === 0) {
    const say = (nodeIds: readonly NodeId[], one: string, several: string) =>
      nodeIds.length === 0 ? [] : [`${nodesText(nodeIds)} ${nodeIds.length === 1 ? one : several}`]
    const full = targets.filter(id => isUp(node, id))
    const down = targets.filter(id => !isUp(node, id))
    const whys = [...say(down, 'is down', 'are down'), ...say(full, 'has a full disk', 'have full disks')]
    return ['NO_TARGET', `no node can take its replicas, as ${whys.join(' and ')}`]
  }
  const isThrottled =
    able.every(nodeId => Number.isFinite(replicaThrottle(metadata, 'follower', nodeId, partition))) ||
    sources.some(({ nodeId }) => Number.isFinite(replicaThrottle(metadata, 'leader', nodeId, partition)))
  return isThrottled ? ['THROTTLED', 'a replication throttle applies'] : null
}
