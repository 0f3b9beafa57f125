/**
 * The session between this node and one incarnation of another: three connections, for control, data and calls. The
 * session is up once all three are established, and ends when any of them breaks. No frame is read before it is up, and
 * none is delivered after it ends.
 *
 * A broken connection is noticed at once if the kernel reports it. Otherwise, as with a cut cable or a stopped process,
 * a timeout detects it. Each side sends keepalives when it has no other traffic (`wire/keep-alive.ts`).
 */

import { withinBudget } from '../../base/memory-budget.ts'
import type { Peer } from '../../chain/messages.ts'
import type { Clock } from '../../io/clock.ts'
import type { Channel } from '../../io/network.ts'
import { acksVersion, decodePeerMessage, encodePeerMessage } from '../../node/peer-codec.ts'
import { type PeerMessage, singleAcks } from '../../node/peer-messages.ts'
import { setImmediate } from '../../platform/real-time.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import { type FrameUse, isRoutine, KeepAlive, type PeerKeepAlive, timingOf } from '../../wire/keep-alive.ts'
import { connectionKinds, type PeerFrame, type ReceivedFrame, writePeerFrame } from '../../wire/peer.ts'
import type { Agreement, PeerChannel } from '../../wire/peer-handshake.ts'
import { type PeerAddress, readAddresses, writeAddresses } from '../../wire/peer-join.ts'
import { type CallHandler, type CallStream, PeerCalls } from './calls.ts'
import type { PeerStream } from './stream.ts'

/**
 * The most unsent bytes queued for a slow peer, which may be exceeded by one frame. At the limit, messages are dropped
 * and their senders retry. The queue is discarded when the session ends.
 */
const waitingBytesMax: Readonly<Record<Channel, number>> = { control: 8 << 20, data: 32 << 20 }

export type SessionChannel = Exclude<PeerChannel, 'ask' | 'join'>
export const sessionChannels: readonly SessionChannel[] = ['control', 'data', 'calls']

const signs = {
  alive: writePeerFrame(connectionKinds.alive, () => {}),
  idle: writePeerFrame(connectionKinds.idle, () => {}),
  wake: writePeerFrame(connectionKinds.wake, () => {}),
}

const signUses = new Map<number, FrameUse>([
  [connectionKinds.alive, 'alive'],
  [connectionKinds.idle, 'idle'],
  [connectionKinds.wake, 'message'],
])

interface Connection {
  readonly stream: PeerStream
  readonly keepAlive: KeepAlive
}

export interface SessionHost {
  readonly clock: Clock
  readonly timing: PeerKeepAlive
  /** The current factor on `timing.silentMsMax`. */
  readonly slowdown?: () => number | undefined
  readonly slowdownMin?: number | undefined
  /** Called after a silence that would have ended the session with the lowest factor. */
  readonly onSilence?: () => void
  readonly handleCall: (from: Peer, frame: ArrivedFrame) => ReturnType<CallHandler>
  readonly onUp: () => void
  readonly onMessage: (from: Peer, message: PeerMessage) => void
  readonly onAddresses: (nodes: readonly PeerAddress[]) => void
  /** Called once, when the session ends. */
  readonly onOver: (why: string, wasUp: boolean) => void
  readonly onFault: (error: unknown) => void
}

export class PeerSession {
  readonly peer: Peer
  readonly #version: number
  readonly #host: SessionHost
  readonly #connections = new Map<SessionChannel, Connection>()
  #calls: PeerCalls | null = null
  #state: 'opening' | 'up' | 'over' = 'opening'
  #wasSilent = false
  /** When another process first connected with this peer's node id. Null if none has. */
  #rivalSinceMs: number | null = null

  constructor(peer: Peer, version: number, host: SessionHost) {
    this.peer = peer
    this.#version = version
    this.#host = host
  }

  get isUp(): boolean {
    return this.#state === 'up'
  }

  get calls(): PeerCalls | null {
    return this.isUp ? this.#calls : null
  }

