/**
 * Cluster generations. A cluster begins a new generation when it continues from an older state of itself: after a
 * restore from its object store or from a backup, or when it takes the object store back from a cluster that was
 * restored from it. The abandoned generation has issued ids and epochs since that state, and clients and disks remember
 * them. So a new generation never reuses them, whatever state it starts from:
 *
 *     ids of segments and producers    skip a million with each era
 *     leader epochs                    exceed, in every partition, any that the previous generation can have reached
 *     schema ids                       skip when the next one is issued (`schemas/stored-registry.ts`)
 *
 * Clients ignore a leader with a lower epoch than they have seen, and assume that an equal epoch means the same
 * records. An old state does not show how far the epochs have risen since, and without an object store no other source
 * does. So a generation starts with a leader epoch derived from the current time. It seals the segments that it finds
 * open, because a segment has only one leader epoch.
 */

import type { LeaderEpoch, TopicId } from '../base/ids.ts'
import { leaderEpochsPerGeneration } from '../chain/segment.ts'
import { type CommandOf, transactionTopicName } from './commands.ts'
import type { MetadataState } from './metadata-state.ts'
import { done, type Outcome, refused } from './outcome.ts'
import { forgetPeerAddresses } from './peer-records.ts'

/**
 * How many segment ids and producer ids are skipped per era: more than any cluster issues between a metadata snapshot
 * and the loss of its disks.
 */
const skippedIds = 1_000_000

/**
 * For how many eras ids and epochs must be skipped. Intermediate eras count too, because they may have issued ids
 * without leaving a metadata snapshot.
 */
const erasBetween = (from: number, era: number): number => Math.max(1, era - from)

/** How many ids are skipped when a state of era `from` continues in `era`. */
export const skippedBetween = (from: number, era: number): number => skippedIds * erasBetween(from, era)

/**
 * Whether a new cluster generation has begun since `segmentId` was the next segment id. Only a new generation advances
 * the ids that far. Half of `skippedIds` suffices, because the generation may have begun from another node's somewhat
 * older backup.
 */
export const hasBegunSince = (segmentId: number, { nextSegmentId }: Pick<MetadataState, 'nextSegmentId'>): boolean =>
  nextSegmentId >= segmentId + skippedIds / 2

/**
 * Whether partitions may know a later epoch of this producer id than its coordinator, because the id is from before a
 * generation that began with disks of different moments.
 */
export function mayHaveLaterEpoch(metadata: MetadataState | null, producerId: number | undefined): boolean {
  if (metadata === null || producerId === undefined || metadata.isStateless || metadata.nodes.size < 2) return false
  // A cluster that was never restored also gives out that many ids in time.
  const [log] = metadata.topics.get(metadata.byName.get(transactionTopicName) as TopicId)?.partitions ?? []
  if ((log?.leaderEpoch ?? 0) < leaderEpochsPerGeneration) return false
  return metadata.nextProducerId >= producerId + skippedIds / 2
}

/**
 * A deterministic request id for `beginGeneration`. Nodes that are restored at the same time may all propose a new generation
 * before they see each other's proposals. With the same request id it is applied only once. Each generation skips
 * `skippedIds`, so no other generation gets this id, and in practice no random request id equals it.
 */
export function generationRequestId(
  { era }: CommandOf<'beginLife'>,
  { nextSegmentId }: Pick<MetadataState, 'nextSegmentId'>,
): TopicId {
  const [of, generation] = [era, Math.floor(nextSegmentId / skippedIds)].map(part =>
    part.toString(16).padStart(14, '0'),
  )
  return `${generationTag}${of}${generation}` as TopicId
}
const generationTag = '11fe'

/**
 * A new generation's leader epoch is derived from the clock, and rises by one every two seconds. Averaged over days, a
 * partition's leader changes less often than that, even with rotating writers.
 */
const epochMs = 2000
const epochsSinceMs = Date.UTC(2020, 0, 1)
/**
 * Caps the leader epoch that is derived from the clock, which reaches this value in 2088 or with a wrong clock. Half of
 * the positive int32 range remains above it.
 */
const timeEpochMax = 2 ** 30

/** The minimum leader epoch of a generation that begins now. */
export function leastLeaderEpoch(era: number, nowMs: number): number {
  const time = Math.floor((nowMs - epochsSinceMs) / epochMs)
  return Math.min(Math.max(time, 0), timeEpochMax) + leaderEpochsPerGeneration * era
}

/**
 * The new generation's leader epoch for a partition whose epoch in the older state is `newest`. It exceeds `newest`
 * even if the clock is behind.
 */
export const leaderEpochInGeneration = (newest: number, from: number, era: number, least: number): LeaderEpoch =>
  Math.max(newest + leaderEpochsPerGeneration * erasBetween(from, era), least) as LeaderEpoch

/** Builds the command that begins a generation in existing metadata. `era` may equal the metadata's current era. */
export function beginGenerationCommand(
  { era: from }: Pick<MetadataState, 'era'>,
  era: number,
  nowMs: number,
): CommandOf<'beginLife'> {
  return {
    do: 'beginLife',
    from,
    era,
    skippedIds: skippedBetween(from, era),
    leaderEpoch: leastLeaderEpoch(era, nowMs),
  }
}

export function setStore(metadata: MetadataState, { url, era, skippedIds = 0 }: CommandOf<'setStore'>): Outcome {
  if (era < metadata.era) return refused('STALE', `the cluster is in era ${metadata.era}`)
  if (skippedIds < 0) return refused('INVALID', 'ids do not go back')
  metadata.storeUrl = url
  metadata.era = era
  metadata.nextSegmentId += skippedIds
  metadata.nextProducerId += skippedIds
  return done()
}

/**
 * Begins a generation, so that no id or epoch is reused whatever state this metadata came from. Open segments keep the
 * previous generation's leader epoch and accept no more appends. The controller has them recovered and the next
 * segments opened.
 */
export function beginGeneration(
  metadata: MetadataState,
  { from, era, skippedIds, leaderEpoch: least }: CommandOf<'beginLife'>,
): Outcome {
  if (from !== metadata.era) return refused('STALE', `the cluster is in era ${metadata.era}`)
  if (era < from || skippedIds < 0) return refused('INVALID', 'eras and ids do not go back')
  metadata.era = era
  metadata.nextSegmentId += skippedIds
  metadata.nextProducerId += skippedIds
  forgetPeerAddresses(metadata)
  metadata.changeAllPartitions(one => ({
    ...one,
    leaderEpoch: leaderEpochInGeneration(one.leaderEpoch, from, era, least),
  }))
  return done()
}
