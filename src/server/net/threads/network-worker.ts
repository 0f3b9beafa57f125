/**
 * A network thread: it owns sockets, and runs Node's TLS on them. It knows nothing of frames, users or limits. It reads
 * a connection only as far as the main thread allows.
 */
import type { Socket } from 'node:net'
import { createServer, type Server, type TLSSocket, type TlsOptions } from 'node:tls'
import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import type { Timer } from '../../../io/clock.ts'
import { setImmediate, startTimeout } from '../../../platform/real-time.ts'
import { shareReadsOfTls } from '../../../platform/sockets/shared-reads.ts'
import { queuedBytes } from '../../../platform/sockets/write-queue.ts'
import { aheadBytes, type Order, type Report, type Rings, ThreadChannel } from './channel.ts'

interface Client {
  readonly id: number
  /** The accepted socket, and after the handshake the encrypted one. */
  socket: Socket
  readBytes: number
  reservedEnd: number
  gathering: Buffer | null
}

/** The main thread hears of a partial request this late at most, so that it does not take the client for stalled. */
const partialMsMax = 50
let partialTimer: Timer | null = null

/** Some clients send hundreds of TLS records for a MB. They are gathered in these buffers, as long as one is free. */
const idleBuffers: Buffer[] = Array.from({ length: 16 }, () => Buffer.allocUnsafeSlow(128 * 1024))

const servers = new Map<number, Server>()
const clients = new Map<number, Client>()
/** Node does not say which accepted socket an encrypted one wraps, so handshakes are found by their addresses. */
const greeting = new Map<string, Client>()
const addressesOf = (one: Socket) => `${one.remoteAddress} ${one.remotePort} ${one.localAddress} ${one.localPort}`

const channel = new ThreadChannel<Report, Order>(parentPort as MessagePort, workerData as Rings, setImmediate, {
  onMessage(order) {
    if (order[0] === 'configure') return configure(order[1], order[2])
    if (order[0] === 'open') return open(order[1], servers.get(order[2]) as Server, order[3])
    const client = clients.get(order[1])
    if (client === undefined) return
    if (order[0] === 'read') allow(client, order[2])
    else if (order[0] === 'pause') client.socket.pause()
    else if (order[0] === 'end') client.socket.end(() => channel.send(['written', client.id]))
    else client.socket.destroy()
  },

  onBytes(id, bytes) {
    const socket = clients.get(id)?.socket
    if (socket === undefined) return
    socket.write(bytes, error => error ?? channel.send(['written', id]))
    // Node encrypts a lone write before it returns, which makes it longer. If it ever did so later, it would send
    // another client's bytes.
    if (bytes.length > 0 && queuedBytes(socket) <= bytes.length) socket.destroy()
  },
})

function configure(id: number, options: TlsOptions): void {
  const server = createServer(options, onSecure).on('tlsClientError', (error: NodeJS.ErrnoException, socket) => {
    const client = greeting.get(addressesOf(socket))
    if (client !== undefined) channel.send(['failed', client.id, error.code, error.message])
    socket.destroy()
  })
  servers.set(id, server)
}

function open(id: number, server: Server, socket: Socket): void {
  const client = { id, socket, readBytes: 0, reservedEnd: -aheadBytes, gathering: null }
  const addresses = addressesOf(socket)
  clients.set(id, client)
  greeting.set(addresses, client)
  socket.on('error', () => undefined)
  socket.once('close', () => {
    clients.delete(id)
    if (greeting.get(addresses) === client) greeting.delete(addresses)
    channel.send(['closed', id])
  })
  server.emit('connection', socket)
}

function onSecure(socket: TLSSocket): void {
  const client = greeting.get(addressesOf(socket))
  if (client === undefined) return void socket.destroy()
  const { id } = client
  const { servername, authorized, authorizationError } = socket
  try {
    const certificates = { own: socket.getX509Certificate(), peer: socket.getPeerX509Certificate() }
    channel.send(['secure', id, { servername, authorized, authorizationError, ...certificates }])
  } catch (error) {
    // A client's certificate must not end the thread, and with it the broker.
    channel.send(['failed', id, undefined, (error as Error).message])
    return void socket.destroy()
  }
  client.socket = socket
  shareReadsOfTls(socket, () => roomOf(client))
  socket.on('error', () => undefined)
  socket.once('close', () => endGathering(client))
  socket.on('data', (bytes: Buffer) => {
    const hasRoom = channel.addBytes(id, [bytes])
    client.readBytes += bytes.length
    if (client.readBytes >= client.reservedEnd) channel.flushSoon()
    else if (partialTimer === null) partialTimer = startTimeout(partialMsMax, flushPartial)
    if ((hasRoom && client.readBytes < client.reservedEnd + aheadBytes) || socket.isPaused()) return
    socket.pause()
    channel.send(['paused', id])
  })
}

/** A buffer holds only the inside of a request, so an idle connection has none. */
function roomOf(client: Client): Buffer | null {
  endGathering(client)
  const reservedBytes = client.reservedEnd - client.readBytes
  if (reservedBytes > 0) client.gathering = idleBuffers.pop() ?? null
  return client.gathering?.subarray(0, reservedBytes) ?? null
}

function endGathering(client: Client): void {
  if (client.gathering !== null) idleBuffers.push(client.gathering)
  client.gathering = null
}

function flushPartial(): void {
  partialTimer = null
  channel.flush()
}

function allow(client: Client, reservedEnd: number): void {
  client.reservedEnd = reservedEnd
  client.socket.resume()
}
