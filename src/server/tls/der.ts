/** The subset of DER (X.690) that is needed to write certificates and to read a certificate's subject. */

const tags = {
  boolean: 0x01,
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  oid: 0x06,
  utf8: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
} as const

/** Encodes a value with the given tag, such as `[0]` of a choice. */
export function tagged(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts)
  return Buffer.concat([Buffer.from([tag]), lengthOf(content.length), content])
}

export const sequence = (...parts: readonly Buffer[]) => tagged(tags.sequence, ...parts)
export const set = (...parts: readonly Buffer[]) => tagged(tags.set, ...parts)
export const octets = (content: Buffer) => tagged(tags.octets, content)
export const utf8 = (text: string) => tagged(tags.utf8, Buffer.from(text))
export const yes = tagged(tags.boolean, Buffer.from([0xff]))

/** `unused` is the number of padding bits at the end of the last byte. */
export const bits = (content: Buffer, unused = 0) => tagged(tags.bits, Buffer.from([unused]), content)

/** Encodes a non-negative, big-endian integer. */
export function integer(bytes: Buffer): Buffer {
  const from = bytes.findIndex(byte => byte !== 0)
  const short = from < 0 ? Buffer.from([0]) : bytes.subarray(from)
  return tagged(tags.integer, Buffer.from((short[0] as number) >= 0x80 ? [0] : []), short)
}

export function oid(dotted: string): Buffer {
  const [first = 0, second = 0, ...rest] = dotted.split('.').map(Number)
  return tagged(tags.oid, Buffer.from([first * 40 + second, ...rest.flatMap(base128)]))
}

/** Years until 2049 have two digits (RFC 5280, 4.1.2.5). */
export function time(ms: number): Buffer {
  const digits = `${new Date(ms).toISOString().replaceAll(/[-:T]|\..*/g, '')}Z`
  const isShort = new Date(ms).getUTCFullYear() < 2050
  return tagged(isShort ? tags.utcTime : tags.generalizedTime, Buffer.from(isShort ? digits.slice(2) : digits))
}

export interface DerValue {
  readonly tag: number
  readonly content: Buffer
  /** The whole encoding, including tag and length. */
  readonly bytes: Buffer
}

/** Reads the consecutive values in `bytes`. Throws `RangeError` for invalid DER. */
export function readValues(bytes: Buffer): DerValue[] {
  const values: DerValue[] = []
  for (let at = 0; at < bytes.length; ) {
    const first = bytes.readUInt8(at + 1)
    const lengthBytes = first < 0x80 ? 0 : first - 0x80
    const start = at + 2 + lengthBytes
    const end = start + (first < 0x80 ? first : bytes.readUIntBE(at + 2, lengthBytes))
    if (end > bytes.length) throw new RangeError('a value is longer than what contains it')
    values.push({ tag: bytes.readUInt8(at), content: bytes.subarray(start, end), bytes: bytes.subarray(at, end) })
    at = end
  }
  return values
}

/** The dotted form of an OID's content. Its numbers may have any size, as those made from UUIDs do. */
export function oidText(content: Buffer): string {
  const numbers: bigint[] = []
  let number = 0n
  for (const byte of content) {
    number = (number << 7n) | BigInt(byte & 0x7f)
    if (byte >= 0x80) continue
    numbers.push(number)
    number = 0n
  }
  const [both = 0n, ...rest] = numbers
  const first = both < 80n ? both / 40n : 2n
  return [first, both - first * 40n, ...rest].join('.')
}

function lengthOf(length: number): Buffer {
  if (length < 0x80) return Buffer.from([length])
  const bytes = base256(length)
  return Buffer.from([0x80 | bytes.length, ...bytes])
}

const base256 = (value: number): number[] => (value < 256 ? [value] : [...base256(value >> 8), value & 0xff])

function base128(value: number): number[] {
  const last = value & 0x7f
  return value < 0x80 ? [last] : [...base128(value >> 7).map(byte => byte | 0x80), last]
}
