/**
 * Copies bytes that are kept for long. `Buffer.from` puts a small copy into Node's shared pool, where it keeps a whole
 * block of up to 64 KiB alive.
 */
export function ownCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  copy.set(bytes)
  return copy
}
