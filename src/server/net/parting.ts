/**
 * When and how a stopping node closes its clients' connections (decision 73). A SASL exchange may end first, because
 * kafkajs takes a connection that closes during one for a wrong password, and does not retry.
 */
import { type Clock, sleep } from '../../io/clock.ts'

export interface Closable {
  readonly isOpen: boolean
  readonly isAuthenticating: boolean
  /** Milliseconds without a request. 0 while one is arriving, in flight or being responded to. */
  readonly idleMs: number
  readonly hasRequestInFlight: boolean
  endOutput(): void
  drain(): void
}

const checkMs = 5
/** A client that has been idle for this long is probably not encoding a request. */
const idleMsMin = 20
/**
 * How long to wait for a client to become idle before its connection is half-closed anyway. The safest moment is then
 * while the client waits for a response, although it will resend that request.
 */
const pauseMsMax = 1000
const disconnectMsMax = 2000

/**
 * For the clients that would drop the records of a failed request. One may send a request just as the node closes the
 * connection. So the node only half-closes it, and still executes arriving requests until the client has closed its
 * side too.
 */
export async function disconnectGracefully(connections: readonly Closable[], clock: Clock): Promise<void> {
  const beganMs = clock.monotonicMs()
  const sending = new Set(connections)
  for (let ms = 0; ms < disconnectMsMax && connections.some(one => one.isOpen); ms = clock.monotonicMs() - beganMs) {
    for (const one of sending) {
      if (one.isAuthenticating) continue
      if (one.idleMs < idleMsMin && !(ms >= pauseMsMax && one.hasRequestInFlight)) continue
      sending.delete(one)
      one.endOutput()
    }
    await sleep(clock, checkMs)
  }
}

/** Drains each connection as soon as it is in no SASL exchange. */
export async function drainAll(connections: readonly Closable[], clock: Clock): Promise<void> {
  const untilMs = clock.monotonicMs() + disconnectMsMax
  for (let waiting = connections; ; await sleep(clock, checkMs)) {
    const isLate = clock.monotonicMs() >= untilMs
    for (const one of waiting) if (isLate || !one.isAuthenticating) one.drain()
    waiting = waiting.filter(one => one.isOpen)
    if (waiting.length === 0) return
  }
}
