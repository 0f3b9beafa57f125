/** Converts keys and values between the API's JSON, bytes, hex and downloaded files. */
import type { BytesPreview } from '../../io/record-scan.ts'
import { ApiProblem, request } from '../core/api.ts'

export function bytesOf(preview: BytesPreview): Uint8Array {
  if ('text' in preview) return new TextEncoder().encode(preview.text)
  return Uint8Array.from(atob(preview.base64), char => char.charCodeAt(0))
}

/** The JSON of bytes that were decoded with a schema. */
export const decodedOf = ({ decoded }: BytesPreview) => (decoded && 'json' in decoded ? decoded : null)

/** Replaces a key of 2, 4 or 8 bytes with its number, as Java's serializers write it: signed and big-endian. */
export function withIntegerKey<R extends { readonly key: BytesPreview | null }>(record: R): R {
  const { key } = record
  if (key === null || ![2, 4, 8].includes(key.bytes)) return record
  const number = BigInt.asIntN(8 * key.bytes, BigInt(`0x${hexOf(bytesOf(key)).replaceAll(' ', '')}`))
  return { ...record, key: { text: String(number), bytes: key.bytes, cut: false } }
}

export const hexOf = (bytes: Uint8Array): string =>
  Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join(' ')

/** Splits bytes into lines as `hexdump -C` prints them. */
export function hexLines(bytes: Uint8Array): { readonly at: string; readonly hex: string; readonly text: string }[] {
  return Array.from({ length: Math.ceil(bytes.length / 16) }, (_, line) => {
    const some = bytes.subarray(line * 16, line * 16 + 16)
    return {
      at: (line * 16).toString(16).padStart(6, '0'),
      hex: `${hexOf(some.subarray(0, 8))}  ${hexOf(some.subarray(8))}`.padEnd(48),
      text: Array.from(some, byte => (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : '·')).join(''),
    }
  })
}

/**
 * Downloaded chunks are moved into a blob at this size. The browser keeps large blobs on disk, so the page holds no
 * more than this in memory.
 */
const heldBytesMax = 8 << 20

/**
 * Downloads through `fetch`, because a plain link would not send the session token. Only a complete response is saved
 * as a file.
 */
export async function download(
  path: string,
  fileName: string,
  { signal, onProgress }: { readonly signal?: AbortSignal; readonly onProgress?: (bytes: number) => void } = {},
): Promise<number> {
  const reader = ((await request(path, { signal })).body as ReadableStream<Uint8Array<ArrayBuffer>>).getReader()
  const blobs: Blob[] = []
  let held: Uint8Array<ArrayBuffer>[] = []
  let total = 0
  let stored = 0
  try {
    for (let read = await reader.read(); !read.done; read = await reader.read()) {
      held.push(read.value)
      total += read.value.length
      onProgress?.(total)
      if (total - stored < heldBytesMax) continue
      blobs.push(new Blob(held))
      held = []
      stored = total
    }
  } catch (error) {
    if (signal?.aborted) throw error
    const hint = 'the node or a leader went away, or the search was too slow; nothing was saved'
    throw new ApiProblem('FAILED', 'the download broke off', hint)
  }
  const link = document.createElement('a')
  link.href = URL.createObjectURL(new Blob([...blobs, ...held], { type: 'application/octet-stream' }))
  link.download = fileName
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
  return total
}
