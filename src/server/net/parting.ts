/**
 * Ends the connections of clients that drop the records of a failed request, before a node stops (decision 73). A request may always cross the
 * close on the wire. So the node only stops sending, and still carries out what arrives until the client has closed its side too.
 */
import { type Clock, sleep } from '../../io/clock.ts'

export interface Parting {
  readonly isOpen: boolean
  /** Milliseconds without a request; 0 while one is arriving, in flight or being answered. */
  readonly idleMs: number
  readonly hasRequestInFlight: boolean
  endOutput(): void
}

const checkMs = 5
/** A client that has been idle for this long is probably not encoding a request. */
const idleMsMin = 20
/** After that a client counts as one that never pauses. It is safest while it waits for a response, though it then sends that request twice. */
const pauseMsMax = 1000
const partingMsMax = 2000

export async function part(connections: readonly Parting[], clock: Clock): Promise<void> {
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
