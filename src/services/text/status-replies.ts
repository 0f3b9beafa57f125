/**
 * Builds the JSON replies of `STATE` and `METRICS`. tidelog implements the text protocol of the Walrus log, so Walrus's
 * JSON keys come first with their original meaning, followed by tidelog's own. A value that is not known is null.
 */
import type { LogIndex, NodeId } from '../../base/ids.ts'
import type { RaftStatus } from '../../cluster/raft-status.ts'
import type { SegmentFacts } from '../../engine/api/storage.ts'
import { type PartitionView, unknownUnless } from '../gateway/leader-offsets.ts'
import type { Voter } from '../gateway/routing.ts'

/**
 * Limits on tidelog's own keys in `STATE`: the first `partitionsMax` partitions, and the newest `segmentsMax` segments
 * of each.
 */
export const partitionsMax = 100
const segmentsMax = 100

export interface NodeFacts {
  readonly nodeId: NodeId
  /** The address of this node's text listener. */
  readonly address: string
  readonly clusterId: string
  readonly topics: number
  readonly partitions: number
  readonly nowMs: number
  /** The voters as the Raft leader knows them, or null if it does not respond. */
  readonly voters: readonly Voter[] | null
  readonly addressOf: (nodeId: NodeId) => string | null
}

/** Returns the readable segments, oldest first. The text protocol numbers them from 1. */
export function chainOf(partition: PartitionView): readonly SegmentFacts[] {
  return partition.segments().filter(({ state }) => state !== 'deleting')
}

/** Builds the `STATE` reply from a topic's first partitions. `count` is its total number of partitions. */
export function stateOf(
  partitions: readonly PartitionView[],
  count: number,
  isKnown: (view: PartitionView) => boolean,
): object {
  const first = partitions[0] as PartitionView
  const chain = chainOf(first)
  const numbered = chain.map((segment, i) => [String(i + 1), segment] as const)
  const sealed = numbered.flatMap(([number, { base, end }]) => (end === null ? [] : [[number, end - base] as const]))
  return {
    current_segment: chain.length,
    leader_node: first.leader,
    last_sealed_entry_offset: sealed.reduce((sum, [, count]) => sum + count, 0),
    sealed_segments: Object.fromEntries(sealed),
    segment_leaders: Object.fromEntries(numbered.map(([number, { writer }]) => [number, writer])),
    partition_count: count,
    partitions: partitions.map(view => ({ ...partitionState(view), ...unknownUnless(isKnown(view)) })),
  }
}

function partitionState(partition: PartitionView) {
  const chain = chainOf(partition)
  const leftOut = Math.max(chain.length - segmentsMax, 0)
  return {
    partition: partition.index,
    leader: partition.leader,
    leader_epoch: partition.leaderEpoch,
    log_start_offset: partition.logStartOffset,
    high_watermark: partition.highWatermark,
    left_out: leftOut,
    segments: chain.slice(leftOut).map((segment, i) => ({
      segment: leftOut + i + 1,
      id: segment.id,
      base: segment.base,
      end: segment.end,
      state: segment.state,
      writer: segment.writer,
      write_epoch: segment.writeEpoch,
      bytes: segment.bytes,
    })),
  }
}

export function metricsOf(raft: RaftStatus, node: NodeFacts): object {
  const { term, role, leader, membership } = raft
  const voters = membership.filter(seat => seat.role === 'voter')
  const leads = role === 'leader' && leader === node.nodeId
  const followers = (node.voters ?? []).filter(({ nodeId }) => nodeId !== node.nodeId)
  const isHeard = followers.every(({ lastFetchMs }) => lastFetchMs >= 0)
  // The leader of a single-node quorum has no followers, so its last quorum acknowledgement is always now.
  const ackedMs = leads && isHeard ? quorumAckedMs(followers, node.nowMs) : null
  const logId = (index: LogIndex) => logIdOf(raft, index)
  const nodes = membership.map(({ nodeId }) => [
    nodeId,
    { addr: nodeId === node.nodeId ? node.address : node.addressOf(nodeId) },
  ])
  return {
    running_state: { Ok: null },
    id: node.nodeId,
    current_term: term,
    vote: { leader_id: { term, node_id: leader ?? raft.votedFor }, committed: leader !== null },
    last_log_index: raft.last,
    last_applied: logId(raft.applied),
    snapshot: raft.snapshot === null ? null : logId(raft.snapshot.index),
    purged: raft.purged === null ? null : logId(raft.purged.index),
    state: roleNames[role],
    current_leader: leader,
    millis_since_quorum_ack: ackedMs === null ? null : node.nowMs - ackedMs,
    last_quorum_acked: ackedMs === null ? null : ackedMs * 1_000_000,
    membership_config: {
      log_id: raft.membershipIndex === null ? null : logId(raft.membershipIndex),
      membership: { configs: [voters.map(({ nodeId }) => nodeId)], nodes: Object.fromEntries(nodes) },
    },
    heartbeat:
      leads && isHeard
        ? Object.fromEntries(followers.map(({ nodeId, lastFetchMs }) => [nodeId, lastFetchMs * 1_000_000]))
        : null,
    replication: replicationOf(node.voters, logId),
    commit_index: raft.commit,
    cluster_id: node.clusterId,
    topics: node.topics,
    partitions: node.partitions,
  }
}

/**
 * Returns the last time at which a majority had responded to the leader. The leader counts itself as responding now.
 */
function quorumAckedMs(followers: readonly Voter[], nowMs: number): number {
  const times = [nowMs, ...followers.map(({ lastFetchMs }) => lastFetchMs)].sort((a, b) => b - a)
  return times[Math.floor(times.length / 2)] ?? nowMs
}

function replicationOf(voters: readonly Voter[] | null, logId: (index: LogIndex) => object): object | null {
  if (voters === null || voters.some(({ logEndOffset }) => logEndOffset < 0)) return null
  return Object.fromEntries(voters.map(({ nodeId, logEndOffset }) => [nodeId, logId(logEndOffset as LogIndex)]))
}

const roleNames = {
  leader: 'Leader',
  candidate: 'Candidate',
  preCandidate: 'Candidate',
  follower: 'Follower',
} as const satisfies Record<RaftStatus['role'], string>

function logIdOf(raft: RaftStatus, index: LogIndex) {
  const places = [raft.snapshot, raft.purged].filter(place => place !== null)
  const term = raft.termOf(index) ?? places.find(place => place.index === index)?.term ?? null
  // In a single-node quorum, that node was the leader in every term.
  const [only] = raft.membership
  const isAlone = raft.membership.length === 1
  const leader = isAlone ? (only?.nodeId ?? null) : term === raft.term ? raft.leader : null
  return { leader_id: { term, node_id: leader }, index }
}
