/**
 * The file that compaction writes, in pieces that are synced one by one, and its seal file. Until the log has its last name nobody takes
 * it for a segment: a start removes what is left of it.
 */
import type { LeaderEpoch, Offset, SegmentId } from '../../base/ids.ts'
import { pieceBytes, turnsOf } from '../background-pace.ts'
import type { LogStore } from '../log-store.ts'
import { segmentPath } from '../paths.ts'
import { replaceFile, syncFolder } from '../whole-file.ts'

export interface NewSegment {
  readonly id: SegmentId
  readonly base: Offset
  readonly end: Offset
  readonly leaderEpoch: LeaderEpoch
}

export class NewSegmentFile {
  readonly #store: LogStore
  readonly #folder: string
  readonly #path: string
  #bytes = 0
  /** What was given to it is written in order, while its owner goes on; one stretch at most waits. */
  #writing: Promise<void> = Promise.resolve()

  constructor(store: LogStore, folder: string, segment: NewSegment) {
    this.#store = store
    this.#folder = folder
    this.#path = segmentPath(folder, segment)
  }

  /** Resolves when what was given before is written. */
  async add(bytes: Uint8Array): Promise<void> {
    await this.#writing
    this.#writing = this.#write(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength))
    // Whoever waits for it hears of it.
    this.#writing.catch(() => {})
  }

  async #write(bytes: Buffer): Promise<void> {
    const turns = turnsOf(this.#store)
    for (let from = 0; from < bytes.length; ) {
      const piece = bytes.subarray(from, turns.isAnybodyWriting ? from + pieceBytes : bytes.length)
      await turns.take(() => this.#store.descriptors.writeSynced(`${this.#path}.log.tmp`, [piece], this.#bytes))
      from += piece.length
      this.#bytes += piece.length
    }
  }

  /** Everything is durable under its last name when this resolves. */
  async finish(seal: Uint8Array): Promise<void> {
    await this.#writing
    const { disk } = this.#store.io
    await replaceFile(disk, `${this.#path}.seal`, [Buffer.from(seal.buffer, seal.byteOffset, seal.byteLength)])
    await this.#store.descriptors.forget(`${this.#path}.log.tmp`)
    await disk.rename(`${this.#path}.log.tmp`, `${this.#path}.log`)
    await syncFolder(disk, this.#folder)
  }

  /** Nothing of it is being written when this resolves. */
  async settle(): Promise<void> {
    await this.#writing.catch(() => {})
  }
}
