/**
 * Writes the segment file that compaction produces, in pieces that are synced one by one, and its seal file. The file
 * counts as a segment only after it is renamed to its final name. A start removes leftover temporary files.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../../base/ids.ts'
import { segmentPath } from '../disk/paths.ts'
import { replaceFile, syncFolder } from '../disk/whole-file.ts'
import type { LogManager } from '../log-manager.ts'
import { CompactionPace } from './pace.ts'

export interface NewSegment {
  readonly id: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly leaderEpoch: LeaderEpoch
}

export class NewSegmentFile {
  readonly #logManager: LogManager
  readonly #folder: string
  readonly #path: string
  readonly #pace: CompactionPace
  #bytes = 0
  /** The write in progress. Writes run in order while the caller continues, and at most one more chunk waits. */
  #writing: Promise<void> = Promise.resolve()

  constructor(logManager: LogManager, folder: string, segment: NewSegment, pace = new CompactionPace(logManager)) {
    this.#pace = pace
    this.#logManager = logManager
    this.#folder = folder
    this.#path = segmentPath(folder, segment)
  }

  /** Starts writing `bytes`. Resolves once the bytes of earlier calls are written. */
  async add(bytes: Uint8Array): Promise<void> {
    await this.#writing
    this.#writing = this.#write(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength))
    // Avoids an unhandled rejection. The error surfaces where `#writing` is awaited.
    this.#writing.catch(() => {})
  }

  async #write(bytes: Buffer): Promise<void> {
    const pace = this.#pace
    for (let from = 0; from < bytes.length; ) {
      const piece = bytes.subarray(from, pace.hasRecentWrites ? from + pace.pieceBytes : bytes.length)
      await pace.write(piece.length, () =>
        this.#logManager.descriptors.writeSynced(`${this.#path}.log.tmp`, [piece], this.#bytes),
      )
      from += piece.length
      this.#bytes += piece.length
    }
  }

  /** Both files are durable under their final names when this resolves. */
  async finish(seal: Uint8Array): Promise<void> {
    await this.#writing
    const { disk } = this.#logManager.io
    await replaceFile(disk, `${this.#path}.seal`, [Buffer.from(seal.buffer, seal.byteOffset, seal.byteLength)])
    await this.#logManager.descriptors.forget(`${this.#path}.log.tmp`)
    await disk.rename(`${this.#path}.log.tmp`, `${this.#path}.log`)
    await syncFolder(disk, this.#folder)
  }

  /** Waits until no write is in flight, and ignores its errors. */
  async settle(): Promise<void> {
    await this.#writing.catch(() => {})
  }
}
