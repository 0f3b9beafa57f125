/**
 * Reads all sockets into one shared buffer. By default Node allocates a new buffer for each read. A broker that
 * receives hundreds of megabytes a second then spends more time collecting these buffers than on anything else.
 *
 * Node has a public option for this (`onread`) for outgoing sockets, but none for sockets that a server accepts. For
 * those, the option is given to a second socket that wraps the accepted connection's handle. If Node's internals are
 * not as expected, the accepted socket is used unchanged: it behaves the same but is slower.
 */
import { connect, type OnReadOpts, Socket } from 'node:net'
import { setImmediate } from '../real-time.ts'
import type { Address } from './address.ts'

/** The kernel often has more data ready than fits into Node's default buffer of 64 KiB. */
const sharedBufferBytes = 256 * 1024

let shared: Buffer | null = null

/** The undocumented internals of Node's sockets that this file relies on. */
interface SocketInternals {
  _handle: { useUserBuffer?(buffer: Uint8Array): void } | null
}

interface SharedReadOptions {
  readonly allowHalfOpen: boolean
  /**
   * Called after each read. Returns the buffer for the next read, or null for the shared buffer. The returned buffer
   * must stay valid until that read has happened.
   */
  readonly room: () => Buffer | null
}

/**
 * Returns the socket to use in place of one that a server has accepted and paused (`pauseOnConnect`). Its `data` events
 * pass either the buffer that `room` returned, or the shared buffer, which is reused as soon as the last event listener
 * returns.
 */
export function withSharedReads(accepted: Socket, { allowHalfOpen, room }: SharedReadOptions): Socket {
  const inside = accepted as unknown as SocketInternals
  const handle = inside._handle
  if (typeof handle?.useUserBuffer !== 'function') return accepted.resume()
  const socket: Socket = new Socket({ handle, allowHalfOpen, onread: sharedReads(room, () => socket) } as object)
  if ((socket as unknown as SocketInternals)._handle !== handle) {
    socket.destroy()
    return accepted.resume()
  }
  inside._handle = null
  accepted.destroy()
  return socket
}

/**
 * Like `withSharedReads`, for a TLS socket, which is modified in place. OpenSSL returns 16 KiB at a time, and Node
 * would allocate a buffer for each piece. Allocating and collecting these buffers costs more than the decryption.
 */
export function shareReadsOfTls(socket: Socket, room: () => Buffer | null): void {
  const names = new Map(Object.getOwnPropertySymbols(socket).map(symbol => [symbol.description, symbol]))
  const [current, onRead, next] = ['kBuffer', 'kBufferCb', 'kBufferGen'].map(name => names.get(name))
  const handle = (socket as unknown as SocketInternals)._handle
  const isKnown = current !== undefined && onRead !== undefined && next !== undefined
  // Do not switch if the stream has buffered data: that data must be delivered before any new read.
  if (!isKnown || typeof handle?.useUserBuffer !== 'function' || socket.readableLength > 0) return
  const { buffer, callback } = mergedTlsReads(room, socket)
  const first = buffer()
  Object.assign(socket, { [current]: first, [onRead]: callback, [next]: buffer })
  handle.useUserBuffer(first)
}

/**
 * Merges the pieces that are decrypted into a buffer from `room` into one `data` event. The event is emitted when that
 * buffer is full, or at the end of the event loop iteration. The buffer holds part of a single frame, so no complete
 * request is delayed.
 */
function mergedTlsReads(room: () => Buffer | null, socket: Socket) {
  shared ??= Buffer.allocUnsafeSlow(sharedBufferBytes)
  const fallbackBuffer = shared
  let offered: Buffer | null = null
  let reported = 0
  let filled = 0
  let isDue = false
  const report = () => {
    if (offered === null || reported === filled || socket.destroyed) return
    const bytes = offered.subarray(reported, filled)
    reported = filled
    socket.emit('data', bytes)
  }
  const reportLate = () => {
    isDue = false
    report()
  }
  return {
    buffer(): Buffer {
      if (offered !== null && filled < offered.length) return offered.subarray(filled)
      offered = room()
      reported = filled = 0
      return offered ?? fallbackBuffer
    },
    callback(count: number): boolean {
      filled += count
      if (offered === null) socket.emit('data', fallbackBuffer.subarray(0, count))
      else if (filled === offered.length) report()
      else if (!isDue) {
        isDue = true
        setImmediate(reportLate)
      }
      return true
    },
  }
}

/** Like `withSharedReads`, for an outgoing connection. */
export function connectWithSharedReads(address: Address, room: () => Buffer | null): Socket {
  const socket: Socket = connect({ ...address, noDelay: true, onread: sharedReads(room, () => socket) })
  return socket
}

/** The `onread` option for a socket that is about to connect. */
export function sharedReads(room: () => Buffer | null, socket: () => Socket): OnReadOpts {
  shared ??= Buffer.allocUnsafeSlow(sharedBufferBytes)
  const fallbackBuffer = shared
  return {
    buffer: () => room() ?? fallbackBuffer,
    callback(count, bytes) {
      socket().emit('data', bytes.subarray(0, count))
      return true
    },
  }
}
