/** A disk that is full: produce is refused so that clients try again, reads go on, writing resumes when there is room. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { describe, it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { ways } from '../support/both-ways.ts'
import { Cli } from '../support/cli.ts'
import { FailingDrive, withoutFailingDrive } from '../support/failing-drive.ts'
import { GroupMember } from '../support/group-member.ts'
import { ask, json } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { S3Server, s3Environment, skipWithoutS3 } from '../support/s3-server.ts'
import { smallDisk, withoutSmallDisk } from '../support/small-disk.ts'
import { quick, whenStored } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually, soonMs } from '../support/waiting.ts'

const mib = 1 << 20
const sizes = { 'tidelog.journal.bytes': 16 * mib, 'tidelog.log.cache.bytes': 16 * mib }
const topic = 'tides'
const valueBytes = 100_000
const timeoutMs = 1_000

const batchOf = (name: string) =>
  buildBatch([{ key: name, value: Buffer.alloc(valueBytes, name) }], { baseTimestamp: Date.now() })

/** What a test has sent and knows of it. */
class Sent {
  readonly acknowledged = new Map<number, string>()
  /** Timed out: may be there, and may come to be there later. */
  readonly #unknown = new Set<string>()

  /** Sends one; whether it was taken. A refusal must be one that clients retry, and must come soon. */
  async send(client: KafkaClient, name: string): Promise<boolean> {
    const startedMs = performance.now()
    const { error, baseOffset } = await client.produce(topic, 0, batchOf(name), { timeoutMs })
    if (error === 'NONE') {
      this.acknowledged.set(baseOffset, name)
      return true
    }
    if (error === 'REQUEST_TIMED_OUT') this.#unknown.add(name)
    else assert.equal(error, 'KAFKA_STORAGE_ERROR')
    assert.ok(performance.now() - startedMs < timeoutMs + soonMs, 'refused, not left waiting')
    return false
  }

