/** What snappy and LZ4 have in common: both describe bytes as literals, and as matches that repeat earlier bytes. */

/** Takes the literals from `from` to `at`, and then a match of `length` bytes that begins `distance` before `at`. */
export type OnMatch = (from: number, at: number, distance: number, length: number) => void

const hashBitsMax = 14
/** For the hash of four bytes, the last position that had it. */
const positions = new Uint16Array(1 << hashBitsMax)

/**
 * Finds matches of four bytes or more in a block of at most 64 KiB, and returns where its last literals begin. It keeps
 * LZ4's rules, which do snappy no harm: no match begins in the last 12 bytes, or covers one of the last 5.
 */
export function findMatches(block: Buffer, onMatch: OnMatch): number {
  const view = new DataView(block.buffer, block.byteOffset, block.length)
  // A small block uses a part of the table, which is quicker to clear.
  const hashBits = Math.min(32 - Math.clz32(block.length), hashBitsMax)
  positions.fill(0, 0, 1 << hashBits)
  const startMax = block.length - 12
  const endMax = block.length - 5
  let from = 0
  for (let at = 1; at < startMax; ) {
    const word = view.getInt32(at, true)
    const hash = Math.imul(word, 0x9e3779b1) >>> (32 - hashBits)
    const earlier = positions[hash] as number
    positions[hash] = at
    if (view.getInt32(earlier, true) !== word) {
      // The steps grow in data that does not compress.
      at += 1 + ((at - from) >>> 6)
      continue
    }
    const distance = at - earlier
    let end = at + 4
    while (end < endMax && block[end] === block[end - distance]) end++
    while (at > from && at > distance && block[at - 1] === block[at - 1 - distance]) at--
    onMatch(from, at, distance, end - at)
    from = at = end
  }
  return from
}

/** Below this length, a loop is quicker than a call into the runtime. */
const loopBytesMax = 48

/** Writes into a buffer of a fixed size. Its copies throw if they would read or write out of bounds. */
export class Output {
  readonly bytes: Buffer
  at = 0

  constructor(size: number) {
    this.bytes = Buffer.allocUnsafe(size)
  }

  byte(value: number): void {
    this.bytes[this.at++] = value
  }

  literals(source: Buffer, from: number, length: number): void {
    if (length > source.length - from) throw new Error('its literals are cut short')
    const { bytes } = this
    const at = this.#advance(length)
    if (length > loopBytesMax) source.copy(bytes, at, from, from + length)
    else for (let i = 0; i < length; i++) bytes[at + i] = source[from + i] as number
  }

  /** `floor` is the first position to which a match may refer. */
  match(distance: number, length: number, floor: number): void {
    if (distance === 0 || distance > this.at - floor) throw new Error('a match refers to no earlier bytes')
    const { bytes } = this
    const at = this.#advance(length)
    const from = at - distance
    // A match that overlaps its own output repeats it, which only the loop does.
    if (length > loopBytesMax && length <= distance) bytes.copyWithin(at, from, from + length)
    else for (let i = 0; i < length; i++) bytes[at + i] = bytes[from + i] as number
  }

  written(): Buffer {
    return this.bytes.subarray(0, this.at)
  }

  /** Throws unless every byte was written, because the others hold old memory. */
  whole(): Buffer {
    if (this.at !== this.bytes.length) throw new Error('it is shorter than it claims')
    return this.bytes
  }

  #advance(length: number): number {
    const { at } = this
    if (length > this.bytes.length - at) throw new Error('it is longer than it claims')
    this.at = at + length
    return at
  }
}
