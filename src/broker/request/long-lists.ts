/**
 * Builds the response of a request that lists all groups or transactions of a node. Such a list may take ten megabytes
 * in a container of 256 MiB, and a few clients that list at once must not exhaust it.
 */
import { Slots } from '../../base/concurrently.ts'
import { nextTurn } from '../../io/turns.ts'
import type { Api } from '../../wire/api-keys.ts'
import { EncodedArray } from '../../wire/encoded-array.ts'
import type { Draft } from '../../wire/messages/schema.ts'
import { isOfClient, type RequestContext } from './context.ts'
import { type Row, type Rows, rowEncoder } from './long-responses.ts'
import { sharedListenerOf } from './nodes.ts'

const shortEntriesMax = 10_000
/** How long a client that does not read its list delays the next one. */
const unsentMsMax = 2_000

/** One slot for each node. */
const slotsByStorage = new WeakMap<object, Slots>()

/** Collects the array `field` of the response. The handler must not read `rows`, which may be encoded. */
export function listCollector<A extends Api, F extends keyof Draft<A['response']> & string>(
  context: RequestContext,
  [api, field]: readonly [A, F],
) {
  const plain: Row<A, F>[] = []
  let encoded: EncodedArray | null = null
  let add = (row: Row<A, F>): void => void plain.push(row)
  return {
    /** Call this before the first row, with the number of entries that could be listed. */
    async prepare(entries: number): Promise<void> {
      if (entries <= shortEntriesMax || !isOfClient(context.connection)) return
      await untilEarlierListsAreSent(context)
      // At a shared listener, the relay merges these rows with those of other nodes.
      if (sharedListenerOf(context) !== null) return
      // The rows as objects would take several times the memory of their bytes.
      const array = new EncodedArray()
      const encode = rowEncoder(api, field, context.version)
      encoded = array
      add = row => array.push(encode(row))
    },
    add: (row: Row<A, F>) => add(row),
    rows: () => (encoded ?? plain) as Rows<A, F>,
  }
}

async function untilEarlierListsAreSent({ deps: { storage, clock }, releases }: RequestContext): Promise<void> {
  const slots = slotsByStorage.get(storage) ?? new Slots(1)
  slotsByStorage.set(storage, slots)
  await slots.take()
  const { promise: sent, resolve } = Promise.withResolvers<void>()
  const timer = clock.setTimer(unsentMsMax, resolve)
  releases.push(resolve)
  void sent.then(() => {
    timer.cancel()
    slots.release()
  })
  // Lets other requests run, and the garbage collector free the previous list.
  await nextTurn(clock)
}