  /** Sends until a refusal that is certain. */
  async sendUntilRefused(client: KafkaClient, what: string): Promise<void> {
    for (let i = 0; i < 5_000; i++) {
      const name = `${what} ${i}`
      if (!(await this.send(client, name)) && !this.#unknown.has(name)) return
    }
    assert.fail('the disk never was full')
  }

  /** Everything acknowledged is at its offset, and nothing is there that was refused. */
  async assertAllThere(client: KafkaClient, maxWaitMs = 0): Promise<void> {
    const records = (await client.readAll(topic, 0, 0, maxWaitMs)).flatMap(batch => batch.records)
    const read = new Map(records.map(({ offset, key, value }) => [offset, { name: String(key), value }]))
    for (const [offset, name] of this.acknowledged) assert.equal(read.get(offset)?.name, name)
    for (const [offset, { name, value }] of read) {
      assert.ok(this.acknowledged.get(offset) === name || this.#unknown.has(name), `${name} was refused, and is there`)
      assert.ok(value?.equals(Buffer.alloc(valueBytes, name)), `${name} is not what was sent`)
    }
  }
}

for (const { name, setting, skip } of ways) {
  const set = { ...sizes, 'tidelog.io.uring': setting }
  describe(`a full disk, written ${name}`, { skip: withoutSmallDisk || skip }, () => fullDiskTests(set))
}

describe('a small volume', { skip: withoutSmallDisk }, () => {
  for (const before of [null, 1024 * mib]) {
    it(`of 256 MB has space for records beside ${before === null ? 'a new' : 'a formerly larger'} journal`, async () => {
      await using disk = await smallDisk(256 * mib)
      const options = { dataDir: `${disk.path}/data`, httpPort: 0 }
      if (before !== null) {
        await using former = await Tidelog.start({ ...options, set: { 'tidelog.journal.bytes': before } })
        const journalBytes = async () =>
          (await json<{ journal: { bytes: number } }>(former.httpPort, '/api/v1/node')).journal.bytes
        await eventually(30_000, 'two large spare files', async () => (await journalBytes()) > 64 * mib, 200)
      }
      await using tidelog = await Tidelog.start(options)
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic(topic)
      const batch = buildBatch([{ value: Buffer.alloc(500_000) }], { baseTimestamp: Date.now() })
      for (let i = 0; i < 340; i++) assert.equal((await client.produce(topic, 0, batch)).error, 'NONE', `batch ${i}`)
      assert.deepEqual(tidelog.logged('error'), [])
    })
  }

  it('without inodes names them as the cause, and continues when there are some', async () => {
    await using disk = await smallDisk(96 * mib)
    await using tidelog = await Tidelog.start({ dataDir: `${disk.path}/data`, set: sizes, httpPort: 0 })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic)
    await disk.leaveInodes(0)
    const sent = new Sent()
    await sent.sendUntilRefused(client, 'before')
    assert.match(tidelog.stderr, /no inodes are left/)
    const cli = new Cli(tidelog.address)
    assert.match((await cli.run(['cluster', 'health'])).stderr, /is full: free some inodes/)
    await disk.leaveInodes(100)
    await cli.text(['cluster', 'health', '--wait', '30s'])
    await sent.assertAllThere(client)
  })

  it('without inodes names them at whichever step of a first start', async () => {
    for (const inodes of [0, 1, 2, 5]) {
      await using disk = await smallDisk(96 * mib)
      await disk.leaveInodes(inodes)
      await using tidelog = Tidelog.spawn({ dataDir: `${disk.path}/data`, set: sizes })
      await tidelog.ended()
      assert.match(tidelog.stderr, /no inodes are left/)
      assert.doesNotMatch(tidelog.stderr, /free some space/)
    }
  })
})

describe('a full btrfs, where overwrites need space', {
  skip: withoutFailingDrive || skipWithout('mkfs.btrfs'),
}, () => {
  it('lets groups commit, and is freed as the manual says, also after a kill', async () => {
    using drive = new FailingDrive('btrfs', '256M')
    await using stack = new AsyncDisposableStack()
    const start = async () =>
      stack.use(
        await Tidelog.start({ dataDir: `${drive.path}/data`, httpPort: 0, set: { 'tidelog.journal.bytes': 32 * mib } }),
      )
    let tidelog = await start()
    const connect = async () => stack.use(await KafkaClient.connect(tidelog.port))
    for (const remedy of [
      ['rm', topic],
      ['trim', topic, '--before', 'end'],
    ]) {
      const sent = new Sent()
      await (await connect()).createTopic(topic, 1, { 'file.delete.delay.ms': 0 })
      const producer = await connect()
      if (remedy[0] === 'rm') {
        for (let i = 0; i < 800; i++) await sent.send(producer, `early ${i}`)
        // Another program takes the last blocks too.
        for (const bs of ['1M', '4K'])
          spawnSync('dd', ['if=/dev/zero', `of=${drive.path}/${bs}`, `bs=${bs}`, 'conv=fsync'])
      }
      await sent.sendUntilRefused(producer, 'before')
      if (remedy[0] === 'trim') {
        await tidelog.kill()
        tidelog = await start()
      }
      await using member = await GroupMember.connect(tidelog.port, {
        group: `${remedy[0]}`,
        topics: [topic],
        sessionTimeoutMs: 60_000,
      })
      assert.equal((await member.enter()).errorCode, 0)
      assert.equal((await member.sync(() => 'all')).error, 'NONE')
      for (let offset = 1; offset <= 100; offset++) assert.equal(await member.commit(topic, offset), 'NONE')
      await sent.assertAllThere(await connect())
      const cli = new Cli(tidelog.address)
      await cli.text(['topic', ...remedy, '--yes'])
      const isHealthy = async () =>
        (await json<{ status: string }>(tidelog.httpPort, '/api/v1/cluster')).status === 'healthy'
      await eventually(90_000, 'free space', isHealthy, 500)
    }
    assert.equal((await (await connect()).produce(topic, 0, batchOf('after'))).error, 'NONE')
  })
})

function fullDiskTests(set: NonNullable<TidelogOptions['set']>): void {
  it('refuses what does not fit, serves what is there, and goes on by itself, again and again', async () => {
    await using disk = await smallDisk(96 * mib)
    await using tidelog = await Tidelog.start({ dataDir: `${disk.path}/data`, set })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic)
    const sent = new Sent()
    for (let round = 0; round < 3; round++) {
      await disk.fill()
      await sent.sendUntilRefused(client, `round ${round}`)
      await sent.assertAllThere(client)
      assert.equal((await client.call(apis.metadata, 9, { topics: null })).topics.length, 1)
      await disk.free()
      let attempts = 0
      await eventually(30_000, 'that writing resumes', () => sent.send(client, `resumed ${round}, ${attempts++}`))
    }
    await sent.assertAllThere(client)
    assert.equal((await tidelog.stop()).code, 0)

    await using again = await Tidelog.start({ dataDir: tidelog.dataDir, set })
    await using reader = await KafkaClient.connect(again.port)
    await sent.assertAllThere(reader)
  })

