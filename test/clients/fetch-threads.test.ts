/**
 * Large fetches that threads read, verify and send (`tidelog.fetch.threads`), from a real broker over real sockets.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  closeSync,
  cpSync,
  ftruncateSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync,
  writeSync,
} from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { crc32 } from 'node:zlib'
import type { TopicId } from '../../src/base/ids.ts'
import { Prng } from '../../src/base/prng.ts'
import { flattenRope } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { encodeRequest } from '../../src/wire/exchange.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { builtPackage } from '../support/built-package.ts'
import { ask } from '../support/http.ts'
import { ConnectionClosed, KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { Machines } from '../support/machines.ts'
import { MemoryGroup } from '../support/memory-group.ts'
import { parseBatches } from '../support/stored-batches.ts'
import { withoutStrace } from '../support/strace.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { TransactionalProducer } from '../support/transactional-producer.ts'
import { eventually } from '../support/waiting.ts'

const mib = 1 << 20
const partitions = 4
const batchesOfEach = 40
const batchBytes = 200_000
/** The least that there can be. */
const cacheBytes = 8 * mib
const isLinux = process.platform === 'linux'

const isOn = /native add-ons in use: [^;]*fetch threads/
const skip = isLinux ? skipWithout('cc') : 'needs Linux'

