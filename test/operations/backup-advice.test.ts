/** Real processes follow the advice to restore a backup, and end healthy with all records or the announced loss. */
import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { newestFeatureLevel } from '../../src/base/feature-levels.ts'
import { decodeMetadata, encodeMetadata, fromFile, metadataFile } from '../../src/cluster/snapshot.ts'
import { loadWhole, saveWhole } from '../../src/log/disk/whole-file.ts'
import { nodeDisk } from '../../src/platform/disk/disk.ts'
import {
  accept,
  append,
  create,
  healthyValues,
  lastWords,
  offline,
  reportOf,
  small,
  untilHealthy,
} from '../support/advice.ts'
import { cliAt, ready, site, waitMs } from '../support/stateless-site.ts'
import type { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

/** Returns the path of the new backup. */
async function backUp(node: Tidelog, folder: string, ...flags: string[]): Promise<string> {
  return ((await cliAt(node).json(['backup', folder, ...flags, '--output', 'json'])) as { path: string }).path
}

it('a broker refuses the data directory of a newer release, and starts from an earlier backup as advised', async () => {
  await using at = await site(small)
  const node = await at.start('node')
  await create(node, 'orders')
  await append(node, 'orders', 'before')
  await backUp(node, at.pathOf('backups'))
  await append(node, 'orders', 'since')
  await node.stop()
  const disk = nodeDisk(node.dataDir)
  const file = await loadWhole(disk, 'metadata', metadataFile)
  assert.ok(file)
  const metadata = decodeMetadata(fromFile(file).state)
  metadata.featureLevel = newestFeatureLevel + 1
  await saveWhole(disk, 'metadata', metadataFile, { ...file, state: encodeMetadata(metadata) })
  assert.match(
    await lastWords(at.spawn('node')),
    /restore a backup of the time before it into another directory .* loses the records written since/,
  )
  await offline.text(['restore', at.pathOf('backups'), '--data-dir', at.pathOf('another')])
  assert.deepEqual(await healthyValues(await at.start('another')), ['before'])
})

it('a broker restored from a backup finds merged tiered segments, and advises giving up the deleted ones', async () => {
  const soon = [
    'log.retention.check.interval.ms',
    'remote.log.manager.task.interval.ms',
    'tidelog.store.metadata.ms',
    'tidelog.store.roll.ms',
    'log.segment.delete.delay.ms',
  ]
  await using at = await site({ ...small, ...Object.fromEntries(soon.map(name => [name, 200])) })
  const store = ['--store', at.pathOf('store')]
  const node = await at.start('node', ...store)
  const configs = [
    'remote.storage.enable=true',
    'retention.ms=-1',
    'local.retention.bytes=1',
    'tidelog.segment.records=1',
  ]
  await cliAt(node).text([
    'topic',
    'create',
    'orders',
    '--partitions',
    '1',
    ...configs.flatMap(one => ['--config', one]),
  ])
  for (const value of 'abcd') await append(node, 'orders', value)
  const segmentFiles = () => at.objects(/\/0{19}[012]\.\d+\.log$/, 'node')
  const uploads = () => at.objects(/\/0{19}[012]\.1-\d+-\d{1,6}$/)
  await eventually(
    waitMs,
    'local retention',
    async () => (await uploads()).length === 3 && (await segmentFiles()).length === 0,
  )
  await backUp(node, at.pathOf('backups'))
  await cliAt(node).text(['topic', 'trim', 'orders', '--before', '1', '--yes'])
  await cliAt(node).text(['topic', 'config', 'orders', '--add-config', 'tidelog.segment.records=2'])
  await eventually(waitMs, 'the merge', async () => (await uploads()).length === 0)
  await at.wipe(node)
  await offline.text(['restore', at.pathOf('backups'), '--data-dir', node.dataDir])
  const restored = await at.start('node', ...store, accept)
  const advice = /tidelog cluster give-up, and continue without it by adding --accept-data-loss/
  await reportOf(restored, ({ problems }) => problems.some(({ message }) => advice.test(message)))
  assert.match(await cliAt(restored).text(['cluster', 'give-up']), /STATE\norders +0 +0 to 0 .* lost\n$/)
  await cliAt(restored).text(['cluster', 'give-up', accept])
  assert.deepEqual(await healthyValues(restored), ['b', 'c', 'd'])
})

describe('a corrupt backup', () => {
  it('of a data directory is refused, and an earlier backup can then be restored into the same directory', async () => {
    await using at = await site(small)
    const node = await at.start('node')
    await create(node, 'orders')
    await append(node, 'orders', 'one')
    const earlier = await backUp(node, at.pathOf('backups'))
    await append(node, 'orders', 'two')
    const newest = await backUp(node, at.pathOf('backups'))
    await at.wipe(node)
    await writeFile(join(newest, 'identity'), 'corrupt')
    const { stderr } = await offline.run(['restore', at.pathOf('backups'), '--data-dir', node.dataDir])
    assert.match(stderr, /does not match its checksum; use another backup/)
    await offline.text(['restore', earlier, '--data-dir', node.dataDir])
    assert.deepEqual(await healthyValues(await at.start('node')), ['one'])
  })

  it('of an object store is refused, and an earlier backup can then be restored into an empty store', async () => {
    await using at = await site({ 'tidelog.store.ack.ms': 10 })
    const node = await at.start('node', ...at.stateless())
    await create(node, 'orders')
    await append(node, 'orders', 'one')
    const backUpStore = () => backUp(node, at.pathOf('backups'), '--store', at.pathOf('store'))
    const earlier = await backUpStore()
    await append(node, 'orders', 'two')
    const newest = await backUpStore()
    await at.wipe(node)
    const shared = await readdir(earlier, { recursive: true })
    const own = (await readdir(newest, { recursive: true })).find(name => /\d{16}/.test(name) && !shared.includes(name))
    await writeFile(join(newest, own as string), 'corrupt')
    const { stderr } = await offline.run(['restore', at.pathOf('backups'), '--store', at.pathOf('second')])
    assert.match(stderr, /does not match its checksum; restore another backup into an empty store/)
    await offline.text(['restore', earlier, '--store', at.pathOf('third')])
    assert.deepEqual(await healthyValues(await at.start('node', ...at.stateless('third'))), ['one'])
  })
})

it('a restored cluster keeps the records of its newest backup only if that node starts with the others', async () => {
  await using at = await site(small)
  const spawn = await at.founders('node', 3)
  const restore = async (...lost: Tidelog[]) => {
    await at.wipe(...lost)
    for (const { dataDir } of lost) await offline.text(['restore', `${dataDir}-backups`, '-D', dataDir, '--all-nodes'])
  }
  const nodes = await ready(spawn(1), spawn(2), spawn(3))
  await untilHealthy(nodes[2])
  await create(nodes[2], 'orders', 1000, [3, 1, 2])
  await append(nodes[2], 'orders', 'in all backups')
  await untilHealthy(nodes[2])
  for (const node of [nodes[0], nodes[1]]) await backUp(node, `${node.dataDir}-backups`, '--one-node')
  await append(nodes[2], 'orders', 'in the newest')
  await create(nodes[2], 'lately')
  await backUp(nodes[2], `${nodes[2].dataDir}-backups`, '--one-node')

  await restore(...nodes)
  const early = await ready(spawn(1), spawn(2))
  await cliAt(early[0]).text(['produce', 'orders'], 'after\n')
  const late = spawn(3)
  const missing = /as the cluster continued from another backup: offsets 1 to 1 of orders-0"/
  await late.logs(missing, waitMs)
  assert.deepEqual(await healthyValues(early[0]), ['in all backups', 'after'])

  await restore(...early, late)
  const first = spawn(3)
  await ready(spawn(1), spawn(2), first)
  assert.match(
    first.stderr,
    /after the earliest backup .* may be missing, .* start all nodes within 10 s of each other/,
  )
  assert.deepEqual(await healthyValues(first), ['in all backups', 'in the newest'])
  assert.match(await cliAt(first).text(['topic', 'list']), /lately/)
})
