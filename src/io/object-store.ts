/**
 * Where objects are kept: bytes under a key, written whole and never changed. S3, a plain folder, or the simulator's.
 *
 * A call fails when the store stays silent, and tries once: the caller must know whether something may have happened. It rejects with a
 * `TidelogError` whose code begins with `STORE_`, and says in its message what the store said, without credentials.
 */
import type { PooledBuffer } from '../base/buffer-pool.ts'
import { TidelogError } from '../base/errors.ts'
import type { Rope } from '../base/rope.ts'

export type StoreErrorCode = 'STORE_BUSY' | 'STORE_UNKNOWN' | 'STORE_MISSING' | 'STORE_DENIED' | 'STORE_UNFIT'

/**
 * `last`: the end of the object, or all of one that is shorter. `pieces`: the lengths in which the bytes are wanted, each in memory of its
 * own; a store that cannot do that gives them as they come.
 */
export type ObjectRange =
  | { readonly from: number; readonly length: number; readonly pieces?: readonly number[] }
  | { readonly last: number }

export interface ObjectBytes {
  readonly bytes: Rope
  /** Of the whole object. */
  readonly size: number
  /** Where the bytes came in the pieces that were asked for, theirs: held for whoever asked, who may give it back. */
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

/** One response to a list. Only `isAll` ends a list, so read it through `pagesOf`. */
export interface ObjectPage {
  /** In order of their keys. There may be few or none, although more follow. */
  readonly entries: readonly ObjectEntry[]
  /** Whether nothing follows. */
  readonly isAll: boolean
  /** Where the next page begins. Without it, that is after the last entry. */
  readonly next?: ListStart
  /** When it answered, by its own clock. */
  readonly storeTimeMs: number
}

/** What the responses so far have shown about the store. */
export interface StoreTraits {
  /** Why the latest delete left objects behind, in the store's words; null if it left none. */
  readonly deleteError: string | null
  /** The bucket has versioning: a delete frees no space. */
  readonly keepsVersions: boolean
}

export const deleteErrorText = (why: string): string =>
  `the object store does not delete objects (${why}), so expired records and old metadata snapshots pile up: grant the right to delete (s3:DeleteObject)`

export const keepsVersionsText =
  'the bucket keeps deleted objects as noncurrent versions, which cost space and slow down lists: suspend versioning, or add a lifecycle rule that expires noncurrent versions and delete markers'

export interface ObjectStore {
  readonly traits?: StoreTraits | undefined
  /**
   * `onlyNew`: where the key is taken, nothing changes, and the answer is `exists`. A store may lack that: see `store check`.
   * `signal`: nobody wants the answer any more. A store that can stop sending rejects with `CLOSED`; the put may be done all the same.
   */
  put(key: string, body: Rope, crc32c: number, onlyNew: boolean, signal?: AbortSignal): Promise<'stored' | 'exists'>
  get(key: string, range: ObjectRange): Promise<ObjectBytes>
  /** Keys that begin with `folder` and come after `start`, 1000 at most. */
  list(folder: string, start: ListStart): Promise<ObjectPage>
  /** 1000 keys at most; what is not there counts as removed. Resolves to those that were not. */
  remove(keys: readonly string[]): Promise<readonly string[]>
  /**
   * Makes the place where there is none yet; left out where that is not the program's to do. Only for whoever has nothing there: a place that
   * is away for a time is not to be made anew.
   */
  found?(): Promise<void>
  /** Ends its connections. */
  close(): Promise<void>
}

/** What the store said, or did not say; anything else is no matter of the store's. */
export function isStoreError(error: unknown): error is TidelogError {
  return error instanceof TidelogError && error.code.startsWith('STORE_')
}

export function isDenied(error: unknown): error is TidelogError {
  return error instanceof TidelogError && error.code === 'STORE_DENIED'
}

/** S3 sends an empty page for a stretch of delete markers. This many in a row are taken for a list without an end. */
const emptyPagesMax = 10_000

/** All that a folder has after the key `after`, a page for each request. */
export async function* pagesOf(
  store: Pick<ObjectStore, 'list'>,
  folder: string,
  after = '',
): AsyncGenerator<ObjectPage, void> {
  let start: ListStart = after
  let emptyPages = 0
  for (;;) {
    const page = await store.list(folder, start)
    yield page
    if (page.isAll) return
    const next: ListStart = page.next ?? page.entries.at(-1)?.key ?? start
    emptyPages = page.entries.length === 0 ? emptyPages + 1 : 0
    if (textOf(next) === textOf(start) || emptyPages > emptyPagesMax)
      throw new TidelogError('STORE_UNFIT', `the object store makes no progress in the list of ${folder}`)
    start = next
  }
}

const textOf = (start: ListStart): string => (typeof start === 'string' ? start : start.token)

/** The first object of a folder after the key `after`; null if there is none. */
export async function firstEntry(
  store: Pick<ObjectStore, 'list'>,
  folder: string,
  after = '',
): Promise<ObjectEntry | null> {
  for await (const { entries } of pagesOf(store, folder, after)) {
    const first = entries.find(({ key }) => key > after)
    if (first !== undefined) return first
  }
  return null
}