describe('old records that threads read and send', { skip }, () => {
  let dir: TempDir
  let cache: TempDir
  let tidelog: Tidelog
  let client: KafkaClient
  /** All of `old`, by partition, as it was read first. */
  let expected: Buffer[]

  const options = (more: Partial<TidelogOptions> = {}): TidelogOptions => ({
    dataDir: dir.path,
    set: { 'tidelog.log.cache.bytes': cacheBytes },
    ...more,
    env: { XDG_CACHE_HOME: cache.path, ...more.env },
  })

  before(async () => {
    dir = await tempDir()
    cache = await tempDir()
    tidelog = await Tidelog.start(options())
    await tidelog.logs(isOn)
    client = await KafkaClient.connect(tidelog.port)
    await fill('old')
    expected = await readAll(client, 'old', mib)
  })
  after(async () => {
    await client[Symbol.asyncDispose]()
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
    await cache[Symbol.asyncDispose]()
  })

  /** Fills a topic, and then the log cache with something else, so that it is in its files only. */
  async function fill(topic: string): Promise<TopicId> {
    const prng = new Prng(topic.length)
    const topicId = await client.createTopic(topic, partitions, { 'file.delete.delay.ms': 0 })
    /** One after the other: more than the cache has room for is refused for a while. */
    const put = async (to: string, partition: number, batches: number) => {
      for (let left = batches; left > 0; ) {
        const value = Buffer.from(Uint32Array.from({ length: batchBytes / 4 }, () => prng.between(0, 2 ** 31)).buffer)
        const { error } = await client.produce(to, partition, buildBatch([{ value }]))
        if (error === 'NONE') left--
        else assert.equal(error, 'KAFKA_STORAGE_ERROR')
      }
    }
    await Promise.all(Array.from({ length: partitions }, (_, partition) => put(topic, partition, batchesOfEach)))
    await client.createTopic(`after-${topic}`)
    await put(`after-${topic}`, 0, (2 * cacheBytes) / batchBytes)
    return topicId
  }

  interface Answer {
    readonly error: string
    readonly bytes: Buffer
  }

  function askedFrom(topic: string, offsets: readonly number[], each: number) {
    const partitions = offsets.map((fetchOffset, partition) => ({ partition, fetchOffset, partitionMaxBytes: each }))
    return { maxWaitMs: 0, minBytes: 1, maxBytes: 64 * mib, topics: [{ topic, partitions }] }
  }

  /** Of all partitions from one offset each, in one answer. */
  async function fetchAll(
    from: KafkaClient,
    topic: string,
    offsets: readonly number[],
    each: number,
  ): Promise<Answer[]> {
    const { responses } = await from.call(apis.fetch, 12, askedFrom(topic, offsets, each))
    return (responses[0]?.partitions ?? [])
      .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
      .map(({ errorCode, records }) => ({
        error: kafkaErrorName(errorCode),
        bytes: records === null ? Buffer.alloc(0) : Buffer.from(flattenRope(records)),
      }))
  }

  /** All of a topic, by partition. `rest` comes between two answers. */
  async function readAll(from: KafkaClient, topic: string, each: number, rest = async () => {}): Promise<Buffer[]> {
    const chunks: Buffer[][] = Array.from({ length: partitions }, () => [])
    const offsets = chunks.map(() => 0)
    while (offsets.some(offset => offset < batchesOfEach)) {
      const answers = await fetchAll(from, topic, offsets, each)
      for (const [partition, { error, bytes }] of answers.entries()) {
        assert.equal(error, 'NONE')
        chunks[partition]?.push(bytes)
        offsets[partition] = parseBatches(bytes).at(-1)?.endOffset ?? (offsets[partition] as number)
      }
      await rest()
    }
    return chunks.map(all => Buffer.concat(all))
  }

  const same = (found: readonly Buffer[], expected: readonly Buffer[]) =>
    found.length === expected.length && found.every((bytes, i) => bytes.equals(expected[i] as Buffer))

  /** Where the file of a segment has these bytes. */
  function placeOf(bytes: Buffer): { readonly path: string; readonly at: number } {
    for (const name of readdirSync(dir.path, { recursive: true, encoding: 'utf8' })) {
      const path = join(dir.path, name)
      if (!name.endsWith('.log') || !statSync(path).isFile()) continue
      const at = readFileSync(path).indexOf(bytes)
      if (at >= 0) return { path, at }
    }
    return assert.fail('no file has them')
  }

  /** How many descriptors the broker has of files whose path is like this. */
  function openFiles(path: RegExp): number {
    const folder = `/proc/${tidelog.pid}/fd`
    return readdirSync(folder).filter(fd => path.test(targetOf(join(folder, fd)))).length
  }

  /** Of a descriptor, which may be closed by now. */
  function targetOf(link: string): string {
    try {
      return readlinkSync(link)
    } catch {
      return ''
    }
  }

  /** Asks for all of a topic on a connection of its own, and resets that after this share of the response. */
  async function resetAfter(share: number, topic: string): Promise<void> {
    const socket = connect(tidelog.port, '127.0.0.1')
    const ask = encodeRequest(
      apis.fetch,
      12,
      { correlationId: 1, clientId: 'reset' },
      askedFrom(topic, [0, 0, 0, 0], 16 * mib),
    )
    for (const chunk of ask.chunks) socket.write(chunk)
    let left: number | null = null
    for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
      left = (left ?? share * chunk.readInt32BE(0)) - chunk.length
      if (left <= 0) break
    }
    assert.ok(left !== null && left <= 0, 'the broker keeps the connection')
    socket.resetAndDestroy()
    await once(socket, 'close')
  }

  function flip(path: string, at: number): void {
    const file = openSync(path, 'r+')
    writeSync(file, Buffer.of((readFileSync(path)[at] as number) ^ 1), 0, 1, at)
    closeSync(file)
  }

  it('are the same at any fetch size, for slow clients and while others disconnect', async () => {
    const readers = [100_000, 300_000, 700_000, mib, 3 * mib, 16 * mib].map(async (each, i) => {
      await using reader = await KafkaClient.connect(tidelog.port)
      const isSlow = i % 2 === 1
      const rest = async () => {
        if (!isSlow) return
        reader.pause()
        setTimeout(() => reader.resume(), 20)
      }
      for (let round = 0; round < 2; round++) assert.ok(same(await readAll(reader, 'old', each, rest), expected))
    })
    const leavers = Array.from({ length: 30 }, async (_, i) => {
      const leaver = await KafkaClient.connect(tidelog.port)
      leaver.pause()
      const asked = fetchAll(leaver, 'old', [0, 0, 0, 0], 16 * mib)
      setTimeout(() => leaver[Symbol.asyncDispose](), i * 3)
      await assert.rejects(asked, ConnectionClosed)
    })
    await Promise.all([...readers, ...leavers])
    assert.deepEqual(tidelog.logged('warn'), [])
    assert.deepEqual(tidelog.logged('error'), [])
    assert.ok(threadsOf(tidelog) > 0)
  })

  it('pass the CRC check of librdkafka, and count against quotas', { skip: withoutKcat }, async () => {
    const quota = (entityName: string, value: number, remove = false) => {
      const entries = [
        { entity: [{ entityType: 'client-id', entityName }], ops: [{ key: 'consumer_byte_rate', value, remove }] },
      ]
      return client.call(apis.alterClientQuotas, 1, { entries, validateOnly: false })
    }
    await quota('kcat', 100 * mib)
    const settings = ['client.id=kcat', 'check.crcs=true', 'fetch.message.max.bytes=900000'].flatMap(one => ['-X', one])
    for (let round = 0; round < 2; round++) {
      const args = ['-C', '-t', 'old', '-o', 'beginning', '-e', '-q', '-f', '%p %o %S\n', ...settings]
      const { code, stdout, stderr } = await kcat(tidelog.address, args)
      assert.deepEqual([code, stderr], [0, ''])
      const lines = expected.flatMap((_, p) =>
        Array.from({ length: batchesOfEach }, (_, o) => `${p} ${o} ${batchBytes}`),
      )
      assert.deepEqual(stdout.trim().split('\n').toSorted(), lines.toSorted())
    }
    await using greedy = await KafkaClient.connect(tidelog.port)
    await quota('test', 1000)
    const { throttleTimeMs } = await greedy.call(apis.fetch, 12, askedFrom('old', [0], mib))
    await quota('test', 0, true)
    assert.ok(throttleTimeMs > 1000, `quiet for ${throttleTimeMs} ms`)
  })

  it('arrive intact when their topic is deleted during the response', async () => {
    await fill('deleted')
    const all = await readAll(client, 'deleted', mib)
    const files = () => readdirSync(dir.path, { recursive: true, encoding: 'utf8' }).length
    await using reader = await KafkaClient.connect(tidelog.port)
    reader.pause()
    const asked = fetchAll(reader, 'deleted', [0, 0, 0, 0], 4 * mib)
    // Another one's answer tells that this one has begun.
    await readAll(client, 'deleted', mib)
    const before = files()
    await client.deleteTopic('deleted')
    await eventually(20_000, 'the end of the files', () => files() <= before - partitions)
    reader.resume()
    for (const [partition, { error, bytes }] of (await asked).entries()) {
      assert.equal(error, 'NONE')
      assert.ok(bytes.length > batchBytes)
      assert.ok(bytes.equals((all[partition] as Buffer).subarray(0, bytes.length)), `partition ${partition}`)
    }
  })

  it('keep their order among the responses to pipelined requests', async () => {
    await using reader = await KafkaClient.connect(tidelog.port)
    // The client refuses a response whose correlation id is not the next.
    const asked = Array.from({ length: 30 }, async (_, from) => {
      const [answer] = await fetchAll(reader, 'old', [from], [1, mib, 3 * mib][from % 3] as number)
      return parseBatches(answer?.bytes as Buffer)[0]?.baseOffset
    })
    assert.deepEqual(await Promise.all(asked), [...asked.keys()])
  })

  it('leave no file open after connections are reset mid-response, and other clients read correct data', async () => {
    const topicId = await fill('reset')
    const all = await readAll(client, 'reset', mib)
    const prng = new Prng(1)
    let left = 40
    const leavers = Array.from({ length: 8 }, async () => {
      while (left-- > 0) await resetAfter(prng.float() / 2, 'reset')
    })
    const readers = [300_000, 3 * mib].map(async each => {
      await using reader = await KafkaClient.connect(tidelog.port)
      do assert.ok(same(await readAll(reader, 'reset', each), all))
      while (left > 0)
    })
    await Promise.all([...leavers, ...readers])
    const ofTopic = new RegExp(`/topics/${topicId}-`)
    assert.ok(openFiles(ofTopic) >= partitions)
    await client.deleteTopic('reset')
    await eventually(10_000, 'the end of the files', () => openFiles(ofTopic) === 0)
    assert.deepEqual(tidelog.logged('error'), [])
  })

  it('end before a batch that became corrupt after they were read, and then fail with CORRUPT_MESSAGE', async () => {
    await fill('rotten')
    const [{ bytes }] = (await fetchAll(client, 'rotten', [0], 200_100)) as [Answer]
    const { path, at } = placeOf(bytes.subarray(1000, 1100))
    flip(path, at + 2 * bytes.length)
    const first = await client.fetch('rotten', 0, 0)
    const second = await client.fetch('rotten', 0, 2)
    assert.deepEqual([first.batches.length, second.error], [2, 'CORRUPT_MESSAGE'])
  })

  for (const error of ['EAGAIN', 'ENOBUFS', 'EPERM']) {
    it(`arrive intact when a thread's send fails with ${error}`, { skip: withoutStrace }, async () => {
      await client[Symbol.asyncDispose]()
      await tidelog.stop()
      const trace = join(cache.path, error)
      // Not the first one, which is that of the self-test.
      const inject = `inject=sendmsg:error=${error}:when=2+2`
      const under = ['strace', '-D', '-f', '--seccomp-bpf', '-qq', '-o', trace, '-e', 'trace=sendmsg', '-e', inject]
      tidelog = await Tidelog.start(options({ under }))
      await tidelog.logs(isOn)
      client = await KafkaClient.connect(tidelog.port)
      assert.ok(same(await readAll(client, 'old', 700_000), expected))
      assert.match(readFileSync(trace, 'utf8'), new RegExp(`${error} .*INJECTED`))
    })
  }
})

