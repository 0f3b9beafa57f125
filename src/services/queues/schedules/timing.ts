/** Validates a schedule's timing, and computes its ticks. The cron library is loaded on first use. */
import { createRequire } from 'node:module'
import type { Timing } from './api.ts'

/** A validated timing. Either `cron` and `timeZone` are null, or `everyMs` is. */
export interface StoredTiming {
  readonly cron: string | null
  readonly timeZone: string | null
  readonly everyMs: number | null
}

/** The time of the next tick if there is none. */
export const noTick = -1

const everyMsMin = 1_000
const everyMsMax = 10 * 366 * 86_400_000
const textCharsMax = 256
const resultsMax = 1_000

let library: typeof import('croner') | undefined
/** The library takes about 0.4 ms for a tick, and many schedules with the same line tick in the same second. */
const results = new Map<string, number>()

/** Returns the timing with its defaults, or a sentence that says what is wrong with it. */
export function parseTiming({ cron, timeZone, everyMs }: Timing, nowMs: number): StoredTiming | string {
  if ((cron == null) === (everyMs == null)) return 'A schedule needs either cron or everyMs.'
  if (everyMs != null) {
    if (timeZone != null) return 'timeZone is only for cron; everyMs does not depend on a zone.'
    const isValid = Number.isSafeInteger(everyMs) && everyMs >= everyMsMin && everyMs <= everyMsMax
    return isValid ? { cron: null, timeZone: null, everyMs } : 'everyMs must be a whole number from 1000 to ten years.'
  }
  const zone = timeZone ?? 'UTC'
  if (!isShortText(cron)) return `cron must be a string of 1 to ${textCharsMax} characters.`
  if (!isShortText(zone)) return `timeZone must be a string of 1 to ${textCharsMax} characters.`
  // The library would take a line with a colon for a single date.
  if (cron.includes(':')) return `The cron line '${cron}' is invalid: it must have five or six fields.`
  const timing = { cron, timeZone: zone, everyMs: null }
  const nextMs = tickAfter(timing, nowMs)
  if (typeof nextMs === 'string') return nextMs
  return nextMs === noTick ? `The cron line '${cron}' never fires.` : timing
}

/**
 * Returns the first tick after `afterMs`, or why it cannot be computed. That can happen to a stored timing too, at a
 * node whose Node.js does not know the zone.
 */
export function tickAfter({ cron, timeZone, everyMs }: StoredTiming, afterMs: number): number | string {
  if (everyMs !== null) return (Math.floor(afterMs / everyMs) + 1) * everyMs
  const secondMs = Math.floor(afterMs / 1000) * 1000
  const key = `${secondMs} ${timeZone}\n${cron}`
  const tickMs = results.get(key) ?? cronTickAfter(cron as string, timeZone as string, secondMs)
  if (results.size >= resultsMax) results.clear()
  if (typeof tickMs === 'number') results.set(key, tickMs)
  return tickMs
}

function cronTickAfter(cron: string, timezone: string, afterMs: number): number | string {
  library ??= createRequire(import.meta.url)('croner') as typeof import('croner')
  let pattern: InstanceType<typeof library.Cron>
  try {
    // Without a function to run, the library sets no timer. With this rule, `30 2,14 * * *` also ticks exactly once at
    // 2:30 on the days when daylight saving time skips or repeats that hour.
    pattern = new library.Cron(cron, {
      timezone,
      mode: '5-or-6-parts',
      fixedTimeRule: 'no-wildcard',
      sloppyRanges: true,
    })
  } catch (error) {
    const why = (error as Error).message.replace(/^CronPattern: |\.$/g, '')
    return `The cron line '${cron}' is invalid: ${why}.`
  }
  try {
    return pattern.nextRun(new Date(afterMs))?.getTime() ?? noTick
  } catch {
    return `The time zone '${timezone}' is unknown; use a name such as Europe/Berlin.`
  }
}

function isShortText(text: unknown): text is string {
  return typeof text === 'string' && text !== '' && text.length <= textCharsMax
}
