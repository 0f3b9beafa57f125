/** The bytes that a socket has been given, and that the kernel has not accepted yet. */
import type { Writable } from 'node:stream'

/**
 * Returns the length of the socket's write queue from an undocumented field, which Node itself checks before it reports
 * a socket as idle. Without the field, it returns the length of the unfinished writes.
 */
export function queuedBytes(socket: Writable): number {
  const { writeQueueSize } =
    (socket as unknown as { readonly _handle: { readonly writeQueueSize?: unknown } | null })._handle ?? {}
  return typeof writeQueueSize === 'number' ? writeQueueSize : socket.writableLength
}
