/**
 * Decides which uploaded segments of a partition are merged, from their metadata alone. A low-traffic partition gets a
 * small segment about every hour, and each costs metadata on every node.
 *
 * Adjacent segments form a group as long as they fit into one merged segment. A group that cannot grow any more is
 * merged whole. In a group that can still grow, the new segments are merged once there are enough of them. So a record
 * is usually rewritten only once or twice.
 */
import type { NodeId } from '../../base/ids.ts'
import {
  hasChecksum,
  isDiskless,
  isGivenUp,
  isReleased,
  isUploaded,
  type Partition,
  type SealReason,
  type Segment,
  uploadedBytes,
} from '../../chain/segment.ts'
import { isShared } from '../../cluster/uploaded-segments.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'
import type { Topic } from '../api/storage.ts'
import { isTieredTopic } from '../tiering/upload-queue.ts'

export interface MergeRules {
  /** The maximum time between the oldest and the newest record of a merged segment. */
  readonly spanMs: number
  readonly bytesMax: number
  readonly offsetsMax: number
}

/** A segment of this size or more justifies its metadata and is not merged. */
const smallBytesMax = 8 << 20
export const mergedBytesMax = 2 * smallBytesMax
const newSegmentsMax = 16
/**
 * Retention deletes whole segments, so a merge delays it. The delay is at most this fraction of the retention limit.
 */
const retentionShare = 1 / 14

/** A merged segment respects the topic's limits on segment size and age. */
export function mergeRulesOf(settings: TopicSettings): MergeRules {
  const { deletesOld, compacts, retentionMs, retentionBytes, segmentMs, segmentBytes, segmentRecords } = settings
  const shareOf = (limit: number) => (deletesOld && limit >= 0 ? limit * retentionShare : Number.POSITIVE_INFINITY)
  const lagMs = compacts ? settings.maxCompactionLagMs * retentionShare : Number.POSITIVE_INFINITY
  return {
    spanMs: Math.min(segmentMs, shareOf(retentionMs), lagMs),
    bytesMax: Math.min(segmentBytes, shareOf(retentionBytes), mergedBytesMax),
    offsetsMax: segmentRecords > 0 ? segmentRecords : 0x7fff_ffff,
  }
}

/** The rules for segments with replicas. Local retention is delayed no more than retention is. */
export function localMergeRulesOf(settings: TopicSettings): MergeRules {
  const rules = mergeRulesOf(settings)
  const within = (max: number, limit: number) => (limit < 0 ? max : Math.min(max, limit * retentionShare))
  const spanMs = within(rules.spanMs, settings.localRetentionMs)
  return { ...rules, spanMs, bytesMax: within(rules.bytesMax, settings.localRetentionBytes) }
}

/** A coordinator rewrites its internal topic instead (`coordinator/state/segment-growth.ts`). */
export const mergesTiered = (topic: Topic): boolean => !topic.internal && isTieredTopic(topic)

/** Only segments of one kind are merged, so that no record leaves a tier. A `released` one has no replicas any more. */
export type MergeKind = 'diskless' | 'released' | 'replicated'

function kindOf(segment: Segment): MergeKind | null {
  if (isDiskless(segment)) return 'diskless'
  // Retention does not trust the timestamp of a segment without a checksum, and a merge would hide that.
  if (!hasChecksum(segment)) return null
  if (uploadedBytes(segment) !== segment.bytes || segment.archive.some(({ length }) => length === 0)) return null
  if (isReleased(segment)) return 'released'
  return (segment.complete ?? []).length >= segment.ackQuorum ? 'replicated' : null
}

/** The nodes that have a complete replica of each of the segments. */
export const commonHolders = (segments: readonly Segment[]): NodeId[] =>
  (segments[0]?.complete ?? []).filter(nodeId => segments.every(({ complete }) => complete?.includes(nodeId)))

