/**
 * Whether somebody in this process waits for single records now and then: the journal has written a short group lately. He notices whatever holds the
 * event loop for a millisecond, which nobody does who produces megabytes. So long, what is copied in bulk to and from sockets goes in small pieces.
 */

const shortGroupBytesMax = 64 << 10
/** For so long after such a group, the next is thought to be near. */
const nearMs = 100
/** The system copies these in an eighth and in half a millisecond; the small ones cost more in all. */
export const smallPieceBytes = 256 << 10
export const largePieceBytes = 1 << 20

let wroteAtMs = Number.NEGATIVE_INFINITY

export function noteSyncedWrite(bytes: number): void {
  if (bytes <= shortGroupBytesMax) wroteAtMs = performance.now()
}

export const areSingleRecordsAwaited = (): boolean => performance.now() - wroteAtMs < nearMs

export const bulkPieceBytes = (): number => (areSingleRecordsAwaited() ? smallPieceBytes : largePieceBytes)
