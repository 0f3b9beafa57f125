/**
 * Before a node stops, gracefully disconnects the clients that would drop the records of a failed request (decision
 * 73). A client may send a request just as the node closes the connection. So the node only half-closes it, and still
 * executes arriving requests until the client has closed its side too.
 */
import { type Clock, sleep } from '../../io/clock.ts'

export interface HalfClosable {
  readonly isOpen: boolean
  /** Milliseconds without a request. 0 while one is arriving, in flight or being responded to. */
  readonly idleMs: number
  readonly hasRequestInFlight: boolean
  endOutput(): void
}

const checkMs = 5
/** A client that has been idle for this long is probably not encoding a request. */
const idleMsMin = 20
/**
 * How long to wait for a client to become idle before its connection is half-closed anyway. The safest moment is then
 * while the client waits for a response, although it will resend that request.
 */
const pauseMsMax = 1000
const partingMsMax = 2000

export async function disconnectGracefully(connections: readonly HalfClosable[], clock: Clock): Promise<void> {
  const beganMs = clock.monotonicMs()
  const sending = new Set(connections)
  for (let ms = 0; ms < partingMsMax && connections.some(one => one.isOpen); ms = clock.monotonicMs() - beganMs) {
    for (const one of sending) {
      if (one.idleMs < idleMsMin && !(ms >= pauseMsMax && one.hasRequestInFlight)) continue
      sending.delete(one)
      one.endOutput()
    }
    await sleep(clock, checkMs)
  }
}
