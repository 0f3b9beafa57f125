/**
 * The one way in which a store is asked until it answers: the same request with the same bytes, so that one which was done, but not
 * answered, does no harm; after 100 ms, then after twice as long each time, up to 30 s. Whoever asks says how to wait, and when to give up.
 */
import { nextBackoffMs } from '../base/backoff.ts'
import type { TidelogError } from '../base/errors.ts'
import { isStoreError, type ObjectStore } from '../io/object-store.ts'

export const firstWaitMs = 100
export const waitMsMax = 30_000

/** The pause before the next attempt. It gives up by rejecting. */
type Wait = (waitMs: number, error: TidelogError) => Promise<void>

/** What asking again does not change is passed on at once. */
export async function askAgain<T>(ask: () => Promise<T>, wait: Wait): Promise<T> {
  for (let waitMs = firstWaitMs; ; waitMs = nextBackoffMs(waitMs, waitMsMax)) {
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

export type Sleep = (waitMs: number) => Promise<void>

/** Google Cloud Storage and Cloudflare R2 allow one write a second to a key. */
export const keyPauseMs = 1100
const patientAttemptsMax = 3

/** For checks of a store: one refusal or lost response is no verdict, and a store that stays away does not keep them waiting. */
export function patiently<T>(ask: () => Promise<T>, sleep: Sleep): Promise<T> {
  let attempts = 0
  return askAgain(ask, (_, error) =>
    needsOperator(error) || ++attempts === patientAttemptsMax ? Promise.reject(error) : sleep(keyPauseMs),
  )
}
