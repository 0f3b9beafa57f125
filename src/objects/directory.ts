/**
 * Loads the directory of a tiered storage object (the index of its blocks) with one request for the object's tail, or
 * two if the directory lists very many producers.
 */

import { crc32c } from '../base/crc32c.ts'
import { TidelogError } from '../base/errors.ts'
import { flattenRope, type Rope, sliceRope } from '../base/rope.ts'
import type { UploadedRange } from '../chain/segment.ts'
import { isShared } from '../cluster/uploaded-segments.ts'
import type { ObjectStore } from '../io/object-store.ts'
import { encodeRecord } from '../wire/on-disk.ts'
import { type ObjectPart, objectDirectory, objectTailBytes, readDirectory, readFooter } from './object-format.ts'

export interface LoadedDirectory {
  /** The size of the whole object. */
  readonly size: number
  /** The offset ranges that the object holds, sorted by topic, partition and base offset. */
  readonly parts: readonly ObjectPart[]
}

export async function loadDirectory(store: Pick<ObjectStore, 'get'>, key: string): Promise<LoadedDirectory> {
  const { footer, directory } = await loadEnd(store, key)
  return { size: footer.size, parts: readDirectory(directory, footer, key) }
}

/** Loads the footer of an object of any kind, and the bytes of its directory. */
export async function loadEnd(store: Pick<ObjectStore, 'get'>, key: string) {
  const { bytes, size } = await store.get(key, { last: objectTailBytes })
  const tail = flattenRope(bytes)
  const footer = readFooter(tail, size, key)
  const { from, length } = footer.directory
  const at = from - (size - tail.length)
  const directory =
    at >= 0 ? tail.subarray(at, at + length) : flattenRope((await store.get(key, { from, length })).bytes)
  if (crc32c(directory) !== footer.directory.checksum)
    throw new TidelogError('CORRUPT', `${key} has a directory that does not match its checksum`)
  return { footer, directory }
}

/**
 * In an object that several partitions share, each partition's index follows its blocks. The first request for that
 * index reads this many bytes.
 */
export const sharedPartBytes = 8192
const sharedPartHeadBytes = 8

/** Encodes the index of one partition's range in a shared object, prefixed with its length and checksum. */
export function encodeSharedPart(part: ObjectPart): Buffer {
  const record = encodeRecord(objectDirectory, { parts: [part] })
  const head = Buffer.alloc(sharedPartHeadBytes)
  head.writeUInt32BE(record.length, 0)
  head.writeUInt32BE(crc32c(record), 4)
  return Buffer.concat([head, record])
}

/**
 * Loads the index entries (parts) of the object that holds `range`. For an object that several partitions share, only
 * that range's entry is fetched.
 */
export async function loadParts(
  store: Pick<ObjectStore, 'get'>,
  key: string,
  range: Pick<UploadedRange, 'object' | 'position' | 'length'>,
): Promise<readonly ObjectPart[]> {
  if (!isShared(range)) return (await loadDirectory(store, key)).parts
  const at = range.position + range.length
  const { bytes, size } = await store.get(key, { from: at, length: sharedPartBytes })
  const first = flattenRope(bytes)
  const from = at + sharedPartHeadBytes
  const length = first.length < sharedPartHeadBytes ? 0 : first.readUInt32BE(0)
  if (length === 0 || from + length > size) throw new TidelogError('CORRUPT', `${key} has no directory at byte ${at}`)
  const record =
    sharedPartHeadBytes + length <= first.length
      ? first.subarray(sharedPartHeadBytes, sharedPartHeadBytes + length)
      : flattenRope((await store.get(key, { from, length })).bytes)
  const parts = readDirectory(
    record,
    { kind: 'b', size, directory: { from, length, checksum: first.readUInt32BE(4) } },
    key,
  )
  if (parts[0]?.blocks[0]?.position !== range.position)
    throw new TidelogError('CORRUPT', `${key} has the directory of another part at byte ${at}`)
  return parts
}

/** How much is read for the index of a small range. One that lists many producers takes a second request. */
const smallPartBytes = 1024

/**
 * Like `loadParts`, and also returns the blocks of a small range, whose first request then brings both. `blocks` is null
 * for a larger range, and is not verified.
 */
export async function loadPartsWithBlocks(
  store: Pick<ObjectStore, 'get'>,
  key: string,
  range: Parameters<typeof loadParts>[2],
): Promise<{ readonly parts: readonly ObjectPart[]; readonly blocks: Rope | null }> {
  let blocks: Rope | null = null
  const get: ObjectStore['get'] = async (key, asked) => {
    if ('last' in asked) {
      const got = await store.get(key, asked)
      const at = range.position - (got.size - got.bytes.length)
      if (at >= 0 && at + range.length <= got.bytes.length) blocks = sliceRope(got.bytes, at, at + range.length)
      return got
    }
    if (!isShared(range) || asked.from !== range.position + range.length) return store.get(key, asked)
    const { bytes, size } = await store.get(key, { from: range.position, length: range.length + smallPartBytes })
    const cut = Math.min(range.length, bytes.length)
    blocks = sliceRope(bytes, 0, cut)
    return { bytes: sliceRope(bytes, cut, bytes.length), size }
  }
  return { parts: await loadParts(range.length <= objectTailBytes ? { get } : store, key, range), blocks }
}

/** Whether the error means that the object is corrupt or missing, rather than that the store failed. */
export function isOfObject(error: unknown): boolean {
  return error instanceof TidelogError && ['CORRUPT', 'FORMAT', 'STORE_MISSING'].includes(error.code)
}
