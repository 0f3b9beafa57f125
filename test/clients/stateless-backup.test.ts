/** `tidelog backup` and `tidelog restore` of the object store of a stateless cluster, with real processes. */
import assert from 'node:assert/strict'
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { cliAt, produce, ready, refusalOf, site, waitMs, whenHealthy, withOrders } from '../support/stateless-site.ts'
import { eventually } from '../support/waiting.ts'

const keys = 100
const busy = {
  'remote.log.manager.task.interval.ms': 200,
  'tidelog.store.ack.ms': 20,
  'tidelog.store.metadata.ms': 300,
  'log.cleaner.backoff.ms': 200,
  'log.retention.check.interval.ms': 200,
}
const configs = (...all: readonly string[]) => all.flatMap(config => ['--config', config])
const churning = configs('tidelog.segment.records=300', 'file.delete.delay.ms=0')

interface Made {
  readonly path: string
  readonly bytes: number
  readonly newBytes: number
}

it('a backup of the object store is consistent even if taken during writes, compaction and retention', async t => {
  await using at = await site(busy)
  const founder = await at.founders('node', 3, ...at.stateless())
  const nodes = await ready(founder(1), founder(2), founder(3))
  const cli = cliAt(nodes[0])
  const compacted = configs('cleanup.policy=compact', 'min.cleanable.dirty.ratio=0.01')
  await cli.text(['topic', 'create', 'table', '--partitions', '1', ...churning, ...compacted])
  await cli.text(['topic', 'create', 'events', '--partitions', '1', ...churning, ...configs('retention.bytes=1')])
  await using clients = new AsyncDisposableStack()
  const connections = await Promise.all(nodes.map(async node => clients.use(await KafkaClient.connect(node.port))))
  let round = 0
  let isWriting = true
  const send = (topic: string) => {
    const batch = () => buildBatch(Array.from({ length: keys }, (_, key) => ({ key: `${key}`, value: `${round}` })))
    return eventually(waitMs, 'a leader', async () => {
      const responses = await Promise.all(connections.map(client => client.produce(topic, 0, batch())))
      return responses.some(({ error }) => error === 'NONE')
    })
  }
  const writing = (async () => {
    for (; isWriting; round++) for (const topic of ['table', 'events']) await send(topic)
  })()
  // It is awaited later. Another failure closes its connections, and must not be hidden by that.
  writing.catch(error => {
    const warnings = nodes.flatMap(node => (['warn', 'error', 'fatal'] as const).flatMap(level => node.logged(level)))
    t.diagnostic(`the writer ended with ${error}\n${warnings.join('\n')}`)
  })
  const seen = new Set<string>()
  const whenBothDelete = async () => {
    seen.clear()
    await eventually(waitMs, 'deletions of both topics', async () => {
      const now = await at.objects(/\/p\/.*\/\d{20}\./).catch(() => [...seen])
      for (const path of now) seen.add(path)
      return new Set([...seen].filter(path => !now.includes(path)).map(path => join(path, '..'))).size >= 2
    })
  }
  await whenBothDelete()
  const backUp = ['backup', at.pathOf('backups'), '--keep', '1', '--output', 'json']
  await cli.json(backUp)
  await whenBothDelete()
  const before = round
  const { path } = (await cli.json([...backUp, '--store', at.pathOf('store')])) as Made
  await whenBothDelete()
  isWriting = false
  await writing
  await Promise.all(nodes.map(node => node.kill()))
  await rm(at.pathOf('store'), { recursive: true })

  // The nodes still have their directories, which are newer than the backup.
  const restored = await cli.run(['restore', path, '--store', at.pathOf('store')])
  assert.match(restored.stderr, /start the nodes with --stateless --store/)
  const again = await ready(founder(1), founder(2), founder(3))
  assert.match(again.map(node => node.stderr).join(), /back from the store: 2 topics, nothing missing/)
  const table = await whenHealthy(again[0], 'table')
  const events = await whenHealthy(again[0], 'events')
  const last = Number(table.at(-1))
  assert.ok(last >= before - 1 && last < round - 1, `round ${last} is between ${before} and ${round}`)
  assert.ok(table.length < keys * last, 'it was compacted')
  assert.deepEqual(table.slice(-keys), Array(keys).fill(`${last}`))
  const lastEvent = Number(events.at(-1) ?? last)
  assert.ok(lastEvent === last || lastEvent === last - 1, `${lastEvent} follows ${last}`)
})

