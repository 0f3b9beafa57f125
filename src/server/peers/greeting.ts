/** Carries the handshake (`wire/peer-handshake.ts`) over a stream, for so long and no longer. */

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
import type { Room } from './transport.ts'

export type Greeting =
  /** The stream is paused: whoever takes it over resumes it. */
  | { readonly is: 'agreed'; readonly agreement: Agreement; readonly stream: PeerStream }
  | Extract<HandshakeStep, { readonly is: 'refused' }>
  /** Nobody there, or nobody who speaks like a node. */
  | { readonly is: 'failed'; readonly error: Error; readonly wasTooSlow?: true }

export interface GreetingParts {
  readonly makeSocket: (room: Room) => Socket
  readonly handshake: DialerHandshake | AcceptorHandshake
  readonly clock: Clock
  readonly timeoutMs: number
  /** For large frames. */
  readonly memory: BufferPool
}

/**
 * For TCP alone, once the name is resolved. It does not grow with `timeoutMs`: a new attempt finds a machine that is back sooner than
 * the kernel's retransmissions do.
 */
const connectMsMax = 3_000

/** `onDone` is called once, after which the stream is closed or somebody else's. */
export function greet(
  { makeSocket, handshake, clock, timeoutMs, memory }: GreetingParts,
  onDone: (greeting: Greeting) => void,
): PeerStream {
  let isDone = false
  const done = (greeting: Greeting) => {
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
    // If it was this process that stood still, what came meanwhile is read first.
    if (!isDone) timers.push(clock.setTimer(delayMs, () => setImmediate(giveUp)))
  }
  giveUpIn(timeoutMs, () => true, { wasTooSlow: true })
  const watched = (room: Room) => {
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
        // The other side has proved nothing yet: whatever its frame causes ends this connection only.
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

/** What the other side said of itself. Only an agreed greeting has proved it. */
export function factsOf(greeting: Greeting): NodeFacts | null {
  if (greeting.is === 'failed') return null
  return greeting.is === 'agreed' ? greeting.agreement.peer : greeting.peer
}
