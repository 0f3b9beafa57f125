/**
 * Detects latency-sensitive producers: if the journal has written a short group recently, some client is waiting for
 * single records. Such a client notices anything that blocks the event loop for a millisecond, unlike one that produces
 * megabytes. Meanwhile, bulk copies to and from sockets use small pieces.
 */
import { nextWriteMs, RecentActivity } from './recent-activity.ts'

const shortGroupBytesMax = 64 << 10
/**
 * The system copies a small piece in an eighth of a millisecond, and a large one in half a millisecond. Small pieces
 * cost more in total.
 */
export const smallPieceBytes = 256 << 10
export const largePieceBytes = 1 << 20

const shortGroups = new RecentActivity(nextWriteMs)

export function noteSyncedWrite(bytes: number): void {
  if (bytes <= shortGroupBytesMax) shortGroups.note()
}

export const areSingleRecordsAwaited = (): boolean => shortGroups.areAny

export const bulkPieceBytes = (): number => (areSingleRecordsAwaited() ? smallPieceBytes : largePieceBytes)
