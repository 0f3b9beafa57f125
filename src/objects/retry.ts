/**
 * The one retry loop for requests to the object store. It repeats the same request with the same bytes, so a request
 * that succeeded without a response does no harm. The backoff starts at 100 ms and doubles up to 30 s. The caller
 * decides how to wait and when to give up.
 */
import { nextBackoffMs } from '../base/backoff.ts'
import type { TidelogError } from '../base/errors.ts'
import { isStoreError, type ObjectStore } from '../io/object-store.ts'

export const firstWaitMs = 100
export const waitMsMax = 30_000

/** Waits before the next attempt, or rejects to stop the retries. */
type Wait = (waitMs: number, error: TidelogError) => Promise<void>

/** Retries `ask` until it succeeds. Errors that a retry cannot fix are thrown at once. */
export async function withRetries<T>(ask: () => Promise<T>, wait: Wait): Promise<T> {
  for (let waitMs = firstWaitMs; ; waitMs = nextBackoffMs(waitMs, waitMsMax)) {
    try {
      return await ask()
    } catch (error) {
      if (!isStoreError(error) || error.code === 'STORE_MISSING') throw error
      await wait(waitMs, error)
    }
  }
}

/** A view of `store` that retries each failed request. */
export function retryingStore(store: ObjectStore, wait: Wait): ObjectStore {
  return {
    put: (...request) => withRetries(() => store.put(...request), wait),
    get: (...request) => withRetries(() => store.get(...request), wait),
    list: (...request) => withRetries(() => store.list(...request), wait),
    remove: keys => withRetries(() => store.remove(keys), wait),
    close: () => store.close(),
  }
}

/**
 * Whether the error means wrong credentials, or a wrong bucket or folder. A starting node does not wait for such errors
 * to clear.
 */
export const needsOperator = ({ code }: TidelogError): boolean => code === 'STORE_DENIED' || code === 'STORE_UNFIT'

export type Sleep = (waitMs: number) => Promise<void>

/** The pause between writes to the same key. Google Cloud Storage and Cloudflare R2 allow only one per second. */
export const keyPauseMs = 1100
const patientAttemptsMax = 3

/**
 * Retries a few times, for checks of a store. One refusal or lost response is not conclusive, but a store that stays
 * unreachable must not block the check.
 */
export function withFewRetries<T>(ask: () => Promise<T>, sleep: Sleep): Promise<T> {
  let attempts = 0
  return withRetries(ask, (_, error) =>
    needsOperator(error) || ++attempts === patientAttemptsMax ? Promise.reject(error) : sleep(keyPauseMs),
  )
}
