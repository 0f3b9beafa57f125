/** Columns whose values are converted from those of a plainer type. */
import { decimalJson } from '../../schemas/json-values.ts'
import { Misfit, type RowFindings, type Shape, scalar, type Value } from './shapes.ts'

const isoForm =
  /^((?:\d{4}|[+-]\d{6})-\d\d-(\d\d))[Tt ](\d\d:\d\d)(?::(\d\d)(?:\.(\d{1,6})(\d*))?)?(?:[Zz]|([+-])(\d\d):?(\d\d))$/
/** PostgreSQL's infinities become the first and the last time that Python can read, so that comparisons still hold. */
const infinities = new Map([
  ['-infinity', -62_135_596_800_000_000n],
  ['infinity', 253_402_300_799_999_999n],
])

/** For the text of a date and time with its offset from UTC. */
export const isoTimestamp: Shape = { kind: 'scalar', type: 'timestamptz', convert: microsOf, former: scalar('string') }

function microsOf(value: Value, row: RowFindings): bigint | Misfit {
  const text = String(value)
  const [, date, day, time, seconds = '00', micros = '', finer = '', sign, hours = 0, minutes = 0] =
    isoForm.exec(text) ?? []
  const localMs = Date.parse(`${date}T${time}:${seconds}Z`)
  // `Date.parse` moves 30 February into March.
  if (date === undefined || new Date(localMs).getUTCDate() !== Number(day)) {
    row.hasMore = true
    return infinities.get(text) ?? new Misfit('a string is no date and time with an offset')
  }
  if (/[1-9]/.test(finer)) row.hasMore = true
  const offsetMs = (Number(hours) * 60 + Number(minutes)) * (sign === '-' ? -60_000 : 60_000)
  return BigInt(localMs - offsetMs) * 1000n + BigInt(micros.padEnd(6, '0'))
}

/** A decimal with a scale of its own, as exact text that SQL can cast. No decimal column could hold all such values. */
export function decimalText(unscaled: Buffer, scale: number): string | Misfit {
  const text = decimalJson(unscaled, Math.max(scale, 0))
  if (text === undefined) return new Misfit('a decimal has too many digits')
  return scale < 0 ? `${text}E${-scale}` : text
}

/** For Debezium's record of `scale` and `value`. */
export const variableDecimal = (former: Shape): Shape => ({
  kind: 'scalar',
  type: 'string',
  convert: value => decimalText((value as [number, Buffer])[1], (value as [number, Buffer])[0]),
  former,
})
