/**
 * Which stored segments of a partition become one, by arithmetic alone. A thin partition gets a small segment about every hour, and each
 * costs metadata on every node.
 *
 * Neighbours form a run as long as they fit together. A run that cannot grow is merged whole. In one that can, the new segments are merged
 * when there are enough of them. So a record is mostly rewritten once or twice.
 */
import { isArchived, isGivenUp, isStored, type Partition, type SealReason, type Segment } from '../../chain/segment.ts'
import { isShared } from '../../cluster/archived-segments.ts'
import type { TopicSettings } from '../../config/topic-settings.ts'

export interface MergeRules {
  /** Between the oldest and the newest record of a merged segment. */
  readonly spanMs: number
  readonly bytesMax: number
  readonly offsetsMax: number
}

/** A larger segment is worth its place in the metadata. */
const smallBytesMax = 8 << 20
export const mergedBytesMax = 2 * smallBytesMax
const newSegmentsMax = 16
/** Retention deletes whole segments, so a merge delays it: by this part of its limit at most. */
const retentionShare = 1 / 14

/** No merged segment is larger or older than the topic lets a segment become. */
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

/** The oldest run that is due; null where there is none. */
export function nextMerge({ chain, logStartOffset }: Partition, rules: MergeRules): readonly Segment[] | null {
  const newest = chain.findLastIndex(({ end }) => end !== null)
  const isAtRest = (one: Segment) =>
    one.state === 'sealed' && isStored(one) && isArchived(one) && !isGivenUp(one) && (one.end ?? 0) > logStartOffset
  for (let first = 0, end = 1; first <= newest; first = end++) {
    if (!isAtRest(chain[first]!)) continue
    // The newest sealed segment is left to consumers, who read it from its cache copy.
    const run = new Run(chain, first, rules)
    while (end < newest && isAtRest(chain[end]!) && run.takes(end)) end++
    const segments = chain.slice(first, end)
    // Its journal's shared objects stay until the last range has left them.
    if (segments.some(({ archive }) => archive.some(isShared))) return segments
    const next = chain[end]
    const mayGrow = next !== undefined && isStored(next) && run.takes(end)
    if (!mayGrow && segments.length > 1) return segments
    const fresh = segments.slice(segments.findLastIndex(({ sealReason }) => sealReason === 'merge') + 1)
    if (fresh.length >= newSegmentsMax) return fresh
  }
  return null
}

class Run {
  readonly #chain: readonly Segment[]
  readonly #first: Segment
  readonly #rules: MergeRules
  #bytes: number
  #oldestMs: number
  #newestMs: number

  constructor(chain: readonly Segment[], first: number, rules: MergeRules) {
    this.#chain = chain
    this.#first = chain[first]!
    this.#rules = rules
    this.#bytes = this.#first.bytes
    this.#oldestMs = this.#newestMs = this.#first.maxTimestamp
  }

  /** Adds the segment at that place of the chain, the next one, if it fits. */
  takes(at: number): boolean {
    const { spanMs, bytesMax, offsetsMax } = this.#rules
    const first = this.#first
    const segment = this.#chain[at]!
    const { bytes, maxTimestamp, leaderEpoch, end, base } = segment
    const endedMs = (this.#chain[at + 1] ?? segment).createdAtMs
    const [oldestMs, newestMs] = [Math.min(this.#oldestMs, maxTimestamp), Math.max(this.#newestMs, maxTimestamp)]
    const fits =
      isPlain(first) &&
      isPlain(segment) &&
      leaderEpoch === first.leaderEpoch &&
      this.#bytes + bytes <= bytesMax &&
      (end ?? base) - first.base <= offsetsMax &&
      endedMs - first.createdAtMs <= spanMs &&
      // Without timestamps a segment's age counts from its end, and an older timestamp beside it would delete it early.
      maxTimestamp < 0 === first.maxTimestamp < 0 &&
      newestMs - oldestMs <= spanMs
    if (!fits) return false
    this.#bytes += bytes
    this.#oldestMs = oldestMs
    this.#newestMs = newestMs
    return true
  }
}

/** What the record says of the others would be lost in a merge. */
const isPlain = ({ bytes, sealReason }: Segment) => bytes < smallBytesMax && !telling.has(sealReason)

const telling = new Set<SealReason>(['compaction', 'forced recovery', 'given up'])
