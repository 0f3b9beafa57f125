import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import type { AuditEntry } from './events.ts'
import { countMs, rowsMax, rowsPerClientMax } from './repeat-counter.ts'
import { AuditTrail } from './trail.ts'

function trailWithEntries() {
  const clock = new ManualClock()
  const entries: AuditEntry[] = []
  const trail = new AuditTrail(() => 1, clock, [entry => entries.push(entry)])
  const by = (user: string) => ({ principal: `User:${user}`, listener: 'http', address: '192.0.2.1', clientId: null })
  const deny = (user: string, resourceName: string) =>
    trail.record(
      { event: 'access denied', operation: 'READ', resourceType: 'topic', resourceName },
      by(user),
      'failure',
    )
  const total = () => entries.reduce((sum, { count }) => sum + count, 0)
  return { clock, entries, trail, by, deny, total }
}

test('every change is written to the audit trail, with consecutive sequence numbers', () => {
  const { entries, trail, by } = trailWithEntries()
  for (let i = 0; i < 5_000; i++) trail.record({ event: 'group deleted', group: 'g', offsets: 1 }, by('ada'))
  assert.ok(entries.length === 5_000 && entries.every(({ sequence }, i) => sequence === i + 1))
})

test('the audit trail writes the first of repeated events at once, and then one count per minute', () => {
  const { clock, entries, deny } = trailWithEntries()
  const counts = () => entries.map(({ count }) => count)
  for (let i = 0; i < 10; i++) deny('eve', 'a')
  assert.deepEqual(counts(), [1])
  clock.advance(countMs)
  deny('eve', 'a')
  deny('eve', 'a')
  assert.deepEqual(counts(), [1, 9])
  clock.advance(2 * countMs)
  assert.deepEqual([counts(), clock.pendingTimers], [[1, 9, 2], 0])
})

test('the audit trail loses no count of repeated events during or after a shutdown', () => {
  const { clock, trail, deny, total } = trailWithEntries()
  for (let i = 0; i < 10; i++) deny('eve', 'a')
  trail.stop()
  deny('eve', 'a')
  deny('eve', 'a')
  assert.deepEqual([total(), clock.pendingTimers], [12, 0])
})

test("100,000 denied requests of one client add few audit entries, and another client's denial is still logged", () => {
  const { entries, trail, deny, total } = trailWithEntries()
  for (let i = 0; i < 100_000; i++) deny('eve', `topic-${i}`)
  deny('bob', 'salaries')
  trail.stop()
  assert.deepEqual([entries.length, total()], [rowsPerClientMax + 3, 100_001])
  assert.equal(entries.at(-2)?.principal, 'User:bob')
  assert.deepEqual([entries.at(-1)?.principal, entries.at(-1)?.details], ['User:eve', { overflow: true }])
})

test('a flood of denied requests from many users adds a bounded number of audit entries per minute', () => {
  const { clock, entries, trail, by, deny, total } = trailWithEntries()
  for (let minute = 0; minute < 4; minute++) {
    const before = entries.length
    for (let i = 0; i < 25_000; i++) deny(`user-${minute}-${i >> 1}`, 'a')
    clock.advance(countMs)
    assert.ok(entries.length - before <= 2 * (rowsMax + 1))
  }
  assert.equal(total(), 100_000)
  trail.record({ event: 'logged in', mechanism: 'PLAIN' }, by('ada'))
  assert.equal(entries.at(-1)?.principal, 'User:ada')
})

test('long strings from a client are truncated in an audit entry', () => {
  const { entries, trail, by } = trailWithEntries()
  const long = 'x'.repeat(30_000)
  trail.record({ event: 'topic read', topic: long }, { ...by(long), clientId: long })
  assert.ok(JSON.stringify(entries).length < 1_200)
})
