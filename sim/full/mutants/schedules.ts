/** Planted bugs in schedules. */
import type { NodesMutant } from './mutant.ts'

function planted(name: string, scenario: string, kinds: string[], file: string, find: string, replace: string) {
  return {
    name,
    scenario,
    seedsMax: 60,
    kinds,
    edits: [{ file: `src/services/queues/schedules/${file}`, find, replace }],
  }
}

export const scheduleMutants: readonly NodesMutant[] = [
  planted(
    'a leader does not find a tick in its log',
    'schedules-outage',
    ['tick doubled'],
    'tick-appender.ts',
    'text(scheduleHeader) === name',
    'false',
  ),
  planted(
    'a leader does not find a tick that the topic has compressed',
    'schedules-outage',
    ['tick doubled'],
    'tick-appender.ts',
    'await batch.decompress(compute)',
    'return null',
  ),
  planted(
    'a new coordinator forgets the claim of a tick',
    'schedules-faults',
    ['tick doubled'],
    'stored-schedules.ts',
    'progresses.set(key, record.value)',
    'progresses.set(key, { ...record.value, claim: null })',
  ),
  planted(
    'a change of a schedule’s timing drops the claim of a tick',
    'schedules-faults',
    ['tick doubled'],
    'ticker.ts',
    'return { ...position, claim, last }',
    'return { ...position, claim: null, last }',
  ),
  planted(
    'every missed tick gets a job',
    'schedules-faults',
    ['missed ticks repeated'],
    'ticker.ts',
    'Math.min(timestampMs, this.#deps.clock.nowMs())',
    '0',
  ),
  planted(
    'a schedule follows a clock that steps back',
    'schedules-faults',
    ['tick doubled'],
    'ticker.ts',
    'const correctionMs = 3 * 3_600_000',
    'const correctionMs = 0',
  ),
  planted(
    'a rewrite of the log drops the schedules',
    'schedules-faults',
    ['schedules stand still', 'tick skipped', 'tick doubled'],
    'stored-schedules.ts',
    'schedule === undefined ? [] : recordsOf(schedule)',
    '[]',
  ),
]
