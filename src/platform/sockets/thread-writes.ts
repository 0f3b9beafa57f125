/**
 * Has a thread write a large response to a plaintext socket, so that the event loop does not copy it (decision 154).
 *
 * The thread writes only what the socket accepts at once. The next few kilobytes then go through Node's stream, which
 * waits until the client reads, and reports any error. So no thread waits for a client, and the connection's timeouts
 * see a stalled client as they do without threads.
 */
import type { Socket } from 'node:net'
import { type Rope, RopeCursor } from '../../base/rope.ts'
import { chunksPerWriteMax, lengthOf } from '../disk/file-calls.ts'
import { written } from './large-writes.ts'

/**
 * Resolves to how many bytes the socket accepted, and never rejects. `descriptor` is called just before the thread gets
 * a duplicate of its result.
 */
export type ThreadSend = (descriptor: () => number | null, chunks: readonly Buffer[]) => Promise<number>

/** For a smaller response, the handoff costs more than it saves the event loop. */
export const threadBytesMin = 512 << 10
const stepBytesMax = 8 << 20
const waitingBytes = 32 << 10

/** Like `sendLong`. When it resolves, nothing uses the response's buffers any more. */
export async function sendByThread(
  socket: Socket,
  response: Rope,
  onProgress: () => void,
  send: ThreadSend,
): Promise<boolean> {
  const cursor = new RopeCursor(response)
  const next = (at: number, bytes: number) => cursor.slice(at, Math.min(at + bytes, response.length)).chunks
  // What Node has queued for the socket goes first.
  const descriptor = () => (socket.writable && socket.writableLength === 0 ? descriptorOf(socket) : null)
  try {
    for (let at = 0, stepBytes = stepBytesMax; at < response.length; ) {
      const chunks = next(at, stepBytes).slice(0, chunksPerWriteMax)
      const bytes = lengthOf(chunks)
      // Do not slice megabytes of tiny batches again for each step.
      stepBytes = Math.min(2 * bytes + waitingBytes, stepBytesMax)
      const sent = await send(descriptor, chunks)
      at += sent
      if (sent < bytes || sent === 0) {
        const piece = next(at, waitingBytes)
        await written(socket, piece)
        at += lengthOf(piece)
      }
      onProgress()
    }
    return true
  } catch {
    return false
  }
}

/**
 * Returns the socket's file descriptor, which is invalid once the socket closes because its number is reused. Node does
 * not document this field, so the result is null if it is missing.
 */
export function descriptorOf(socket: Socket): number | null {
  const { fd } = (socket as unknown as { readonly _handle: { readonly fd?: unknown } | null })._handle ?? {}
  return typeof fd === 'number' && fd >= 0 && !socket.destroyed ? fd : null
}
