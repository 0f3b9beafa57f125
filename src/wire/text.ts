/**
 * The framing of the text protocol. A connection's first four bytes select one of two modes:
 *
 * - `frames`: a u32 little-endian length, then that many bytes of UTF-8. Replies have the same format.
 * - `lines`: for typing into a terminal. Each command and each reply is one line, ended by LF. A newline within either
 *   is written \n, and a backslash \\.
 *
 * A reader takes the socket's chunks and returns commands. Invalid input is returned as a fault, so that its error
 * reply is sent in order. The bytes of an oversized command are dropped as they arrive, so that the commands after it
 * can still be parsed.
 */
import { Buffer, isUtf8 } from 'node:buffer'
import { invariant } from '../base/invariant.ts'
import { ProtocolError } from './protocol-error.ts'

export type TextMode = 'frames' | 'lines'

export interface TextFrame {
  readonly mode: TextMode
  /** The size of the command in memory, in bytes. */
  readonly length: number
  readonly content: TextContent
}

/** A command, or the error reply for invalid input. */
export type TextContent = { readonly text: string } | { readonly fault: string }

export const textFaults = {
  length: 'ERR invalid frame length',
  line: 'ERR line too long',
  encoding: 'ERR invalid utf-8',
  utf16: 'ERR this is UTF-16; commands are UTF-8',
} as const

/**
 * The maximum value of `text.max.frame.bytes`. Any four letters, read as a frame length, exceed this limit, so a
 * connection's first four bytes show whether it sends lines or frames.
 */
export const textFrameBytesLimit = 128 * 1024 * 1024

/** How many bytes of an oversized command are dropped before the connection is closed. */
const drainBytesMax = 16 * 1024 * 1024

/**
 * The timeout for an incomplete frame. It is short because programs send a whole frame at once, and a person who typed
 * a wrong length should see the error soon.
 */
const frameStallMsMax = 5_000

const lengthBytes = 4
const lf = 0x0a
const cr = 0x0d
const backslash = 0x5c
const bufferBytesMin = 1024
const noBytes = Buffer.alloc(0)
const mark = Buffer.from([0xef, 0xbb, 0xbf])
/** Matches the start of a command in UTF-16: a byte order mark and one capital letter, or two capital letters. */
const utf16Word = /^(?:\xff\xfe[A-Z]\0|\xfe\xff\0[A-Z]|[A-Z]\0[A-Z]\0|\0[A-Z]\0[A-Z])$/

/**
 * Splits a byte stream into commands. `push` a chunk, then call `next` until it returns null. A `ProtocolError` is
 * fatal: the rest of the stream is not parsed.
 */
export class TextReader {
  readonly #bytesMax: number
  #mode: TextMode | null = null
  /**
   * The received bytes, consumed up to `#at` and filled up to `#end`. The reader may write to the buffer only if
   * `#isOwn`.
   */
  #bytes: Buffer = noBytes
  #at = 0
  #end = 0
  #isOwn = false
  /** In line mode, the position up to which the buffer is known to have no LF. */
  #searched = 0
  /**
   * Set while an oversized command is being dropped. `left` is how much of a frame remains, and `dropped` how much was
   * discarded so far.
   */
  #drain: { left: number; dropped: number } | null = null
  #isFirst = true
  #hasEnded = false

  constructor(bytesMax: number) {
    invariant(bytesMax > 0 && bytesMax <= textFrameBytesLimit, 'frames and lines can be told apart')
    this.#bytesMax = bytesMax
  }

  get pendingBytes(): number {
    return this.#end - this.#at
  }

