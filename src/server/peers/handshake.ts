/** Runs the peer handshake (`wire/peer-handshake.ts`) over a stream, with a timeout. */

import type { Socket } from 'node:net'
import type { BufferPool } from '../../base/buffer-pool.ts'
import type { Clock, Timer } from '../../io/clock.ts'
import { setImmediate } from '../../platform/real-time.ts'
import type {
  AcceptorHandshake,
  Agreement,
  DialerHandshake,
  HandshakeStep,
  NodeFacts,
} from '../../wire/peer-handshake.ts'
import { PeerStream } from './stream.ts'
import type { ReadBufferSource } from './transport.ts'

export type HandshakeResult =
  /** The stream is paused, and its new owner must resume it. */
  | { readonly is: 'agreed'; readonly agreement: Agreement; readonly stream: PeerStream }
  | Extract<HandshakeStep, { readonly is: 'refused' }>
  /** The connection failed, or the other side does not speak the peer protocol. */
  | { readonly is: 'failed'; readonly error: Error; readonly wasTooSlow?: true }

export interface HandshakeDeps {
  readonly makeSocket: (room: ReadBufferSource) => Socket
  readonly handshake: DialerHandshake | AcceptorHandshake
  readonly clock: Clock
  readonly timeoutMs: number
  /** The buffer pool for large frames. */
  readonly memory: BufferPool
}

/**
 * The timeout for the TCP connect alone, after name resolution. It does not grow with `timeoutMs`, because a new
 * attempt reaches a restarted machine sooner than the kernel's retransmissions do.
 */
const connectMsMax = 3_000

/** `onDone` is called once. After that the stream is either closed or owned by the caller. */
export function runHandshake(
  { makeSocket, handshake, clock, timeoutMs, memory }: HandshakeDeps,
  onDone: (greeting: HandshakeResult) => void,
): PeerStream {
  let isDone = false
  const done = (greeting: HandshakeResult) => {
    if (isDone) return
    isDone = true
    for (const timer of timers) timer.cancel()
    onDone(greeting)
  }
  const timers: Timer[] = []
  const giveUpIn = (delayMs: number, isStuck: () => boolean, how: { readonly wasTooSlow?: true }) => {
    const giveUp = () => {
      if (isDone || !isStuck()) return
      stream.destroy()
      done({ is: 'failed', error: new Error(`no response within ${Math.round(delayMs)} ms`), ...how })
    }
    // Defer the check, so that bytes that arrived while this process was stalled are read first.
    if (!isDone) timers.push(clock.setTimer(delayMs, () => setImmediate(giveUp)))
  }
  giveUpIn(timeoutMs, () => true, { wasTooSlow: true })
  const watched = (room: ReadBufferSource) => {
    const socket = makeSocket(room)
    return socket.once('connectionAttempt', () => giveUpIn(connectMsMax, () => socket.connecting, {}))
  }
  const stream = new PeerStream(watched, clock, memory, {
    onFrame(frame) {
      if (isDone) return
      let step: HandshakeStep
      try {
        step = handshake.take(frame)
      } catch (error) {
        // The peer is not authenticated yet, so any error from its frame closes only this connection.
        return stream.destroy(error as Error)
      }
      if (step.send !== null) stream.send(step.send)
      if (step.is === 'under way') return
      if (step.is === 'refused') {
        stream.end()
        done(step)
        return
      }
      stream.pause()
      done({ is: 'agreed', agreement: step.agreement, stream })
    },
    onClose(error) {
      done({ is: 'failed', error: error ?? new Error('the connection was closed without a response') })
    },
  })
  if ('begin' in handshake) stream.send(handshake.begin())
  return stream
}

/**
 * Returns the `NodeFacts` that the peer sent about itself in the handshake. They are authenticated only if the result
 * is `agreed`.
 */
export function factsOf(greeting: HandshakeResult): NodeFacts | null {
  if (greeting.is === 'failed') return null
  return greeting.is === 'agreed' ? greeting.agreement.peer : greeting.peer
}
