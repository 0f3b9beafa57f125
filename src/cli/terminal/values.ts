/** Parsers for option values (numbers, durations, sizes, times and log positions), with their error messages. */
import { InvalidArgumentError } from 'commander'

const unitsMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
}

/** Parses `500ms`, `30s`, `5m`, `1h`, `2d`, `1w` or `1h30m` to milliseconds. */
export function parseDuration(text: string): number {
  const parts = [...text.matchAll(/(\d+(?:\.\d+)?)(ms|s|m|h|d|w)/g)]
  if (parts.length === 0 || parts.map(part => part[0]).join('') !== text) {
    throw new InvalidArgumentError('It must be a number and a unit: 500ms, 30s, 5m, 1h, 2d.')
  }
  return parts.reduce((sum, [, count, unit]) => sum + Number(count) * unitsMs[unit!]!, 0)
}

const sizes: Readonly<Record<string, number>> = {
  '': 1,
  B: 1,
  KIB: 1024,
  MIB: 1024 ** 2,
  GIB: 1024 ** 3,
  TIB: 1024 ** 4,
  K: 1024,
  M: 1024 ** 2,
  G: 1024 ** 3,
  T: 1024 ** 4,
  KB: 1e3,
  MB: 1e6,
  GB: 1e9,
  TB: 1e12,
}

/** Parses `100`, `10KiB`, `1MB` or `50G` (GiB) to bytes. */
export function parseBytes(text: string): number {
  const [, count, unit = ''] = /^(\d+(?:\.\d+)?)\s*([A-Za-z]*)$/.exec(text) ?? []
  const factor = sizes[unit.toUpperCase()]
  const bytes = Math.round(Number(count) * (factor ?? Number.NaN))
  if (!Number.isSafeInteger(bytes)) throw new InvalidArgumentError('It must be a number of bytes: 100, 10KiB, 1MiB.')
  return bytes
}

/** Like `parseBytes`, but rejects sizes above `max`. The error message shows the limit as `maxText`. */
export function bytesUpTo(max: number, maxText: string): (text: string) => number {
  return text => {
    const bytes = parseBytes(text)
    if (bytes > max) throw new InvalidArgumentError(`It must be at most ${maxText}.`)
    return bytes
  }
}

/** Returns a parser for integers from `min` to `max`. */
export function wholeNumber(min: number, max = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return text => {
    const value = /^-?\d+$/.test(text) ? Number(text) : Number.NaN
    if (!(value >= min && value <= max)) {
      const bounds = max === Number.MAX_SAFE_INTEGER ? `from ${min} on` : `from ${min} to ${max}`
      throw new InvalidArgumentError(`It must be a whole number ${bounds}.`)
    }
    return value
  }
}

/** Parses a list of partition numbers such as `0,2,5-7`. */
export function parsePartitions(text: string): readonly number[] {
  const found = new Set<number>()
  for (const part of text.split(',')) {
    const [, from, to = from] = /^(\d{1,6})(?:-(\d{1,6}))?$/.exec(part.trim()) ?? []
    if (from === undefined || Number(to) < Number(from) || Number(to) - Number(from) > 100_000) {
      throw new InvalidArgumentError('It must be a list of partitions: 0 or 0,2 or 0-3.')
    }
    for (let each = Number(from); each <= Number(to); each++) found.add(each)
  }
  return [...found].sort((a, b) => a - b)
}

/** Parses `NAME=VALUE`. The value may be empty and may contain further equals signs. */
export function parsePair(text: string): readonly [string, string] {
  const at = text.indexOf('=')
  if (at < 1) throw new InvalidArgumentError('It must be NAME=VALUE.')
  return [text.slice(0, at), text.slice(at + 1)]
}

const collectors = new WeakSet<object>()

export const isCollecting = (parser: object | undefined): boolean => parser !== undefined && collectors.has(parser)

/** Wraps a parser for an option that may be repeated, collecting its values in an array. */
export function collect<T>(
  parse: (text: string) => T,
): (text: string, before: readonly T[] | undefined) => readonly T[] {
  const collector = (text: string, before: readonly T[] = []) => [...before, parse(text)]
  collectors.add(collector)
  return collector
}

/**
 * Parses a time to milliseconds since 1970. Accepts `2026-11-21T10:00:00Z`, `2026-11-21 10:00` and `2026-11-21` (both
 * in the local time zone), a number of milliseconds, `-15m` for 15 minutes ago, and `now`.
 */
export function parseTime(text: string, nowMs = Date.now()): number {
  if (text === 'now') return nowMs
  if (/^\d{1,16}$/.test(text)) return Number(text)
  if (text.startsWith('-')) return nowMs - parseDuration(text.slice(1))
  const isDay = /^\d{4}-\d{2}-\d{2}$/.test(text)
  const isTime = /^\d{4}-\d{2}-\d{2}[T ]\d{2}:\d{2}/.test(text)
  const timestampMs = isDay || isTime ? Date.parse(isDay ? `${text}T00:00` : text.replace(' ', 'T')) : Number.NaN
  if (Number.isNaN(timestampMs)) {
    throw new InvalidArgumentError(
      'A time must be 2026-11-21T10:00:00Z, milliseconds since 1970, or -15m for 15 minutes ago.',
    )
  }
  return timestampMs
}

/** A position in a partition's log as the user gave it, not yet resolved to an offset. */
export type OffsetSpec =
  | { readonly at: 'beginning' }
  | { readonly at: 'end' }
  | { readonly at: 'offset'; readonly offset: number }
  /** `count` offsets before the end offset. */
  | { readonly at: 'last'; readonly count: number }
  | { readonly at: 'time'; readonly timestampMs: number }

/** Parses `beginning`, `end`, an offset, `-N` for the last N records, or `@TIME`. */
export function parseOffsetSpec(text: string): OffsetSpec {
  if (['beginning', 'earliest', 'start', 'oldest'].includes(text)) return { at: 'beginning' }
  if (['end', 'latest', 'newest'].includes(text)) return { at: 'end' }
  if (/^\d{1,16}$/.test(text)) return { at: 'offset', offset: Number(text) }
  if (/^-\d{1,16}$/.test(text)) return { at: 'last', count: Number(text.slice(1)) }
  if (text.startsWith('@')) return { at: 'time', timestampMs: parseTime(text.slice(1)) }
  throw new InvalidArgumentError('It must be beginning, end, an offset, -N for the last N, or @TIME.')
}
