/**
 * The least and greatest value of a column. Readers skip a file by them, so a wrong bound silently loses rows.
 *
 * Bounds only widen: each page starts from those of the pages before it. A merge computes them anew from the values.
 */
import type { Storage } from './values.ts'

/** String bounds are truncated to this length, because every commit writes the bounds again. */
const boundBytesMax = 32

export class Bounds {
  nans = 0
  #lower: number | bigint | Buffer | undefined
  #upper: number | bigint | Buffer | undefined

  /** Takes the values of a page. */
  include(values: Buffer, { width, read }: Storage): void {
    if (values.length === 0) return
    if (width === 0) this.#includeTexts(values)
    else this.#includeNumbers(values, width, read)
  }

  #includeNumbers(values: Buffer, width: number, read: Storage['read']): void {
    let lower = (this.#lower ?? Infinity) as number | bigint
    let upper = (this.#upper ?? -Infinity) as number | bigint
    for (let at = 0; at < values.length; at += width) {
      const value = read(values, at)
      if (value < lower) lower = value
      if (value > upper) upper = value
      if (Number.isNaN(value)) this.nans++
    }
    this.#lower = lower
    this.#upper = upper
  }

  /** Null if the column has no values or no safe bounds. Readers disagree on where NaN sorts. */
  get range(): readonly [lower: number | bigint | Buffer, upper: number | bigint | Buffer] | null {
    const lower = this.#lower
    const upper = this.#upper
    if (lower === undefined || upper === undefined || this.nans > 0) return null
    // Some readers sort -0 before 0.
    if (!Buffer.isBuffer(upper)) return [lower === 0 ? -0 : lower, upper === 0 ? 0 : upper]
    const above = upper.length > boundBytesMax ? successorOf(prefixOf(upper)) : upper
    return above && [prefixOf(lower as Buffer), above]
  }

  #includeTexts(values: Buffer): void {
    let least = 0
    let greatest = 0
    for (let at = 0; at < values.length; at += 4 + values.readUInt32LE(at)) {
      if (compareAt(values, at, greatest) > 0) greatest = at
      else if (compareAt(values, at, least) < 0) least = at
    }
    const [lower, upper] = [least, greatest].map(at =>
      Buffer.from(values.subarray(at + 4, at + 4 + keptAt(values, at))),
    )
    if (this.#lower === undefined || lower!.compare(this.#lower as Buffer) < 0) this.#lower = lower
    if (this.#upper === undefined || upper!.compare(this.#upper as Buffer) > 0) this.#upper = upper
  }
}

/** How many bytes of a string are compared: one more than a bound has, to show whether the bound is truncated. */
const keptAt = (values: Buffer, at: number) => Math.min(values.readUInt32LE(at), boundBytesMax + 1)

function compareAt(values: Buffer, first: number, second: number): number {
  const firstLength = keptAt(values, first)
  const secondLength = keptAt(values, second)
  for (let at = 4, end = 4 + Math.min(firstLength, secondLength); at < end; at++) {
    const difference = values[first + at]! - values[second + at]!
    if (difference !== 0) return difference
  }
  return firstLength - secondLength
}

/** Truncates a string to at most `boundBytesMax` bytes, at a character boundary. */
function prefixOf(text: Buffer): Buffer {
  let end = Math.min(text.length, boundBytesMax)
  while (end < text.length && (text[end]! & 0xc0) === 0x80) end--
  return text.subarray(0, end)
}

/** A text above all that begin with `prefix`. */
function successorOf(prefix: Buffer): Buffer | null {
  const points = Array.from(prefix.toString(), character => character.codePointAt(0)!)
  const last = points.findLastIndex(point => point < 0x10ffff)
  if (last < 0) return null
  const next = points[last] === 0xd7ff ? 0xe000 : points[last]! + 1
  return Buffer.from(String.fromCodePoint(...points.slice(0, last), next))
}
