/**
 * Supplies recovery with the batches found in the journal, without one disk read for each. Short batches of thousands
 * of partitions are interleaved there, while recovery takes them partition by partition. Reading each one again would
 * take a third of the startup time.
 *
 * The newest short batches stay in a ring buffer of `bytes`. Overwritten ones are read from the journal in larger
 * blocks (windows), which also serve neighboring batches. If the windows get too few hits, each batch is read alone.
 */
import type { DiskFile } from '../../io/disk.ts'

/** Longer batches are not cached, because each is worth a disk read of its own. */
const shortBytesMax = 4 << 10
const notKept = -1
const windowBytes = 32 << 10
const windowsMax = 32
/**
 * With this many more misses than hits, reading whole journal blocks costs more than it saves, so batches are read
 * singly.
 */
const uselessMax = 256

interface Window {
  readonly file: DiskFile
  readonly from: number
  readonly bytes: Promise<Buffer>
}

export class ReplayCache {
  readonly #bytes: number
  #memory: Buffer | null = null
  /** The write position in the ring. It keeps growing when the ring wraps. */
  #end = 0
  /** Cached blocks of journal files. The most recently used comes last. */
  readonly #windows: Window[] = []
  #useless = 0

  constructor(bytes: number) {
    this.#bytes = Math.floor(bytes)
  }

  /** Copies a batch into the ring. Returns the position to pass to `get`. */
  keep(batch: Buffer): number {
    if (batch.length > Math.min(shortBytesMax, this.#bytes)) return notKept
    this.#memory ??= Buffer.allocUnsafeSlow(this.#bytes)
    const left = this.#bytes - (this.#end % this.#bytes)
    const at = batch.length > left ? this.#end + left : this.#end
    this.#memory.set(batch, at % this.#bytes)
    this.#end = at + batch.length
    return at
  }

  /** Returns null if the batch is not in the ring. The bytes stay valid until the next `keep`. */
  get(at: number, length: number): Buffer | null {
    if (at === notKept || this.#memory === null || this.#end - at > this.#bytes) return null
    return this.#memory.subarray(at % this.#bytes, (at % this.#bytes) + length)
  }

  /**
   * Reads from a journal file. Returns fewer bytes than requested if the file ends earlier. The bytes are never
   * overwritten.
   */
  async read(file: DiskFile, position: number, length: number): Promise<Buffer> {
    if (length > shortBytesMax || this.#useless > uselessMax) return readUpTo(file, position, length)
    const known = this.#windows.findLastIndex(
      window => window.file === file && window.from <= position && position + length <= window.from + windowBytes,
    )
    this.#useless += known < 0 ? 1 : -1
    const [window = { file, from: position, bytes: readUpTo(file, position, windowBytes) }] =
      known < 0 ? [] : this.#windows.splice(known, 1)
    this.#windows.push(window)
    if (this.#windows.length > windowsMax) this.#windows.shift()
    const at = position - window.from
    return (await window.bytes).subarray(at, at + length)
  }

  /** Recovery is over: frees the memory. */
  forget(): void {
    this.#memory = null
    this.#windows.length = 0
  }
}

async function readUpTo(file: DiskFile, position: number, length: number): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(length)
  return bytes.subarray(0, await file.read(bytes, position))
}
