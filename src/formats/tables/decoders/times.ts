/** Times from text, and the range of times that every reader of a table can hold. */
import { Misfit, type RowFindings, type Shape, type Value } from './shapes.ts'

type Row = Pick<RowFindings, 'hasMore'>

const dayMs = 86_400_000
/** The years 1 to 9999. One time beyond them makes Python's readers fail for the whole table. */
const firstDay = -719_162
const lastDay = 2_932_896
const firstMicros = -62_135_596_800_000_000n
const lastMicros = 253_402_300_799_999_999n

export function clampedMicros<T extends number | bigint>(micros: T, row: Row): T | bigint {
  if (micros >= firstMicros && micros <= lastMicros) return micros
  row.hasMore = true
  return micros < 0 ? firstMicros : lastMicros
}

/** Debezium's `infinity` of a PostgreSQL date overflows 32 bits: to one number in a stream, and another in a snapshot. */
const infiniteDays = [-2_147_472_692, -622_191_234]

export function clampedDays(days: number, row: Row): number {
  if (days >= firstDay && days <= lastDay) return days
  row.hasMore = true
  return days > 0 || infiniteDays.includes(days) ? lastDay : firstDay
}

/** For a bigint of nanoseconds. Iceberg's timestamps have microseconds, so a second column has the rest. */
export function nanosecondsOf(type: 'timestamp' | 'timestamptz'): Shape {
  const rest = (value: Value) => (((value as bigint) % 1000n) + 1000n) % 1000n
  const micros = (value: Value, row: Row) => clampedMicros(((value as bigint) - rest(value)) / 1000n, row)
  const fields = [
    { name: 'time', at: null, shape: { kind: 'scalar', type, convert: micros } },
    { name: 'nanos', at: null, shape: { kind: 'scalar', type: 'int', convert: rest } },
  ] as const
  return { kind: 'struct', fields, isSpread: true }
}

/** For the text of a date and time. */
export const isoTimestamp: Shape = {
  kind: 'scalar',
  type: 'timestamptz',
  convert: microsOf,
  former: { kind: 'scalar', type: 'string' },
  isJsonText: false,
}

const datePart = /([+-]?\d{4,9})-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])/.source
const timePart = /[T ]([01]\d|2[0-3]):([0-5]\d)(?::([0-5]\d|60)(?:[.,](\d{1,6})(\d*))?)?/.source
const offsetPart = / ?(Z|UTC|GMT|[+-]\d\d(?::?\d\d){0,2})(\[[^\]]+\])?/.source
/** RFC 3339, and what PostgreSQL, Python, Ruby and Java's `ZonedDateTime` write instead. */
const timeForm = new RegExp(`^${datePart}(?:${timePart}(?:${offsetPart})?)?( BC)?$`, 'i')
/** The calendar repeats after 400 years. `Date.UTC` takes the years below 100 for those after 1900. */
const cycle = { years: 400, ms: 146_097 * dayMs }
const noTime = new Misfit('a string is no date and time')
const noZone = new Misfit('a time has no offset, and tidelog.table.time.zone is not set')

export const utc = { offsetMsOf: () => 0 }

function microsOf(value: Value, row: RowFindings): bigint | Misfit {
  const text = String(value)
  const [, year, month, day, hours = 0, minutes = 0, seconds = 0, micros = '', finer = '', offset, zoneName, era] =
    timeForm.exec(text) ?? []
  const isBeyond = year === undefined ? /^[+-]?infinity$/i.test(text) : era || Math.abs(Number(year)) > 10_000
  if (isBeyond) return clampedMicros(era || text.startsWith('-') ? firstMicros - 1n : lastMicros + 1n, row)
  const dateMs = Date.UTC(Number(year) + cycle.years, Number(month) - 1, Number(day))
  // `Date.UTC` moves 30 February into March.
  if (year === undefined || (Number(day) > 28 && new Date(dateMs).getUTCDate() !== Number(day))) return noTime
  const localMs = dateMs - cycle.ms + ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1000
  const offsetMs = offset === undefined ? row.zone?.offsetMsOf(localMs) : offsetMsIn(offset)
  if (offsetMs === undefined) return noZone
  if (offset === undefined) row.hasLocalTime = true
  if (offset === undefined || zoneName !== undefined || seconds === '60' || /[1-9]/.test(finer)) row.hasMore = true
  return clampedMicros(BigInt(localMs - offsetMs) * 1000n + BigInt(micros.padEnd(6, '0')), row)
}

function offsetMsIn(text: string): number {
  const [, sign, hours = 0, minutes = 0, seconds = 0] = /([+-])(\d\d):?(\d\d)?:?(\d\d)?$/.exec(text) ?? []
  return ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * (sign === '-' ? -1000 : 1000)
}

const cachedDaysMax = 50_000

export class TimeZone {
  readonly #format: Intl.DateTimeFormat
  /** The offsets at the starts of days, because a lookup costs as much as several rows. */
  readonly #byDay = new Map<number, number>()

  /** Throws if this node does not know the zone. */
  constructor(timeZone: string) {
    this.#format = new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' })
  }

  /** A time that the clocks skip or repeat has the offset from before that change, as in Java and Python. */
  offsetMsOf(localMs: number): number {
    const day = Math.floor(localMs / dayMs)
    const before = this.#atStartOf(day - 1)
    const after = this.#atStartOf(day + 2)
    if (before === after || this.#at(localMs - before) === before) return before
    return this.#at(localMs - after) === after ? after : before
  }

  #atStartOf(day: number): number {
    if (this.#byDay.size >= cachedDaysMax) this.#byDay.clear()
    if (!this.#byDay.has(day)) this.#byDay.set(day, this.#at(day * dayMs))
    return this.#byDay.get(day)!
  }

  #at(timeMs: number): number {
    return offsetMsIn(this.#format.format(timeMs))
  }
}