function threadsOf({ pid }: Tidelog): number {
  const names = readdirSync(`/proc/${pid}/task`).map(id => readFileSync(`/proc/${pid}/task/${id}/comm`, 'latin1'))
  return names.filter(name => name === 'fetch-thread\n').length
}

async function metric({ httpPort }: Tidelog, name: string): Promise<number> {
  return Number(
    new RegExp(`^${name} (\\S+)$`, 'm').exec((await ask(httpPort, '/metrics')).text)?.[1] ?? assert.fail(name),
  )
}

async function produce(client: KafkaClient, topic: string, batch: Buffer, partition = 0): Promise<void> {
  await eventually(60_000, 'an append', async () => (await client.produce(topic, partition, batch)).error === 'NONE')
}

it('a broker with threads responds to seeded fetches as one without, and counts the same bytes', { skip }, async () => {
  await using dir = await tempDir()
  const prng = new Prng(Number(process.env['TEST_SEED'] ?? 1))
  const dataDir = join(dir.path, 'threads')
  const copy = join(dir.path, 'none')
  const set = { 'tidelog.log.cache.bytes': cacheBytes, 'log.cleaner.backoff.ms': 200, 'tidelog.erase.within.ms': 1000 }
  const someBytes = () => prng.pick([50, 3000, 30_000, 90_000, 300_000])
  const ends = new Map<string, number>()
  {
    await using tidelog = await Tidelog.start({ dataDir, set, httpPort: 0 })
    await using client = await KafkaClient.connect(tidelog.port)
    const segments = { 'segment.bytes': 2 * mib }
    await client.createTopic('transactions', 1, segments)
    await client.createTopic('trimmed', 1, segments)
    await client.createTopic('compacted', 1, {
      ...segments,
      'cleanup.policy': 'compact',
      'min.cleanable.dirty.ratio': 0,
    })
    const options = { brokers: [tidelog.address], transactionalId: 'writer', timeoutMs: 600_000 }
    await using producer = await TransactionalProducer.open({ ...options, topic: 'transactions', version: 2 })
    for (let i = 0; i < 100; i++) {
      if (i > 0 && i < 90 && prng.chance(0.3)) await producer.end(prng.chance(0.5))
      await producer.send(0, String(i % 10).repeat(someBytes()))
      await produce(client, 'trimmed', buildBatch([{ value: prng.bytes(100 + someBytes()) }, { value: 'second' }]))
      const key = prng.chance(0.4) ? 'again' : String(i)
      await produce(client, 'compacted', buildBatch([{ key, value: prng.bytes(someBytes()), timestampMs: Date.now() }]))
    }
    const topics = [{ name: 'trimmed', partitions: [{ partitionIndex: 0, offset: 21 }] }]
    await client.call(apis.deleteRecords, 2, { topics, timeoutMs: 30_000 })
    const isCompacted = async () => (await metric(tidelog, 'tidelog_compaction_removed_records_total')) > 0
    await eventually(120_000, 'compaction', isCompacted, 200)
    // The batch that has offset 21 loses its first record.
    const isErased = async () => (await client.fetch('trimmed', 0, 21, { partitionMaxBytes: 1 })).bytes.length < 100
    await eventually(120_000, 'the erasure', isErased, 200)
    // The two brokers must not compact at different moments.
    const configs = [{ name: 'cleanup.policy', configOperation: 0, value: 'delete' }]
    const resources = [{ resourceType: 2, resourceName: 'compacted', configs }]
    assert.equal(
      (await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })).responses[0]?.errorCode,
      0,
    )
    // Nor may they flush at different moments, because a read ends where its file does. So each topic ends with a
    // batch that is large enough to be flushed soon.
    const last = 'x'.repeat(100_000)
    await producer.send(0, last)
    for (const topic of ['trimmed', 'compacted'])
      await produce(client, topic, buildBatch([{ key: 'last', value: last }]))
    const isFlushed = async () => (await metric(tidelog, 'tidelog_cache_unflushed_bytes')) < last.length
    await eventually(120_000, 'the flush', isFlushed, 200)
    for (const topic of ['transactions', 'trimmed', 'compacted']) ends.set(topic, await client.latest(topic, 0))
    await tidelog.stop()
  }
  cpSync(dataDir, copy, { recursive: true })
  const still = { dataDir, httpPort: 0, set: { 'tidelog.log.cache.bytes': cacheBytes } }
  await using withThreads = await Tidelog.start(still)
  await using without = await Tidelog.start({
    ...still,
    dataDir: copy,
    set: { ...still.set, 'tidelog.fetch.threads': 'false' },
  })
  await Promise.all([withThreads.logs(isOn), without.logs(/fetch threads \(tidelog.fetch.threads=false\)/)])
  const receivedBytes = [0, 0]
  await using ours = await KafkaClient.connect(withThreads.port)
  await using theirs = await KafkaClient.connect(without.port)
  const seen = { aborted: 0, large: 0 }
  const offsets = new Map<string, number>()
  for (let round = 0; round < 100; round++) {
    const isolationLevel = prng.pick([0, 1])
    // A size of its own for each fetch, below that from which reads are shared, or else far above it.
    const partitionMaxBytes = prng.pick([prng.between(130_000, 260_000), 4 * mib + round])
    const topics = [...ends].map(([topic, end]) => {
      const next = offsets.get(topic) ?? end
      const fetchOffset = next < end && prng.chance(0.6) ? next : prng.between(0, end)
      return { topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes }] }
    })
    const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 64 * mib, isolationLevel, topics }
    const [found, expected] = await Promise.all(
      [ours, theirs].map(async (client, i) => {
        const { responses } = await client
          .call(apis.fetch, 12, request)
          .catch(error => assert.fail(`${error}: ${[withThreads, without][i]?.stderr}`))
        return responses.map(({ topic, partitions: [answer] }) => {
          const bytes = Buffer.from(flattenRope(answer?.records ?? assert.fail('records are never null')))
          receivedBytes[i]! += bytes.length
          offsets.set(topic, parseBatches(bytes).at(-1)?.endOffset ?? Number.POSITIVE_INFINITY)
          seen.aborted += answer?.abortedTransactions?.length ?? 0
          if (bytes.length > mib) seen.large++
          return { ...answer, topic, records: [bytes.length, crc32(bytes)] }
        })
      }),
    )
    assert.deepEqual(found, expected, `round ${round}: ${JSON.stringify(request)}`)
  }
  assert.ok(seen.aborted > 0 && seen.large > 0, JSON.stringify(seen))
  const counted = await Promise.all([withThreads, without].map(one => metric(one, 'tidelog_fetched_bytes_total')))
  assert.equal(counted[0], counted[1])
  assert.ok(counted[0]! >= receivedBytes[0]!)
  assert.deepEqual([threadsOf(withThreads) > 1, threadsOf(without)], [true, 0])
})

