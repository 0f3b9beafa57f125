/**
 * The file under inspection. It is opened read-only and read by position, never beyond the length that it had when it
 * was opened.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { basename } from 'node:path'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { CliError } from '../terminal/failure.ts'

/**
 * How long to wait for a batch that may be in the middle of being written. A batch is written in one call, which takes
 * far less.
 */
const writtenMsMax = 100

export class InspectedFile implements Disposable {
  readonly path: string
  readonly name: string
  readonly bytes: number
  readonly #fd: number

  private constructor(path: string, fd: number, bytes: number) {
    this.path = path
    this.name = basename(path)
    this.bytes = bytes
    this.#fd = fd
  }

  static open(path: string): InspectedFile {
    let fd: number
    try {
      fd = openSync(path, 'r')
    } catch (error) {
      throw openFailure(path, error)
    }
    const stat = fstatSync(fd)
    if (!stat.isFile()) {
      closeSync(fd)
      throw new CliError(
        exitCodes.runtime,
        `${path} is ${stat.isDirectory() ? 'a folder; name a file in it, or check all of it with --check' : 'not a file; name one'}`,
      )
    }
    return new InspectedFile(path, fd, stat.size)
  }

  /** Reads `length` bytes at `position`, or fewer at the end of the file. */
  read(position: number, length: number): Buffer {
    const target = Buffer.alloc(Math.max(Math.min(length, this.bytes - position), 0))
    let count = 0
    while (count < target.length) {
      const read = readSync(this.#fd, target, count, target.length - count, position + count)
      if (read === 0) break
      count += read
    }
    return target.subarray(0, count)
  }

  /**
   * Whether a process is still writing the file: its size has reached `length` by now, or does so after a short wait.
   */
  isGrowing(length: number): boolean {
    if (fstatSync(this.#fd).size >= length) return true
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, writtenMsMax)
    return fstatSync(this.#fd).size >= length
  }

  [Symbol.dispose](): void {
    closeSync(this.#fd)
  }
}

function openFailure(path: string, error: unknown): CliError {
  const code = systemCode(error)
  if (code === 'ENOENT' || code === 'ENOTDIR')
    return new CliError(exitCodes.notFound, `${path}: there is no such file; check the path`)
  if (code === 'EACCES' || code === 'EPERM')
    return new CliError(exitCodes.denied, `${path} may not be read by this user (${code})`)
  return new CliError(exitCodes.runtime, `${path} cannot be opened (${code ?? String(error)})`)
}