  get missingBytes(): number {
    if (this.#drain !== null) return Math.min(this.#drain.left, drainBytesMax)
    const held = this.pendingBytes
    if (held === 0) return 0
    if (this.#mode === 'lines' || held < lengthBytes) return 1
    return Math.max(lengthBytes + this.#length() - held, 0)
  }

  /** How long the peer may stall within a command. Lines have no limit, because people type them and may pause. */
  get stallMsMax(): number {
    const isFrame = this.#drain === null && this.pendingBytes > 0 && this.#modeOfRest() === 'frames'
    return isFrame ? frameStallMsMax : Number.POSITIVE_INFINITY
  }

  /**
   * Marks the end of the stream. For an incomplete command, `next` then returns an error reply that says what is
   * missing.
   */
  end(): void {
    this.#hasEnded = true
  }

  push(chunk: Buffer): void {
    if (this.pendingBytes === 0) {
      this.#bytes = chunk
      this.#at = 0
      this.#end = chunk.length
      this.#isOwn = false
      this.#searched = 0
    } else {
      this.#makeRoom(chunk.length)
      this.#bytes.set(chunk, this.#end)
      this.#end += chunk.length
    }
  }

  /** Returns the next command, or an error reply for invalid input. Returns null if more bytes must be pushed first. */
  next(): TextFrame | null {
    if (this.#drain !== null && !this.#dropOn()) return null
    if (this.#mode === null) {
      this.#skipMark()
      if (this.pendingBytes < lengthBytes) return this.#cutOff() ?? this.#keep()
      this.#mode = this.#isWord() ? 'lines' : 'frames'
      if (this.#isUtf16()) return this.#refuseUtf16()
    }
    const frame = this.#mode === 'frames' ? this.#nextFrame() : this.#nextLine()
    if (frame !== null) this.#isFirst = false
    return frame ?? this.#cutOff() ?? this.#keep()
  }

  /**
   * Returns an error reply for an incomplete command at the end of the stream. Returns null if only whitespace is left,
   * such as the newline that `echo` adds to a frame.
   */
  #cutOff(): TextFrame | null {
    if (!this.#hasEnded || this.pendingBytes === 0 || this.#drain !== null) return null
    const mode = this.#modeOfRest()
    const rest = this.#bytes.subarray(this.#at, this.#end)
    this.#at = this.#end
    if (rest.length < lengthBytes && rest.toString('latin1').trim() === '') return null
    return { mode, length: 0, content: { fault: cutOffText(mode, rest) } }
  }

  #modeOfRest(): TextMode {
    return this.#mode ?? (isCapital(this.#bytes[this.#at]) ? 'lines' : 'frames')
  }

  /**
   * Skips a UTF-8 byte order mark, which editors put at the start of a file. Read as a length, it would exceed any
   * frame limit.
   */
  #skipMark(): void {
    const isMarked = this.pendingBytes >= lengthBytes && this.#bytes.subarray(this.#at, this.#at + 3).equals(mark)
    if (isMarked) this.#at += mark.length
  }

  #isUtf16(): boolean {
    return this.#length() > this.#bytesMax && utf16Word.test(this.#bytes.toString('latin1', this.#at, this.#at + 4))
  }

  /** Reports UTF-16 input and drops the rest of the stream, which cannot be parsed. */
  #refuseUtf16(): TextFrame {
    this.#mode = 'frames'
    this.#drain = { left: Number.POSITIVE_INFINITY, dropped: 0 }
    return faulty('lines', 'utf16')
  }

  #isWord(): boolean {
    return isCapital(this.#bytes[this.#at]) && this.#length() > textFrameBytesLimit
  }

  #length(): number {
    return this.#bytes.readUInt32LE(this.#at)
  }

  #nextFrame(): TextFrame | null {
    if (this.pendingBytes < lengthBytes) return null
    const length = this.#length()
    if (length === 0 || length > this.#bytesMax) {
      this.#at += lengthBytes
      if (length > 0) {
        this.#drain = { left: length, dropped: 0 }
        this.#dropSome(length)
      }
      return faulty('frames', 'length')
    }
    if (this.pendingBytes < lengthBytes + length) return null
    const from = this.#at + lengthBytes
    this.#at = from + length
    return frameOf('frames', this.#bytes.subarray(from, this.#at))
  }

  #nextLine(): TextFrame | null {
    const at = this.#bytes.subarray(0, this.#end).indexOf(lf, Math.max(this.#searched, this.#at))
    const end = at < 0 ? this.#end : at
    if (end - this.#at > this.#bytesMax + 1) {
      if (this.#isFirst && isPathNext(this.#bytes.subarray(this.#at, end))) throw speaksHttp()
      this.#drain = { left: 1, dropped: 0 }
      this.#dropLine()
      return faulty('lines', 'line')
    }
    this.#searched = end
    if (at < 0) return null
    const line = this.#bytes.subarray(this.#at, at > this.#at && this.#bytes[at - 1] === cr ? at - 1 : at)
    this.#at = at + 1
    if (line.length > this.#bytesMax) return faulty('lines', 'line')
    const frame = frameOf('lines', unescaped(line))
    if (this.#isFirst && 'text' in frame.content && isHttp(frame.content.text)) throw speaksHttp()
    return frame
  }

  /** Continues to drop an oversized command. Returns whether all of it has been dropped. */
  #dropOn(): boolean {
    const drain = this.#drain
    if (drain === null) return true
    if (this.#mode === 'lines') this.#dropLine()
    else this.#dropSome(drain.left)
    if (drain.dropped > drainBytesMax) throw new ProtocolError('what it sent is far longer than the limit')
    return this.#drain === null
  }

  #dropSome(left: number): void {
    const drain = this.#drain
    invariant(drain !== null, 'only what is too long is dropped')
    const count = Math.min(left, this.pendingBytes)
    this.#at += count
    drain.dropped += count
    drain.left = left - count
    if (drain.left === 0) this.#drain = null
  }

  #dropLine(): void {
    const drain = this.#drain
    invariant(drain !== null, 'only what is too long is dropped')
    const at = this.#bytes.subarray(0, this.#end).indexOf(lf, this.#at)
    drain.dropped += (at < 0 ? this.#end : at) - this.#at
    this.#at = at < 0 ? this.#end : at + 1
    this.#searched = this.#at
    if (at >= 0) this.#drain = null
  }

  /** Copies a small incomplete command, so that it does not keep alive the whole chunk in which it arrived. */
  #keep(): null {
    const held = this.pendingBytes
    if (held === 0) {
      this.#bytes = noBytes
      this.#at = 0
      this.#end = 0
      this.#searched = 0
      this.#isOwn = false
    } else if (this.#bytes.buffer.byteLength > Math.max(held * 8, bufferBytesMin)) {
      this.#isOwn = false
      this.#makeRoom(0)
    }
    return null
  }

