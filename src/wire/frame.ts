/**
 * Frames: an int32 length, then that many bytes. A frame reader copies each frame out of the chunks that it comes in: what a
 * socket is read into is used again at once, and the memory of a large request as soon as nobody looks at it. Nothing is
 * allocated by the length that a peer declares, and a frame's memory holds nothing of any other.
 */
import { type BufferPool, type PooledBuffer, pooledBytesMin, pooledUnder } from '../base/buffer-pool.ts'
import { invariant } from '../base/invariant.ts'
import { type Rope, ropeFrom } from '../base/rope.ts'
import { ProtocolError } from './protocol-error.ts'
import type { SentRope } from './records-in-file.ts'
import { WireWriter } from './writer.ts'

export const frameLengthBytes = 4

/** A frame grows by as much as it has; by less than this only where less is missing. */
const partBytesMin = 1024
const stepBytes = 64 * 1024

export interface FrameLimits {
  /** The least that a frame can hold, its length not counted. */
  readonly bytesMin: number
  /** `socket.request.max.bytes`. */
  readonly bytesMax: number
}

export interface ArrivedFrame extends Rope {
  /**
   * To be called, once, when nobody looks at the bytes any more, so that their memory is used again. Where it is never called
   * that memory is left to the garbage collector.
   */
  readonly release?: () => void
}

/**
 * Usage: `push` a chunk, take frames with `next` until it returns null, or call `keep`: then the chunk is its owner's again. A
 * `ProtocolError` is final: what follows in the stream cannot be made sense of. It is thrown as soon as the four bytes of a bad
 * length are there.
 */
export class FrameReader {
  readonly #limits: FrameLimits
  readonly #memory: BufferPool | null
  /** Chunks that no frame has taken yet; the first is used up to `#at`. */
  #chunks: Buffer[] = []
  #at = 0
  #ahead = 0
  /** What the first chunk lies in, where it was kept. */
  #kept: PooledBuffer | null = null
  /** Bytes of the length that have been read, and what they say. */
  #lengthRead = 0
  #frameBytes = 0
  /** What has arrived of the frame; the last part is used up to `#partAt`. */
  #parts: Buffer[] = []
  #partAt = 0
  #filled = 0

  constructor(limits: FrameLimits, memory: BufferPool | null = null) {
    invariant(limits.bytesMin >= 0 && limits.bytesMin <= limits.bytesMax, 'the limits of frames leave room for a frame')
    this.#limits = limits
    this.#memory = memory
  }

  /** Bytes that have arrived and not been handed out, with the lengths of their frames: what a budget is charged with. */
  get pendingBytes(): number {
    return this.#lengthRead + this.#filled + this.#ahead
  }

  /** How many more bytes the frame that has begun needs; 0 when none has, or all of it is there. */
  get missingBytes(): number {
    return this.#lengthRead < frameLengthBytes ? 0 : Math.max(this.#frameBytes - this.#filled - this.#ahead, 0)
  }