it('a leader whose file is corrupt or truncated serves the same fetches from another replica', { skip }, async () => {
  await using dir = await tempDir()
  await using cluster = await Machines.start({
    dir: dir.path,
    canBeCut: false,
    set: { 'tidelog.log.cache.bytes': cacheBytes },
  })
  await using admin = await KafkaClient.connect(cluster.node(1).port)
  const topicId = await admin.createTopic('damaged')
  await cluster.whole()
  const leader = await cluster.leaderOf('damaged', 0)
  await leader.process.logs(isOn)
  await using client = await KafkaClient.connect(leader.port)
  const values = Array.from({ length: 100 }, (_, i) => Buffer.alloc(batchBytes, i))
  for (const value of values) await produce(client, 'damaged', buildBatch([{ value }]))
  const folder = join(leader.options.dataDir, 'topics', `${topicId}-0`)
  const path = join(
    folder,
    readdirSync(folder)
      .filter(name => name.endsWith('.log'))
      .sort()[0] as string,
  )
  const file = openSync(path, 'r+')
  writeSync(file, 'damage', 3.5 * batchBytes)
  ftruncateSync(file, 12.5 * batchBytes)
  closeSync(file)
  for (let from = 0; from < values.length; ) {
    const { error, batches, bytes } = await client.fetch('damaged', 0, from, { partitionMaxBytes: mib })
    assert.deepEqual([error, batches[0]?.baseOffset], ['NONE', from])
    for (const _ of batches) assert.ok(bytes.includes(values[from++] as Buffer), `offset ${from - 1}`)
  }
  assert.ok(threadsOf(leader.process) > 0)
})

