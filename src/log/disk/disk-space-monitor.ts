/**
 * Checks the disk's free space periodically, so that the operator is warned before the disk is full. The same check
 * detects a deleted data directory, in which writes to open files would still succeed but be lost at a restart.
 */

import { systemCode } from '../../base/errors.ts'
import type { Clock } from '../../io/clock.ts'
import type { Disk, DiskSpace } from '../../io/disk.ts'
import { ServiceLifetime } from '../../io/lifetime.ts'
import { journalFolder } from './paths.ts'

const checkMs = 10_000
/** The warning threshold is a twentieth of the disk, but at most `littleBytesMax` and at least two journal files. */
const littleShare = 0.05
const littleBytesMax = 10 * 2 ** 30
/** Free space must rise to this multiple of the threshold before another warning is possible. */
const calmFactor = 1.25

export type MonitoredDisk = 'data' | 'journal'

export class DiskSpaceMonitor {
  /** The data directory's disk space, as of the last successful check. */
  space: DiskSpace | null = null
  readonly #lifetime: ServiceLifetime
  readonly #disk: Disk
  readonly #littleBytesMin: number
  readonly #onLittle: (space: DiskSpace, of: MonitoredDisk) => void
  readonly #onGone: (error: unknown) => void
  readonly #onSpace: ((space: DiskSpace) => void) | undefined
  readonly #told = new Set<MonitoredDisk>()

  constructor(options: {
    disk: Disk
    clock: Clock
    journalFileBytes: number
    /** Called once when free space falls below the threshold, and again only after it has recovered. */
    onLittle: (space: DiskSpace, of: MonitoredDisk) => void
    onGone: (error: unknown) => void
    /** Called at each check, for the data directory. */
    onSpace?: (space: DiskSpace) => void
  }) {
    this.#disk = options.disk
    this.#lifetime = new ServiceLifetime(options.clock)
    this.#littleBytesMin = 2 * options.journalFileBytes
    this.#onLittle = options.onLittle
    this.#onGone = options.onGone
    this.#onSpace = options.onSpace
  }

  /** Whether the operator has been warned of little free space, and it has not recovered since. */
  get isNearlyFull(): boolean {
    return this.#told.size > 0
  }

  start(): void {
    void this.#check()
  }

  stop(): void {
    this.#lifetime.end()
  }

  async #check(): Promise<void> {
    const isApart = this.#disk.hasJournalApart === true
    // Query the journal's folder, so that a deletion is detected: a data directory that is a mount point remains when
    // its contents are deleted.
    const space = await this.#spaceOf(isApart ? '.' : journalFolder)
    const ofJournal = isApart ? await this.#spaceOf(journalFolder) : null
    if (this.#lifetime.isOver) return
    this.space = space ?? this.space
    if (space !== null) this.#judge(space, 'data')
    if (space !== null) this.#onSpace?.(space)
    if (ofJournal !== null) this.#judge(ofJournal, 'journal')
    this.#lifetime.schedule(checkMs, () => void this.#check())
  }

  /** Null if the free space cannot be determined; then there is no warning. */
  #spaceOf(path: string): Promise<DiskSpace | null> {
    return this.#disk.space(path).catch(error => {
      if (systemCode(error) !== 'ENOENT' || this.#lifetime.isOver) return null
      this.stop()
      this.#onGone(error)
      return null
    })
  }

  #judge(space: DiskSpace, of: MonitoredDisk): void {
    const little = Math.max(Math.min(space.totalBytes * littleShare, littleBytesMax), this.#littleBytesMin)
    if (space.freeBytes >= little * calmFactor) this.#told.delete(of)
    if (space.freeBytes >= little || this.#told.has(of)) return
    this.#told.add(of)
    this.#onLittle(space, of)
  }
}