  /**
   * Ensures space for `count` more bytes in a buffer that the reader owns. The buffer grows with the bytes received,
   * not with the declared length.
   */
  #makeRoom(count: number): void {
    const held = this.pendingBytes
    if (this.#isOwn && this.#end + count <= this.#bytes.length) return
    const capacity = Math.max(bufferBytesMin, 2 ** Math.ceil(Math.log2(held + count)))
    const bytes = Buffer.allocUnsafeSlow(capacity)
    this.#bytes.copy(bytes, 0, this.#at, this.#end)
    this.#searched = Math.max(this.#searched - this.#at, 0)
    this.#bytes = bytes
    this.#at = 0
    this.#end = held
    this.#isOwn = true
  }
}

const isCapital = (byte = 0) => byte >= 0x41 && byte <= 0x5a

function cutOffText(mode: TextMode, rest: Buffer): string {
  if (mode === 'lines') return `ERR no newline after the ${rest.length} bytes of the last line`
  if (rest.length < lengthBytes) return `ERR ${rest.length} of the ${lengthBytes} bytes of a frame's length received`
  return `ERR frame announces ${rest.readUInt32LE(0)} bytes, ${rest.length - lengthBytes} received`
}

/**
 * Whether the line is an HTTP request line. A web page can make a browser send one to any port, followed by a body that
 * would run as commands. No valid command is mistaken for one, because topic names cannot contain `/`, `*` or `:`.
 */
function isHttp(line: string): boolean {
  const [, target = '', version = '', more] = line.split(' ', 4)
  return more === undefined && /^HTTP\/[0-9.]{1,4}$/.test(version) && /[/*:]/.test(target)
}

/** Like `isHttp`, for an oversized line of which only the start is inspected. */
function isPathNext(line: Buffer): boolean {
  return /^[A-Z]+ [/*]/.test(line.toString('latin1', 0, 32))
}

const speaksHttp = () => new ProtocolError('it uses HTTP, which is served on another port')

function frameOf(mode: TextMode, bytes: Buffer): TextFrame {
  if (!isUtf8(bytes)) return { mode, length: bytes.length, content: { fault: textFaults.encoding } }
  return { mode, length: bytes.length, content: { text: bytes.toString() } }
}

function faulty(mode: TextMode, fault: keyof typeof textFaults): TextFrame {
  return { mode, length: 0, content: { fault: textFaults[fault] } }
}

/** Encodes a reply for the wire, in one buffer. */
export function encodeTextReply(mode: TextMode, text: string): Buffer {
  if (mode === 'lines') return Buffer.from(`${escapeText(text)}\n`)
  const length = Buffer.byteLength(text)
  const bytes = Buffer.allocUnsafe(lengthBytes + length)
  bytes.writeUInt32LE(length)
  bytes.write(text, lengthBytes)
  return bytes
}

/** Escapes newlines and backslashes, so that any text fits on one line. */
export function escapeText(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n')
}

/** Reverses `escapeText`. A backslash that is not followed by `n` or another backslash is kept as it is. */
function unescaped(line: Buffer): Buffer {
  let from = line.indexOf(backslash)
  if (from < 0) return line
  const plain = Buffer.allocUnsafe(line.length)
  let length = line.copy(plain, 0, 0, from)
  while (from < line.length) {
    const byte = line[from++] as number
    const next = line[from]
    if (byte === backslash && (next === 0x6e || next === backslash)) {
      plain[length++] = next === backslash ? backslash : lf
      from++
    } else {
      plain[length++] = byte
    }
  }
  return plain.subarray(0, length)
}
