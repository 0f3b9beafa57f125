/** Limits on keys and listings that every store implementation enforces. */
import { invariant } from '../../base/invariant.ts'
import { isPlainKey } from '../../io/object-store.ts'

/** The most entries in one page of a listing, and the most keys in one delete request, as in S3. */
export const listedMax = 1000
export const removedMax = 1000

export function checkKey(key: string): void {
  invariant(isPlainKey(key), 'a key has plain parts with single slashes')
}
