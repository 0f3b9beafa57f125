/** A broker in 256 MiB, as the manual promises, with all features at work together. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { builtPackage } from '../support/built-package.ts'
import { Cli } from '../support/cli.ts'
import { ask, json } from '../support/http.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { MemoryGroup } from '../support/memory-group.ts'
import { apiAt } from '../support/openapi.ts'
import { registryAt } from '../support/registry.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'

const mib = 1 << 20
/** Of 1000 bytes each, so that each topic is larger than the memory. */
const records = { tiered: 300_000, diskless: 280_000 }
const keys = 150_000
const waitMs = 180_000

const topics = {
  tiered: { 'remote.storage.enable': 'true', 'segment.bytes': String(64 * mib), 'local.retention.ms': '1' },
  diskless: { 'tidelog.flush': 'store' },
  orders: { 'tidelog.flush': 'store' },
  table: { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': '1000', 'segment.ms': '1000' },
}

const set = {
  'remote.log.manager.task.interval.ms': 500,
  'log.retention.check.interval.ms': 500,
  'log.cleaner.backoff.ms': 500,
  'tidelog.store.roll.ms': 20_000,
  'tidelog.store.cache.bytes': 0,
}

async function metric({ httpPort }: Tidelog, name: string): Promise<number> {
  return Number(new RegExp(`^${name} (\\S+)$`, 'm').exec((await ask(httpPort, '/metrics')).text)?.[1])
}

async function succeed(run: ReturnType<typeof kcat>): Promise<string> {
  const { code, stdout, stderr } = await run
  assert.equal(code, 0, stderr)
  return stdout
}

function produce({ address }: Tidelog, topic: keyof typeof records): Promise<string> {
  const load = `--records ${records[topic]} --size 1000 --batch-records 900 --in-flight 20`
  return new Cli(address).text(['bench', 'producer', '--topic', topic, ...load.split(' ')])
}

async function consume({ address, httpPort }: Tidelog, topic: keyof typeof records): Promise<void> {
  const { partitions } = await json<{ partitions: { end: number }[] }>(httpPort, `/api/v1/topics/${topic}`)
  const stored = partitions.reduce((sum, { end }) => sum + end, 0)
  assert.ok(stored >= records[topic], topic)
  const args = ['-G', `readers-of-${topic}`, '-o', 'beginning', '-e', '-q', '-f', '.', topic]
  assert.equal((await succeed(kcat(address, args, { waitMs }))).length, stored, topic)
}

/** Compressed records, for the compute and compaction threads. */
function updateTable({ address }: Tidelog): Promise<string> {
  const input = Array.from({ length: 2 * keys }, (_, i) => `key-${i % keys}:${String(i).repeat(20)}\n`).join('')
  const args = ['-P', '-t', 'table', '-K', ':', '-z', 'zstd', '-X', 'enable.idempotence=true']
  return succeed(kcat(address, args, { input, waitMs }))
}

async function commitTransaction({ address }: Tidelog): Promise<void> {
  const options = { brokers: [address], transactionalId: 'writer', timeoutMs: 60_000 }
  await using producer = await TransactionalProducer.open({ ...options, topic: 'orders', version: 2 })
  await producer.send(0, 'one')
  await producer.end(true)
}

/** A queue on the tiered topic, pages of records and the metrics, again and again until `work` is done. */
async function useHttpDuring({ httpPort }: Tidelog, work: Promise<unknown>): Promise<void> {
  let isDone = false
  const using = async () => {
    const api = apiAt(httpPort)
    while (!isDone) {
      const take = { topic: 'tiered', max: 1000, waitMs: 200 }
      const { body } = await api<{ records?: { receipt: string }[] }>('POST', '/api/v1/groups/workers/take', take)
      const acknowledgements = (body.records ?? []).map(({ receipt }) => ({ receipt, type: 'accept' }))
      if (acknowledgements.length > 0)
        await api('POST', '/api/v1/groups/workers/acknowledge', { topic: 'tiered', acknowledgements })
      for (const path of ['/api/v1/topics/diskless/records?limit=500', '/api/v1/topics/table/records', '/metrics'])
        assert.ok([200, 503].includes((await ask(httpPort, path)).status), path)
    }
  }
  const ended = work.finally(() => {
    isDone = true
  })
  await Promise.all([ended, using()])
}

async function workIn256MiB(t: TestContext, folder: string, store: string): Promise<void> {
  await using group = MemoryGroup.make(256 * mib)
  if (group === null) return t.skip('needs the right to make a memory cgroup')
  // As users have it: run from its sources, every thread also holds a compiler.
  await using built = await builtPackage()
  const program = join(built.path, 'bin', 'tidelog.cjs')
  const options = { program, dataDir: join(folder, 'data'), httpPort: 0, flags: ['--store', store], env: s3Environment }
  const run = async (more: object, work: (tidelog: Tidelog) => Promise<void>) => {
    let peakBytes = 0
    const watch = setInterval(() => {
      peakBytes = Math.max(peakBytes, group.anonymousBytes)
    }, 20)
    try {
      await using tidelog = await Tidelog.start({
        ...options,
        under: [...group.under, process.execPath],
        set: { ...set, ...more },
      })
      await Promise.race([work(tidelog), tidelog.exited.then(() => assert.fail(tidelog.stderr))])
      await tidelog.kill()
    } finally {
      clearInterval(watch)
      t.diagnostic(`at most ${Math.round(peakBytes / mib)} MiB, without the cache of files`)
      assert.equal(group.kills, 0, 'kills for lack of memory')
    }
  }

  await run({ 'remote.log.manager.task.interval.ms': 3_600_000 }, async tidelog => {
    const api = apiAt(tidelog.httpPort)
    for (const [name, configs] of Object.entries(topics))
      assert.equal((await api('POST', '/api/v1/topics', { name, partitions: 4, configs })).status, 201)
    assert.equal((await api('POST', '/api/v1/groups/workers/setup', { topic: 'tiered' })).status, 200)
    const producing = [produce(tidelog, 'tiered'), produce(tidelog, 'diskless'), updateTable(tidelog)]
    await useHttpDuring(tidelog, Promise.all(producing))
    await commitTransaction(tidelog)
    assert.ok((await metric(tidelog, 'tidelog_archive_lag_bytes')) > 256 * mib, 'the restart has a backlog')
  })

  await run({}, async tidelog => {
    const isAt = async (name: string, isSo: (value: number) => boolean) =>
      eventually(waitMs, name, async () => isSo(await metric(tidelog, name)), 500)
    const working = async () => {
      await Promise.all([updateTable(tidelog), isAt('tidelog_archive_lag_bytes', bytes => bytes === 0)])
      await Promise.all([consume(tidelog, 'tiered'), consume(tidelog, 'diskless'), produceMore(tidelog)])
      await isAt('tidelog_compaction_removed_records_total', removed => removed >= keys)
    }
    await useHttpDuring(tidelog, working())
    assert.deepEqual(await json(tidelog.httpPort, '/readyz'), { status: 'ready' })
  })
}

/** To a tiered and a diskless topic of their own, so that the consumers' counts hold. */
function produceMore({ address }: Tidelog): Promise<unknown> {
  const load = 'bench producer --records 100000 --size 1000 --batch-records 900 --in-flight 20 --config'.split(' ')
  const configs = [['tidelog.flush=store'], ['remote.storage.enable=true', '--config', `segment.bytes=${16 * mib}`]]
  return Promise.all(configs.map(config => new Cli(address).text([...load, ...config])))
}

describe('a broker with 256 MiB of memory', () => {
  it('runs all features at once with a folder as its store, also after a kill', { skip: withoutKcat }, async t => {
    await using dir = await tempDir()
    await workIn256MiB(t, dir.path, join(dir.path, 'store'))
  })

  it('runs all features at once with S3, also after a kill', { skip: withoutKcat || skipWithoutS3 }, async t => {
    await using dir = await tempDir()
    await using server = await S3Server.start(join(dir.path, 's3'))
    await workIn256MiB(t, dir.path, server.storeUrl())
  })
})

it('a broker with 256 MiB of memory searches and compacts a segment that decompresses to 360 MB', async t => {
  await using group = MemoryGroup.make(256 * mib)
  if (group === null) return t.skip('needs the right to make a memory cgroup')
  await using dir = await tempDir()
  await using built = await builtPackage()
  const program = join(built.path, 'bin', 'tidelog.cjs')
  const under = [...group.under, process.execPath]
  await using tidelog = await Tidelog.start({ program, under, dataDir: dir.path, httpPort: 0, set })
  const api = apiAt(tidelog.httpPort)
  const work = async () => {
    await api('POST', '/api/v1/topics', { name: 'table', configs: { 'compression.type': 'lz4' } })
    for (let n = 0; n <= 400; n++) {
      const records = [{ key: 'k', value: n < 400 ? 'a'.repeat(900_000) : 'the last' }]
      assert.equal((await api('POST', '/api/v1/topics/table/records', { records })).status, 200)
    }
    assert.equal(JSON.parse((await api('GET', '/api/v1/topics/table/export?search=last')).text).offset, 400)
    const configs = Object.entries(topics.table).flatMap(([name, value]) => ['--add-config', `${name}=${value}`])
    await new Cli(tidelog.address).text(['topic', 'config', 'table', ...configs])
    const isCompacted = async () => (await metric(tidelog, 'tidelog_compaction_removed_records_total')) === 400
    await eventually(waitMs, 'compaction', isCompacted, 500)
  }
  await Promise.race([work(), tidelog.exited.then(() => assert.fail(`${group.kills} kills for lack of memory`))])
})

it('a broker with 256 MiB of memory lists a full schema registry for eight clients at once', async t => {
  await using group = MemoryGroup.make(256 * mib)
  if (group === null) return t.skip('needs the right to make a memory cgroup')
  await using built = await builtPackage()
  await using dir = await tempDir()
  const program = join(built.path, 'bin', 'tidelog.cjs')
  await using tidelog = await Tidelog.start({
    program,
    dataDir: dir.path,
    httpPort: 0,
    under: [...group.under, process.execPath],
  })
  const registry = registryAt(`http://127.0.0.1:${tidelog.httpPort}`)
  const large = (n: number) => ({ schema: JSON.stringify({ type: 'long', note: String(n).padEnd(130_000, 'x') }) })
  for (let n = 0; n < 129; n++) await registry.add(`s${n}`, large(n))
  await registry.refuses(42209, 'POST /subjects/more/versions', large(-1))
  const counts = await Promise.allSettled(
    Array.from({ length: 8 }, async () => (await registry.ok('GET /schemas')).length),
  )
  assert.equal(group.kills, 0, 'kills for lack of memory')
  assert.deepEqual(counts, Array(8).fill({ status: 'fulfilled', value: 129 }))
})

it('a broker with 256 MiB of memory outlives a batch that decompresses to 60 MB, and more memory erases it', async t => {
  await using group = MemoryGroup.make(256 * mib)
  if (group === null) return t.skip('needs the right to make a memory cgroup')
  await using dir = await tempDir()
  await using built = await builtPackage()
  const program = join(built.path, 'bin', 'tidelog.cjs')
  const options = { program, dataDir: dir.path, httpPort: 0, set: { ...set, 'tidelog.erase.within.ms': 4000 } }
  const erasedMs = async (tidelog: Tidelog) =>
    1000 * (await metric(tidelog, 'tidelog_erased_through_timestamp_seconds{place="disk"}'))
  await using small = await Tidelog.start({ ...options, under: [...group.under, process.execPath] })
  const cli = new Cli(small.address)
  const write = (topic: string, megabytes: number) => {
    const input = `k:${'row '.repeat(1000)}\n`.repeat(megabytes * 250)
    const oneBatch = ['batch.size=99000000', 'message.max.bytes=99000000', 'linger.ms=5000']
    const flags = [...oneBatch, `batch.num.messages=${megabytes * 250}`].flatMap(one => ['-X', one])
    return kcat(small.address, ['-P', '-t', topic, '-K', ':', '-z', 'gzip', ...flags], { input, waitMs })
  }
  const trim = async (topic: string) => {
    await cli.text(['topic', 'trim', topic, '--before', '7', '--yes'])
    return Date.now()
  }
  const work = async () => {
    for (const name of ['fits', 'trimmed', 'table']) await cli.text(['topic', 'create', name, '--partitions', '1'])
    await succeed(write('fits', 16))
    const fittingMs = await trim('fits')
    await eventually(waitMs, 'erasure', async () => (await erasedMs(small)) > fittingMs, 200)

    for (const name of ['trimmed', 'table']) await succeed(write(name, 60))
    const trimmedMs = await trim('trimmed')
    const configs = Object.entries(topics.table).flatMap(([name, value]) => ['--add-config', `${name}=${value}`])
    await cli.text(['topic', 'config', 'table', ...configs])
    assert.match((await write('table', 60)).stderr, /too large/)
    assert.match(await succeed(kcat(small.address, ['-Q', '-t', 'table:0:1'])), /offset 0/)
    assert.match((await ask(small.httpPort, '/api/v1/topics/table/records')).text, /"unreadable":\[\{.*memory limit/)
    for (const name of ['trimmed', 'table'])
      await eventually(waitMs, `the log names ${name}`, () => RegExp(`${name}.*memory limit`).test(small.stderr), 200)
    for (const note of ['BATCH_EXCEEDS_MEMORY', 'ERASURE_LATE'])
      await eventually(waitMs, note, async () => (await ask(small.httpPort, '/api/v1/health')).text.includes(note), 200)
    return trimmedMs
  }
  const killed = small.exited.then(() => assert.fail(`${group.kills} kills for lack of memory`))
  const trimmedMs = await Promise.race([work(), killed])
  await small.kill()

  await using more = MemoryGroup.make(1024 * mib)
  await using large = await Tidelog.start({ ...options, under: [...more!.under, process.execPath] })
  await eventually(waitMs, 'erasure', async () => (await erasedMs(large)) > trimmedMs, 200)
  const isCompacted = async () => (await metric(large, 'tidelog_compaction_removed_records_total')) === 14_999
  await eventually(waitMs, 'compaction', isCompacted, 200)
})
