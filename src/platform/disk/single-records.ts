/**
 * Detects latency-sensitive producers: a recent small journal write means that some client is waiting for single
 * records to be acknowledged. Such a client notices anything that blocks the event loop for a millisecond, unlike one
 * that produces megabytes. While there is such a client, bulk copies to and from sockets use small pieces.
 */
import { nextWriteMs, RecentActivity } from './recent-activity.ts'

const shortGroupBytesMax = 64 << 10
/**
 * The piece sizes for bulk socket I/O. The kernel copies a small piece in an eighth of a millisecond, and a large one
 * in half a millisecond. Small pieces cost more in total.
 */
export const smallPieceBytes = 256 << 10
export const largePieceBytes = 1 << 20

const shortGroups = new RecentActivity(nextWriteMs)

export function noteSyncedWrite(bytes: number): void {
  if (bytes <= shortGroupBytesMax) shortGroups.note()
}

export const areSingleRecordsAwaited = (): boolean => shortGroups.areAny

export const bulkPieceBytes = (): number => (areSingleRecordsAwaited() ? smallPieceBytes : largePieceBytes)
