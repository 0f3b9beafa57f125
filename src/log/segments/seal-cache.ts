/**
 * Keeps the parts of seal files that were used last: verified index pages, and summaries. A page's key is its entry in
 * the directory of one opened `SealFile`, and that entry has the page's checksum. A seal file that is written again is
 * also opened again, with new entries, so the cache needs no invalidation.
 */
export class SealCache<Key, Value> {
  readonly #bytesMax: number
  readonly #onEvicted: (key: Key) => void
  /** Least recently used first. */
  readonly #entries = new Map<Key, { readonly value: Value; readonly bytes: number }>()
  bytes = 0

  constructor(bytesMax: number, onEvicted: (key: Key) => void = () => {}) {
    this.#bytesMax = bytesMax
    this.#onEvicted = onEvicted
  }

  get(key: Key): Value | undefined {
    const entry = this.#entries.get(key)
    if (entry === undefined) return undefined
    this.#entries.delete(key)
    this.#entries.set(key, entry)
    return entry.value
  }

  /** The newest entry stays, however large it is. */
  set(key: Key, value: Value, bytes: number): void {
    this.delete(key)
    this.#entries.set(key, { value, bytes })
    this.bytes += bytes
    for (const oldest of this.#entries.keys()) {
      if (this.bytes <= this.#bytesMax || oldest === key) return
      this.delete(oldest)
      this.#onEvicted(oldest)
    }
  }

  delete(key: Key): void {
    this.bytes -= this.#entries.get(key)?.bytes ?? 0
    this.#entries.delete(key)
  }
}
