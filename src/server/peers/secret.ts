/**
 * The cluster's shared secret. Nodes prove that they have it with an HMAC, and never send it
 * (`wire/peer-handshake.ts`).
 */
import { createHmac, timingSafeEqual } from 'node:crypto'
import type { Secret } from '../../wire/peer-handshake.ts'

export function secretOf(secret: Buffer): Secret {
  const sign = (message: Buffer) => createHmac('sha256', secret).update(message).digest()
  return {
    sign,
    verify(message, proof) {
      const right = sign(message)
      return proof.length === right.length && timingSafeEqual(proof, right)
    },
  }
}
