/**
 * The cluster's shared secret. Nodes prove that they have it with an HMAC, and never send it
 * (`wire/peer-handshake.ts`).
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import type { Secret } from '../../wire/peer-handshake.ts'

/** `values` may change later. */
export function secretOf(values: readonly Buffer[]): Secret {
  const sign = (message: Buffer) => values.map(value => createHmac('sha256', value).update(message).digest())
  return {
    sign,
    verify: (message, proofs) =>
      sign(message).some(right => proofs.some(proof => proof.length === right.length && timingSafeEqual(proof, right))),
  }
}
