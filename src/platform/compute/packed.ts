/** Many keys or values as one buffer. A message to another process costs far more for each buffer than for its bytes. */

export interface Packed {
  readonly bytes: Uint8Array
  /** -1 for null. */
  readonly lengths: Int32Array
}

export function pack(all: readonly (Uint8Array | null)[]): Packed {
  const lengths = new Int32Array(all.map(one => one?.length ?? -1))
  return { bytes: Buffer.concat(all.filter(one => one !== null)), lengths }
}

export function unpack({ bytes, lengths }: Packed): (Buffer | null)[] {
  const all = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  let end = 0
  return Array.from(lengths, length => {
    if (length < 0) return null
    end += length
    return all.subarray(end - length, end)
  })
}
