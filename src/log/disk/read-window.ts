/**
 * Reads a file in large windows and returns views into them, so that scanning batch headers does not cost one read
 * each.
 */
import type { DiskFile } from '../../io/disk.ts'

const firstWindowBytes = 4096
const grownWindowBytes = 1 << 20

export class BufferedFileReader {
  readonly end: number
  readonly #file: Pick<DiskFile, 'read'>
  #windowBytes: number
  #grows = false
  /** A single buffer for all windows, for callers that do not keep the views. */
  #reused: Buffer | null
  readonly #larger: (bytes: number) => Buffer
  #window: Buffer = Buffer.alloc(0)
  #from = 0

  /**
   * Nothing at or after position `end` is read. `reused` is a buffer for all windows, for callers that stop using a
   * view once they request the next; it avoids allocating fresh pages. `larger` allocates the buffer of a window that
   * does not fit in `reused`; earlier windows are no longer used by then.
   */
  constructor(
    file: Pick<DiskFile, 'read'>,
    end: number,
    windowBytes: number,
    reused: Buffer | null = null,
    larger: (bytes: number) => Buffer = Buffer.allocUnsafeSlow,
  ) {
    this.#reused = reused
    this.#larger = larger
    this.#file = file
    this.end = end
    this.#windowBytes = windowBytes
  }

  /** For a scan that may end soon: each window is twice as large as the last, so it reads at most twice what it uses. */
  static growing(file: Pick<DiskFile, 'read'>, end: number): BufferedFileReader {
    const reader = new BufferedFileReader(file, end, firstWindowBytes)
    reader.#grows = true
    return reader
  }

  /** Like `load`, but the view goes on to the end of the window. */
  async loadAtLeast(position: number, length: number): Promise<Buffer | null> {
    return (await this.load(position, length)) && this.#window.subarray(position - this.#from)
  }

  /** How many bytes from `position` on are available without another read. */
  loadedFrom(position: number): number {
    const start = position - this.#from
    return start >= 0 ? Math.max(this.#window.length - start, 0) : 0
  }

  /**
   * Returns a view of `[position, position + length)`, or null if the file ends earlier. The view stays valid unless
   * the buffer is reused.
   */
  async load(position: number, length: number): Promise<Buffer | null> {
    const start = position - this.#from
    if (start >= 0 && start + length <= this.#window.length) return this.#window.subarray(start, start + length)
    if (position + length > this.end) return null
    const wanted = Math.min(Math.max(length, this.#windowBytes), this.end - position)
    // `larger` may release the buffer that it replaces, so that one must not be used again.
    if (this.#reused !== null && wanted > this.#reused.length) this.#reused = this.#larger(wanted)
    const window = (this.#reused ?? this.#larger(wanted)).subarray(0, wanted)
    const count = await this.#file.read(window, position)
    this.#window = window.subarray(0, count)
    this.#from = position
    if (this.#grows) this.#windowBytes = Math.min(2 * wanted, grownWindowBytes)
    return count >= length ? this.#window.subarray(0, length) : null
  }
}
