import assert from 'node:assert/strict'
import { test } from 'node:test'
import { pino } from 'pino'
import type { BrokerEvent } from '../../engine/api/events.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { EventLog } from './event-log.ts'

function logged(level = 'info') {
  const lines: Record<string, unknown>[] = []
  const log = pino({ level, base: null, timestamp: false }, { write: (line: string) => lines.push(JSON.parse(line)) })
  const clock = new ManualClock()
  return { events: new EventLog(log, clock), clock, lines }
}

const retention = (partition: number): BrokerEvent => ({
  event: 'retention',
  topic: 'orders',
  partition,
  segments: 2,
  records: 10,
  bytes: 1_000,
  start: 10,
  rule: 'retention.ms',
})

test('thousands of events in one second produce only 50 log lines and a summary line', () => {
  const { events, clock, lines } = logged()
  for (let partition = 0; partition < 10_000; partition++) events.write(retention(partition))
  assert.equal(lines.length, 50)
  clock.advance(1_000)
  const { msg, ...sums } = lines.at(-1) ?? {}
  assert.match(String(msg), /deleted records that are past their retention, 9950 more times/)
  const amounts = { segments: 19_900, records: 99_500, bytes: 9_950_000 }
  assert.deepEqual(sums, { level: 30, component: 'topics', leftOut: 9_950, ...amounts })
  events.write(retention(0))
  assert.equal(lines.length, 52)
  clock.advance(10_000)
  assert.equal(lines.length, 52, 'nothing was left out, and nothing is said of it')
  assert.equal(clock.pendingTimers, 0)
})

test('an event below the configured log level writes no log line and sets no timer', () => {
  const { events, clock, lines } = logged('warn')
  events.write(retention(0))
  assert.deepEqual([lines.length, clock.pendingTimers], [0, 0])
})
