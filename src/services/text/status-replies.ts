/**
 * Builds the JSON replies of `STATE` and `METRICS`. tidelog implements the text protocol of the Walrus log, so Walrus's
 * JSON keys come first with their original meaning, followed by tidelog's own. A value that is not known is null.
 */
import type { LogIndex, NodeId, Offset } from '../../base/ids.ts'
import { numberAt } from '../../chain/numbering.ts'
import type { Numbering } from '../../chain/segment.ts'
import type { RaftStatus } from '../../cluster/raft-status.ts'
import { type PartitionView, unknownUnless } from '../gateway/leader-offsets.ts'
import type { Voter } from '../gateway/routing.ts'
import { oldestPosition } from './positions.ts'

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

export interface NumberedPartition {
  readonly view: PartitionView
  /** Whether the view is the leader's. */
  readonly isKnown: boolean
  readonly numbering: Numbering
}

/** Builds the `STATE` reply from a topic's first partitions. `count` is its total number of partitions. */
export function stateOf(partitions: readonly NumberedPartition[], count: number): object {
  const { view, numbering } = partitions[0] as NumberedPartition
  const { first, bases } = numbering
  const chain = view.segments()
  const sealed = bases.slice(1).map((end, i) => [first + i, end - (bases[i] as Offset)])
  // A merged segment has one writer for all its numbers.
  let at = 0
  const writers = bases.map((base, i) => {
    while ((chain[at + 1]?.base ?? Number.POSITIVE_INFINITY) <= base) at++
    return [first + i, chain[at]?.writer ?? null]
  })
  return {
    current_segment: first + bases.length - 1,
    leader_node: view.leader,
    last_sealed_entry_offset: bases.at(-1) ?? 0,
    sealed_segments: Object.fromEntries(sealed),
    segment_leaders: Object.fromEntries(writers),
    partition_count: count,
    partitions: partitions.map(partitionState),
  }
}

function partitionState({ view: partition, isKnown, numbering }: NumberedPartition) {
  const [oldestBase = 0 as Offset] = numbering.bases
  const chain = partition.segments().filter(({ end }) => end === null || end > oldestBase)
  const leftOut = Math.max(chain.length - segmentsMax, 0)
  const oldest = oldestPosition(numbering, partition.logStartOffset)
  return {
    ...unknownUnless(isKnown),
    partition: partition.index,
    leader: partition.leader,
    leader_epoch: partition.leaderEpoch,
    log_start_offset: partition.logStartOffset,
    high_watermark: partition.highWatermark,
    oldest_segment: oldest.segment,
    oldest_offset: oldest.offset,
    left_out: leftOut,
    segments: chain.slice(leftOut).map(segment => ({
      segment: Math.max(numberAt(numbering, segment.base), numbering.first),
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
