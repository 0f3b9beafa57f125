/**
 * The object store interface: bytes under a key, written whole and never changed. Implemented by S3, Azure Blob
 * Storage, a local directory and the simulator.
 *
 * A call times out if the store does not respond. Calls are not retried, because the caller must know whether an
 * attempt may have taken effect. A failed call rejects with a `TidelogError` whose code begins with `STORE_` and whose
 * message quotes the store, without credentials.
 */
import type { PooledBuffer } from '../base/buffer-pool.ts'
import { TidelogError } from '../base/errors.ts'
import type { Rope } from '../base/rope.ts'

export type StoreErrorCode = 'STORE_BUSY' | 'STORE_UNKNOWN' | 'STORE_MISSING' | 'STORE_DENIED' | 'STORE_UNFIT'

/**
 * `last` requests that many bytes from the end of the object, or all of a shorter object. `pieces` asks for the bytes
 * in separate buffers of these lengths; a store that cannot do that returns them in any chunks.
 */
export type ObjectRange =
  | { readonly from: number; readonly length: number; readonly pieces?: readonly number[] }
  | { readonly last: number }

export interface ObjectBytes {
  readonly bytes: Rope
  /** The size of the whole object. */
  readonly size: number
  /**
   * The pooled buffers behind `bytes`, if the store returned the requested `pieces`. The caller owns them and may
   * release them.
   */
  readonly memory?: readonly PooledBuffer[]
}

export interface ObjectEntry {
  readonly key: string
  readonly size: number
  /** By the store's clock, ms since 1970. */
  readonly changedMs: number
}

/** Where a list begins: after a key, or at the continuation token of the page before. */
export type ListStart = string | { readonly token: string }

/** One page of a listing. Only `isAll` marks the end of a listing, so read it through `pagesOf`. */
export interface ObjectPage {
  /** Sorted by key. A page may have few or no entries although more follow. */
  readonly entries: readonly ObjectEntry[]
  /** True on the last page. */
  readonly isAll: boolean
  /** Where the next page begins. If omitted, the next page begins after this page's last entry. */
  readonly next?: ListStart
  /** The time of the response, by the store's clock. */
  readonly storeTimeMs: number
}

/** Properties of the object store that its responses have revealed so far. */
export interface StoreTraits {
  /** The store's error message if the latest delete left objects behind; otherwise null. */
  readonly deleteError: string | null
  /** The bucket has versioning: a delete frees no space. */
  readonly keepsVersions: boolean
}

export const deleteErrorText = (why: string): string =>
  `the object store does not delete objects (${why}), so expired records and old metadata snapshots pile up: grant the right to delete (s3:DeleteObject, or on Azure the role Storage Blob Data Contributor), and remove any lock that the reason names`

export const keepsVersionsText =
  'the bucket keeps deleted objects as noncurrent versions, which cost space and slow down lists: suspend versioning, or add a lifecycle rule that expires noncurrent versions and delete markers; on Azure, turn off versioning and soft delete for blobs'

export interface ObjectStore {
  readonly traits?: StoreTraits | undefined
  /**
   * With `onlyNew`, an existing key is left unchanged and the result is `exists`. Some stores do not support that: see
   * `store check`. `signal` aborts the put: if the implementation can stop sending, it rejects with `CLOSED`, but the
   * object may still have been stored.
   */
  put(key: string, body: Rope, crc32c: number, onlyNew: boolean, signal?: AbortSignal): Promise<'stored' | 'exists'>
  get(key: string, range: ObjectRange): Promise<ObjectBytes>
  /** Keys that begin with `folder` and come after `start`, 1000 at most. */
  list(folder: string, start: ListStart): Promise<ObjectPage>
  /** Deletes at most 1000 keys. A missing key counts as deleted. Resolves to the keys that were not deleted. */
  remove(keys: readonly string[]): Promise<readonly string[]>
  /**
   * Creates the store's location if it does not exist yet. Absent if tidelog is not meant to create the location. Call
   * this only if the cluster has no data there, because a location that is temporarily unavailable must not be
   * recreated.
   */
  found?(): Promise<void>
  /**
   * Deletes what unfinished puts have written, if it has not changed for `ageMs`. A put that is still running then fails
   * with `STORE_BUSY`. Absent if the store keeps nothing of an unfinished put.
   */
  removeDrafts?(ageMs: number): Promise<void>
  /** Why the credentials will stop working unless an operator acts, or null. */
  credentialsWarning?(): string | null
  /** Closes the connections to the store. */
  close(): Promise<void>
}

/**
 * Whether the error is a failure response or a timeout of the object store. Other errors have nothing to do with the
 * store.
 */
export function isStoreError(error: unknown): error is TidelogError {
  return error instanceof TidelogError && error.code.startsWith('STORE_')
}

export function isDenied(error: unknown): error is TidelogError {
  return error instanceof TidelogError && error.code === 'STORE_DENIED'
}

/**
 * S3 returns an empty page for a range of delete markers. After this many in a row, the listing is assumed never to
 * end.
 */
const emptyPagesMax = 10_000

/**
 * Whether a key has the form that tidelog generates. A store can list any other key, such as the empty object that some
 * tools write for a folder, but it reads, writes and deletes only these. The only user input in a key is the topic's
 * name in the folder of a table, which has this form too.
 */
export function isPlainKey(key: string): boolean {
  const isPlain = key.split('/').every(part => /^[\w.=-]+$/.test(part) && part !== '.' && part !== '..')
  return isPlain && !key.startsWith('.') && key.length <= 512
}

/**
 * Lists the objects of a folder after the key `after`, and yields one page per request. By default it has only plain
 * keys. A plain key may still be another program's, so parse it before you read or delete its object.
 */
export async function* pagesOf(
  store: Pick<ObjectStore, 'list'>,
  folder: string,
  after = '',
  isWanted = isPlainKey,
): AsyncGenerator<ObjectPage, void> {
  let start: ListStart = after
  let emptyPages = 0
  for (;;) {
    const page = await store.list(folder, start)
    yield { ...page, entries: page.entries.filter(({ key }) => isWanted(key)) }
    if (page.isAll) return
    const next: ListStart = page.next ?? page.entries.at(-1)?.key ?? start
    emptyPages = page.entries.length === 0 ? emptyPages + 1 : 0
    if (textOf(next) === textOf(start) || emptyPages > emptyPagesMax)
      throw new TidelogError('STORE_UNFIT', `the object store makes no progress in the list of ${folder}`)
    start = next
  }
}

const textOf = (start: ListStart): string => (typeof start === 'string' ? start : start.token)

/** The first object of a folder after the key `after` whose key `isWanted` accepts; null if there is none. */
export async function firstEntry(
  store: Pick<ObjectStore, 'list'>,
  folder: string,
  after = '',
  isWanted = isPlainKey,
): Promise<ObjectEntry | null> {
  for await (const { entries } of pagesOf(store, folder, after, isWanted)) {
    const first = entries.find(({ key }) => key > after)
    if (first !== undefined) return first
  }
  return null
}