it('a broker in 256 MiB serves a consumer beside a hundred that read nothing', { skip }, async t => {
  await using group = MemoryGroup.make(256 * mib)
  if (group === null) return t.skip('needs the right to make a memory cgroup')
  await using built = await builtPackage()
  await using dir = await tempDir()
  await using tidelog = await Tidelog.start({
    dataDir: dir.path,
    httpPort: 0,
    program: join(built.path, 'bin', 'tidelog.cjs'),
    under: [...group.under, process.execPath],
  })
  await tidelog.logs(isOn)
  await using client = await KafkaClient.connect(tidelog.port)
  await client.createTopic('wide', 8)
  const batch = buildBatch([{ value: new Prng(1).bytes(batchBytes) }])
  for (let i = 0; i < 800; i++) await produce(client, 'wide', batch, i % 8)
  await using stack = new AsyncDisposableStack()
  for (let i = 0; i < 100; i++) {
    const stalled = stack.use(await KafkaClient.connect(tidelog.port))
    stalled.pause()
    const partitions = Array.from({ length: 8 }, (_, partition) => ({
      partition,
      fetchOffset: i % 60,
      partitionMaxBytes: mib,
    }))
    const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 64 * mib, topics: [{ topic: 'wide', partitions }] }
    stalled.call(apis.fetch, 12, request).catch(() => undefined)
    // Another response shows that the broker has begun this one.
    await client.fetch('wide', 0, 0, { partitionMaxBytes: 1 })
  }
  for (let partition = 0; partition < 8; partition++)
    assert.equal((await client.readAll('wide', partition)).length, 100)
  t.diagnostic(`${Math.round(group.anonymousBytes / mib)} MiB, without the cache of files`)
  assert.deepEqual([group.kills, threadsOf(tidelog) > 0], [0, true])
})