  it('is no reason not to start after a kill, nor to lose anything', async () => {
    await using disk = await smallDisk(96 * mib)
    const dataDir = `${disk.path}/data`
    const sent = new Sent()
    {
      await using tidelog = await Tidelog.start({ dataDir, set })
      await using client = await KafkaClient.connect(tidelog.port)
      await client.createTopic(topic)
      await disk.fill()
      await sent.sendUntilRefused(client, 'before')
      await tidelog.kill()
    }
    await disk.fill()
    await using tidelog = await Tidelog.start({ dataDir, set })
    await using client = await KafkaClient.connect(tidelog.port)
    await sent.assertAllThere(client)
    await disk.free()
    let attempts = 0
    await eventually(30_000, 'that writing resumes', () => sent.send(client, `after, ${attempts++}`))
    await sent.assertAllThere(client)
  })

  it('is said in one line by a first start, which has nothing to serve', async () => {
    await using disk = await smallDisk(3 * mib)
    await using tidelog = Tidelog.spawn({ dataDir: `${disk.path}/data`, set })
    assert.deepEqual(await tidelog.ended(), { code: 70, signal: null })
    assert.match(tidelog.stderr, /data: the disk is full; free some space, then start again \(ENOSPC/)
    const lines = tidelog.stderr.trim().split('\n')
    assert.equal(lines.filter(line => !line.includes('through io_uring')).length, 1, tidelog.stderr)
    await disk.fill()
    await using withoutAnySpace = Tidelog.spawn({ dataDir: `${disk.path}/other`, set })
    assert.equal((await withoutAnySpace.ended()).code, 70, withoutAnySpace.stderr)
    assert.match(withoutAnySpace.stderr, /the disk is full; free some space, then start again/)
  })

  it('lets groups join and commit, and is named by health and metrics all the time', async () => {
    await using disk = await smallDisk(96 * mib)
    await using tidelog = await Tidelog.start({ dataDir: `${disk.path}/data`, set, httpPort: 0 })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic)
    const sent = new Sent()
    await disk.fill()
    await sent.sendUntilRefused(client, 'before')
    /** What health says, and what the metric does. */
    const told = async () => {
      const { status, text } = await ask(tidelog.httpPort, '/readyz')
      assert.equal(status, 200, 'reads go on')
      const figure = /^tidelog_disk_full (\d)$/m.exec((await ask(tidelog.httpPort, '/metrics')).text)?.[1]
      return [JSON.parse(text).warnings?.[0]?.code, figure].join()
    }
    // The first group makes the topic of the offsets, too.
    for (const group of ['one', 'two', 'three']) {
      await using member = await GroupMember.connect(tidelog.port, { group, topics: [topic], sessionTimeoutMs: 60_000 })
      assert.equal((await member.enter()).errorCode, 0)
      assert.equal((await member.sync(() => 'all')).error, 'NONE')
      for (let offset = 1; offset <= 20; offset++) {
        assert.equal(await member.commit(topic, offset), 'NONE')
        assert.equal(await told(), 'DISK_FULL,1', 'without a gap')
      }
    }
    assert.equal(await sent.send(client, 'still refused'), false)
    const health = await new Cli(tidelog.address).run(['health', '--http', `127.0.0.1:${tidelog.httpPort}`])
    assert.deepEqual([health.code, health.stdout.startsWith('ready, but the disk is full')], [0, true])
    const cluster = await new Cli(tidelog.address).run(['cluster', 'health'])
    assert.match(
      cluster.stderr,
      /is failing: node \d leads \d+ partitions on a full disk.*; the disk of node \d is full/,
    )
    await disk.free()
    await eventually(30_000, 'room', async () => (await told()) === ',0')
    assert.equal(tidelog.logged('error').filter(line => line.includes('the disk is full')).length, 1)
    await tidelog.logs(/the disk has free space again/)
  })