/** The oldest group of adjacent segments that is due for a merge; null if there is none. */
export function nextMerge(
  { chain, logStartOffset }: Partition,
  rules: MergeRules,
  kind: MergeKind = 'diskless',
): readonly Segment[] | null {
  const newest = chain.findLastIndex(({ end }) => end !== null)
  const isAtRest = (one: Segment) =>
    one.state === 'sealed' &&
    kindOf(one) === kind &&
    isUploaded(one) &&
    !isGivenUp(one) &&
    (one.end ?? 0) > logStartOffset
  for (let first = 0, end = 1; first <= newest; first = end++) {
    if (!isAtRest(chain[first]!)) continue
    // The newest sealed segment is not merged: consumers read its cache copy, and a new leader its producer state.
    const run = new MergeCandidate(chain, first, rules)
    while (end < newest && isAtRest(chain[end]!) && run.takes(end)) end++
    const segments = chain.slice(first, end)
    // Always rewrite segments that have data in a journal's shared objects, because such an object cannot be deleted
    // until no segment uses it.
    if (segments.some(({ archive }) => archive.some(isShared))) return segments
    const next = chain[end]
    const mayGrow = next !== undefined && isDiskless(next) === (kind === 'diskless') && run.takes(end)
    if (!mayGrow && segments.length > 1) return segments
    const fresh = segments.slice(segments.findLastIndex(({ sealReason }) => sealReason === 'merge') + 1)
    if (fresh.length >= newSegmentsMax) return fresh
  }
  return null
}

class MergeCandidate {
  readonly #chain: readonly Segment[]
  readonly #first: Segment
  readonly #rules: MergeRules
  /** The nodes that have all segments so far. Null if the merge needs no replica. */
  #holders: readonly NodeId[] | null
  #bytes: number
  #oldestMs: number
  #newestMs: number

  constructor(chain: readonly Segment[], first: number, rules: MergeRules) {
    this.#chain = chain
    this.#first = chain[first]!
    this.#rules = rules
    this.#holders = kindOf(this.#first) === 'replicated' ? this.#first.complete : null
    this.#bytes = this.#first.bytes
    this.#oldestMs = this.#newestMs = this.#first.maxTimestamp
  }

  /**
   * Adds the segment at index `at` of the segment chain to this merge if it fits, and returns whether it did. The
   * segment must follow those already added.
   */
  takes(at: number): boolean {
    const { spanMs, bytesMax, offsetsMax } = this.#rules
    const first = this.#first
    const segment = this.#chain[at]!
    const { bytes, maxTimestamp, leaderEpoch, end, base } = segment
    const endedMs = (this.#chain[at + 1] ?? segment).createdAtMs
    const oldestMs = Math.min(this.#oldestMs, maxTimestamp)
    const newestMs = Math.max(this.#newestMs, maxTimestamp)
    const holders = this.#holders?.filter(nodeId => segment.complete?.includes(nodeId) ?? true) ?? null
    const fits =
      holders?.length !== 0 &&
      isPlain(first) &&
      isPlain(segment) &&
      leaderEpoch === first.leaderEpoch &&
      this.#bytes + bytes <= bytesMax &&
      (end ?? base) - first.base <= offsetsMax &&
      endedMs - first.createdAtMs <= spanMs &&
      // Do not mix segments with and without timestamps. A segment without timestamps ages from its seal time, so
      // merging it with older timestamps would make retention delete it early.
      maxTimestamp < 0 === first.maxTimestamp < 0 &&
      newestMs - oldestMs <= spanMs
    if (!fits) return false
    this.#holders = holders
    this.#bytes += bytes
    this.#oldestMs = oldestMs
    this.#newestMs = newestMs
    return true
  }
}

/** Whether a segment may be merged: it is small, and its seal reason carries no information that a merge would lose. */
const isPlain = ({ bytes, sealReason }: Segment) => bytes < smallBytesMax && !telling.has(sealReason)

const telling = new Set<SealReason>(['compaction', 'forced recovery', 'given up'])
