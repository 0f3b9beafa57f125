/**
 * The retention rule: decides which of a partition's oldest segments have expired. It is a pure function; a metadata
 * command performs the deletion.
 */
import type { Offset } from '../base/ids.ts'

export interface RetainedSegment {
  readonly base: Offset
  /** The base offset of the next segment. */
  readonly end: Offset
  readonly bytes: number
  /**
   * -1 if no record has a timestamp. The age then counts from when the segment was sealed, as Kafka counts from the
   * file's last change.
   */
  readonly maxTimestamp: number
  readonly sealedAtMs: number
}

export interface RetentionRules {
  /** -1 for no limit. */
  readonly retentionMs: number
  /** -1 for no limit. */
  readonly retentionBytes: number
  /** Records from this offset on do not expire by age. */
  readonly heldFrom?: number
}

/**
 * Returns the log start offset that retention calls for, at least `logStartOffset`. `sealed` lists the sealed segments,
 * oldest first, and `openBytes` is the size of the open one. A segment expires when its newest record is too old, or
 * when the remaining segments alone reach the size limit.
 */
export function retainedFrom(
  sealed: readonly RetainedSegment[],
  openBytes: number,
  logStartOffset: Offset,
  rules: RetentionRules,
  nowMs: number,
): Offset {
  let start = logStartOffset
  let bytes = openBytes
  for (const segment of sealed) bytes += segment.bytes
  for (const segment of sealed) {
    const newestMs = segment.maxTimestamp >= 0 ? segment.maxTimestamp : segment.sealedAtMs
    const isHeld = segment.end > (rules.heldFrom ?? segment.end)
    const isOld = !isHeld && rules.retentionMs >= 0 && nowMs - newestMs > rules.retentionMs
    const isOver = rules.retentionBytes >= 0 && bytes - segment.bytes >= rules.retentionBytes
    const isBelow = segment.end <= logStartOffset
    if (!isOld && !isOver && !isBelow) break
    bytes -= segment.bytes
    if (segment.end > start) start = segment.end
  }
  return start
}
