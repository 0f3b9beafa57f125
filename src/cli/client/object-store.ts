/** Opens an object store for a command, with the credentials in its environment and a bounded number of retries. */
import { exitCodes } from '../../base/errors.ts'
import { sleep } from '../../io/clock.ts'
import type { ObjectStore } from '../../io/object-store.ts'
import { needsOperator, retryingStore } from '../../objects/retry.ts'
import { nodeClock, whileAlive } from '../../platform/clock.ts'
import { openStore } from '../../platform/store/open.ts'
import { CliError } from '../terminal/failure.ts'

/** Longest backoff between retries. All retries together take about half a minute. */
const retryMsMax = 15_000

export async function withStore<T>(
  url: string,
  isKnown: boolean,
  signal: AbortSignal,
  work: (store: ObjectStore) => Promise<T>,
): Promise<T> {
  const store = await openStore(url, process.env, { isKnown })
  if (store === null) throw new CliError(exitCodes.usage, '--store needs a bucket or a folder')
  const retrying = retryingStore(store, async (waitMs, error) => {
    if (needsOperator(error) || waitMs > retryMsMax) throw error
    await sleep(nodeClock, waitMs)
    signal.throwIfAborted()
  })
  try {
    return await whileAlive(() => work(retrying))
  } finally {
    await store.close()
  }
}
