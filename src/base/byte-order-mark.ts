/** The one rule for the encoding of a text file. The console bundles this file too, so it imports nothing. */

/** The label for `TextDecoder`, which removes a byte-order mark but does not follow it. Text without one is UTF-8. */
export function encodingOf(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if (bytes[0] === 0xff && bytes[1] === 0xfe) return 'utf-16le'
  return bytes[0] === 0xfe && bytes[1] === 0xff ? 'utf-16be' : 'utf-8'
}
