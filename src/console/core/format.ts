/**
 * Formats numbers and times for the console. An unknown value (null or undefined) is shown as a dash, never as zero.
 */

type Figure = number | null | undefined

export const unknown = '–'

const whole = new Intl.NumberFormat('en-US', { maximumFractionDigits: 0 })
const short = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 })
const byteUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

const known =
  (format: (value: number) => string) =>
  (value: Figure): string =>
    value == null || !Number.isFinite(value) ? unknown : format(value)

/** Formats a count as `1,234,567`. */
export const count = known(value => whole.format(value))

/** Formats a number as `1.23M`. */
export const compact = known(value => short.format(Math.abs(value) < 10 ? Math.round(value * 100) / 100 : value))

/** Formats a size as `1.5 MiB`. */
export const bytes = known(value => {
  let scaled = value
  let unit = 0
  for (; Math.abs(scaled) >= 999.5 && unit < byteUnits.length - 1; unit++) scaled /= 1024
  return `${Number(scaled.toFixed(unit === 0 || scaled >= 100 ? 0 : 1))} ${byteUnits[unit]}`
})

/** Formats a rate as `1.2K/s`. */
export const rate = known(value => `${compact(value)}/s`)

/** Formats a byte rate as `1.5 MiB/s`. */
export const byteRate = known(value => `${bytes(value)}/s`)

/** Formats 0.42 as `42%`. */
export const percent = known(value => `${Math.round(value * 100)}%`)

/** Formats milliseconds as `250 ms`, `12 s`, `3 min`, `2 h 5 min` or `7 d`. */
export const duration = known(ms => {
  if (ms === 0) return '0 s'
  if (ms < 999.5) return `${Math.round(ms)} ms`
  if (ms < 10_000) return `${Number((ms / 1000).toFixed(1))} s`
  const seconds = Math.floor(ms / 1000)
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return twoUnits(seconds, 60, 'min', 's')
  if (seconds < 86_400) return twoUnits(Math.floor(seconds / 60), 60, 'h', 'min')
  return twoUnits(Math.floor(seconds / 3600), 24, 'd', 'h')
})

function twoUnits(value: number, per: number, large: string, small: string): string {
  const first = Math.floor(value / per)
  const rest = value % per
  return `${count(first)} ${large}${rest === 0 || first >= 10 ? '' : ` ${rest} ${small}`}`
}

/** Formats a time relative to now, as `3 min ago` or `in 20 s`. */
export function ago(atMs: Figure, nowMs = Date.now()): string {
  if (atMs == null) return unknown
  const distance = Math.abs(nowMs - atMs)
  if (distance < 2_000) return 'just now'
  const text = duration(Math.floor(distance / 1000) * 1000).replace(/^(\S+ \S+) .*/, '$1')
  return atMs < nowMs ? `${text} ago` : `in ${text}`
}

const padded = (value: number, length = 2) => String(value).padStart(length, '0')

/** Formats a time as `14:03:09`, in the browser's time zone, which the caller must name nearby. */
export const clockTime = known(ms => {
  const date = new Date(ms)
  return `${padded(date.getHours())}:${padded(date.getMinutes())}:${padded(date.getSeconds())}`
})

/** Names the browser's time zone by its offset at that time, as `UTC`, `UTC+2` or `UTC-3:30`. */
export function zoneAt(ms = Date.now()): string {
  const minutes = -Math.round(new Date(ms).getTimezoneOffset())
  const hours = Math.floor(Math.abs(minutes) / 60)
  const rest = Math.abs(minutes) % 60
  return minutes ? `UTC${minutes < 0 ? '-' : '+'}${hours}${rest === 0 ? '' : `:${padded(rest)}`}` : 'UTC'
}

/** Formats a time as `14:03:09 UTC+2`. */
export const zonedTime = known(ms => `${clockTime(ms)} ${zoneAt(ms)}`)

/**
 * Formats a time as `2026-03-01 14:03:09 UTC+1`, in the browser's time zone. A producer may set a timestamp that is not
 * a valid date, which is shown as a number.
 */
export function dateTime(ms: Figure, { millis = false } = {}): string {
  if (ms == null) return unknown
  const date = new Date(ms)
  if (Number.isNaN(date.getTime())) return String(ms)
  const day = `${date.getFullYear()}-${padded(date.getMonth() + 1)}-${padded(date.getDate())}`
  return `${day} ${clockTime(ms)}${millis ? `.${padded(date.getMilliseconds(), 3)}` : ''} ${zoneAt(ms)}`
}

/** Formats a count with its noun, as `1 topic` or `1,200 topics`. */
export const plural = (value: number, one: string, many = `${one}s`): string =>
  `${count(value)} ${value === 1 ? one : many}`

/** Capitalizes a message and adds a full stop, because the API's messages have neither. */
export function sentence(text: string): string {
  if (text === '') return ''
  // A leading name such as `retention.ms` is not capitalized.
  const begun = /^[a-z]+[ ,:]/.test(text) ? text[0]!.toUpperCase() + text.slice(1) : text
  return /[.?!]$/.test(begun) ? begun : `${begun}.`
}

export const schemaTypeNames = { AVRO: 'Avro', JSON: 'JSON Schema', PROTOBUF: 'Protobuf' } as const
