/** Random JSON values, spelled as real serializers spell them, each with what a consumer reads. */
import type { Prng } from '../../../base/prng.ts'

/** `read` is in the terms of `TestTable`: a long is a bigint, and a time is its microseconds. */
export interface Spelled {
  readonly json: string
  readonly read: unknown
}

export const scalarKinds = ['boolean', 'integer', 'number', 'string', 'time'] as const
export type ScalarKind = (typeof scalarKinds)[number]

/** A time as the wall clock of a place that is `offsetMinutes` ahead of UTC. */
interface Time {
  readonly date: string
  readonly clock: string
  /** Six digits. */
  readonly micros: string
  readonly offsetMinutes: number
}

interface Serializer {
  readonly doubles: readonly ((value: number) => string)[]
  /** Those that leave the offset out get a time in the table's zone. */
  readonly zonedTimes: readonly ((time: Time) => string)[]
  readonly localTimes: readonly ((time: Time) => string)[]
  /** The characters that it writes as `\uXXXX`. */
  readonly escaped?: RegExp
  readonly separators: readonly [comma: string, colon: string]
}

const two = (value: number) => String(Math.floor(Math.abs(value))).padStart(2, '0')
const offset = ({ offsetMinutes: minutes }: Time) =>
  `${minutes < 0 ? '-' : '+'}${two(minutes / 60)}:${two(minutes % 60)}`
const offsetOrZ = (time: Time) => (time.offsetMinutes === 0 ? 'Z' : offset(time))
const trimmed = ({ date, clock, micros }: Time, separator = 'T') =>
  `${date}${separator}${clock}${`.${micros}`.replace(/\.?0+$/, '')}`
const python = ({ date, clock, micros }: Time, separator = 'T') =>
  `${date}${separator}${clock}${Number(micros) === 0 ? '' : `.${micros}`}`

const withPoint = (text: string) => (/[.e]/.test(text) ? text : `${text}.0`)
const isBetween = (value: number, from: number, to: number) =>
  value === 0 || (Math.abs(value) >= from && Math.abs(value) < to)
const pythonFloat = (value: number) =>
  isBetween(value, 1e-4, 1e16) ? withPoint(String(value)) : value.toExponential().replace(/e(.)(\d)$/, 'e$10$2')
const javaDouble = (value: number) =>
  isBetween(value, 1e-3, 1e7)
    ? withPoint(String(value))
    : value.toExponential().replace(/(.*)e\+?/, (_, digits) => `${withPoint(digits)}E`)
/** A quotient with more digits than a double, as `avg()` and `BigDecimal.divide` give. */
const quotient = (places: number) => (value: number) => {
  const digits = String((BigInt(Math.round(Math.abs(value % 1e9))) * 10n ** BigInt(places)) / 7n).padStart(
    places + 1,
    '0',
  )
  return `${digits.slice(0, -places)}.${digits.slice(-places)}`
}

export const serializers: Readonly<Record<string, Serializer>> = {
  JavaScript: {
    doubles: [String],
    zonedTimes: [time => `${time.date}T${time.clock}.${time.micros}${offsetOrZ(time)}`.replace(/(?<=\.\d{3})000/, '')],
    localTimes: [],
    separators: [',', ':'],
  },
  pydantic: {
    doubles: [pythonFloat],
    zonedTimes: [time => python(time) + offsetOrZ(time)],
    localTimes: [python],
    separators: [',', ':'],
  },
  "Python's json": {
    doubles: [pythonFloat],
    zonedTimes: [time => python(time) + offset(time), time => python(time, ' ') + offset(time)],
    localTimes: [python, time => python(time, ' ')],
    escaped: /[^ -~]/g,
    separators: [', ', ': '],
  },
  Jackson: {
    doubles: [javaDouble, quotient(32)],
    zonedTimes: [time => trimmed(time) + offsetOrZ(time), time => trimmed(time) + offset(time).replace(':', '')],
    localTimes: [trimmed],
    separators: [',', ':'],
  },
  Go: {
    doubles: [String],
    zonedTimes: [time => trimmed(time) + offsetOrZ(time)],
    localTimes: [],
    escaped: /[<>&\u2028]/g,
    separators: [',', ':'],
  },
  PostgreSQL: {
    doubles: [quotient(16), value => pythonFloat(value).replace(/\.0$/, '')],
    zonedTimes: [time => trimmed(time) + offset(time), time => trimmed(time, ' ') + offset(time).replace(':00', '')],
    localTimes: [trimmed, time => trimmed(time, ' ')],
    separators: [', ', ': '],
  },
}

/** The zone of the tables that read these values. */
export const zone = { name: 'Asia/Kolkata', offsetMinutes: 330 }

export function spelled(kind: ScalarKind, serializer: Serializer, prng: Prng): Spelled {
  if (kind === 'boolean') return prng.pick([true, false].map(read => ({ json: String(read), read })))
  if (kind === 'integer') {
    const read = prng.bytes(8).readBigInt64LE() >> BigInt(prng.pick([0, 20, 50, 62]))
    return { json: String(read), read }
  }
  if (kind === 'number') {
    const value = prng.pick([0, prng.between(1, 100), prng.between(1, 10_000) / 100, (prng.float() - 0.5) / 3])
    const json = prng.pick(serializer.doubles)(value * 10 ** prng.pick([0, 0, 0, 5, -9, 18, 30]))
    return { json, read: JSON.parse(json) }
  }
  if (kind === 'string') {
    const read = prng.pick(['paid', '', 'a "quote" and a \\', 'Zoë <zoe@example.com>', '🌊\u2028', 'null', '1.0'])
    const escapeOf = (character: string) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
    return { json: JSON.stringify(read).replace(serializer.escaped ?? /(?!)/, escapeOf), read }
  }
  const isLocal = serializer.localTimes.length > 0 && prng.chance(0.5)
  const offsetMinutes = isLocal ? zone.offsetMinutes : prng.pick([0, 0, 60, -210, 345])
  const seconds = prng.between(0, 2 ** 31)
  const micros = prng.pick([0, prng.between(0, 1000) * 1000, prng.between(0, 1_000_000)])
  const [date = '', clock = ''] = new Date((seconds + offsetMinutes * 60) * 1000).toISOString().split(/[T.]/)
  const write = prng.pick(isLocal ? serializer.localTimes : serializer.zonedTimes)
  const json = `"${write({ date, clock, micros: String(micros).padStart(6, '0'), offsetMinutes })}"`
  return { json, read: BigInt(seconds) * 1_000_000n + BigInt(micros) }
}
