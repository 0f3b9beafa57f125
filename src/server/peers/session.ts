/**
 * Everything between this node and one boot of another: a connection for control, one for data, one for calls. They have one fate.
 * The session is up when all three stand, and over when one of them breaks; nothing is read before and nothing told after.
 *
 * A broken connection is noticed at once where the system says so. Where it does not (a cut cable, a stopped process) silence
 * tells: each side says that it lives when it has nothing else to say.
 */

import type { Peer } from '../../chain/messages.ts'
import type { Clock } from '../../io/clock.ts'
import type { Channel } from '../../io/network.ts'
import { decodePeerMessage, encodePeerMessage, isReadableAt } from '../../node/peer-codec.ts'
import type { PeerMessage } from '../../node/peer-messages.ts'
import { setImmediate } from '../../platform/real-time.ts'
import type { ArrivedFrame } from '../../wire/frame.ts'
import { connectionKinds, type ReceivedFrame, writePeerFrame } from '../../wire/peer.ts'
import type { Agreement, PeerChannel } from '../../wire/peer-handshake.ts'
import { type PeerAddress, readAddresses, writeAddresses } from '../../wire/peer-join.ts'
import { type CallHandler, PeerCalls } from './calls.ts'
import type { PeerStream } from './stream.ts'

/**
 * What may wait for a peer that does not take it, and one more frame. At the bound messages are lost, and their senders send them
 * again; all of it goes when the peer is given up.
 */
const waitingBytesMax: Readonly<Record<Channel, number>> = { control: 8 << 20, data: 32 << 20 }

export type SessionChannel = Exclude<PeerChannel, 'ask' | 'join'>
export const sessionChannels: readonly SessionChannel[] = ['control', 'data', 'calls']

const alive = writePeerFrame(connectionKinds.alive, () => {})

export interface SessionHost {
  readonly clock: Clock
  readonly handleCall: (from: Peer, frame: ArrivedFrame) => ReturnType<CallHandler>
  readonly onUp: () => void
  readonly onMessage: (from: Peer, message: PeerMessage) => void
  readonly onAddresses: (nodes: readonly PeerAddress[]) => void
  /** Once. */
  readonly onOver: (why: string, wasUp: boolean) => void
  readonly onFault: (error: unknown) => void
}

export class Session {
  readonly peer: Peer
  readonly #version: number
  readonly #host: SessionHost
  readonly #streams = new Map<SessionChannel, PeerStream>()
  #calls: PeerCalls | null = null
  #state: 'opening' | 'up' | 'over' = 'opening'
  /** Somebody else said that he is this peer. */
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

  /** Takes over a connection, paused as the handshake leaves it. */
  add({ channel }: Agreement, stream: PeerStream): void {
    if (this.#state !== 'opening' || channel === 'ask' || channel === 'join' || this.#streams.has(channel)) {
      stream.destroy()
      return
    }
    this.#streams.set(channel, stream)
    const calls = channel === 'calls' ? this.#openCalls(stream) : null
    stream.handOver({
      onFrame: (frame, arrived) => {
        if (frame.kind === connectionKinds.alive) return
        if (frame.kind === connectionKinds.addresses) this.#host.onAddresses(readAddresses(frame))
        else if (calls !== null) calls.take(frame, arrived)
        else this.#receive(frame, arrived)
      },
      onClose: error => this.close(`the connection for ${channel} ended${error === null ? '' : `: ${error.message}`}`),
    })
    if (!stream.isOpen) this.close(`the connection for ${channel} ended`)
    else if (this.#streams.size === sessionChannels.length) this.#begin()
  }

  /** False: too much waits, the peer is not connected, or its release cannot read it; the message is lost. */
  send(channel: Channel, message: PeerMessage): boolean {
    const stream = this.#streams.get(channel)
    if (!this.isUp || stream === undefined || stream.waitingBytes >= waitingBytesMax[channel]) return false
    if (!isReadableAt(this.#version, message)) return false
    stream.send(encodePeerMessage(message, this.#version))
    return true
  }

  /** Only for a peer whose release can read them. */
  sendAddresses(nodes: readonly PeerAddress[]): void {
    if (this.isUp) this.#streams.get('control')?.send(writeAddresses(nodes))
  }

  /**
   * Somebody else says that he is this peer. Whether this one has been heard for so long since: what a life before left on its way
   * arrives sooner.
   */
  outlivesRival(forMs: number): boolean {
    this.#rivalSinceMs ??= this.#host.clock.monotonicMs()
    const untilMs = this.#rivalSinceMs + forMs
    return [...this.#streams.values()].some(stream => stream.heardAtMs >= untilMs)
  }

  /** Says that this node lives where it was silent for `aliveMs`, and gives up who was silent for `silentMsMax`. */
  sweep(aliveMs: number, silentMsMax: number): void {
    const nowMs = this.#host.clock.monotonicMs()
    for (const stream of this.#streams.values()) {
      if (nowMs - stream.spokeAtMs >= aliveMs && stream.waitingBytes === 0) stream.send(alive)
    }
    // If it was this process that stood still, what came meanwhile is read first.
    if (this.#isSilent(silentMsMax)) setImmediate(() => this.#endSilent(silentMsMax))
  }

  close(why: string): void {
    if (this.#state === 'over') return
    const wasUp = this.isUp
    this.#state = 'over'
    for (const stream of this.#streams.values()) stream.destroy()
    this.#calls?.close()
    this.#host.onOver(why, wasUp)
  }

  #openCalls(stream: PeerStream): PeerCalls {
    const { clock, handleCall, onFault } = this.#host
    this.#calls = new PeerCalls(stream, this.#version, clock, frame => handleCall(this.peer, frame), onFault)
    return this.#calls
  }

  #begin(): void {
    this.#state = 'up'
    this.#host.onUp()
    for (const stream of this.#streams.values()) stream.resume()
  }

  #receive(frame: ReceivedFrame, arrived: ArrivedFrame): void {
    if (this.#state !== 'up') return
    this.#host.onMessage(this.peer, decodePeerMessage(frame, this.#version))
    arrived.release?.()
  }

  #isSilent(silentMsMax: number): boolean {
    const sinceMs = this.#host.clock.monotonicMs() - silentMsMax
    return this.isUp && [...this.#streams.values()].some(stream => !stream.isPaused && stream.heardAtMs <= sinceMs)
  }

  #endSilent(silentMsMax: number): void {
    if (this.#isSilent(silentMsMax)) this.close(`it was silent for ${silentMsMax} ms`)
  }
}
