/**
 * A frame is an int32 length followed by that many bytes. `FrameReader` copies each frame out of the chunks in which it
 * arrives. The socket's read buffer can therefore be reused at once, and a large request's memory as soon as it is
 * released. A declared length alone allocates no memory: a peer gets at most about twice what it has sent of this frame
 * or of an earlier one. A frame's memory holds no bytes of another frame.
 */
import { type BufferPool, type PooledBuffer, pooledBytesMin, pooledUnder } from '../base/buffer-pool.ts'
import { invariant } from '../base/invariant.ts'
import { type Rope, ropeFrom } from '../base/rope.ts'
import { ProtocolError } from './protocol-error.ts'
import { WireWriter } from './writer.ts'

export const frameLengthBytes = 4

/**
 * The minimum size of each buffer that is allocated for an arriving frame, unless fewer bytes are missing. Beyond this
 * size, each new buffer doubles the frame's memory.
 */
const partBytesMin = 1024
/** Direct reads and preallocation apply only to a frame of which at least this many bytes are still missing. */
const stepBytes = 64 * 1024
/** The most memory that a frame gets before its bytes arrive. It is the clients' default limit on a request. */
const preallocationBytesMax = 1 << 20

export interface FrameLimits {
  /** The minimum frame size, excluding the length prefix. */
  readonly bytesMin: number
  /** `socket.request.max.bytes`. */
  readonly bytesMax: number
  /** Whether a large frame may get its buffer before its bytes. The owner must count `reservedBytes`. */
  readonly mayReserve?: boolean
}

export interface ArrivedFrame extends Rope {
  /**
   * Call this once when the bytes are no longer used, so that their memory is reused. If it is never called, the memory
   * is garbage-collected.
   */
  readonly release?: () => void
}

/**
 * Splits a byte stream into frames. `push` a chunk, and then either call `next` until it returns null or call `keep`.
 * After that the caller may reuse the chunk.
 *
 * A `ProtocolError` is fatal, because the rest of the stream cannot be parsed. It is thrown as soon as the four bytes
 * of an invalid length have arrived.
 */
export class FrameReader {
  readonly #limits: FrameLimits
  readonly #memory: BufferPool | null
  /** Chunks that are not yet copied into a frame. The first is consumed up to `#chunkOffset`. */
  #chunks: Buffer[] = []
  #chunkOffset = 0
  #unconsumedBytes = 0
  /** The pooled buffer into which `keep` copied the unconsumed bytes, or null. */
  #kept: PooledBuffer | null = null
  /** How many bytes of the length prefix have been read (`#lengthRead`), and their value (`#frameBytes`). */
  #lengthRead = 0
  #frameBytes = 0
  /** The buffers of the current frame so far. The last one is filled up to `#partOffset`. */
  #parts: Buffer[] = []
  #partOffset = 0
  #filledBytes = 0
  /** The size of the largest frame so far that arrived in several chunks. */
  #largestFrameBytes = 0

  constructor(limits: FrameLimits, memory: BufferPool | null = null) {
    invariant(limits.bytesMin >= 0 && limits.bytesMin <= limits.bytesMax, 'the limits of frames leave room for a frame')
    this.#limits = limits
    this.#memory = memory
  }

  /**
   * The bytes received and not yet returned as frames, including length prefixes. Memory budgets are charged with this.
   */
  get pendingBytes(): number {
    return this.#lengthRead + this.#filledBytes + this.#unconsumedBytes
  }

