/**
 * Sends a response whose records are in files, with sendfile.
 *
 * Data that Node has queued for the socket goes first, and nothing else is written until the response is complete.
 * sendfile sends each file range until the socket buffer is full. The next few kilobytes are then read from the file
 * and written through Node's stream, which waits until the client reads, and sendfile resumes. If sendfile stopped on
 * an error instead, that read or write reports the error.
 *
 * A client that reads too slowly would keep deleted files on disk and their descriptors open. So after a timeout, the
 * rest of the response is read into memory, charged to the shared response budget, and the files are released. That
 * memory is freed as soon as the response is sent or the client disconnects, because the garbage collector would take a
 * minute longer.
 */
import type { Socket } from 'node:net'
import { freeMemory } from '../../base/buffer-pool.ts'
import type { ResponseMemory } from '../../broker/records/fetch-read.ts'
import { written } from '../../platform/sockets/large-writes.ts'
import type { RecordsInFile, SentRope } from '../../wire/records-in-file.ts'

/**
 * The bytes that are written through Node's stream each time sendfile fills the socket buffer, to wait until the client
 * reads.
 */
const pieceBytes = 32 * 1024
/**
 * The most in-memory bytes before a file range that are copied and sent in one call with that range. Longer stretches
 * contain records from memory, and are written through Node's stream.
 */
const headBytesMax = 16 * 1024

const nothing = Buffer.alloc(0)

/**
 * Returns the socket's file descriptor, which is invalid once the socket closes because its number is reused. Node does
 * not document this field, so the result is null if it is missing.
 */
export function descriptorOf(socket: Socket): number | null {
  const { fd } = (socket as unknown as { readonly _handle: { readonly fd?: unknown } | null })._handle ?? {}
  return typeof fd === 'number' && fd >= 0 && !socket.destroyed ? fd : null
}

/** The unsent rest of a file range. */
type Rest = Pick<RecordsInFile['place'], 'file' | 'position' | 'length' | 'failed'>

export class SendfileResponse {
  readonly #socket: Socket
  readonly #memory: Pick<ResponseMemory, 'charge' | 'release'>
  readonly #moved: () => void
  /** The parts of the response that have not been passed to Node's stream or to sendfile yet, in order. */
  readonly #left: (Buffer | Rest)[]
  readonly #files: ReadonlySet<Rest['file']>
  /** Buffers that were read from the files for a slow client. */
  readonly #broughtIn: Buffer[] = []
  #chargedBytes = 0
  /** The most recent write to Node's socket stream. */
  #writing = Promise.resolve()
  #isLate = false
  readonly #late = Promise.withResolvers<void>()

  /** `moved` is called whenever the client has read some data. */
  constructor(
    socket: Socket,
    { chunks, inFiles = [] }: SentRope,
    memory: Pick<ResponseMemory, 'charge' | 'release'>,
    moved: () => void,
  ) {
    this.#socket = socket
    this.#memory = memory
    this.#moved = moved
    let at = 0
    this.#left = inFiles.flatMap(({ before, records }) => {
      const between = chunks.slice(at, before)
      at = before
      return [...between, records.place]
    })
    this.#left.push(...chunks.slice(at))
    this.#files = new Set(inFiles.map(({ records }) => records.place.file))
  }

  /** The unsent bytes that are still in files. 0 after `hurry`. */
  get bytesInFiles(): number {
    if (this.#isLate) return 0
    return this.#left.reduce((sum, part) => (Buffer.isBuffer(part) ? sum : sum + part.length), 0)
  }

  /** Resolves to whether the kernel accepted the whole response. In either case its buffers are no longer in use. */
  async send(): Promise<boolean> {
    try {
      while (this.#left.length > 0) {
        if (this.#isLate) await this.#bringIn()
        await this.#step()
      }
      await this.#writing
      return true
    } catch {
      return false
    } finally {
      // Free the buffers only after the last write, since Node may read them until then.
      const free = () => this.#free()
      this.#writing.then(free, free)
    }
  }

  /**
   * Switches the rest of the response from files to memory, after the files were held too long. The memory is charged
   * at once.
   */
  hurry(): void {
    if (this.#isLate) return
    this.#chargedBytes = this.bytesInFiles
    this.#memory.charge(this.#chargedBytes)
    this.#isLate = true
    this.#late.resolve()
  }

  /** Sends the bytes before the next file range, and as much of that range as the socket accepts. */
  async #step(): Promise<void> {
    const next = this.#left.findIndex(part => !Buffer.isBuffer(part))
    const chunks = this.#left.splice(0, next < 0 ? this.#left.length : next) as Buffer[]
    if (next < 0) return this.#write(chunks)
    const headBytes = chunks.reduce((sum, chunk) => sum + chunk.length, 0)
    if (this.#socket.writableLength === 0 && headBytes <= headBytesMax) return this.#sendStretch(Buffer.concat(chunks))
    await this.#write(chunks)
    if (!this.#isLate) await this.#sendStretch(nothing)
  }

  async #sendStretch(head: Buffer): Promise<void> {
    const { file, position, length, failed } = this.#left[0] as Rest
    const sent = await file.send(() => descriptorOf(this.#socket), head, position, length)
    if (sent > 0) this.#moved()
    const from = Math.max(sent - head.length, 0)
    const pieceLength = Math.min(pieceBytes, length - from)
    const piece = await readWhole({ file, position: position + from, length: pieceLength, failed })
    const to = from + pieceLength
    if (to === length) this.#left.shift()
    else this.#left[0] = { file, position: position + to, length: length - to, failed }
    if (sent < head.length + length) await this.#write([head.subarray(sent), piece])
  }

  /** Resolves when the kernel has accepted `chunks` and all earlier writes, or as soon as `hurry` is called. */
  async #write(chunks: readonly Buffer[]): Promise<void> {
    this.#writing = written(this.#socket, chunks)
    await Promise.race([this.#writing, this.#late.promise])
    this.#moved()
  }

  async #bringIn(): Promise<void> {
    for (const [at, part] of this.#left.entries()) {
      if (Buffer.isBuffer(part)) continue
      const bytes = Buffer.allocUnsafeSlow(part.length)
      this.#broughtIn.push(bytes)
      this.#left[at] = await readWhole(part, bytes)
    }
    for (const file of this.#files) file.giveBack()
  }

  #free(): void {
    for (const bytes of this.#broughtIn.splice(0)) freeMemory(bytes)
    this.#memory.release(this.#chargedBytes)
  }
}

async function readWhole(
  { file, position, length, failed }: Rest,
  bytes = Buffer.allocUnsafe(length),
): Promise<Buffer> {
  const count = length === 0 ? 0 : await file.read(bytes, position).catch(() => 0)
  if (count === length) return bytes
  failed()
  throw new Error('the file is shorter than expected')
}
