/** How the bytes of a connection are split into requests. */
import { BufferPool } from '../../base/buffer-pool.ts'
import type { Rope } from '../../base/rope.ts'
import { type FrameLimits, FrameReader } from '../../wire/frame.ts'

/** One request, as split from the incoming bytes. */
export interface Frame {
  readonly length: number
}

/** Splits a connection's incoming bytes into requests. */
export interface Framing<F extends Frame> {
  /** Received bytes that are not part of a returned request yet. */
  readonly pendingBytes: number
  /** How many more bytes the next request is known to need. */
  readonly missingBytes: number
  push(chunk: Buffer): void
  /** Copies the unconsumed bytes of the last pushed chunk, so that the caller may reuse the chunk's memory. */
  keep?(): void
  /** The buffer into which the next bytes should be read before they are pushed. Null if any buffer will do. */
  room?(): Buffer | null
  /** Memory allocated for bytes that have not arrived yet. */
  readonly reservedBytes?: number
  /** Returns the next request, or null until more bytes are pushed. After a `ProtocolError` the framing is unusable. */
  next(): F | null
  /**
   * Signals the end of input. `next` may then return the remaining bytes as an incomplete request, so that the client
   * gets an error response.
   */
  end?(): void
  /** How long a partial request may stall before `end` is called and the connection is closed. */
  readonly stallMsMax?: number
}

/** A pool of buffers for large requests, shared by all Kafka connections. */
const requestMemory = new BufferPool(16 << 20)

export const kafkaFraming = (limits: FrameLimits): Framing<Rope> => new FrameReader(limits, requestMemory)