it('a backup of the object store is incremental, and restores only if it is intact and the target is unused', async () => {
  await using at = await site(busy)
  const node = await at.start('node', ...at.stateless())
  const cli = cliAt(node)
  await withOrders(node, ['one', 'two', 'three'], ...configs('tidelog.segment.records=1', 'segment.ms=1'))
  await eventually(waitMs, 'uploads', async () => (await at.objects(/\/p\/.*\/\d{20}\./)).length >= 2)
  await node.stop()
  const backUp = ['backup', at.pathOf('backups'), '--store', at.pathOf('store'), '--keep', '1', '--output', 'json']
  await cli.json(backUp)
  const { path, newBytes } = (await cli.json(backUp)) as Made
  assert.equal(newBytes, 0)
  await rm((await at.objects(/\/p\/.*\/\d{20}\./))[0] as string)
  const lacking = await cli.run(backUp)
  assert.deepEqual([lacking.code, /lacks 1 object .*earlier backups are kept/.test(lacking.stderr)], [1, true])

  const restore = (store: string) => cli.run(['restore', path, '--store', at.pathOf(store)])
  assert.match((await restore('store')).stderr, /is not empty/)
  assert.match((await cli.run(['restore', path, '-D', at.pathOf('dir')])).stderr, /give --store URL/)
  await mkdir(at.pathOf('second'))
  await writeFile(join(at.pathOf('second'), 'about this bucket.txt'), '')
  assert.equal((await restore('second')).code, 0)
  assert.deepEqual(await whenHealthy(await at.start('new', ...at.stateless('second'))), ['one', 'two', 'three'])
  const segment = (await readdir(path, { recursive: true })).find(name => /\/\d{20}\./.test(name)) as string
  await writeFile(join(path, segment), 'corrupt')
  assert.match((await restore('third')).stderr, /does not match its checksum/)
  assert.match(await refusalOf(at.spawn('half', ...at.stateless('third'))), /no metadata of cluster/)
})

it('a backup of the object store warns that it lacks records on `--journal-store` volumes, and restores the rest', async () => {
  await using at = await site()
  const first = await withOrders(await at.start('node', ...at.stateless()), ['in the store'])
  await first.stop()
  const second = await at.start('node', ...at.stateless(), '--journal-store', at.pathOf('volume'))
  const cli = cliAt(second)
  await produce(second, 'on the volume')
  const advice = /lacks the records that were only on --journal-store volumes.*once with --accept-data-loss/
  assert.match((await cli.run(['backup', at.pathOf('backups')])).stderr, advice)
  assert.match((await cli.run(['restore', at.pathOf('backups'), '--store', at.pathOf('new')])).stderr, advice)
  const restored = await at.start('other', ...at.stateless('new'), '--accept-data-loss')
  assert.deepEqual(await whenHealthy(restored), ['in the store'])
})

it('a backup of the object store includes diskless topics, and `--restore` brings them back', async () => {
  await using at = await site({ 'tidelog.store.metadata.ms': 200 })
  const node = await at.start('node', '--store', at.pathOf('store'))
  const cli = cliAt(await withOrders(node, ['one'], ...configs('tidelog.flush=store')))
  assert.match((await cli.run(['backup', at.pathOf('disks')])).stderr, /tidelog backup --store URL copies them/)
  await cli.text(['backup', at.pathOf('backups'), '--store', at.pathOf('store')])
  const { stderr } = await cli.run(['restore', at.pathOf('backups'), '--store', at.pathOf('new')])
  assert.match(stderr, /start one node with --store .* --restore and an empty data directory/)
  assert.deepEqual(await whenHealthy(await at.start('other', '--store', at.pathOf('new'), '--restore')), ['one'])
})
