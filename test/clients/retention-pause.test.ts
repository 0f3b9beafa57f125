/** A backup is restored when its records, offsets and transactional ids are older than their retention. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { soonAfter } from '../released/releases.ts'
import { append, healthyValues, offline, reportOf, small } from '../support/advice.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { cliAt, site, waitMs } from '../support/stateless-site.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const dayMs = 86_400_000
const set = {
  ...small,
  'log.retention.check.interval.ms': 100,
  'offsets.retention.check.interval.ms': 100,
  'offsets.topic.num.partitions': 1,
  'transaction.state.log.num.partitions': 1,
}

const startLater = (days: number, dataDir: string, ...flags: string[]) =>
  Tidelog.start({ dataDir, flags, set, httpPort: 0, env: soonAfter(Date.now() + days * dayMs) })

async function withState(node: Tidelog): Promise<Tidelog> {
  await cliAt(node).text(['produce', 'orders', '--create', '-v', 'precious'])
  await cliAt(node).text(['consume', 'orders', '--group', 'billing'])
  await using client = await KafkaClient.connect(node.port)
  const request = { transactionalId: 'ledger', transactionTimeoutMs: 60_000 }
  await client.call(apis.findCoordinator, 1, { key: 'ledger', keyType: 1 })
  await eventually(waitMs, 'the id', async () => (await client.call(apis.initProducerId, 1, request)).errorCode === 0)
  return node
}

/** How many records, groups and transactional ids are left. */
async function stateOf(node: Tidelog): Promise<number[]> {
  const records = await healthyValues(node)
  await using client = await KafkaClient.connect(node.port)
  return await eventually(waitMs, 'the coordinators', async () => {
    const groups = await client.call(apis.listGroups, 0, {})
    const ids = await client.call(apis.listTransactions, 0, { stateFilters: [], producerIdFilters: [] })
    return (
      groups.errorCode + ids.errorCode === 0 && [records.length, groups.groups.length, ids.transactionStates.length]
    )
  })
}

/** A broker that keeps running checks its transactional ids only every ten minutes. */
const untilExpired = (node: Tidelog, state = /^0,0,0$/) =>
  eventually(waitMs, 'retention', async () => state.test(`${await stateOf(node)}`))

async function isPaused(node: Tidelog): Promise<boolean> {
  const { notes } = await reportOf(node, ({ status }) => status === 'healthy')
  return notes.some(
    ({ code, message }) => code === 'RETENTION_PAUSED' && /until 20\d\d-.*resume-retention/.test(message),
  )
}

/** A size limit still applies, which also shows that retention has run. */
async function assertPaused(node: Tidelog): Promise<void> {
  await using client = await KafkaClient.connect(node.port)
  const name = `sized-${node.port}`
  await client.createTopic(name, 1, { 'retention.bytes': 1, 'tidelog.segment.records': 1 })
  for (const value of 'abc') await append(node, name, value)
  await eventually(waitMs, 'the size limit', async () => (await client.earliest(name, 0)) > 0)
  assert.deepEqual(await stateOf(node), [1, 1, 1])
  assert.ok(await isPaused(node))
}

it('after a restore nothing expires, also through a restart, until a command or the next day ends the pause', async () => {
  await using at = await site(set)
  const node = await withState(await at.start('node'))
  await cliAt(node).text(['backup', at.pathOf('backups')])
  await node.stop()
  await offline.text(['restore', at.pathOf('backups'), '-D', at.pathOf('restored')])
  for (const days of [9, 9.9]) {
    await using restored = await startLater(days, at.pathOf('restored'))
    await assertPaused(restored)
  }
  await using nextDay = await startLater(10.1, at.pathOf('restored'))
  await untilExpired(nextDay)

  await using rolledBack = await startLater(9, node.dataDir, '--rolled-back', 'today')
  await assertPaused(rolledBack)
  await cliAt(rolledBack).text(['cluster', 'resume-retention'])
  await untilExpired(rolledBack, /^0,0,/)
  assert.equal(await isPaused(rolledBack), false)
})

it('the restore of a store pauses retention, and the ordinary start of a stateless cluster does not', async () => {
  await using at = await site(set)
  await (await withState(await at.start('node', ...at.stateless()))).stop()
  await offline.text(['backup', at.pathOf('backups'), '--store', at.pathOf('store')])
  await offline.text(['restore', at.pathOf('backups'), '--store', at.pathOf('second')])
  await using restored = await startLater(9, at.pathOf('restored'), ...at.stateless('second'))
  await assertPaused(restored)
  await using ordinary = await startLater(9, at.pathOf('ordinary'), ...at.stateless())
  await untilExpired(ordinary)
})

it('a nearly full disk ends the pause', { skip: withoutSmallDisk }, async () => {
  await using at = await site(set)
  await using disk = await smallDisk(128 << 20)
  await cliAt(await withState(await at.start('node'))).text(['backup', at.pathOf('backups')])
  await offline.text(['restore', at.pathOf('backups'), '-D', join(disk.path, 'data')])
  await using restored = await startLater(9, join(disk.path, 'data'))
  await assertPaused(restored)
  await disk.fill()
  await restored.logs(/the pause of retention has ended early/, waitMs)
  await disk.free()
  await untilExpired(restored, /^0,0,/)
})
