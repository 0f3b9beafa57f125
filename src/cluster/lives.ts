/**
 * A cluster begins a new life when it goes on from an older state of itself: restored from its store, taken over from whoever restored it,
 * or put back from a backup. Between that state and now another life has given numbers out, and clients and disks remember them. So a new
 * life gives none of them again, whatever it is made from:
 *
 *     ids of segments and producers    go on a million higher with each era
 *     leader epochs                    are higher in every partition than any that the life before can have come to
 *
 * Clients take nobody's word who has a lower leader epoch than they have seen, and an equal one for the same records. An old state does not
 * say how far epochs have come since, and without a store nobody does; so a life begins with an epoch that tells the time. It ends what it
 * found open: a segment has one leader epoch.
 */
import type { LeaderEpoch, TopicId } from '../base/ids.ts'
import { leaderEpochsOfLife } from '../chain/segment.ts'
import type { CommandOf } from './commands.ts'
import type { Metadata } from './metadata.ts'
import { done, type Outcome, refused } from './outcome.ts'
import { forgetPeerAddresses } from './peer-records.ts'

/** For each era: more than any cluster gives out between a copy of its metadata and the loss of its disks. */
const skippedIds = 1_000_000

/** Those between may have left no copy of their metadata, and yet have given out ids. */
const erasBetween = (from: number, era: number): number => Math.max(1, era - from)

/** How far ids go on in `era`, from what a cluster of era `from` gave out. */
export const skippedBetween = (from: number, era: number): number => skippedIds * erasBetween(from, era)

/**
 * Whether a life has begun since a state in which `segmentId` was the next id: nothing else takes so many. It may have begun from a
 * somewhat older state, that of another node's backup.
 */
export const hasBegunSince = (segmentId: number, { nextSegmentId }: Pick<Metadata, 'nextSegmentId'>): boolean =>
  nextSegmentId >= segmentId + skippedIds / 2

/**
 * Nodes that are put back at the same time may all begin a life, before any of them sees what another has asked for. That is one request
 * then, and is done once: as each life takes `skippedIds`, no other comes to the same id, and chance does not either.
 */
export function requestOfLife(
  { era }: CommandOf<'beginLife'>,
  { nextSegmentId }: Pick<Metadata, 'nextSegmentId'>,
): TopicId {
  const [of, life] = [era, Math.floor(nextSegmentId / skippedIds)].map(part => part.toString(16).padStart(14, '0'))
  return `${lifeTag}${of}${life}` as TopicId
}
const lifeTag = '11fe'

/** One for two seconds: a leader changes less often, over days, even where writers take turns. */
const epochMs = 2000
const epochsSinceMs = Date.UTC(2020, 0, 1)
/** The time in 2088, or of a clock that is wrong: an int32 has as many above it. */
const timeEpochMax = 2 ** 30

/** The least that a life has which begins now. */
export function leastLeaderEpoch(era: number, nowMs: number): number {
  const time = Math.floor((nowMs - epochsSinceMs) / epochMs)
  return Math.min(Math.max(time, 0), timeEpochMax) + leaderEpochsOfLife * era
}

/** Of a partition of which an older state knows `newest`. Also higher than that where the clock is behind. */
export const leaderEpochInLife = (newest: number, from: number, era: number, least: number): LeaderEpoch =>
  Math.max(newest + leaderEpochsOfLife * erasBetween(from, era), least) as LeaderEpoch

/** What begins a life in metadata that are there; `era` may be the one that they have. */
export function lifeFrom({ era: from }: Pick<Metadata, 'era'>, era: number, nowMs: number): CommandOf<'beginLife'> {
  return {
    do: 'beginLife',
    from,
    era,
    skippedIds: skippedBetween(from, era),
    leaderEpoch: leastLeaderEpoch(era, nowMs),
  }
}

export function setStore(metadata: Metadata, { url, era, skippedIds = 0 }: CommandOf<'setStore'>): Outcome {
  if (era < metadata.era) return refused('STALE', `the cluster is in era ${metadata.era}`)
  if (skippedIds < 0) return refused('INVALID', 'ids do not go back')
  metadata.storeUrl = url
  metadata.era = era
  metadata.nextSegmentId += skippedIds
  metadata.nextProducerId += skippedIds
  return done()
}

/**
 * No number goes back, whatever this state was made from. What is open has the epoch of a life before: it takes
 * nothing more, and the controller has it recovered and the next segment opened.
 */
export function beginLife(
  metadata: Metadata,
  { from, era, skippedIds, leaderEpoch: least }: CommandOf<'beginLife'>,
): Outcome {
  if (from !== metadata.era) return refused('STALE', `the cluster is in era ${metadata.era}`)
  if (era < from || skippedIds < 0) return refused('INVALID', 'eras and ids do not go back')
  metadata.era = era
  metadata.nextSegmentId += skippedIds
  metadata.nextProducerId += skippedIds
  forgetPeerAddresses(metadata)
  metadata.changeAllPartitions(one => ({ ...one, leaderEpoch: leaderEpochInLife(one.leaderEpoch, from, era, least) }))
  return done()
}
