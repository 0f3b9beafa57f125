/**
 * Keeps the journal writable on a full file system that copies on write, where even an overwrite needs free space.
 * Without the journal, no topic could be deleted to free that space.
 *
 * A file holds some space, and is deleted when a journal write finds the disk full. Until the file is back, the disk
 * counts as full, and batches, the flusher and new journal files wait, because they would use that space up at once.
 */
import { isDiskFull } from '../../base/errors.ts'
import type { Disk, DiskSpace } from '../../io/disk.ts'
import type { Random } from '../../io/random.ts'
import type { DiskFullTracker } from './disk-full-tracker.ts'

/** The reserve file. Every release deletes `.tmp` files first at startup, so a start on a full disk gets its space. */
const path = 'reserve.tmp'
const pieceBytes = 1 << 20
const bytesMin = 16 << 20

interface ReserveIo {
  readonly disk: Disk
  readonly random: Random
}

export class SpaceReserve {
  readonly #io: ReserveIo
  readonly #room: DiskFullTracker
  readonly #bytes: number
  #isHeld = false
  #isClosed = false
  #work: Promise<void> | null = null

  constructor(io: ReserveIo, room: DiskFullTracker, journalFileBytes: number) {
    this.#io = io
    this.#room = room
    this.#bytes = Math.max(bytesMin, journalFileBytes)
  }

  /** Creates the reserve file once twice its size is free, which leaves as much for records. Call it periodically. */
  check({ copiesOnWrite, freeBytes }: DiskSpace): void {
    if (copiesOnWrite !== true || this.#isHeld) return
    if (freeBytes >= 2 * this.#bytes) this.#run(() => this.#create())
    else if (this.#work === null) this.#room.refuse('reserve', new Error('only the space for the journal is left'))
  }

  release(why: unknown): void {
    if (!this.#isHeld) return
    this.#run(async () => {
      this.#room.refuse('reserve', why)
      await this.#io.disk.remove(path)
      this.#isHeld = false
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await this.#work
  }

  /** Runs a task unless one is running. Ignores failures, because the file has no data and the next call retries. */
  #run(task: () => Promise<void>): void {
    const end = () => {
      this.#work = null
    }
    if (!this.#isClosed) this.#work ??= task().then(end, end)
  }

  async #create(): Promise<void> {
    const { disk, random } = this.#io
    const file = await disk.open(path, 'create')
    try {
      // Zeros would take no space on a file system that compresses.
      for (let at = 0; at < this.#bytes && !this.#isClosed; at += pieceBytes) {
        await file.write([random.bytes(pieceBytes)], at)
        await file.sync()
      }
      this.#isHeld = true
      this.#room.give('reserve')
    } catch (error) {
      if (isDiskFull(error)) this.#room.refuse('reserve', error)
      await disk.remove(path)
    } finally {
      await file.close()
    }
  }
}
