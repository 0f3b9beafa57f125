/** The real process loses its disk and comes back from its object store, a folder here; and what it refuses to do there. */
import assert from 'node:assert/strict'
import { cp, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import {
  clientOf,
  commit,
  quick,
  readAs,
  refusal,
  send,
  whenReady,
  whenStored,
  whyNotReady,
} from '../support/stored.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { runTidelog, Tidelog, type TidelogOptions } from '../support/tidelog.ts'

/** Loses the disk of a node whose flags name `store`, restores it, and goes on. */
async function loseAndRestore(options: TidelogOptions, store: string): Promise<void> {
  const values = Array.from({ length: 500 }, (_, i) => `record ${i}`)
  {
    await using tidelog = await Tidelog.start(options)
    const admin = clientOf(tidelog).admin()
    await admin.connect()
    const configEntries = [{ name: 'remote.storage.enable', value: 'true' }]
    await admin.createTopics({ topics: [{ topic: 'clicks', numPartitions: 2, configEntries }] })
    await admin.createTopics({ topics: [{ topic: 'on-disk-only' }, { topic: 'uncounted' }] })
    await admin.disconnect()
    await send(tidelog, 'on-disk-only', ['one', 'two'])
    await tidelog.stop()
  }
  {
    // The start uploads a snapshot, whose high watermarks the restore reports.
    await using tidelog = await Tidelog.start(options)
    // In two segments each.
    for (const partition of [0, 1]) await send(tidelog, 'clicks', values.slice(0, 200), partition)
    await whenStored(store, { clicks: 400 })
    for (const partition of [0, 1]) await send(tidelog, 'clicks', values.slice(200), partition)
    await commit(tidelog, 'readers', 'clicks', [490, 500])
    await commit(tidelog, 'others', 'on-disk-only', [2])
    await whenStored(store, { clicks: 1000, __consumer_offsets: 3 })
    await tidelog.kill()
  }
  await rm(options.dataDir, { recursive: true })

  await using tidelog = await Tidelog.start({ ...options, flags: [...(options.flags ?? []), '--restore'] })
  assert.match(
    tidelog.stderr,
    /topic on-disk-only is restored with 0 records; at least 2 that were not uploaded are lost/,
  )
  assert.match(tidelog.stderr, /warn.*topic uncounted is restored with 0 records; it was not tiered.*lower bound/i)
  assert.match(tidelog.stderr, /topic clicks is restored with 1000 records.*lower bound/)
  const all = [0, 1].flatMap(partition => values.map(value => `${partition}:${value}`)).sort()
  assert.deepEqual(await readAs(tidelog, 'new', 'clicks', 1000), all)
  await send(tidelog, 'clicks', ['after'], 1)
  await send(tidelog, 'on-disk-only', ['three'])
  const rest = values.slice(490).map(value => `0:${value}`)
  assert.deepEqual(await readAs(tidelog, 'readers', 'clicks', 11), [...rest, '1:after'].sort())
  // What it had read is gone, and its offsets belong to new records.
  assert.deepEqual(await readAs(tidelog, 'others', 'on-disk-only', 1), ['0:three'])
  await whenStored(store, { clicks: 1001 })
}

describe('restoring a lost disk from the object store', () => {
  let dir: TempDir
  let store: string
  const at = (name: string, more: Partial<TidelogOptions> = {}): TidelogOptions => ({
    dataDir: join(dir.path, name),
    set: quick,
    ...more,
    flags: ['--store', store, ...(more.flags ?? [])],
  })

  before(async () => {
    dir = await tempDir()
    store = join(dir.path, 'store')
  })
  after(() => dir[Symbol.asyncDispose]())

  it('brings back topics, records and group offsets, and the broker accepts new records', () =>
    loseAndRestore(at('first'), store))

  it('works with an S3 server', { skip: skipWithoutS3 }, async () => {
    await using server = await S3Server.start(join(dir.path, 's3'))
    const url = server.storeUrl()
    await loseAndRestore({ ...at('of s3'), env: s3Environment, flags: ['--store', url] }, url)
  })

  it('brings back users and ACLs, which are enforced as before', async () => {
    const options = at('closed', { flags: ['--store', join(dir.path, 'closed store')] })
    const as = async (user: string, password: string) => {
      const path = join(dir.path, `${user}.properties`)
      await writeFile(path, `security.protocol=SASL_PLAINTEXT\nsasl.username=${user}\nsasl.password=${password}\n`)
      return ['--client-config', path]
    }
    const admin = await as('admin', 'open sesame')
    const alice = await as('alice', 'hightide')
    {
      await using tidelog = await Tidelog.start({ ...options, env: { TIDELOG_FIRST_USER: 'admin:open sesame' } })
      const cli = new Cli(tidelog.address)
      await cli.text(['user', 'add', 'alice', ...admin], 'hightide')
      await cli.text(['acl', 'add', 'alice', 'read', '--topic', 'hers', ...admin])
      await cli.text(['topic', 'create', 'hers', ...admin])
      await cli.text(['topic', 'create', 'secrets', '--config', 'remote.storage.enable=true', ...admin])
      await cli.text(['produce', 'secrets', ...admin], 'one\n')
      await whenStored(join(dir.path, 'closed store'), { secrets: 1 })
    }
    await rm(options.dataDir, { recursive: true })
    await using tidelog = await Tidelog.start({ ...options, flags: [...(options.flags ?? []), '--restore'] })
    const cli = new Cli(tidelog.address)
    assert.equal(await cli.text(['consume', 'secrets', ...admin]), 'one\n')
    assert.equal(await cli.text(['topic', 'ls', '-o', 'name', ...alice]), 'hers\n')
    assert.notEqual((await cli.run(['consume', 'secrets'])).code, 0)
  })

  it('happens only once, even if --restore stays on the command line', async () => {
    await using tidelog = await Tidelog.start(at('first', { flags: ['--restore'] }))
    assert.doesNotMatch(tidelog.stderr, /restored from its store/)
    assert.equal((await readAs(tidelog, 'again', 'clicks', 1001)).length, 1001)
  })

  it('refuses a data directory that has data, and a store directory that does not exist', async () => {
    const before = await readdir(join(dir.path, 'first'))
    await using plain = await Tidelog.start({ dataDir: join(dir.path, 'plain') })
    await plain.stop()
    assert.match(
      await refusal(at('plain', { flags: ['--restore'] })),
      /has data, and --restore fills an empty one only/,
    )
    const elsewhere = { dataDir: join(dir.path, 'new'), flags: ['--restore', '--store', join(dir.path, 'nothing')] }
    assert.match(await refusal(elsewhere), /store .*nothing.*: the folder is gone/)
    assert.deepEqual(
      (await readdir(join(dir.path, 'new'))).filter(name => name !== '.lock'),
      [],
    )
    assert.deepEqual(await readdir(join(dir.path, 'first')), before)
  })

  it('refuses a store without a metadata snapshot of the cluster, and writes nothing', async () => {
    const empty = join(dir.path, 'empty')
    assert.equal((await runTidelog(['store', 'check', empty, '--races', '1'])).code, 0)
    const from = (folder: string, restore: string) => ({
      dataDir: join(dir.path, 'none'),
      flags: ['--store', folder, restore],
    })
    const before = await readdir(empty, { recursive: true })
    const ofAny = /the store has no metadata snapshot of any cluster: nothing can be restored; correct --store/
    assert.match(await refusal(from(empty, '--restore')), ofAny)
    assert.match(
      await refusal(from(store, '--restore=another')),
      /the store has no metadata snapshot of cluster another: nothing can be restored/,
    )
    assert.deepEqual(
      (await readdir(join(dir.path, 'none'))).filter(name => name !== '.lock'),
      [],
    )
    assert.deepEqual(await readdir(empty, { recursive: true }), before)
  })

  it('can be repeated after an interruption, and the half-restored directory is refused without `--restore`', async () => {
    await cp(join(dir.path, 'first', 'metadata'), join(dir.path, 'cut', 'metadata'), { recursive: true })
    assert.match(await refusal(at('cut'), 70), /no file identity, as after an interrupted restore/)
    await using tidelog = await Tidelog.start(at('cut', { flags: ['--restore'] }))
    assert.equal((await readAs(tidelog, 'cut', 'clicks', 1001)).length, 1001)
  })

  it('stops the original node from using the object store, until that node restarts with `--take-over`', async () => {
    const old = at('cut', { httpPort: 0 })
    await using tidelog = await Tidelog.start(old)
    await using heir = await Tidelog.start(at('heir', { flags: ['--restore', '--take-over'], httpPort: 0 }))
    await whenReady(heir)
    await send(tidelog, 'clicks', ['to the old one'])
    assert.match(
      await whyNotReady(tidelog),
      /^STORE_STOPPED: this cluster was restored from its object store elsewhere/,
    )
    await tidelog.stop()
    await using again = await Tidelog.start(old)
    assert.match(await whyNotReady(again), /--take-over to continue here/)
    await again.stop()
    await using taken = await Tidelog.start({ ...old, flags: [...(old.flags ?? []), '--take-over'] })
    await whenReady(taken)
    await send(heir, 'clicks', ['to the heir'])
    assert.match(await whyNotReady(heir), /^STORE_STOPPED/)
    assert.equal((await readAs(taken, 'taken', 'clicks', 1002)).length, 1002)
  })

  it('is refused while the original cluster is running, and needs a cluster id if the store has several', async () => {
    await using living = await Tidelog.start(at('living', { flags: ['--store', join(dir.path, 'shared')] }))
    await using other = await Tidelog.start(at('other', { flags: ['--store', join(dir.path, 'shared')] }))
    const names = await Promise.all(
      [living, other].map(async one => (await clientOf(one).admin().describeCluster()).clusterId),
    )
    const restoring = (flag: string) => at('heir of two', { flags: ['--store', join(dir.path, 'shared'), flag] })
    // It looks for three of these, in which a machine that has much to do must come to make a topic.
    const patient = { set: { ...quick, 'tidelog.store.metadata.ms': 1_500 } }
    await using maker = await KafkaClient.connect(living.port)
    let isOver = false
    const writing = (async () => {
      for (let i = 0; !isOver; i++, await sleep(50)) await maker.createTopic(`topic-${i}`)
    })()
    writing.catch(() => undefined)
    try {
      assert.match(
        await refusal(restoring('--restore')),
        /the store has several clusters \(.*\): name one, as in --restore /,
      )
      assert.match(
        await refusal({ ...restoring(`--restore=${names[0]}`), ...patient }),
        /node 1 of the cluster is running, and has just written to the store/,
      )
    } finally {
      isOver = true
      await writing
    }
    await using heir = await Tidelog.start(restoring(`--restore=${names[1]}`))
    assert.equal((await clientOf(heir).admin().describeCluster()).clusterId, names[1])
  })

  it('leaves a broker that refuses to start without `--store`, and is not ready with a different store', async () => {
    const plain = { dataDir: join(dir.path, 'cut'), set: quick, httpPort: 0 }
    const said = await refusal(plain)
    assert.match(said, /records of .*clicks.* are in the object store .*store: add --store/)
    await using without = await Tidelog.start({ ...plain, flags: ['--store', 'off'] })
    await send(without, 'clicks', ['without a store'])
    await without.stop()
    await using other = await Tidelog.start({ ...plain, flags: ['--store', join(dir.path, 'other')] })
    assert.match(await whyNotReady(other), /^STORE_STOPPED: the object store has no data of this cluster/)
    await send(other, 'clicks', ['with another store'])
  })

  it('leaves a broker that is not ready on an outdated copy of its directory, until `--accept-data-loss`', async () => {
    const old = at('cut', { httpPort: 0 })
    await cp(join(dir.path, 'cut'), join(dir.path, 'backup'), { recursive: true })
    await using tidelog = await Tidelog.start(old)
    await whenReady(tidelog)
    await tidelog.stop()
    const backup = at('backup', { httpPort: 0 })
    await using older = await Tidelog.start(backup)
    assert.match(await whyNotReady(older), /^STORE_STOPPED: .* which is an outdated copy/)
    // Also while it still reads its groups from the store.
    assert.equal((await older.stop()).code, 0, older.stderr)
    await using accepted = await Tidelog.start({ ...backup, flags: [...(backup.flags ?? []), '--accept-data-loss'] })
    await whenReady(accepted)
  })
})
