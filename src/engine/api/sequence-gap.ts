/** The errors for a batch whose sequence number is too high or too low. */
import type { Refused } from './storage.ts'

/** The batch is certainly not in the log. */
export const behindGap: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'an earlier batch of this producer is missing',
}

/**
 * Whether an append error is `behindGap`. Compares the message text, because in another node's response nothing else
 * distinguishes it from other errors with the same code.
 */
export const isBehindGap = ({ message }: Refused): boolean => message === behindGap.message

/** The batch may be in the log. No batch that arrives later can change this outcome. */
export const usedSequence: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'the producer is past this sequence number, and the batch is not a known retry',
}

export const isUsedSequence = ({ message }: Refused): boolean => message === usedSequence.message
