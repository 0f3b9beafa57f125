/** Checks a record's timestamp against its topic's limits, and builds the error message for a rejected one. */

export interface TimestampRules {
  readonly nowMs: number
  /** `message.timestamp.before.max.ms`, `message.timestamp.after.max.ms`. */
  readonly timestampBeforeMaxMs: number
  readonly timestampAfterMaxMs: number
}

/** Whether the timestamp is within the topic's limits. NaN and a saturated timestamp never are. */
export function isTimestampInRange(timestampMs: number, { nowMs, ...rules }: TimestampRules): boolean {
  if (Math.abs(timestampMs) >= Number.MAX_SAFE_INTEGER) return false
  return timestampMs >= nowMs - rules.timestampBeforeMaxMs && timestampMs <= nowMs + rules.timestampAfterMaxMs
}

/**
 * Builds the error message. It shows both the record's time and the broker's, because the cause is more often a wrong
 * clock than a wrong record.
 */
export function timestampRangeError(timestampMs: number, { nowMs, ...rules }: TimestampRules): string {
  const isLate = !(timestampMs <= nowMs)
  const [config, allowedMs] = isLate
    ? ['message.timestamp.after.max.ms', rules.timestampAfterMaxMs]
    : ['message.timestamp.before.max.ms', rules.timestampBeforeMaxMs]
  const times = `timestamp ${timestampMs} is out of range: it means ${dateOf(timestampMs)}, and the broker's clock says ${dateOf(nowMs)}`
  const hint = !isLate
    ? ''
    : timestampMs < nowMs * notMsFactor
      ? ' Is one of the clocks wrong?'
      : ' Timestamps are milliseconds since 1970: is this one in microseconds or nanoseconds?'
  return `${times}. ${config} allows ${isLate ? 'it to be ahead by' : 'an age of'} ${durationOf(allowedMs)}.${hint}`
}

/**
 * A timestamp this many times the current time is probably not in milliseconds. Microseconds would be 1,000 times as
 * large.
 */
const notMsFactor = 100
const dateMsMax = 8.64e15

function dateOf(ms: number): string {
  return Math.abs(ms) <= dateMsMax ? new Date(ms).toISOString() : 'no date at all'
}

const units = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
] as const

function durationOf(ms: number): string {
  const unit = units.find(([, length]) => ms >= length && ms % length === 0)
  return unit === undefined ? `${ms} ms` : `${ms / unit[1]} ${unit[0]}`
}
