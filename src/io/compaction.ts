/**
 * The interface to compaction work that runs off the event loop. Segment files go in piece by piece, and the surviving
 * records come out (`log/compaction/round-work.ts`). Pieces are processed in order. The caller may reuse a piece's
 * buffer once the call has resolved.
 */
import type { Offset } from '../base/ids.ts'

/** A proxy for an object in another thread. Its methods are asynchronous and resolve in call order. */
export type Remote<T> = {
  readonly [M in keyof T]: T[M] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Promise<Result>
    : never
} & {
  /** Frees the object's memory. Must always be called, and must be the last call. */
  readonly close: () => void
}

/** The inputs of one compaction round. */
export interface RoundStart {
  /**
   * The number of records in the dirty segments, which the first pass reads. It is an upper bound on the number of
   * keys.
   */
  readonly records: number
  /** Memory limit of the key map. */
  readonly mapBytesMax: number
  /** Eight unpredictable bytes that seed the key hash. */
  readonly secret: Uint8Array
  /** The first dirty offset. Earlier rounds have mapped the keys before it. */
  readonly dirtyFrom: Offset
  readonly nowMs: number
  readonly deleteRetentionMs: number
  /** Set if the node's clock is not trusted. Tombstones and markers then stay, whatever their delete horizon. */
  readonly keepsExpired?: boolean
  /** Aborted transactions, sorted by first offset. */
  readonly aborted: readonly AbortedTransaction[]
  /**
   * The aborted transactions that end at `dirtyFrom` or later. Earlier ones are left out because the first pass sees no
   * markers before that offset. Such a transaction would seem never to end, and the records that its producer committed
   * afterwards would be left out of the key map.
   */
  readonly abortedInDirty: readonly AbortedTransaction[]
  readonly producers: readonly LastOfProducer[]
  /** The newest sealed segment, if the round covers it. Its markers and its last batch are kept. */
  readonly newest?: { readonly base: Offset; readonly end: Offset } | null
}

/**
 * The last batch of a producer in the partition's producer state. Compaction keeps that batch, if only as an empty
 * header.
 */
export interface LastOfProducer {
  readonly producerId: number
  readonly epoch: number
  /** The end offset of the producer's last data batch. Null if it has sent none in this epoch. */
  readonly end: Offset | null
}

export interface AbortedTransaction {
  readonly producerId: number
  readonly firstOffset: Offset
}

/**
 * A byte range of a sealed segment's file. A piece at position 0 starts the file, and the piece that reaches
 * `file.bytes` must complete it.
 */
export interface FilePiece {
  readonly file: SealedFile
  readonly position: number
  readonly bytes: Uint8Array
}

export interface SealedFile {
  readonly path: string
  readonly base: Offset
  readonly end: Offset
  readonly leaderEpoch: number
  readonly bytes: number
}

export interface NewSegmentStart {
  readonly id: number
  readonly base: Offset
  readonly end: Offset
  readonly leaderEpoch: number
  readonly indexIntervalBytes: number
}

export interface RemovedRecords {
  readonly records: number
  readonly bytes: number
}

/** The final output for a compacted segment: everything that `clean` has not already returned. */
export interface NewSegmentEnd {
  readonly rest: Uint8Array
  /** The contents of the seal file. */
  readonly seal: Uint8Array
  readonly bytes: number
  readonly maxTimestamp: number
  readonly checksum: number
  /** What compaction removed. Null if the segment is unchanged. */
  readonly gone: RemovedRecords | null
  /** The first delete horizon of its records on which a later round must act, or Infinity. */
  readonly horizonMs: number
}

/**
 * One compaction round over one partition. Its methods throw `CORRUPT` if a file does not have the expected contents.
 */
export interface RoundWork<Inherited> {
  /**
   * First pass: records the newest offset of each key. Returns the offset of the first record that did not fit in the
   * key map, or null.
   */
  noteKeys(piece: FilePiece): Offset | null
  /** Starts the second pass. The key map covers only offsets below `mappedEnd`. */
  startCleaning(mappedEnd: Offset): void
  startSegment(segment: NewSegmentStart): void
  /**
   * Returns the next bytes of the compacted segment's file, possibly none. Two output buffers alternate, so the result
   * stays valid until two more outputs have been returned. Less than `bytesMin` is held back for a later call.
   */
  clean(piece: FilePiece, bytesMin?: number): Uint8Array
  /** `inherited` is the state that the new seal file takes over from the seal files of the old segments. */
  endSegment(inherited: Inherited): NewSegmentEnd
}

/** Reads a segment's file, and checks every batch. */
export interface FileSum {
  /**
   * Returns the total length of the pieces so far, and their checksum as seal files and the segment chain record it.
   */
  add(piece: FilePiece): { readonly bytes: number; readonly checksum: number }
}