  it('is freed by trimming a topic, as the manual says, although all its records are in the open segment', async () => {
    await using disk = await smallDisk(96 * mib)
    await using tidelog = await Tidelog.start({ dataDir: `${disk.path}/data`, set, httpPort: 0 })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic, 1, { 'file.delete.delay.ms': 0 })
    await new Sent().sendUntilRefused(client, 'before')
    const cli = new Cli(tidelog.address)
    await cli.text(['topic', 'trim', topic, '--before', 'end', '--yes'])
    await cli.text(['cluster', 'health', '--wait', '30s'])
    const sent = new Sent()
    await eventually(30_000, 'that 30 MB fit', async () => {
      while (sent.acknowledged.size < 300) if (!(await sent.send(client, 'after'))) return false
      return true
    })
  })

  it('is freed by the object store that was away until nothing fitted any more', { skip: skipWithoutS3 }, async () => {
    await using disk = await smallDisk(48 * mib)
    await using dir = await tempDir()
    await using store = await S3Server.start(dir.path)
    const waitMs = 30_000
    await using tidelog = await Tidelog.start({
      dataDir: `${disk.path}/data`,
      set: { ...set, ...quick, 'log.segment.delete.delay.ms': 0, 'remote.fetch.max.wait.ms': waitMs },
      flags: ['--store', store.storeUrl()],
      env: s3Environment,
    })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic, 1, { 'remote.storage.enable': 'true', 'local.retention.ms': 0 })
    const sent = new Sent()
    const firstOnDisk = () => client.earliestLocal(topic, 0)
    await sent.send(client, 'stored')
    await whenStored(store.storeUrl(), { [topic]: 1 })
    await store.kill()
    await sent.sendUntilRefused(client, 'while it is away')
    await tidelog.logs(/the disk is full/)
    assert.ok((await firstOnDisk()) <= 1, 'local retention waits for the store')
    await store.restart()
    await eventually(60_000, 'that records leave the disk', async () => (await firstOnDisk()) > 1)
    let attempts = 0
    await eventually(30_000, 'that writing resumes', () => sent.send(client, `resumed, ${attempts++}`))
    await sent.assertAllThere(client, waitMs)
  })

  it('makes kcat wait, not fail', { skip: withoutKcat }, async () => {
    await using disk = await smallDisk(96 * mib)
    await using tidelog = await Tidelog.start({ dataDir: `${disk.path}/data`, set })
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic(topic)
    await disk.fill()
    await new Sent().sendUntilRefused(client, 'before')
    const lines = Array.from({ length: 200 }, (_, i) => `line ${i} ${'x'.repeat(50_000)}`)
    const producing = kcat(tidelog.address, ['-P', '-t', topic, '-X', 'enable.idempotence=true'], {
      input: `${lines.join('\n')}\n`,
    })
    await tidelog.logs(/the disk is full/)
    await disk.free()
    assert.equal((await producing).code, 0)
    const records = (await client.readAll(topic, 0)).flatMap(batch => batch.records)
    const read = records.map(({ value }) => String(value)).filter(value => value.startsWith('line '))
    assert.deepEqual(
      read.map(value => value.slice(0, 8)),
      lines.map(line => line.slice(0, 8)),
    )
  })
}
