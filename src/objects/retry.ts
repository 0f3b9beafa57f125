/**
 * The one way in which a store is asked until it answers: the same request with the same bytes, so that one which was done, but not
 * answered, does no harm; after 100 ms, then after twice as long each time, up to 30 s. Whoever asks says how to wait, and when to give up.
 */
import type { TidelogError } from '../base/errors.ts'
import { isStoreError, type ObjectStore } from '../io/object-store.ts'

export const firstWaitMs = 100
export const waitMsMax = 30_000

/** The pause before the next attempt. It gives up by rejecting. */
type Wait = (waitMs: number, error: TidelogError) => Promise<void>

/** What asking again does not change is passed on at once. */
export async function askAgain<T>(ask: () => Promise<T>, wait: Wait): Promise<T> {
  for (let waitMs = firstWaitMs; ; waitMs = Math.min(waitMs * 2, waitMsMax)) {
    try {
      return await ask()
    } catch (error) {
      if (!isStoreError(error) || error.code === 'STORE_MISSING') throw error
      await wait(waitMs, error)
    }
  }
}

/** A view of `store` that repeats each failed request. */
export function retryingStore(store: ObjectStore, wait: Wait): ObjectStore {
  return {
    put: (...request) => askAgain(() => store.put(...request), wait),
    get: (...request) => askAgain(() => store.get(...request), wait),
    list: (...request) => askAgain(() => store.list(...request), wait),
    remove: keys => askAgain(() => store.remove(keys), wait),
    close: () => store.close(),
  }
}

/** Wrong credentials, or a wrong bucket or folder: a start does not wait for these. */
export const needsOperator = ({ code }: TidelogError): boolean => code === 'STORE_DENIED' || code === 'STORE_UNFIT'
