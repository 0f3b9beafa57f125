/**
 * Sockets that are read into one piece of memory, the same for all of them. By default Node makes a new buffer for each read, and
 * a broker that is sent hundreds of megabytes a second then spends more time on getting rid of them than on anything else.
 *
 * Node has a public way to it for sockets that a program connects (`onread`), none for those that a server accepts. There the
 * same option is given to a second socket around the accepted connection's handle. Where this is not the Node that we know,
 * the accepted socket is left as it is: it works the same, and costs more.
 */
import { connect, type OnReadOpts, Socket } from 'node:net'
import { setImmediate } from '../real-time.ts'
import type { Address } from './address.ts'

/** What the kernel has for us is often more than a buffer of Node's (64 KiB) takes. */
const sharedBytes = 256 * 1024

let shared: Buffer | null = null

/** What we know of Node's sockets beyond their documentation. */
interface Accepted {
  _handle: { useUserBuffer?(buffer: Uint8Array): void } | null
}

interface SharedReadOptions {
  readonly allowHalfOpen: boolean
  /** Asked after each read: where the next one goes, if not into the shared memory. It stays there until that has happened. */
  readonly room: () => Buffer | null
}

/**
 * The socket to use in place of one that a server has accepted and paused (`pauseOnConnect`). Its `data` events give memory that
 * holds something else as soon as the last listener has returned, or the room that was offered.
 */
export function withSharedReads(accepted: Socket, { allowHalfOpen, room }: SharedReadOptions): Socket {
  const inside = accepted as unknown as Accepted
  const handle = inside._handle
  if (typeof handle?.useUserBuffer !== 'function') return accepted.resume()
  const socket: Socket = new Socket({ handle, allowHalfOpen, onread: sharedReads(room, () => socket) } as object)
  if ((socket as unknown as Accepted)._handle !== handle) {
    socket.destroy()
    return accepted.resume()
  }
  inside._handle = null
  accepted.destroy()
  return socket
}

/**
 * The same for a socket inside TLS, which stays the one that it is. OpenSSL gives 16 KiB at a time, and each would be a buffer of its own: to
 * make and to collect them costs more than to decrypt them.
 */
export function shareReadsOfTls(socket: Socket, room: () => Buffer | null): void {
  const names = new Map(Object.getOwnPropertySymbols(socket).map(symbol => [symbol.description, symbol]))
  const [current, onRead, next] = ['kBuffer', 'kBufferCb', 'kBufferGen'].map(name => names.get(name))
  const handle = (socket as unknown as Accepted)._handle
  const isKnown = current !== undefined && onRead !== undefined && next !== undefined
  // What has come already stands in the stream, before what is read now.
  if (!isKnown || typeof handle?.useUserBuffer !== 'function' || socket.readableLength > 0) return
  const { buffer, callback } = gatheredReads(room, socket)
  const first = buffer()
  Object.assign(socket, { [current]: first, [onRead]: callback, [next]: buffer })
  handle.useUserBuffer(first)
}

/**
 * Pieces that are decrypted into a room become one `data` event, when the room is full or at the end of the event loop's turn. A room is part of
 * one frame, so no request waits for that.
 */
function gatheredReads(room: () => Buffer | null, socket: Socket) {
  shared ??= Buffer.allocUnsafeSlow(sharedBytes)
  const others = shared
  let offered: Buffer | null = null
  let [reported, filled] = [0, 0]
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
      return offered ?? others
    },
    callback(count: number): boolean {
      filled += count
      if (offered === null) socket.emit('data', others.subarray(0, count))
      else if (filled === offered.length) report()
      else if (!isDue) {
        isDue = true
        setImmediate(reportLate)
      }
      return true
    },
  }
}

/** The same for a connection that this process makes. */
export function connectWithSharedReads(address: Address, room: () => Buffer | null): Socket {
  const socket: Socket = connect({ ...address, noDelay: true, onread: sharedReads(room, () => socket) })
  return socket
}

/** For a socket that is about to be connected. */
export function sharedReads(room: () => Buffer | null, socket: () => Socket): OnReadOpts {
  shared ??= Buffer.allocUnsafeSlow(sharedBytes)
  const others = shared
  return {
    buffer: () => room() ?? others,
    callback(count, bytes) {
      socket().emit('data', bytes.subarray(0, count))
      return true
    },
  }
}
