/**
 * CRC-32C (Castagnoli). The native routine is fast on large input, but below about 300 bytes the call costs more than
 * the computation. Short input is therefore processed in JavaScript, sixteen bytes per step. So is all input if the
 * native routine is not installed.
 */
import nodeModule from 'node:module'

const polynomial = 0x82f63b78
const slices = 16
const shortInputBytesMax = 300

const [t0, t1, t2, t3, t4, t5, t6, t7, t8, t9, t10, t11, t12, t13, t14, t15] = buildTables() as unknown as Tables
let crc32cLong: Crc32c = nativeCrc32c() ?? crc32cShort

export type Crc32c = (bytes: Uint8Array, previous: number) => number

/** Installs a faster CRC-32C routine for long input. The caller must have tested it on this machine. */
export function setLongCrc32c(routine: Crc32c): void {
  crc32cLong = routine
}

/** Returns null if the package has no native build for this machine or was installed without one. */
function nativeCrc32c(): Crc32c | null {
  try {
    // webpack would follow a plain call into the native package, and fail to bundle a program that uses the client.
    const load = nodeModule.createRequire.call(null, import.meta.url)
    return (load('@node-rs/crc32') as typeof import('@node-rs/crc32')).crc32c
  } catch {
    return null
  }
}

function buildTables(): Uint32Array[] {
  const first = new Uint32Array(256)
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ polynomial : crc >>> 1
    first[byte] = crc >>> 0
  }
  const all = [first]
  for (let slice = 1; slice < slices; slice++) {
    const previous = all[slice - 1] as Uint32Array
    const table = new Uint32Array(256)
    for (let byte = 0; byte < 256; byte++) {
      const crc = previous[byte] as number
      table[byte] = ((crc >>> 8) ^ (first[crc & 0xff] as number)) >>> 0
    }
    all.push(table)
  }
  return all
}

/**
 * Returns the checksum of `bytes`, continuing from `previous` (the checksum of the preceding bytes, or 0 at the start).
 */
export function crc32c(bytes: Uint8Array, previous = 0): number {
  return crc32cOfRange(bytes, 0, bytes.length, previous)
}

/**
 * Like `crc32c`, for the range `[from, to)` of `bytes`. For a header, creating a view would take longer than the
 * checksum itself.
 */
export function crc32cOfRange(bytes: Uint8Array, from: number, to: number, previous = 0): number {
  const end = Math.min(to, bytes.length)
  if (end - from <= shortInputBytesMax) return sumShort(bytes, from, end, previous)
  return crc32cLong(from === 0 && end === bytes.length ? bytes : bytes.subarray(from, end), previous)
}

/**
 * Combines the checksums of two adjacent ranges into the checksum of both; `length` is the size of the second. Used for
 * bytes that are covered by several checksums.
 */
export function joinCrc32c(first: number, second: number, length: number): number {
  if (length !== shiftedBytes) {
    shift = shiftOf(length)
    shiftedBytes = length
  }
  return (multiply(shift, first) ^ second) >>> 0
}

/**
 * Caches the result of `shiftOf` for the last length, because several checksums are often extended by the same bytes.
 */
let shiftedBytes = 0
let shift = 0x80000000

/** Returns the factor by which a CRC is multiplied when `bytes` zeros follow: x^(8 * bytes). Bit 31 is x^0. */
function shiftOf(bytes: number): number {
  let power = 0x80000000 >>> 8
  let result = 0x80000000
  for (let left = bytes; left > 0; left = Math.floor(left / 2)) {
    if (left % 2 === 1) result = multiply(power, result)
    power = multiply(power, power)
  }
  return result
}

/** Multiplies two polynomials modulo the CRC polynomial. */
function multiply(a: number, b: number): number {
  let product = 0
  for (let bit = 31, shifted = b; bit >= 0; bit--) {
    if ((a >>> bit) & 1) product ^= shifted
    shifted = shifted & 1 ? (shifted >>> 1) ^ polynomial : shifted >>> 1
  }
  return product
}

/** The pure JavaScript CRC-32C. Exported so that a test can compare it with the native routine. */
export function crc32cShort(bytes: Uint8Array, previous = 0): number {
  return sumShort(bytes, 0, bytes.length, previous)
}

function sumShort(bytes: Uint8Array, from: number, end: number, previous: number): number {
  let crc = ~previous
  let at = from
  for (; end - at >= slices; at += slices) {
    const b = bytes as unknown as Indexed
    crc ^= b[at]! | (b[at + 1]! << 8) | (b[at + 2]! << 16) | (b[at + 3]! << 24)
    crc =
      t15[crc & 0xff]! ^
      t14[(crc >>> 8) & 0xff]! ^
      t13[(crc >>> 16) & 0xff]! ^
      t12[crc >>> 24]! ^
      t11[b[at + 4]!]! ^
      t10[b[at + 5]!]! ^
      t9[b[at + 6]!]! ^
      t8[b[at + 7]!]! ^
      t7[b[at + 8]!]! ^
      t6[b[at + 9]!]! ^
      t5[b[at + 10]!]! ^
      t4[b[at + 11]!]! ^
      t3[b[at + 12]!]! ^
      t2[b[at + 13]!]! ^
      t1[b[at + 14]!]! ^
      t0[b[at + 15]!]!
  }
  for (; at < end; at++) crc = (crc >>> 8) ^ t0[(crc ^ bytes[at]!) & 0xff]!
  return ~crc >>> 0
}

type Indexed = Uint32Array
type Tables = readonly [
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
  Indexed,
]
