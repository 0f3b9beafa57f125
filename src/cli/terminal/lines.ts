/**
 * Reads lines as bytes from standard input or files. The line ending (LF or CR LF) is removed, and the last line needs
 * none. The result does not depend on how an editor saved the file. Lines are yielded in chunks of all that are
 * available, so that the caller can send them before it waits for more.
 */
import { createReadStream } from 'node:fs'
import type { Readable } from 'node:stream'
import { exitCodes, systemCode } from '../../base/errors.ts'
import { InvalidUtf16Error, Utf8Decoder } from '../../base/text-encoding.ts'
import { CliError } from './failure.ts'

const lineBytesMax = 64 << 20
const readBytes = 1 << 20
const lf = 0x0a
const cr = 0x0d

export interface Line {
  readonly bytes: Buffer
  readonly source: string
  readonly number: number
}

export interface LineOptions {
  readonly signal: AbortSignal
  /** Return each line's bytes unchanged: do not convert the text encoding or remove a trailing CR. */
  readonly raw: boolean
}

/**
 * Reads standard input if `paths` is empty, and for the path `-`. If the signal is aborted, ends early after a complete
 * line.
 */
export async function* linesOf(paths: readonly string[], options: LineOptions): AsyncGenerator<readonly Line[]> {
  const { signal } = options
  for (const path of paths.length === 0 ? ['-'] : paths) {
    if (signal.aborted) return
    const source = path === '-' ? 'standard input' : path
    const stream: Readable = path === '-' ? process.stdin : createReadStream(path, { highWaterMark: readBytes })
    try {
      yield* linesIn(stream, source, options)
    } catch (error) {
      if (signal.aborted) return
      throw readFailure(error, source)
    }
  }
}

async function* linesIn(
  stream: Readable,
  source: string,
  { signal, raw }: LineOptions,
): AsyncGenerator<readonly Line[]> {
  const splitter = new LineSplitter(source, raw)
  const stop = () => stream.destroy()
  signal.addEventListener('abort', stop)
  try {
    for await (const chunk of stream) {
      const lines = splitter.push(chunk as Buffer)
      if (lines.length > 0) yield lines
      if (signal.aborted) return
    }
  } finally {
    signal.removeEventListener('abort', stop)
  }
  yield splitter.end()
}

/** Splits bytes into lines. An incomplete line is buffered until more bytes arrive. */
export class LineSplitter {
  readonly #source: string
  readonly #decoder: Utf8Decoder | null
  #number = 0
  #rest: Buffer[] = []
  #restBytes = 0

  constructor(source: string, raw = false) {
    this.#source = source
    this.#decoder = raw ? null : new Utf8Decoder()
  }

  push(chunk: Buffer): Line[] {
    return this.#cut(this.#decoder === null ? chunk : this.#decoder.push(chunk))
  }

  /** Returns the last line if it has no line ending. */
  end(): Line[] {
    const lines = this.#decoder === null ? [] : this.#cut(this.#decoder.end())
    if (this.#restBytes === 0) return lines
    const last = this.#line(Buffer.alloc(0))
    if (this.#decoder !== null && last.number === 1 && last.bytes.includes(cr)) throw this.#endsInReturns()
    return [...lines, last]
  }

  #cut(bytes: Buffer): Line[] {
    const lines: Line[] = []
    let from = 0
    for (let at = bytes.indexOf(lf); at >= 0; at = bytes.indexOf(lf, from)) {
      lines.push(this.#line(bytes.subarray(from, at)))
      from = at + 1
    }
    if (from < bytes.length) this.#keep(bytes.subarray(from))
    return lines
  }

  #line(tail: Buffer): Line {
    const bytes = this.#restBytes === 0 ? tail : Buffer.concat([...this.#rest, tail])
    this.#rest = []
    this.#restBytes = 0
    this.#number++
    const isWindows = this.#decoder !== null && bytes.at(-1) === cr
    return { bytes: isWindows ? bytes.subarray(0, -1) : bytes, source: this.#source, number: this.#number }
  }

  #keep(rest: Buffer): void {
    this.#rest.push(rest)
    this.#restBytes += rest.length
    if (this.#restBytes <= lineBytesMax) return
    const where = `line ${this.#number + 1} of ${this.#source}`
    throw new CliError(
      exitCodes.runtime,
      `${where} is longer than ${lineBytesMax >> 20} MiB; no broker accepts that much`,
    )
  }

  /**
   * The error for input with carriage returns but no newline. It may be one record, or many lines with classic Mac line
   * endings, and only the user knows which.
   */
  #endsInReturns(): CliError {
    return new CliError(
      exitCodes.runtime,
      `${this.#source} has carriage returns and no newline; convert its line ends, or send it as one record with --raw`,
    )
  }
}

export function readFailure(error: unknown, source: string): Error {
  const code = systemCode(error)
  if (code === 'ENOENT') return new CliError(exitCodes.notFound, `${source}: there is no such file; check the path`)
  if (code !== null) return new CliError(exitCodes.runtime, `${source} cannot be read (${code})`)
  if (error instanceof InvalidUtf16Error) {
    return new CliError(
      exitCodes.runtime,
      `${source}: ${error.message}; save it as UTF-8, or send its bytes with --raw`,
    )
  }
  return error instanceof Error ? error : new Error(String(error))
}
