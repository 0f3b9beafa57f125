/** Real processes follow the advice that restores and takeovers from an object store give, and end healthy with all records or the announced loss. */
import assert from 'node:assert/strict'
import { cp, rename, rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import type { ObjectStore } from '../../src/io/object-store.ts'
import { clustersIn } from '../../src/objects/metadata-folder.ts'
import { whileAlive } from '../../src/platform/clock.ts'
import { nodeDisk } from '../../src/platform/disk/disk.ts'
import { nodeRandom } from '../../src/platform/random.ts'
import { openStore } from '../../src/platform/store/open.ts'
import { restoreDisk } from '../../src/restore/from-store/restoring.ts'
import { accept, append, healthyValues, reportOf, small } from '../support/advice.ts'
import { cliAt, site, waitMs } from '../support/stateless-site.ts'
import type { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const quick = {
  ...small,
  'remote.log.manager.task.interval.ms': 200,
  'tidelog.store.ack.ms': 10,
  'tidelog.store.metadata.ms': 200,
}

async function withDisklessOrders(node: Tidelog, ...values: string[]): Promise<Tidelog> {
  await cliAt(node).text(['topic', 'create', 'orders', '--partitions', '1', '--config', 'tidelog.flush=store'])
  for (const value of values) await append(node, 'orders', value)
  return node
}

describe('a restore from the object store', () => {
  it('that collides with a concurrent restore fails, and succeeds when it is started again', async () => {
    await using at = await site(quick)
    const flags = ['--store', at.pathOf('store')]
    await at.wipe(await withDisklessOrders(await at.start('node', ...flags), 'one'))
    const store = (await openStore(at.pathOf('store'), {}, { isKnown: true })) as ObjectStore
    const [clusterId = ''] = await clustersIn(store)
    // Two processes would meet only by chance. Here each restore puts its claim before either looks for other claims.
    const bothClaimed = Promise.withResolvers<void>()
    let claims = 0
    const put: ObjectStore['put'] = async (...request) => {
      const result = await store.put(...request)
      if (++claims === 2) bothClaimed.resolve()
      return bothClaimed.promise.then(() => result)
    }
    const io = { store: { put, get: store.get.bind(store), list: store.list.bind(store) }, random: nodeRandom }
    const refused = (name: string) =>
      assert.rejects(
        restoreDisk({ ...io, disk: nodeDisk(at.pathOf(name)), nowMs: Date.now(), warn: assert.fail }, clusterId, null),
        /is being restored by another process; if that restore fails, start again/,
      )
    await whileAlive(() => Promise.all([refused('one'), refused('other')]))
    await store.close()
    assert.deepEqual(await healthyValues(await at.start('one', ...flags, '--restore')), ['one'])
  })

  it('lacks the records that the old broker had not uploaded, which can be copied over as advised', async () => {
    await using at = await site(quick)
    const flags = ['--store', at.pathOf('store')]
    const old = await at.start('old', ...flags)
    const configs = ['--config', 'remote.storage.enable=true', '--config', 'tidelog.segment.records=2']
    await cliAt(old).text(['topic', 'create', 'orders', '--partitions', '1', ...configs])
    for (const value of ['one', 'two', 'three']) await append(old, 'orders', value)
    await eventually(waitMs, 'the upload', async () => (await at.objects(/\/p\/.*\/\d{20}\./)).length > 0)
    const restored = await at.start('restored', ...flags, '--restore', '--take-over')
    await append(old, 'orders', 'four')
    await old.logs(/keep this data directory: .* or copy the missing records to that cluster/, waitMs)
    assert.deepEqual(await healthyValues(restored), ['one', 'two'])
    const missing = await cliAt(old).text(['consume', 'orders', '--offset', '2'])
    await cliAt(restored).text(['produce', 'orders'], missing)
    await at.wipe(old)
    assert.deepEqual(await healthyValues(restored), ['one', 'two', 'three', 'four'])
  })

  it('brings back the records of diskless topics, which a backup lacks', async () => {
    await using at = await site(quick)
    const flags = ['--store', at.pathOf('store')]
    const node = await withDisklessOrders(await at.start('node', ...flags), 'one')
    const { stderr } = await cliAt(node).run(['backup', at.pathOf('backups')])
    assert.match(stderr, /after the loss of all disks, tidelog start --store URL --restore brings them back/)
    await append(node, 'orders', 'two')
    await at.wipe(node)
    assert.deepEqual(await healthyValues(await at.start('node', ...flags, '--restore')), ['one', 'two'])
  })
})

it('recovery of a diskless topic waits for a missing object, unless --accept-data-loss is given', async () => {
  await using at = await site(quick)
  const flags = ['--store', at.pathOf('store')]
  await (await withDisklessOrders(await at.start('node', ...flags), 'one', 'two', 'three')).kill()
  const path = (await at.objects(/\/j\/\d+\/\d{16}$/)).at(-2) as string
  await rename(path, at.pathOf('lost'))
  for (const name of ['node', 'store']) await cp(at.pathOf(name), at.pathOf(`${name}-copy`), { recursive: true })
  const advice = /put the object back, or start a node with --accept-data-loss/
  const node = await at.start('node', ...flags)
  await reportOf(node, ({ notes }) => notes.some(({ message }) => advice.test(message)))
  await rename(at.pathOf('lost'), path)
  assert.deepEqual(await healthyValues(node), ['one', 'two', 'three'])

  await at.wipe(node)
  await rm(at.pathOf('store'), { recursive: true })
  await rename(at.pathOf('store-copy'), at.pathOf('store'))
  const cut = await at.start('node-copy', ...flags, accept)
  await append(cut, 'orders', 'after')
  assert.deepEqual(await healthyValues(cut), ['one', 'after'])
  assert.match(cut.stderr, /records are lost: .* is missing; .* from offset 1 on/)
})