  /** How many more bytes the current frame needs. 0 if no frame has begun, or if it is complete. */
  get missingBytes(): number {
    return this.#lengthRead < frameLengthBytes
      ? 0
      : Math.max(this.#frameBytes - this.#filledBytes - this.#unconsumedBytes, 0)
  }

  /**
   * Returns a part of the current frame's buffer into which the next bytes can be read directly, and then passed to
   * `push`. Returns null unless a large frame has begun and still needs many bytes.
   */
  room(): Buffer | null {
    const missing = this.#frameBytes - this.#filledBytes
    if (this.#unconsumedBytes > 0 || Math.max(this.#filledBytes, this.reservedBytes) < stepBytes || missing < stepBytes)
      return null
    const part = this.#partWithFreeSpace(missing)
    return part.subarray(this.#partOffset, this.#partOffset + missing)
  }

  /** The bytes allocated for the current frame and not yet filled. */
  get reservedBytes(): number {
    return this.#parts.length === 0 ? 0 : (this.#parts.at(-1) as Buffer).length - this.#partOffset
  }

  push(chunk: Buffer): void {
    if (chunk.length === 0) return
    const part = this.#parts.at(-1)
    if (part !== undefined && chunk.buffer === part.buffer && chunk.byteOffset === part.byteOffset + this.#partOffset) {
      this.#partOffset += chunk.length
      this.#filledBytes += chunk.length
      return
    }
    this.#chunks.push(chunk)
    this.#unconsumedBytes += chunk.length
  }

  /** Copies the unconsumed rest of the chunks, so that the caller may reuse their memory. */
  keep(): void {
    if (this.#unconsumedBytes === 0) return
    const memory = this.#unconsumedBytes < pooledBytesMin ? null : (this.#memory?.take(this.#unconsumedBytes) ?? null)
    const rest = memory?.bytes.subarray(0, this.#unconsumedBytes) ?? Buffer.allocUnsafeSlow(this.#unconsumedBytes)
    let at = 0
    for (const chunk of this.#chunks) {
      at += chunk.copy(rest, at, this.#chunkOffset)
      this.#chunkOffset = 0
    }
    this.#chunks = [rest]
    this.#kept?.release()
    this.#kept = memory
  }

  /** Returns the next complete frame without its length prefix, or null if more bytes must be pushed first. */
  next(): ArrivedFrame | null {
    while (this.#lengthRead < frameLengthBytes) {
      if (this.#unconsumedBytes === 0) return null
      this.#readLength()
    }
    const isWhole = this.#parts.length === 0 && this.#chunkOffset + this.#frameBytes <= (this.#chunks[0]?.length ?? -1)
    if (isWhole && this.#frameBytes > 0) return this.#takeFromFirstChunk()
    while (this.#filledBytes < this.#frameBytes) {
      if (this.#unconsumedBytes === 0) return null
      this.#fill()
    }
    return this.#takeAssembledFrame()
  }

  #readLength(): void {
    const chunk = this.#chunks[0] as Buffer
    if (this.#lengthRead === 0 && this.#chunkOffset + frameLengthBytes <= chunk.length) {
      this.#frameBytes = chunk.readInt32BE(this.#chunkOffset)
      this.#lengthRead = frameLengthBytes
      this.#advance(frameLengthBytes)
    } else {
      this.#frameBytes = (this.#frameBytes << 8) | (chunk[this.#chunkOffset] as number)
      this.#lengthRead++
      this.#advance(1)
    }
    if (this.#lengthRead < frameLengthBytes) return
    const { bytesMin, bytesMax } = this.#limits
    const length = this.#frameBytes
    if (length < bytesMin) throw new ProtocolError(`a frame of ${length} bytes is shorter than any header`)
    if (length > bytesMax) throw new ProtocolError(oversizedFrameMessage(length, bytesMax))
  }

  /** The fast path for a frame that is entirely in the first chunk, as nearly all are. */
  #takeFromFirstChunk(): ArrivedFrame {
    const length = this.#frameBytes
    const pooled = length < pooledBytesMin ? undefined : this.#memory?.take(length)
    const bytes = pooled === undefined ? Buffer.allocUnsafe(length) : pooled.bytes.subarray(0, length)
    ;(this.#chunks[0] as Buffer).copy(bytes, 0, this.#chunkOffset, this.#chunkOffset + length)
    this.#advance(length)
    this.#lengthRead = 0
    this.#frameBytes = 0
    const chunks = [bytes]
    return pooled === undefined ? { chunks, length } : { chunks, length, release: () => pooled.release() }
  }

  /** Copies as many bytes from the first chunk as fit into the frame's last buffer. */
  #fill(): void {
    const missing = this.#frameBytes - this.#filledBytes
    const part = this.#partWithFreeSpace(missing)
    const chunk = this.#chunks[0] as Buffer
    const count = Math.min(missing, chunk.length - this.#chunkOffset, part.length - this.#partOffset)
    chunk.copy(part, this.#partOffset, this.#chunkOffset, this.#chunkOffset + count)
    this.#partOffset += count
    this.#filledBytes += count
    this.#advance(count)
  }

  #partWithFreeSpace(missing: number): Buffer {
    const last = this.#parts.at(-1)
    if (last !== undefined && this.#partOffset < last.length) return last
    const part = this.#newPart(missing)
    this.#parts.push(part)
    this.#partOffset = 0
    return part
  }

  /**
   * Allocates the next buffer for an arriving frame. Its size is that of the bytes waiting to be copied, or of the
   * frame so far, so a peer that sends little costs little memory. For a large frame the sizes do not depend on the
   * chunk sizes, so that frames of equal size reuse each other's pooled buffers.
   */
  #newPart(missing: number): Buffer {
    const step = Math.max(
      this.#filledBytes,
      Math.min(this.#unconsumedBytes, stepBytes),
      partBytesMin,
      this.#preallocationBytes(missing),
    )
    const bytes = missing <= this.#unconsumedBytes ? missing : Math.min(missing, step)
    if (bytes >= pooledBytesMin && this.#memory !== null) return this.#memory.take(bytes).bytes
    return bytes === this.#frameBytes ? Buffer.allocUnsafe(bytes) : Buffer.allocUnsafeSlow(bytes)
  }

  /**
   * The size of the buffer that a large frame gets in advance. Pooled sizes are powers of two. A frame that would leave
   * a quarter of its buffer empty gets the next smaller size, because the log cache would copy its batch otherwise.
   */
  #preallocationBytes(missing: number): number {
    if (missing < stepBytes || this.#largestFrameBytes < stepBytes || this.#limits.mayReserve !== true) return 0
    return 2 ** Math.floor(Math.log2(Math.min(missing * 1.3, 2 * this.#largestFrameBytes, preallocationBytesMax)))
  }

  #takeAssembledFrame(): ArrivedFrame {
    this.#largestFrameBytes = Math.max(this.#largestFrameBytes, this.#frameBytes)
    const parts = this.#parts
    const last = parts.length - 1
    const chunks = parts.map((part, i) =>
      i === last && this.#partOffset < part.length ? part.subarray(0, this.#partOffset) : part,
    )
    const frame = ropeFrom(chunks)
    this.#parts = []
    this.#filledBytes = 0
    this.#lengthRead = 0
    this.#frameBytes = 0
    const pooled = parts.map(pooledUnder).filter(part => part !== undefined)
    if (pooled.length === 0) return frame
    const release = () => {
      for (const part of pooled) part.release()
    }
    return { ...frame, release }
  }

  /** Consumes `count` bytes of the first chunk, which must have that many left. */
  #advance(count: number): void {
    this.#unconsumedBytes -= count
    this.#chunkOffset += count
    if (this.#chunkOffset < (this.#chunks[0] as Buffer).length) return
    this.#chunkOffset = 0
    this.#chunks.shift()
    this.#kept?.release()
    this.#kept = null
  }
}

/** Builds a frame: the length prefix, followed by what `write` writes. */
export function writeFrame(write: (to: WireWriter) => void, capacity?: number): Rope {
  const to = new WireWriter(capacity)
  to.int32(0)
  write(to)
  to.patchStart(to.length - frameLengthBytes)
  return to.finish()
}

/**
 * The error message for an oversized frame. It recognizes other protocols that were sent to this port by their first
 * bytes.
 */
function oversizedFrameMessage(length: number, bytesMax: number): string {
  // A TLS handshake record (0x16) with major version 3.
  if (length >>> 16 === 0x1603) return 'it uses TLS, and this port does not (security.protocol=PLAINTEXT)'
  // The PROXY protocol starts with `PROX` in version 1, and with two CRLFs in version 2.
  if (length === 0x50524f58 || length === 0x0d0a0d0a)
    return 'a load balancer sends the PROXY protocol, which is not supported (turn off send-proxy)'
  // `GET ` and `POST`.
  if (length === 0x47455420 || length === 0x504f5354) return 'it uses HTTP, and this is not the HTTP port (--http-port)'
  return `a frame of ${length} bytes is longer than the limit of ${bytesMax}`
}
