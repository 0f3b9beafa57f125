import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AuditEntry } from '../../broker/audit/events.ts'
import { settle } from '../../broker/testing/test-broker.ts'
import { TestStorage } from '../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../config/configs.ts'
import type { AppendOutcome } from '../../engine/api/storage.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { AuditSubsystem } from './node-audit.ts'
import { lateMs, queueBytesMax } from './topic-writer.ts'

const actor = { principal: 'User:ada', listener: 'http', address: '192.0.2.1', clientId: null }

/** Uses a real topic, but mocks the appends to it. */
async function audited() {
  const clock = new ManualClock()
  const configs = brokerConfigs({ 'tidelog.audit.topic.enable': 'true' })
  const storage = await TestStorage.open(clock, configs)
  const topic = { state: 'up' as 'up' | 'refuses' | 'hangs', stored: [] as AuditEntry[], bytes: 0 }
  const log: AuditEntry[] = []
  const fail = (error: unknown) => assert.fail(String(error))
  const append: ConstructorParameters<typeof AuditSubsystem>[0]['routing']['append'] = async (_t, _p, records) => {
    if (topic.state === 'hangs') await new Promise(() => {})
    if (topic.state === 'refuses') return { error: 'NOT_ENOUGH_REPLICAS', message: 'too few replicas' }
    for (const { value } of records) {
      topic.stored.push(JSON.parse(String(value)).data)
      topic.bytes += value?.length ?? 0
    }
    return { error: 'NONE' } as AppendOutcome
  }
  const deps = { storage, clock, configs, routing: { append }, onFault: fail, onFatal: fail }
  const audit = new AuditSubsystem(deps, entry => log.push(entry))
  const pass = async (ms: number) => {
    for (let step = 0; step < 20; step++, await settle()) clock.advance(ms / 20)
  }
  audit.start()
  while (topic.stored.length === 0) await pass(20)
  const notes = () => storage.health.ownNotes().map(({ code, message }) => `${code} ${message}`)
  return { audit, topic, log, pass, notes }
}

test('audit events that are dropped while the audit topic refuses appends are later reported in that topic', async () => {
  const { audit, topic, log, pass, notes } = await audited()
  topic.state = 'refuses'
  const changes = 6_000
  for (let i = 0; i < changes; i++)
    audit.trail?.record({ event: 'group deleted', group: 'g'.repeat(2_000), offsets: 1 }, actor)
  assert.equal(log.length, 1 + changes)
  await pass(lateMs)
  assert.match(notes().join(), /^AUDIT_TOPIC_BEHIND node 1 .*too few replicas.*dropped: [1-9]/)
  topic.state = 'up'
  await pass(2_000)
  assert.deepEqual(notes(), [])
  assert.ok(topic.bytes < queueBytesMax + 2_000)
  const [before, last] = topic.stored.slice(-2) as [AuditEntry, AuditEntry]
  assert.deepEqual([last.action, last.details], ['audit events lost', { events: last.sequence - before.sequence - 1 }])
  assert.ok(topic.stored.slice(0, -1).every(({ sequence }, i) => sequence === i + 1))
})

test('a flood of "access denied" events does not push events about changes out of the audit buffer', async () => {
  const { audit, topic, pass } = await audited()
  topic.state = 'refuses'
  audit.trail?.stop()
  for (let i = 0; i < 30_000; i++)
    audit.trail?.record({ event: 'access denied', operation: 'READ', resourceType: 'topic', resourceName: 'a' }, actor)
  audit.trail?.record({ event: 'group deleted', group: 'g', offsets: 1 }, actor)
  topic.state = 'up'
  await pass(2_000)
  assert.deepEqual(
    topic.stored.slice(-2).map(({ action }) => action),
    ['group deleted', 'audit events lost'],
  )
})

test('a hanging append to the audit topic causes a health warning, and does not block a shutdown', async () => {
  const { audit, topic, pass, notes } = await audited()
  topic.state = 'hangs'
  audit.trail?.record({ event: 'logged out' }, actor)
  await pass(lateMs)
  assert.match(notes().join(), /no response yet/)
  await Promise.all([audit.close(), pass(2_000)])
})
