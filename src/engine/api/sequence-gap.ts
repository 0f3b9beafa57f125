/** The error for a batch that is certainly not in the log because an earlier batch of its producer is missing. */
import type { Refused } from './storage.ts'

export const behindGap: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'an earlier batch of this producer is missing',
}

/**
 * Compares the message, which is all that distinguishes this error from others with the same code when it comes from
 * another node.
 */
export const isBehindGap = ({ message }: Refused): boolean => message === behindGap.message
