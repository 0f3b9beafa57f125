/**
 * Writes large in-memory payloads to a socket: responses to lagging consumers, and uploads to the object store.
 *
 * The kernel copies everything that one write passes to it. For a few megabytes that takes milliseconds, during which
 * no other client is served. So the payload is written in pieces. All connections share one `TimeSlicer`, which yields
 * to the event loop between short bursts of pieces.
 */

import type { Writable } from 'node:stream'
import { type Rope, RopeCursor } from '../../base/rope.ts'
import { TimeSlicer } from '../../io/time-slicer.ts'
import { nodeClock } from '../clock.ts'
import { bulkPieceBytes, smallPieceBytes } from '../disk/single-records.ts'
import { nextIteration } from '../real-time.ts'

const turns = new TimeSlicer(nodeClock, async () => {
  // Yield twice: the first callback may run before the event loop has polled the sockets.
  for (let turn = 0; turn < 2; turn++) await nextIteration()
})

export const isLong = ({ length }: Rope): boolean => length > smallPieceBytes && length > bulkPieceBytes()

/**
 * Resolves to whether the kernel accepted the whole payload. Calls `onProgress` after each accepted piece. The caller must
 * not write to the socket meanwhile.
 */
export async function sendLong(socket: Writable, response: Rope, onProgress: () => void): Promise<boolean> {
  const cursor = new RopeCursor(response)
  try {
    for (let at = 0; at < response.length; ) {
      const { chunks, length } = cursor.slice(at, Math.min(at + bulkPieceBytes(), response.length))
      at += length
      // Only start the write inside `turns.run`, and await it outside: the client may be slow to read.
      const { taken } = await turns.run(() => ({ taken: written(socket, chunks) }))
      await taken
      onProgress()
    }
    return true
  } catch {
    return false
  }
}

/** Resolves when the kernel has accepted `chunks` and everything written before them. */
export function written(socket: Writable, chunks: readonly Buffer[]): Promise<void> {
  return new Promise((resolve, reject) => {
    const last = chunks.findLastIndex(({ length }) => length > 0)
    if (last < 0) return resolve()
    socket.cork()
    for (const chunk of chunks.slice(0, last)) socket.write(chunk)
    socket.write(chunks[last] as Buffer, error => (error ? reject(error) : resolve()))
    socket.uncork()
  })
}
