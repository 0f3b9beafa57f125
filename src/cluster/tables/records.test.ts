import assert from 'node:assert/strict'
import { test } from 'node:test'
import { floorLevel, newestFeatureLevel } from '../../base/feature-levels.ts'
import type { TopicId } from '../../base/ids.ts'
import type { Command } from '../commands.ts'
import { Metadata } from '../metadata.ts'
import { decodeMetadata, encodeMetadata } from '../snapshot.ts'

const topicId = 'a'.repeat(32) as TopicId
const name = 'acme.orders'
const replication = { replicas: 1, minInsync: 1, flush: 'sync', uncleanSeal: false } as const
const configsOf = (isOn: boolean) => [
  { name: 'tidelog.table', value: String(isOn) },
  { name: 'tidelog.table.retention.ms', value: '5' },
]

/** After each command, the state goes through a snapshot. */
function withTable(featureLevel = newestFeatureLevel) {
  let metadata = new Metadata()
  metadata.featureLevel = featureLevel
  const apply = (command: Command) => {
    const outcome = metadata.apply(command, String(metadata.applied + 1).padStart(32, '0') as TopicId)
    const checksum = metadata.checksum()
    metadata = decodeMetadata(encodeMetadata(metadata))
    assert.equal(metadata.checksum(), checksum)
    return outcome.ok ? 'ok' : outcome.message
  }
  const configs = configsOf(true)
  assert.equal(apply({ do: 'createTopic', topicId, name, partitions: 1, configs, nowMs: 0, replication }), 'ok')
  return {
    apply,
    record: () => metadata.tables.records.get(topicId),
    tenants: () => metadata.security.tenants,
    change: (action: string, bytes = 0) => apply({ do: 'changeTable', topicId, name, action, bytes }),
    tenant: (action: string, adopts = false) => apply({ do: 'changeTenant', name: 'acme', action, limits: [], adopts }),
    turn(isOn: boolean) {
      const { version = 0 } = metadata.topics.get(topicId) ?? {}
      assert.equal(apply({ do: 'configureTopic', topicId, version, configs: configsOf(isOn), replication }), 'ok')
    },
  }
}

test("an Iceberg table outlives its topic, and counts toward its tenant's usage until it is removed", () => {
  const { apply, record, tenants, change, tenant } = withTable()
  assert.equal(change('resize', 5000), 'ok')
  assert.equal(apply({ do: 'deleteTopic', topicId }), 'ok')
  assert.deepEqual(tenants().usageOf('acme'), { partitions: 0, bytes: 5000 })
  assert.match(tenant('add'), /some tables already have this prefix/)
  assert.equal(tenant('add', true), 'ok')
  assert.equal(change('beginRemoval'), 'ok')
  assert.equal(tenant('remove'), 'the tenant still has tables')
  assert.equal(change('endRemoval'), 'ok')
  assert.notEqual(change('resize', 6000), 'ok')
  assert.equal(record(), undefined)
  assert.equal(tenant('remove'), 'ok')
})

test('an Iceberg table can be removed only with tidelog.table=false, and re-enabling it creates a new table', () => {
  const { record, change, turn } = withTable()
  change('resize', 5000)
  assert.match(change('beginRemoval'), /tidelog\.table=true/)
  turn(false)
  assert.equal(change('beginRemoval'), 'ok')
  turn(true)
  assert.deepEqual(record(), { name, bytes: 5000, isRemoving: true })
  assert.equal(change('endRemoval'), 'ok')
  assert.deepEqual(record(), { name, bytes: 0, isRemoving: false })
})

test("a table keeps its retention when its topic is deleted, but not in the replay of an earlier release's log", () => {
  const retentionAt = (featureLevel: number) => {
    const { apply, record } = withTable(featureLevel)
    assert.equal(apply({ do: 'deleteTopic', topicId }), 'ok')
    assert.equal(apply({ do: 'purgeTopic', topicId }), 'ok')
    return record()?.lastConfigs?.get('tidelog.table.retention.ms')
  }
  assert.deepEqual([retentionAt(newestFeatureLevel), retentionAt(floorLevel)], ['5', undefined])
})
