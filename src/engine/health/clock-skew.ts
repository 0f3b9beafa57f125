/**
 * Describes clock skew for `cluster health` and the broker log, and reads the clock of a node that runs an old release.
 */
import type { NodeId } from '../../base/ids.ts'
import type { ClockSkew, SkewedNode } from '../../node/cluster-clock.ts'
import { apis } from '../../wire/api-keys.ts'
import type { RequestForwarder } from '../api/forward.ts'

const responseMsMax = 2_000

/** One sentence for each node whose clock is wrong. */
export function skewTexts({ nodes, hasMajority }: ClockSkew): string[] {
  return nodes.map(node => {
    const { nodeId, aheadMs } = node
    const how = `${durationText(Math.abs(aheadMs))} ${aheadMs > 0 ? 'ahead of' : 'behind'}`
    const others = hasMajority ? 'the majority' : "another node's, and no majority of clocks agrees"
    return `the clock of node ${nodeId} is ${how} ${others}: ${consequence(node, hasMajority)}`
  })
}

function consequence({ isOldRelease, aheadMs }: SkewedNode, hasMajority: boolean): string {
  if (isOldRelease && aheadMs > 0) return 'its old release deletes records too early; set the clock now'
  if (isOldRelease) return 'its old release writes wrong times, so upgraded nodes delete nothing by age; set the clock'
  return hasMajority
    ? 'it deletes nothing by age until the clock is set'
    : 'nothing is deleted by age until the clocks are set'
}

function durationText(ms: number): string {
  const seconds = Math.round(ms / 1000)
  if (seconds < 120) return `${seconds} s`
  if (seconds < 120 * 60) return `${Math.round(seconds / 60)} min`
  return seconds < 48 * 3600 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`
}

/**
 * Reads a node's clock through DescribeQuorum, in which every node reports the current time as its own last fetch. Uses
 * version 1, because version 2 lists client addresses and so fails between nodes.
 */
export async function readOldClock(forwarder: RequestForwarder, nodeId: NodeId): Promise<number | null> {
  const topics = [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }]
  const response = await forwarder.askNode(nodeId, apis.describeQuorum, { topics }, responseMsMax, 1).catch(() => null)
  const quorum = response?.topics[0]?.partitions[0]
  if (quorum === undefined) return null
  const own = [...quorum.currentVoters, ...quorum.observers].find(({ replicaId }) => replicaId === nodeId)
  return own === undefined || own.lastFetchTimestamp < 0 ? null : own.lastFetchTimestamp
}
