/**
 * Fetching from the nearest replica (KIP-392): the leader sends a consumer to a follower in the consumer's rack, and that follower sends
 * it back when it cannot serve it.
 *
 * Both use `PreferredReadReplica`. An error would bring Java's client and librdkafka back to the leader, too, but franz-go stays with
 * the follower as long as the leader is the same.
 */
import type { NodeId } from '../../base/ids.ts'
import type { PartitionStore, Topic } from '../../engine/api/storage.ts'
import type { Clock } from '../../io/clock.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { type Found, nothingFound, notWanted, type Wanted } from '../records/fetch-read.ts'
import { ZoneView, zoneOf } from './client-zone.ts'
import type { ConnectionContext, RequestContext } from './context.ts'
import { nodesSeenBy } from './nodes.ts'

/** A consumer that is back this soon, at the offset at which it was sent away, was not served there. */
const returnMsMax = 30_000
/** The leader then serves it for this long. Else the two nodes could pass it back and forth for ever. */
const stayMs = 5_000

interface Referral {
  readonly from: number
  readonly leaderEpoch: number
  readonly atMs: number
  /** Null until the consumer has come back unserved. */
  staysUntilMs: number | null
}

/** The leader's side. */
export class ReadReferrals {
  readonly #clock: Clock
  readonly #latest = new WeakMap<ConnectionContext, WeakMap<PartitionStore, Referral>>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Replaces the partitions that a follower in the consumer's rack should serve. The response must then be sent without a wait. */
  refer(wanted: Wanted[], rack: string, context: RequestContext): Wanted[] {
    if (!context.parts.configs.settings.followersServe || rack === '' || isOwnRack(rack, context)) return wanted
    const near = new Set(nodesSeenBy(context).flatMap(node => (node.rack === rack ? [node.nodeId] : [])))
    if (near.size === 0) return wanted
    return wanted.map(want => {
      const { partition, from } = want
      // Only the leader can say that an offset is out of range.
      if (partition === null || from < partition.logStartOffset || from > partition.highWatermark) return want
      const relay = partition.isStored === true ? relayFor(partition, rack, context) : null
      const candidates =
        relay === null ? (partition.readReplicas?.(from).filter(nodeId => near.has(nodeId)) ?? []) : [relay]
      if (candidates.length === 0 || !this.#mayRefer(context.connection, partition, want)) return want
      if (relay !== null) context.parts.relaying?.noteRack(context, rack)
      const { highWatermark, lastStableOffset, logStartOffset, index } = partition
      const ends = { highWatermark, lastStableOffset: lastStableOffset ?? -1, logStartOffset }
      const referral = { ...referralTo(candidates[index % candidates.length]!), ...ends }
      return { ...notWanted('NONE', from), referral }
    })
  }

  #mayRefer(connection: ConnectionContext, partition: PartitionStore, { from, leaderEpoch }: Wanted): boolean {
    const nowMs = this.#clock.monotonicMs()
    const referrals = this.#latest.get(connection) ?? new WeakMap<PartitionStore, Referral>()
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

/** A diskless partition has no followers, and a relay takes their place. Another source of the client's zone goes before its rack. */
function relayFor(partition: PartitionStore, rack: string, context: RequestContext): NodeId | null {
  const isByRack = context.parts.relaying != null && zoneOf(context) === null
  return isByRack ? new ZoneView(context, rack).relayOf(partition) : null
}

/** Whether this node, as a follower, would serve a consumer of that rack. */
export function isOwnRack(rack: string, { parts }: RequestContext): boolean {
  const { storage } = parts
  return rack !== '' && storage.nodes().some(node => node.nodeId === storage.nodeId && node.rack === rack)
}

/** The follower's side: what to do for a consumer of its rack, after `findPartition` has refused with `refusal`. */
export function followedPartition(
  context: RequestContext,
  topic: Topic,
  { partition: index, currentLeaderEpoch }: { readonly partition: number; readonly currentLeaderEpoch: number },
  refusal: KafkaErrorName,
): PartitionStore | Found {
  const { storage } = context.parts
  const partition = topic.partitions[index]
  if (partition === undefined || partition.leader === storage.nodeId) return nothingFound(refusal)
  if (currentLeaderEpoch < 0 || currentLeaderEpoch === partition.leaderEpoch) {
    return partition.isReadReplica === true ? partition : backToLeader(partition, context)
  }
  // Java's client retries UNKNOWN_LEADER_EPOCH at the same node, and one that is cut off will not learn the epoch.
  return nothingFound(storage.isLeased ? refusal : 'NOT_LEADER_OR_FOLLOWER')
}

export function whenStableKnown(wanted: readonly Wanted[]): Promise<unknown> {
  const unknown = wanted.filter(
    want => want.isFollowed && want.isCommitted && want.partition?.lastStableOffset === null,
  )
  return Promise.all(unknown.map(({ partition }) => partition?.learnStableOffset?.()))
}

/** What a follower could not read, or has not got although it waited, is left to the leader. */
export function orBackToLeader(want: Wanted, found: Found, context: RequestContext): Found {
  const { partition } = want
  if (partition === null || !want.isFollowed || found.records.length > 0) return found
  const isServed = found.error === 'NONE' && want.from <= partition.logEndOffset
  return isServed ? found : backToLeader(partition, context)
}

function backToLeader({ leader }: PartitionStore, { parts: { storage } }: RequestContext): Found {
  return leader < 0 || leader === storage.nodeId ? nothingFound('NOT_LEADER_OR_FOLLOWER') : referralTo(leader)
}

const referralTo = (readReplica: NodeId): Found => ({ ...nothingFound('NONE'), readReplica })
