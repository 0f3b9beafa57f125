/** How values that JSON has no type for appear in a decoded record. */

/** Longer decimals are shown as bytes: converting them takes more than linear time. */
const decimalDigitsMax = 1000

export const bytesJson = (bytes: Buffer): string => `"${bytes.toString('base64')}"`

export const doubleJson = (value: number): string => (Number.isFinite(value) ? String(value) : `"${value}"`)

/** The shortest number that is the same 32-bit float: 0.1, and not 0.10000000149011612. */
export function shortFloat(value: number): number {
  for (let digits = 1; digits <= 9; digits++) {
    const short = Number(value.toPrecision(digits))
    if (Math.fround(short) === value) return short
  }
  return value
}

/** A big-endian integer in two's complement, divided by 10^scale. */
export function decimalJson(bytes: Buffer, scale: number): string | undefined {
  if (!Number.isInteger(scale) || scale < 0 || Math.max(scale, bytes.length * 2) > decimalDigitsMax) return undefined
  return scaled(BigInt.asIntN(bytes.length * 8, BigInt(`0x0${bytes.toString('hex')}`)), scale)
}

export function scaled(unscaled: bigint, scale: number): string {
  if (scale === 0) return String(unscaled)
  const digits = String(unscaled < 0 ? -unscaled : unscaled).padStart(scale + 1, '0')
  return `${unscaled < 0 ? '-' : ''}${digits.slice(0, -scale)}.${digits.slice(-scale)}`
}

/** ISO 8601 without a zone or quotes, for a count of 10^-digits seconds since 1970. Undefined outside the years 0 to 9999. */
export function isoTime(count: bigint, digits: number): string | undefined {
  const unit = 10n ** BigInt(digits)
  const fraction = ((count % unit) + unit) % unit
  const date = new Date(Number((count - fraction) / unit) * 1000)
  if (!(date.getUTCFullYear() >= 0 && date.getUTCFullYear() <= 9999)) return undefined
  return `${date.toISOString().slice(0, 19)}.${String(fraction).padStart(digits, '0')}`
}
