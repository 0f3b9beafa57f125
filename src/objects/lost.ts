/** Tells an object that is corrupt or missing from a store that does not respond. */
import { TidelogError } from '../base/errors.ts'

/** Whether the error means a corrupt or missing object. A restore continues without such an object. */
export const isLost = (error: unknown): error is TidelogError =>
  error instanceof TidelogError && ['CORRUPT', 'STORE_MISSING'].includes(error.code)

/** Resolves to null if the object is corrupt or missing. */
export async function orNull<T>(asked: Promise<T>): Promise<T | null> {
  try {
    return await asked
  } catch (error) {
    if (isLost(error)) return null
    throw error
  }
}
