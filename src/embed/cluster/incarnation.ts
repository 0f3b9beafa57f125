/**
 * The clock and disk of one incarnation of an embedded broker that can be killed. After the incarnation ends, no timer
 * fires and nothing more is written. Pending operations never settle, as in a dead process.
 */
import type { Clock, Timer } from '../../io/clock.ts'
import type { Disk, DiskFile } from '../../io/disk.ts'

const noTimer: Timer = { cancel: () => {} }

export class KillableClockAndDisk {
  readonly clock: Clock
  readonly #timers = new Set<Timer>()
  /** Disk operations that have started and not yet finished. */
  readonly #underWay = new Set<Promise<unknown>>()
  readonly #files = new Set<DiskFile>()
  #isOver = false

  constructor(clock: Clock) {
    this.clock = {
      nowMs: () => clock.nowMs(),
      monotonicMs: () => clock.monotonicMs(),
      setTimer: (delayMs, task) => this.#setTimer(clock, delayMs, task),
    }
  }

  get isOver(): boolean {
    return this.#isOver
  }

  /** Ends the incarnation. Resolves when the started disk operations have finished and all files are closed. */
  async end(): Promise<void> {
    this.#isOver = true
    for (const timer of this.#timers) timer.cancel()
    this.#timers.clear()
    while (this.#underWay.size > 0) await Promise.allSettled(this.#underWay)
    await Promise.all([...this.#files].map(file => file.close()))
    this.#files.clear()
  }

  /** Wraps a disk so that it works only during this incarnation. */
  diskOf(disk: Disk): Disk {
    return {
      open: (path, mode) => this.#do(async () => this.#fileOf(await disk.open(path, mode))),
      list: path => this.#do(() => disk.list(path)),
      makeDirectory: path => this.#do(() => disk.makeDirectory(path)),
      rename: (from, to) => this.#do(() => disk.rename(from, to)),
      remove: path => this.#do(() => disk.remove(path)),
      removeDirectory: path => this.#do(() => disk.removeDirectory(path)),
      syncDirectory: path => this.#do(() => disk.syncDirectory(path)),
      space: path => this.#do(() => disk.space(path)),
    }
  }

  #fileOf(file: DiskFile): DiskFile {
    this.#files.add(file)
    return {
      read: (target, position) => this.#do(() => file.read(target, position)),
      write: (chunks, position) => this.#do(() => file.write(chunks, position)),
      writeSynced: (chunks, position) => this.#do(() => file.writeSynced(chunks, position)),
      sync: () => this.#do(() => file.sync()),
      truncate: size => this.#do(() => file.truncate(size)),
      size: () => this.#do(() => file.size()),
      close: () => {
        // Remove the file from the set of open files first, or `end` would close it a second time.
        this.#files.delete(file)
        return this.#do(() => file.close())
      },
    }
  }

  #do<T>(work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#isOver) return
      const done = work().then(
        value => {
          this.#underWay.delete(done)
          if (!this.#isOver) resolve(value)
        },
        error => {
          this.#underWay.delete(done)
          if (!this.#isOver) reject(error)
        },
      )
      this.#underWay.add(done)
    })
  }

  #setTimer(clock: Clock, delayMs: number, task: () => void): Timer {
    if (this.#isOver) return noTimer
    const timer = clock.setTimer(delayMs, () => {
      this.#timers.delete(timer)
      task()
    })
    this.#timers.add(timer)
    return {
      cancel: () => {
        this.#timers.delete(timer)
        timer.cancel()
      },
    }
  }
}
