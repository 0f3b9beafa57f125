/**
 * Fetching from the nearest replica (KIP-392). The leader redirects a consumer to a follower in the consumer's rack. A
 * follower that cannot serve the fetch redirects the consumer back.
 *
 * Both directions use `PreferredReadReplica`. An error would also bring the Java client and librdkafka back to the
 * leader, but franz-go stays with the follower as long as the leader is unchanged.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionApi, Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { nothingFound, type PartitionRead, type ReadResult, unreadablePartition } from '../records/fetch-read.ts'
import { ClientZoneView, zoneOf } from './client-zone.ts'
import type { ConnectionContext, RequestContext } from './context.ts'
import { nodesSeenBy } from './nodes.ts'

/**
 * A consumer that returns within this time, at the offset at which it was redirected, was not served by the follower.
 */
const returnMsMax = 30_000
/**
 * How long the leader itself serves a consumer that came back unserved from a follower. Otherwise the two nodes could
 * redirect the consumer back and forth forever.
 */
const stayMs = 5_000

interface Referral {
  readonly from: number
  readonly leaderEpoch: number
  readonly atMs: number
  /** Until when the leader serves the consumer itself. Null unless the consumer has returned unserved. */
  staysUntilMs: number | null
}

/** The leader's side: redirects consumers to followers. */
export class ReadReplicaSelector {
  readonly #clock: Clock
  readonly #latest = new WeakMap<ConnectionContext, WeakMap<PartitionApi, Referral>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Replaces the read with a redirect for each partition that a follower in the consumer's rack should serve. A
   * response with a redirect must be sent without waiting.
   */
  refer(wanted: PartitionRead[], rack: string, context: RequestContext): PartitionRead[] {
    if (!context.deps.configs.settings.followersServe || rack === '' || isOwnRack(rack, context)) return wanted
    const near = new Set(nodesSeenBy(context).flatMap(node => (node.rack === rack ? [node.nodeId] : [])))
    if (near.size === 0) return wanted
    return wanted.map(want => {
      const { partition, from } = want
      // Do not redirect an offset that is out of range, because only the leader may report that error.
      if (partition === null || from < partition.logStartOffset || from > partition.highWatermark) return want
      const relay = partition.isStored ? relayFor(partition, rack, context) : null
      const candidates = relay === null ? partition.readReplicas(from).filter(nodeId => near.has(nodeId)) : [relay]
      if (candidates.length === 0 || !this.#mayRefer(context.connection, partition, want)) return want
      if (relay !== null) context.deps.relaying?.noteRack(context, rack)
      const { highWatermark, lastStableOffset, logStartOffset, index } = partition
      const ends = { highWatermark, lastStableOffset: lastStableOffset ?? -1, logStartOffset }
      const referral = { ...referralTo(candidates[index % candidates.length]!), ...ends }
      return { ...unreadablePartition('NONE', from), referral }
    })
  }

  #mayRefer(connection: ConnectionContext, partition: PartitionApi, { from, leaderEpoch }: PartitionRead): boolean {
    const nowMs = this.#clock.monotonicMs()
    const referrals = this.#latest.get(connection) ?? new WeakMap<PartitionApi, Referral>()
    this.#latest.set(connection, referrals)
    const last = referrals.get(partition)
    if (last?.leaderEpoch === leaderEpoch) {
      if (last.from === from && nowMs - last.atMs < returnMsMax) last.staysUntilMs ??= nowMs + stayMs
      if (nowMs < (last.staysUntilMs ?? 0)) return false
    }
    referrals.set(partition, { from, leaderEpoch, atMs: nowMs, staysUntilMs: null })
    return true
  }
}

/**
 * A diskless partition has no followers, so this returns a node in the consumer's rack that forwards its fetches. Null
 * if the listener or the client id names a zone, which takes precedence over the rack.
 */
function relayFor(partition: PartitionApi, rack: string, context: RequestContext): NodeId | null {
  const isByRack = context.deps.relaying != null && zoneOf(context) === null
  return isByRack ? new ClientZoneView(context, rack).relayOf(partition) : null
}

/** Whether this node, as a follower, would serve a consumer of that rack. */
export function isOwnRack(rack: string, { deps }: RequestContext): boolean {
  const { storage } = deps
  return rack !== '' && storage.nodes().some(node => node.nodeId === storage.nodeId && node.rack === rack)
}

/**
 * The follower's side, for a consumer in its rack after `findPartition` has failed with `refusal`. Returns the
 * partition to read, or the result to send instead.
 */
export function followedPartition(
  context: RequestContext,
  topic: Topic,
  { partition: index, currentLeaderEpoch }: { readonly partition: number; readonly currentLeaderEpoch: number },
  refusal: KafkaErrorName,
): PartitionApi | ReadResult {
  const { storage } = context.deps
  const partition = topic.partitions[index]
  if (partition === undefined || partition.leader === storage.nodeId) return nothingFound(refusal)
  if (currentLeaderEpoch < 0 || currentLeaderEpoch === partition.leaderEpoch) {
    return partition.isReadReplica ? partition : backToLeader(partition, context)
  }
  // If this node has lost its lease, return NOT_LEADER_OR_FOLLOWER. The Java client retries UNKNOWN_LEADER_EPOCH at the
  // same node, and a node that is partitioned from the cluster will never learn the epoch.
  return nothingFound(storage.isLeased ? refusal : 'NOT_LEADER_OR_FOLLOWER')
}

export function whenStableKnown(wanted: readonly PartitionRead[]): Promise<unknown> {
  const unknown = wanted.filter(
    want => want.isFollowed && want.isCommitted && want.partition?.lastStableOffset === null,
  )
  return Promise.all(unknown.map(({ partition }) => partition?.learnStableOffset()))
}

/**
 * Redirects the consumer to the leader if the follower's read failed, or if the follower's log still does not reach the
 * fetch offset after the fetch's wait.
 */
export function orBackToLeader(want: PartitionRead, found: ReadResult, context: RequestContext): ReadResult {
  const { partition } = want
  if (partition === null || !want.isFollowed || found.records.length > 0) return found
  const isServed = found.error === 'NONE' && want.from <= partition.logEndOffset
  return isServed ? found : backToLeader(partition, context)
}

function backToLeader({ leader }: PartitionApi, { deps: { storage } }: RequestContext): ReadResult {
  return leader < 0 || leader === storage.nodeId ? nothingFound('NOT_LEADER_OR_FOLLOWER') : referralTo(leader)
}

const referralTo = (readReplica: NodeId): ReadResult => ({ ...nothingFound('NONE'), readReplica })
