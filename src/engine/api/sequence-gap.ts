/** The error for a batch that is certainly not in the log because an earlier batch of its producer is missing. */
import type { Refused } from './storage.ts'

export const behindGap: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'an earlier batch of this producer is missing',
}

/**
 * Whether an append error is `behindGap`. Compares the message text, because in another node's response nothing else
 * distinguishes it from other errors with the same code.
 */
export const isBehindGap = ({ message }: Refused): boolean => message === behindGap.message
