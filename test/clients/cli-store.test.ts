/** `tidelog store`, as scripts use it. */
import assert from 'node:assert/strict'
import { access, copyFile, readdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { CarelessS3 } from '../support/careless-s3.ts'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { s3Environment } from '../support/s3-server.ts'
import { quick, send, whenStored } from '../support/stored.ts'
import { pathsIn, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { eventually } from '../support/waiting.ts'

interface Cost {
  readonly requests: readonly { readonly operation: string; readonly perDay: number; readonly dollarsPerDay: number }[]
  readonly topics: readonly {
    readonly name: string
    readonly bytes: number
    readonly requestsPerDay: number
    readonly dollarsPerDay: number
  }[]
  readonly others: { readonly requestsPerDay: number; readonly dollarsPerDay: number }
  readonly dollarsPerDay: number
}

describe('tidelog store', { timeout: 180_000 }, () => {
  it('check passes for a directory, and refuses a URL with credentials without printing them', async () => {
    await using dir = await tempDir()
    const cli = new Cli('localhost:1')
    const { stdout, code } = await cli.run(['store', 'check', dir.path, '--races', '10', '-o', 'json'])
    assert.equal(code, 0)
    const found = JSON.parse(stdout) as { try: string; good: boolean }[]
    assert.deepEqual(
      found.map(({ good }) => good),
      [true, true, true, true, true, true],
    )
    const wrong = await cli.run(['store', 'check', 's3://me:hush@logs'])
    assert.equal(wrong.code, 78)
    assert.doesNotMatch(wrong.stderr, /hush/)
  })

  it('`check` fails if the credentials do not allow deleting objects', async () => {
    await using s3 = await CarelessS3.start()
    Object.assign(s3, { deletes: 'denied per key', sendsVersionIds: true })
    const { stderr, code } = await new Cli('localhost:1', s3Environment).run([
      'store',
      'check',
      s3.storeUrl,
      '--races',
      '10',
    ])
    assert.equal(code, 1)
    assert.match(stderr, /does not delete objects \(AccessDenied/)
    await using dir = await tempDir()
    const options = { dataDir: join(dir.path, 'data'), httpPort: 0, set: quick, flags: ['--store', s3.storeUrl] }
    let topics = 0
    // Each start uploads a snapshot, and the fourth displaces one.
    await eventually(60_000, 'a failed delete of a metadata snapshot', async () => {
      await using tidelog = await Tidelog.start({ ...options, env: s3Environment })
      await new Cli(tidelog.address).run(['topic', 'create', `t${topics++}`, '--partitions', '1'])
      const metrics = await (await fetch(`http://127.0.0.1:${tidelog.httpPort}/metrics`)).text()
      if (!/^tidelog_store_failed_deletes_total [1-9]/m.test(metrics)) return false
      assert.match(metrics, /^tidelog_store_versioned 1$/m)
      await tidelog.logs(/does not delete objects \(AccessDenied/)
      await tidelog.logs(/keeps deleted objects as noncurrent versions/)
      return true
    })
  })

  it('`check` detects an S3 server without conditional puts, and tiered storage still works on it', async () => {
    await using s3 = await CarelessS3.start()
    const { stdout, code } = await new Cli('localhost:1', s3Environment).run([
      'store',
      'check',
      s3.storeUrl,
      '-o',
      'json',
    ])
    assert.equal(code, 0)
    const found = JSON.parse(stdout) as { try: string; good: boolean }[]
    const good = Object.fromEntries(found.map(one => [one.try, one.good]))
    assert.deepEqual(good, {
      'reads back': true,
      'checks sums': false,
      'short ends': true,
      'only new': false,
      deletes: true,
      'no versions': true,
    })
    await using dir = await tempDir()
    const options = { dataDir: join(dir.path, 'data'), httpPort: 0, set: quick, flags: ['--store', s3.storeUrl] }
    await using tidelog = await Tidelog.start({ ...options, env: s3Environment })
    const cli = new Cli(tidelog.address)
    await cli.run(['topic', 'create', 'clicks', '--partitions', '1', '--config', 'remote.storage.enable=true'])
    await send(tidelog, 'clicks', ['x'])
    await whenStored(s3.storeUrl, { clicks: 1 })
  })

  it('`cost` counts the bytes of each partition in a three-node cluster only once', async () => {
    await using dir = await tempDir()
    const set = Object.entries(quick).flatMap(([name, value]) => ['--set', `${name}=${value}`])
    await using cluster = await LocalCluster.start(['--store', dir.path, ...set])
    const { kafka: port, http: httpPort } = cluster.node(1)
    const cli = new Cli(`localhost:${port}`)
    await cli.run(['topic', 'create', 'clicks', '--partitions', '3', '--config', 'remote.storage.enable=true'])
    for (const partition of [0, 1, 2]) await send({ port, httpPort }, 'clicks', ['x'.repeat(5_000)], partition)
    await eventually(60_000, 'the bytes of three partitions, each once', async () => {
      const { topics } = JSON.parse((await cli.run(['store', 'cost', '-o', 'json'])).stdout) as Cost
      return Math.floor((topics.find(({ name }) => name === 'clicks')?.bytes ?? 0) / 5_000) === 3
    })
  })

  it('cost reports the bytes, requests and dollars of a broker, by topic and in total', async () => {
    await using dir = await tempDir()
    const store = join(dir.path, 'store')
    await using tidelog = await Tidelog.start({
      dataDir: join(dir.path, 'data'),
      httpPort: 0,
      set: quick,
      flags: ['--store', store],
    })
    const cli = new Cli(tidelog.address)
    await cli.run(['topic', 'create', 'clicks', '--partitions', '1', '--config', 'remote.storage.enable=true'])
    await send(tidelog, 'clicks', ['x'.repeat(5_000)])
    await whenStored(store, { clicks: 1 })
    const { stdout, stderr } = await cli.run(['store', 'cost', '-o', 'json', '--prices', '1,1,3000000000'])
    assert.equal(stderr, '')
    const cost = JSON.parse(stdout) as Cost
    const clicks = cost.topics.find(({ name }) => name === 'clicks')
    assert.ok(clicks !== undefined && clicks.bytes > 5_000)
    // One put, and one get that reads it back.
    assert.ok(clicks.requestsPerDay > 0)
    assert.ok(Math.abs(clicks.dollarsPerDay - clicks.bytes * 0.1 - clicks.requestsPerDay / 1000) < 0.01)
    const all = cost.topics.reduce((sum, topic) => sum + topic.dollarsPerDay, cost.others.dollarsPerDay)
    assert.ok(Math.abs(cost.dollarsPerDay - all) < 0.01)
    assert.ok(cost.others.requestsPerDay > 0, 'copies of the metadata are of no topic')
    const metrics = await (await fetch(`http://127.0.0.1:${tidelog.httpPort}/metrics`)).text()
    const spent = [...metrics.matchAll(/^tidelog_store_dollars_total\{what="(\w+)"\} (.+)$/gm)]
    const dollars = new Map(spent.map(([, what, value]) => [what, Number(value)]))
    for (const what of ['room', 'upload', 'metadata']) assert.ok((dollars.get(what) ?? 0) > 0, `${what}: ${metrics}`)
    const swept = await cli.run(['store', 'sweep', '--yes', '-o', 'json'])
    assert.deepEqual(JSON.parse(swept.stdout), { orphans: 0, removed: 0, stopped: null, examples: [] })
    assert.match(swept.stderr, /the sweep is running/)
    const put = cost.requests.find(({ operation }) => operation === 'put')
    assert.ok(put !== undefined && put.perDay > 0 && Math.abs(put.dollarsPerDay - put.perDay / 1000) < 0.01)
  })

  it('`sweep --yes` resumes a cleanup that stopped at too many unreferenced objects, and deletes only those', async () => {
    await using dir = await tempDir()
    const store = join(dir.path, 'store')
    // The rounds are as short as what they wait for.
    const set = { ...quick, 'remote.log.manager.task.interval.ms': 1, 'tidelog.store.sweep.age.ms': 256 }
    const start = () => Tidelog.start({ dataDir: join(dir.path, 'data'), set, flags: ['--store', store] })
    {
      await using before = await start()
      const cli = new Cli(before.address)
      await cli.run(['topic', 'create', 'clicks', '--partitions', '1', '--config', 'remote.storage.enable=true'])
      await send(before, 'clicks', ['x'])
      await whenStored(store, { clicks: 1 })
    }
    const object = pathsIn(store).find(name => /\/p\/.*\/0+\.\d+-\d+-\d+$/.test(name))
    assert.ok(object !== undefined)
    // As many lives would leave behind that were ended while they uploaded. Nobody sweeps meanwhile, who would take the first ones before
    // the last are there.
    const orphans = Array.from({ length: 120 }, (_, i) => join(store, object.replace(/\d+$/, String(1_000 + i))))
    for (const orphan of orphans) await copyFile(join(store, object), orphan)
    await using tidelog = await start()
    const cli = new Cli(tidelog.address)
    const left = async () => {
      const names = new Set(await readdir(dirname(join(store, object))))
      return orphans.filter(path => names.has(basename(path))).length
    }
    const ask = async (...flags: string[]) => {
      const { stdout, stderr } = await cli.run(['store', 'sweep', '-o', 'json', ...flags])
      return { ...(JSON.parse(stdout) as { stopped: string | null; removed: number; examples: string[] }), stderr }
    }
    const told = await eventually(30_000, 'the sweep to stop', async () => {
      const found = await ask()
      return found.stopped === null ? null : found
    })
    assert.match(told.stderr, /the sweep has stopped: 120 of 121 objects .* add --yes/)
    assert.equal(told.examples.length, 10)
    assert.equal(await left(), 120)
    assert.match((await ask('--yes')).stderr, /the sweep has resumed/)
    await eventually(30_000, 'the orphans to go', async () => (await left()) === 0)
    await access(join(store, object))
    assert.equal((await ask()).removed, 120)
  })
})
