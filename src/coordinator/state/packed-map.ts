/**
 * The idle entries of a shard, each packed into a string with one byte in each character. Such a string has 16 bytes of
 * overhead, where a buffer or a few objects have hundreds. The encodings never leave the process.
 */

/** The headers and padding of two strings, and a slot of a map that is two thirds full. */
const entryOverheadBytes = 82

export class PackedMap {
  readonly #entries = new Map<string, string>()
  #bytes = 0

  get size(): number {
    return this.#entries.size
  }

  /** The estimated memory of all entries. */
  get bytes(): number {
    return this.#bytes
  }

  get(name: string): string | undefined {
    return this.#entries.get(name)
  }

  set(name: string, packed: string): void {
    this.#bytes += bytesOf(name, packed) - bytesOf(name, this.get(name))
    this.#entries.set(name, packed)
  }

  delete(name: string): void {
    this.#bytes -= bytesOf(name, this.get(name))
    this.#entries.delete(name)
  }

  entries(): Iterable<readonly [string, string]> {
    return this.#entries
  }

  names(isWanted: (packed: string) => boolean = () => true): string[] {
    const names = []
    for (const [name, packed] of this.#entries) if (isWanted(packed)) names.push(name)
    return names
  }
}

function bytesOf(name: string, packed: string | undefined): number {
  return packed === undefined ? 0 : entryOverheadBytes + Buffer.byteLength(name) + packed.length
}
