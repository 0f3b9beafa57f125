/** Real processes erase what is deleted: from their disks, from the store, and from later backups. */
import assert from 'node:assert/strict'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '../../src/queue.ts'
import { folderOf } from '../released/releases.ts'
import { unpack } from '../support/archive.ts'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { ask } from '../support/http.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

const quick = {
  'log.retention.check.interval.ms': 200,
  'log.segment.delete.delay.ms': 100,
  'log.cleaner.backoff.ms': 200,
  'remote.log.manager.task.interval.ms': 200,
  'tidelog.store.metadata.ms': 200,
  'offsets.topic.num.partitions': 2,
  'tidelog.journal.bytes': 32 << 20,
}
const set = { ...quick, 'tidelog.erase.within.ms': 8000 }
const waitMs = 90_000
const markOf = (name: string) => `${name}@example.test`

/** The names whose marks are in any file below the folder. */
function foundIn(folder: string, names: readonly string[]): string[] {
  const found = new Set<string>()
  for (const path of pathsIn(folder)) {
    try {
      if (!statSync(join(folder, path)).isFile()) continue
      const bytes = readFileSync(join(folder, path))
      for (const name of names) if (bytes.includes(markOf(name))) found.add(name)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
  return names.filter(name => found.has(name))
}

/** Waits until the node's metric says that it has erased all that was deleted by now, on its disk and in the store. */
async function untilErased(httpPort: number, places: number): Promise<void> {
  const nowMs = Date.now()
  const isErased = async () => {
    const times = [...(await ask(httpPort, '/metrics')).text.matchAll(/^tidelog_erased_through\S+ (\S+)$/gm)]
    return times.length === places && times.every(([, seconds]) => Number(seconds) * 1000 > nowMs)
  }
  await eventually(waitMs, 'erasure', isErased, 500)
}

async function plant(cli: Cli, name: string, ...configs: string[]): Promise<void> {
  await cli.text(['topic', 'create', name, '--partitions', '1', ...configs.flatMap(one => ['--config', one])])
  await cli.text(['produce', name], `${markOf(name)}\n${name.startsWith('partly') ? 'later\n' : ''}`)
}

test('deleted, trimmed and expired records are erased from all disks and the object store, but not from backups', async () => {
  await using dir = await tempDir()
  const store = join(dir.path, 'store')
  const backups = join(dir.path, 'backups')
  const sets = Object.entries(set).flatMap(([name, value]) => ['--set', `${name}=${value}`])
  await using cluster = await LocalCluster.start(['--store', store, ...sets])
  const cli = new Cli(`127.0.0.1:${cluster.node(1).kafka}`)
  const places = {
    disk: [],
    tiered: ['remote.storage.enable=true', 'segment.ms=500'],
    diskless: ['tidelog.flush=store'],
  }
  const namesOf = (way: string) => Object.keys(places).map(place => `${way}-${place}`)
  const all = ['deleted', 'trimmed', 'partly', 'expired', 'kept'].flatMap(namesOf)
  await Promise.all(all.map(name => plant(cli, name, ...places[name.split('-')[1] as keyof typeof places])))
  const inStore = all.filter(name => !name.endsWith('-disk'))
  await eventually(waitMs, 'the uploads', () => foundIn(store, inStore).length === inStore.length, 200)
  await cli.text(['backup', backups, '--one-node'])
  const [earlier] = readdirSync(backups).filter(name => /^\d/.test(name)) as [string]
  const backedUp = foundIn(join(backups, earlier), all)
  assert.ok(backedUp.includes('deleted-disk'))

  await Promise.all([
    ...namesOf('deleted').map(name => cli.text(['topic', 'rm', name, '--yes'])),
    ...namesOf('trimmed').map(name => cli.text(['topic', 'trim', name, '--before', 'end', '--yes'])),
    ...namesOf('partly').map(async name => {
      const { stderr } = await cli.run(['topic', 'trim', name, '--before', '1', '--yes'])
      assert.equal(stderr, `topic ${name}: deleted 1 record\n`)
    }),
    ...namesOf('expired').map(name => cli.text(['topic', 'config', name, '--add-config', 'retention.ms=1'])),
  ])
  const read = (name: string) => cli.text(['consume', name])
  for (const name of namesOf('expired')) await eventually(waitMs, 'retention', async () => (await read(name)) === '')
  await Promise.all([...cluster.nodes.values()].map(({ http }) => untilErased(http, 2)))

  // The cache copy of a diskless segment may be in memory only.
  const onDisks = foundIn(cluster.dataDir, all).filter(name => name !== 'kept-diskless')
  assert.deepEqual(onDisks, ['kept-disk', 'kept-tiered'])
  assert.deepEqual(foundIn(store, all), ['kept-tiered', 'kept-diskless'])
  await cli.text(['backup', backups, '--one-node'])
  const later = readdirSync(backups).find(name => /^\d/.test(name) && name !== earlier) as string
  assert.deepEqual(foundIn(join(backups, later), all), ['kept-disk', 'kept-tiered'])
  assert.deepEqual(foundIn(join(backups, earlier), all), backedUp)
  for (const name of namesOf('kept')) assert.equal(await read(name), `${markOf(name)}\n`)
  for (const name of namesOf('partly')) assert.equal(await read(name), 'later\n')
})

test('a job, its result, its errors and its discarded dead letter are erased after their retention', async () => {
  await using dir = await tempDir()
  const options = { dataDir: dir.path, httpPort: 0, set: { ...set, 'log.retention.ms': 3000 } }
  await using tidelog = await Tidelog.start(options)
  await using connection = connect(`http://127.0.0.1:${tidelog.httpPort}`)
  const retention = { retentionMs: 3000, keepResultsMs: 3000, keepHistory: true }
  await using queue = await connection.queue<string>('mail', { ...retention, attempts: 1, deadLetters: 'dlq.mail' })
  queue.work(({ id }) => (id?.startsWith('done') ? markOf('result') : Promise.reject(new Error(markOf(`error-${id}`)))))
  for (const id of ['done', 'first', 'last']) {
    await queue.add({ id, value: markOf('job') })
    await queue.result(id).catch(() => {})
  }
  await queue.schedule('daily', { everyMs: 86_400_000 }, { value: markOf('schedule') })
  const marks = ['job', 'result', 'error-first', 'error-last', 'schedule']
  assert.deepEqual(foundIn(dir.path, marks), marks)
  await queue.unschedule('daily')
  await eventually(waitMs, 'the dead letters', async () => (await queue.info()).deadLettersWaiting === 0)
  assert.equal(await queue.discardDead(), 2)
  await eventually(waitMs, 'the end of the last error', async () => (await queue.info()).lastError === null)
  await eventually(waitMs, 'erasure', () => foundIn(dir.path, marks).length === 0, 500)
  await queue.add({ id: 'done too', value: 'again' })
  assert.equal(await queue.result('done too'), markOf('result'))
  assert.deepEqual(tidelog.logged('error'), [])
})

test('deleted records that release 0.6.0 left on disk are erased', async () => {
  await using dir = await tempDir()
  // It has deleted two topics and trimmed one. The mark of `stale` is in spare journal files, and behind the entries of live ones.
  unpack(join(folderOf('1db316c'), 'deleted.tar.gz'), dir.path)
  const names = ['stale', 'deleted', 'trimmed', 'kept']
  assert.deepEqual(foundIn(dir.path, names), names)
  const options = { dataDir: join(dir.path, 'data'), httpPort: 0, set: { ...set, 'log.retention.ms': -1 } }
  await using tidelog = await Tidelog.start(options)
  await untilErased(tidelog.httpPort, 1)
  assert.deepEqual(foundIn(dir.path, names), ['kept'])
  assert.equal(await new Cli(tidelog.address).text(['consume', 'kept']), `${markOf('kept')}\n`)
})