  /** Takes over a connection, which the handshake has left paused. */
  add({ channel }: Agreement, stream: PeerStream): void {
    if (this.#state !== 'opening' || channel === 'ask' || channel === 'join' || this.#connections.has(channel)) {
      stream.destroy()
      return
    }
    const { timing, clock } = this.#host
    const keepAlive = new KeepAlive(timingOf(timing, channel), clock.monotonicMs())
    const connection = { stream, keepAlive }
    this.#connections.set(channel, connection)
    const calls = channel === 'calls' ? this.#openCalls(connection) : null
    stream.handOver({
      onFrame: (frame, arrived) => {
        const use = signUses.get(frame.kind)
        if (use !== undefined) keepAlive.received(use, stream.heardAtMs)
        else if (frame.kind === connectionKinds.addresses) {
          keepAlive.received('routine', stream.heardAtMs)
          this.#host.onAddresses(readAddresses(frame))
        } else if (calls !== null) {
          keepAlive.received('message', stream.heardAtMs)
          calls.take(frame, arrived)
        } else this.#receive(connection, frame, arrived)
      },
      onClose: error => this.close(`the connection for ${channel} ended${error === null ? '' : `: ${error.message}`}`),
    })
    if (!stream.isOpen) this.close(`the connection for ${channel} ended`)
    else if (this.#connections.size === sessionChannels.length) this.#begin()
  }

  /** Returns false and drops the message if the queue is full, or the peer is not connected. */
  send(channel: Channel, message: PeerMessage): boolean {
    const connection = this.#connections.get(channel)
    if (!this.isUp || connection === undefined) return false
    const { stream, keepAlive } = connection
    if (stream.waitingBytes >= withinBudget('ceiling', waitingBytesMax[channel])) return false
    if (!isRoutine(message)) keepAlive.sentMessage(this.#host.clock.monotonicMs())
    if (message.type === 'acks' && this.#version < acksVersion) {
      for (const ack of singleAcks(message)) stream.send(frameOf(ack, this.#version))
    } else stream.send(frameOf(message, this.#version))
    return true
  }

  /**
   * Sends the addresses of other nodes to the peer. The caller must check that the peer's release supports this frame.
   */
  sendAddresses(nodes: readonly PeerAddress[]): void {
    if (this.isUp) this.#connections.get('control')?.stream.send(writeAddresses(nodes))
  }

  /**
   * Called when another process connects with this peer's node id. Returns true if this session still received data
   * `forMs` after the first such connection, which proves that the original peer is alive. Data that a dead process
   * left in flight would arrive sooner.
   */
  outlivesRival(forMs: number): boolean {
    this.#rivalSinceMs ??= this.#host.clock.monotonicMs()
    this.#wake('control')
    const untilMs = this.#rivalSinceMs + forMs
    return [...this.#connections.values()].some(({ stream }) => stream.heardAtMs >= untilMs)
  }

  /**
   * Called every `aliveMs`. Sends the keepalives that are due, and closes the session if the peer has been silent for
   * too long.
   */
  sweep(): void {
    if (this.#calls?.isWaiting === true) this.#wake('calls')
    const nowMs = this.#host.clock.monotonicMs()
    for (const { stream, keepAlive } of this.#connections.values()) {
      const due = stream.waitingBytes === 0 ? keepAlive.due(stream, nowMs) : null
      if (due !== null) stream.send(signs[due])
    }
    // Defer the check, so that bytes that arrived while this process was stalled are read first.
    if (this.#silenceMs(nowMs) !== null) setImmediate(() => this.#endSilent())
    else if (this.#wasSilent && this.isUp) {
      this.#wasSilent = false
      this.#host.onSilence?.()
    }
  }

  close(why: string): void {
    if (this.#state === 'over') return
    const wasUp = this.isUp
    this.#state = 'over'
    for (const { stream } of this.#connections.values()) stream.destroy()
    this.#calls?.close()
    this.#host.onOver(why, wasUp)
  }

  #openCalls({ stream, keepAlive }: Connection): PeerCalls {
    const { clock, handleCall, onFault } = this.#host
    const watched: CallStream = {
      send: (frame, onSent) => {
        keepAlive.sentMessage(clock.monotonicMs())
        stream.send(frame, onSent)
      },
      pause: () => stream.pause(),
      resume: () => stream.resume(),
      get waitingBytes() {
        return stream.waitingBytes
      },
    }
    this.#calls = new PeerCalls(watched, this.#version, clock, frame => handleCall(this.peer, frame), onFault)
    return this.#calls
  }

  #begin(): void {
    this.#state = 'up'
    this.#host.onUp()
    for (const { stream } of this.#connections.values()) stream.resume()
  }

  #receive({ stream, keepAlive }: Connection, frame: ReceivedFrame, arrived: ArrivedFrame): void {
    if (this.#state !== 'up') return
    const message = decodePeerMessage(frame, this.#version)
    keepAlive.received(isRoutine(message) ? 'routine' : 'message', stream.heardAtMs)
    this.#host.onMessage(this.peer, message)
    arrived.release?.()
  }

  /**
   * Switches an idle connection back to frequent keepalives, because this node must learn soon whether the peer is
   * still alive.
   */
  #wake(channel: SessionChannel): void {
    const connection = this.#connections.get(channel)
    const nowMs = this.#host.clock.monotonicMs()
    if (connection === undefined || !connection.keepAlive.needsWaking(nowMs)) return
    connection.keepAlive.sentMessage(nowMs)
    connection.stream.send(signs.wake)
  }

  /** Returns the timeout that the peer's silence has exceeded on any connection, or null. */
  #silenceMs(nowMs: number, slowdown = this.#host.slowdownMin): number | null {
    for (const { stream, keepAlive } of this.isUp ? this.#connections.values() : []) {
      const limitMs = keepAlive.passedLimitMs(stream, nowMs, slowdown)
      if (limitMs !== null) return limitMs
    }
    return null
  }

  #endSilent(): void {
    const nowMs = this.#host.clock.monotonicMs()
    this.#wasSilent ||= this.#silenceMs(nowMs) !== null
    const silenceMs = this.#silenceMs(nowMs, this.#host.slowdown?.())
    if (silenceMs !== null) this.close(`it was silent for ${silenceMs} ms`)
  }
}

let lastAppend: { readonly message: object; readonly version: number; readonly frame: PeerFrame } | null = null

/**
 * Encodes a message. Caches the last encoded append, because a segment's writer sends the same append to each replica.
 */
function frameOf(message: PeerMessage, version: number): PeerFrame {
  if (message.type !== 'chain' || message.message.type !== 'append') return encodePeerMessage(message, version)
  if (lastAppend?.message !== message.message || lastAppend.version !== version)
    lastAppend = { message: message.message, version, frame: encodePeerMessage(message, version) }
  return lastAppend.frame
}
