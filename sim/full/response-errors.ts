/** Finds the errors in the responses that simulated clients get. */
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'

/** The first error in any part of a response. */
export function errorIn(part: unknown): string | undefined {
  if (typeof part !== 'object' || part === null || ArrayBuffer.isView(part)) return undefined
  const { errorCode = 0, error = kafkaErrorName(errorCode) } = part as { errorCode?: number; error?: string }
  return error === 'NONE' ? Object.values(part).map(errorIn).find(Boolean) : error
}
