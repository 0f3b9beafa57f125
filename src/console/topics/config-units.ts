/** Durations and sizes in configs: the API has plain ms and bytes, and the user may read and write units. */
import { bytes, duration } from '../core/format.ts'

const durationUnits = [
  [/^(?:ms|milliseconds?)$/i, 1],
  [/^(?:s|secs?|seconds?)$/i, 1_000],
  // A capital M could mean months.
  [/^(?:m|[Mm]ins?|[Mm]inutes?)$/, 60_000],
  [/^(?:h|hrs?|hours?)$/i, 3_600_000],
  [/^(?:d|days?)$/i, 86_400_000],
  [/^(?:w|weeks?)$/i, 604_800_000],
] as const

const sizeUnits = [
  [/^(?:b|bytes?)$/i, 1],
  ...['k', 'm', 'g', 't'].flatMap((prefix, at) => [
    [new RegExp(`^${prefix}(?:ib)?$`, 'i'), 1024 ** (at + 1)] as const,
    [new RegExp(`^${prefix}b$`, 'i'), 1000 ** (at + 1)] as const,
  ]),
] as const

const kinds = [
  {
    ending: '.ms',
    units: durationUnits,
    format: duration,
    advice: 'Write a number of ms, or 30 s, 5 min, 2 h or 3 days.',
  },
  { ending: '.bytes', units: sizeUnits, format: bytes, advice: 'Write a number of bytes, or 500 MB or 2 GiB.' },
]

const kindOf = (name: string) => kinds.find(({ ending }) => name.endsWith(ending))

/** The value as the API takes it, such as 5400000 for `1h 30min`. Null if the config takes units and this has others. */
export function plainValue(name: string, typed: string): string | null {
  const kind = kindOf(name)
  if (kind === undefined) return typed
  const text = typed.trim()
  if (/^-?\d+$/.test(text)) return text
  // `1.000 s` is a thousand seconds in many countries.
  if (!/^(?:\d+(?:\.\d{1,2})?\s*[a-z]+\s*)+$/i.test(text)) return null
  let sum = 0
  for (const [, number, unit = ''] of text.matchAll(/([\d.]+)\s*([a-z]+)/gi))
    sum += Number(number) * (kind.units.find(([names]) => names.test(unit))?.[1] ?? Number.NaN)
  return Number.isSafeInteger(Math.round(sum)) ? String(Math.round(sum)) : null
}

/** What to tell the user if `plainValue` returns null. */
export const unitAdvice = (name: string): string => kindOf(name)?.advice ?? ''

/** A readable form of a duration or size, such as "7 d" for 604800000. Null for other configs. */
export function inWords(name: string, value: string): string | null {
  const kind = kindOf(name)
  if (kind === undefined || !/^(?:-1|\d+)$/.test(value)) return null
  const number = Number(value)
  return number === -1 || number > Number.MAX_SAFE_INTEGER ? 'no limit' : kind.format(number)
}