  /** Where the next bytes may be put at once, to be pushed from there; null where the frame that has begun needs few. */
  room(): Buffer | null {
    const missing = this.#frameBytes - this.#filled
    if (this.#ahead > 0 || this.#filled < stepBytes || missing < stepBytes) return null
    const part = this.#partWithRoom(missing)
    return part.subarray(this.#partAt, this.#partAt + missing)
  }

  /** What is held for the rest of a frame that has begun, and not filled yet. */
  get reservedBytes(): number {
    return this.#parts.length === 0 ? 0 : (this.#parts.at(-1) as Buffer).length - this.#partAt
  }

  push(chunk: Buffer): void {
    if (chunk.length === 0) return
    const part = this.#parts.at(-1)
    if (part !== undefined && chunk.buffer === part.buffer && chunk.byteOffset === part.byteOffset + this.#partAt) {
      this.#partAt += chunk.length
      this.#filled += chunk.length
      return
    }
    this.#chunks.push(chunk)
    this.#ahead += chunk.length
  }

  /** What is left of the chunks is copied: their memory may be used for something else. */
  keep(): void {
    if (this.#ahead === 0) return
    const memory = this.#ahead < pooledBytesMin ? null : (this.#memory?.take(this.#ahead) ?? null)
    const rest = memory?.bytes.subarray(0, this.#ahead) ?? Buffer.allocUnsafeSlow(this.#ahead)
    let at = 0
    for (const chunk of this.#chunks) {
      at += chunk.copy(rest, at, this.#at)
      this.#at = 0
    }
    this.#chunks = [rest]
    this.#kept?.giveBack()
    this.#kept = memory
  }

  /** The next whole frame, without its length; null until more is pushed. */
  next(): ArrivedFrame | null {
    while (this.#lengthRead < frameLengthBytes) {
      if (this.#ahead === 0) return null
      this.#readLength()
    }
    const isWhole = this.#parts.length === 0 && this.#at + this.#frameBytes <= (this.#chunks[0]?.length ?? -1)
    if (isWhole && this.#frameBytes > 0) return this.#takeWhole()
    while (this.#filled < this.#frameBytes) {
      if (this.#ahead === 0) return null
      this.#fill()
    }
    return this.#take()
  }

  #readLength(): void {
    const chunk = this.#chunks[0] as Buffer
    if (this.#lengthRead === 0 && this.#at + frameLengthBytes <= chunk.length) {
      this.#frameBytes = chunk.readInt32BE(this.#at)
      this.#lengthRead = frameLengthBytes
      this.#advance(frameLengthBytes)
    } else {
      this.#frameBytes = (this.#frameBytes << 8) | (chunk[this.#at] as number)
      this.#lengthRead++
      this.#advance(1)
    }
    if (this.#lengthRead < frameLengthBytes) return
    const { bytesMin, bytesMax } = this.#limits
    const length = this.#frameBytes
    if (length < bytesMin) throw new ProtocolError(`a frame of ${length} bytes is shorter than any header`)
    if (length > bytesMax) throw new ProtocolError(tooLong(length, bytesMax))
  }

  /** Of a frame that lies in the first chunk, as nearly all do. */
  #takeWhole(): ArrivedFrame {
    const length = this.#frameBytes
    const pooled = length < pooledBytesMin ? undefined : this.#memory?.take(length)
    const bytes = pooled === undefined ? Buffer.allocUnsafe(length) : pooled.bytes.subarray(0, length)
    ;(this.#chunks[0] as Buffer).copy(bytes, 0, this.#at, this.#at + length)
    this.#advance(length)
    this.#lengthRead = 0
    this.#frameBytes = 0
    const chunks = [bytes]
    return pooled === undefined ? { chunks, length } : { chunks, length, release: () => pooled.giveBack() }
  }

  /** Copies as much as the first chunk and the last part have room for. */
  #fill(): void {
    const missing = this.#frameBytes - this.#filled
    const part = this.#partWithRoom(missing)
    const chunk = this.#chunks[0] as Buffer
    const count = Math.min(missing, chunk.length - this.#at, part.length - this.#partAt)
    chunk.copy(part, this.#partAt, this.#at, this.#at + count)
    this.#partAt += count
    this.#filled += count
    this.#advance(count)
  }

  #partWithRoom(missing: number): Buffer {
    const last = this.#parts.at(-1)
    if (last !== undefined && this.#partAt < last.length) return last
    const part = this.#newPart(missing)
    this.#parts.push(part)
    this.#partAt = 0
    return part
  }

  /**
   * Room for what is here, or for as much again of a frame that comes in pieces: little sent costs little. Of a large frame the
   * steps do not depend on how it arrives, so that frames of one size use each other's memory.
   */
  #newPart(missing: number): Buffer {
    const step = Math.max(this.#filled, Math.min(this.#ahead, stepBytes), partBytesMin)
    const bytes = missing <= this.#ahead ? missing : Math.min(missing, step)
    if (bytes >= pooledBytesMin && this.#memory !== null) return this.#memory.take(bytes).bytes
    return bytes === this.#frameBytes ? Buffer.allocUnsafe(bytes) : Buffer.allocUnsafeSlow(bytes)
  }

  #take(): ArrivedFrame {
    const parts = this.#parts
    const last = parts.length - 1
    const chunks = parts.map((part, i) =>
      i === last && this.#partAt < part.length ? part.subarray(0, this.#partAt) : part,
    )
    const frame = ropeFrom(chunks)
    this.#parts = []
    this.#filled = 0
    this.#lengthRead = 0
    this.#frameBytes = 0
    const pooled = parts.map(pooledUnder).filter(part => part !== undefined)
    if (pooled.length === 0) return frame
    const release = () => {
      for (const part of pooled) part.giveBack()
    }
    return { ...frame, release }
  }

  /** Moves on within the first chunk, which has at least `count` bytes left. */
  #advance(count: number): void {
    this.#ahead -= count
    this.#at += count
    if (this.#at < (this.#chunks[0] as Buffer).length) return
    this.#at = 0
    this.#chunks.shift()
    this.#kept?.giveBack()
    this.#kept = null
  }
}

/** A frame around what `write` writes. */
export function writeFrame(write: (to: WireWriter) => void, capacity?: number): SentRope {
  const to = new WireWriter(capacity)
  to.int32(0)
  write(to)
  to.patchStart(to.length - frameLengthBytes)
  return to.finish()
}

/** What comes to the wrong port is told by its first bytes. */
function tooLong(length: number, bytesMax: number): string {
  // A handshake, and a version of TLS.
  if (length >>> 16 === 0x1603) return 'it uses TLS, and this port does not (security.protocol=PLAINTEXT)'
  // `PROX` in version 1, and two line ends in version 2.
  if (length === 0x50524f58 || length === 0x0d0a0d0a)
    return 'a load balancer sends the PROXY protocol, which is not supported (turn off send-proxy)'
  return `a frame of ${length} bytes is longer than the limit of ${bytesMax}`
}
