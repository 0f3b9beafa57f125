/** The refusal of a batch that is certainly not in the log, because an earlier one of its producer is missing. */
import type { Refused } from './storage.ts'

export const behindGap: Refused = {
  error: 'OUT_OF_ORDER_SEQUENCE_NUMBER',
  message: 'an earlier batch of this producer is missing',
}

/** By its message, which is all that tells it from other refusals of that code when another node leads. */
export const isBehindGap = ({ message }: Refused): boolean => message === behindGap.message
