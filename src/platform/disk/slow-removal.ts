/**
 * Removes a large file in steps. Freed blocks are discarded on the drive at once (ext4 with `discard`, as virtual disks
 * are mounted), and the drive persists nothing meanwhile. Freeing 200 MB at once was measured to delay journal syncs by
 * 100 to 160 ms.
 *
 * The file is unlinked first, so a start never finds half of it. If it has another hard link, such as in a copy that
 * the operator made, it is not truncated.
 */

import * as fs from 'node:fs'
import { openFilesLimit } from '../open-files.ts'
import { realPause } from '../real-time.ts'

/**
 * The bytes freed per truncation step. A drive discards 1 MiB within a millisecond, and all other I/O waits that long.
 */
const stepBytes = { min: 1 << 20, max: 4 << 20 }
/** The pause after each step while producers are waiting for the disk. */
const restMs = { min: 4, max: 25 }
/**
 * Step size and pauses are chosen to free all queued files in about this time, so that deletions keep up with
 * producers. A very large backlog is freed as fast as `stepBytes` and `restMs` allow.
 */
const goneMs = 5_000
/** Files up to this size are removed before larger ones. */
const shortBytesMax = 32 << 20
/** Files up to this size are freed at once, without queueing. */
const tinyBytesMax = 256 << 10
/**
 * The most files that are removed in steps at once, because each holds a descriptor. Further files are freed in one
 * step.
 */
const openMax = Math.floor(openFilesLimit() / 8)
let openCount = 0

const { O_RDWR, O_NOFOLLOW } = fs.constants

/** The options of one removal. */
export interface Removal {
  /** Whether producers are currently waiting for synced writes to this disk. */
  readonly isWaitedFor: () => boolean
  /** True if other work waits for this removal. It then goes first, in the largest steps. */
  readonly isUrgent?: boolean
}

/** Calls back like `unlink`, once the space is free. */
export function removeSlowly(path: string, removal: Removal, done: fs.NoParamCallback): void {
  const removeAtOnce = () => fs.unlink(path, done)
  // On Windows an open file keeps its name.
  if (process.platform === 'win32' || openCount >= openMax) removeAtOnce()
  else {
    openCount++
    fs.open(path, O_RDWR | O_NOFOLLOW, (refusal, fd) => {
      if (refusal !== null) {
        openCount--
        removeAtOnce()
        return
      }
      const close = (then: () => void) =>
        fs.close(fd, () => {
          openCount--
          then()
        })
      fs.unlink(path, error => {
        if (error !== null) close(() => done(error))
        else free(fd, removal, close, () => done(null))
      })
    })
  }
}

function free(fd: number, removal: Removal, close: (then: () => void) => void, done: () => void): void {
  fs.fstat(fd, (unknown, stats) => {
    if (unknown !== null || stats.nlink > 0) return close(done)
    shrink({ ...removal, fd, bytes: stats.size, done: () => close(done) })
  })
}

interface Shrinking extends Removal {
  readonly fd: number
  /** The file's current size. */
  bytes: number
  readonly done: () => void
}

/**
 * The files waiting to be truncated: one queue per priority for the whole process. Only one step runs at a time,
 * because concurrent steps would discard too much at once.
 */
const lines = { urgent: [] as Shrinking[], short: [] as Shrinking[], long: [] as Shrinking[] }
let bytesLeft = 0
let isUnderWay = false

function shrink(file: Shrinking): void {
  const isTiny = file.bytes <= (file.isUrgent === true ? stepBytes.max : tinyBytesMax)
  if (isTiny) file.done()
  else {
    lines[file.isUrgent === true ? 'urgent' : file.bytes <= shortBytesMax ? 'short' : 'long'].push(file)
    bytesLeft += file.bytes
    if (!isUnderWay) goOn()
  }
}

function goOn(): void {
  const { urgent, short, long } = lines
  const line = [urgent, short].find(({ length }) => length > 0) ?? long
  const file = line[0]
  isUnderWay = file !== undefined
  if (file === undefined) return
  const pace = file.isUrgent === true ? hurried : removalPace(bytesLeft)
  const rest = () => void realPause(file.isWaitedFor() ? pace.restMs : 0).then(goOn)
  // Closing the file frees the remainder.
  const end = () => {
    line.shift()
    bytesLeft -= file.bytes
    file.done()
    rest()
  }
  const left = file.bytes - pace.stepBytes
  if (left <= 0) end()
  else {
    fs.ftruncate(file.fd, left, error => {
      if (error !== null) return end()
      bytesLeft -= file.bytes - left
      file.bytes = left
      if (!file.isWaitedFor()) goOn()
      // Sync after each step, because the file system sends the discards at its next commit, for everything freed by
      // then.
      else fs.fsync(file.fd, failure => (failure === null ? rest() : end()))
    })
  }
}

const hurried = { stepBytes: stepBytes.max, restMs: restMs.min }

/** The step size and the pause after each step, for a total backlog of `bytes`. */
export function removalPace(bytes: number): { readonly stepBytes: number; readonly restMs: number } {
  const earnedMs = (goneMs * stepBytes.min) / bytes
  const larger = Math.min(stepBytes.min * Math.max(restMs.min / earnedMs, 1), stepBytes.max)
  return { stepBytes: Math.ceil(larger), restMs: Math.min(Math.max(earnedMs, restMs.min), restMs.max) }
}
