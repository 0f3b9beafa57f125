/** Looks at the disk's room now and then, so that a person hears of it before it is gone. */
import type { Clock, Timer } from '../io/clock.ts'
import type { Disk, DiskSpace } from '../io/disk.ts'
import { journalFolder } from './journal-files.ts'

const lookMs = 10_000
/** Little is a twentieth of the disk, but no more than this, and no less than two journal files. */
const littleShare = 0.05
const littleBytesMax = 10 * 2 ** 30
/** So much more than little must be free before it is told again. */
const calmFactor = 1.25

export type Watched = 'data' | 'journal'

export class RoomWatch {
  /** Of the data directory, as of the last look that succeeded. */
  space: DiskSpace | null = null
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #littleBytesMin: number
  readonly #onLittle: (space: DiskSpace, of: Watched) => void
  readonly #told = new Set<Watched>()
  #timer: Timer | null = null
  #stopped = false

  constructor(options: {
    disk: Disk
    clock: Clock
    journalFileBytes: number
    /** Told once, until there is plenty again. */
    onLittle: (space: DiskSpace, of: Watched) => void
  }) {
    this.#disk = options.disk
    this.#clock = options.clock
    this.#littleBytesMin = 2 * options.journalFileBytes
    this.#onLittle = options.onLittle
  }

  start(): void {
    void this.#look()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  async #look(): Promise<void> {
    // What cannot be known is not warned of.
    const space = await this.#disk.space().catch(() => null)
    const ofJournal = this.#disk.hasJournalApart ? await this.#disk.space(journalFolder).catch(() => null) : null
    if (this.#stopped) return
    this.space = space ?? this.space
    if (space !== null) this.#judge(space, 'data')
    if (ofJournal !== null) this.#judge(ofJournal, 'journal')
    this.#timer = this.#clock.setTimer(lookMs, () => void this.#look())
  }

  #judge(space: DiskSpace, of: Watched): void {
    const little = Math.max(Math.min(space.totalBytes * littleShare, littleBytesMax), this.#littleBytesMin)
    if (space.freeBytes >= little * calmFactor) this.#told.delete(of)
    if (space.freeBytes >= little || this.#told.has(of)) return
    this.#told.add(of)
    this.#onLittle(space, of)
  }
}
