/** A consumer group's lag in one partition. */

/**
 * Whether the lag includes records that were deleted before the group read them. Kafka's tools include them, although
 * the group will never get them. The user documentation describes both definitions.
 */
export type DeletedRecords = 'withDeleted' | 'withoutDeleted'

/** The number of records between the group's offset and the high watermark. Zero for an offset beyond it. */
export function lagIn(
  { logStartOffset, highWatermark }: { readonly logStartOffset: number; readonly highWatermark: number },
  offset: number,
  deleted: DeletedRecords,
): number {
  const first = deleted === 'withDeleted' ? offset : Math.max(offset, logStartOffset)
  return Math.max(highWatermark - first, 0)
}
