/** The object store for work that replaces objects, with a few retries of each request. */
import type { ObjectStore } from '../../io/object-store.ts'
import { withRetries } from '../../objects/retry.ts'
import type { TieringDeps } from './deps.ts'

export type RewriteStore = Pick<ObjectStore, 'get' | 'put' | 'list' | 'remove'>

/**
 * The longest retry backoff. A rewrite gives up during an outage, because it can be done later and other work may be
 * queued behind it.
 */
const retryMsMax = 2000

export function rewriteStore({ storeFor, lifetime }: TieringDeps): RewriteStore {
  const store = storeFor('upload')
  const ask = <T>(request: () => Promise<T>) =>
    withRetries(
      () => lifetime.within(request),
      (waitMs, error) => (waitMs > retryMsMax ? Promise.reject(error) : lifetime.sleep(waitMs)),
    )
  return {
    get: (...args) => ask(() => store.get(...args)),
    put: (...args) => ask(() => store.put(...args)),
    list: (...args) => ask(() => store.list(...args)),
    remove: (...args) => ask(() => store.remove(...args)),
  }
}
