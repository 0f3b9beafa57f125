/**
 * Old records that go to their consumer out of their files (`tidelog.fetch.sendfile`), to the real program over real sockets: byte for byte
 * what it read and checked the first time.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { closeSync, openSync, readdirSync, readFileSync, readlinkSync, statSync, writeSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { TopicId } from '../../src/base/ids.ts'
import { Prng } from '../../src/base/prng.ts'
import { flattenRope } from '../../src/base/rope.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { encodeRequest } from '../../src/wire/exchange.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { ConnectionClosed, KafkaClient } from '../support/kafka-client.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { parseBatches } from '../support/stored-batches.ts'
import { withoutStrace } from '../support/strace.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog, type TidelogOptions } from '../support/tidelog.ts'
import { skipWithout } from '../support/tools.ts'
import { eventually } from '../support/waiting.ts'

const mib = 1 << 20
const partitions = 4
const batchesOfEach = 40
const batchBytes = 200_000
/** The least that there can be. */
const cacheBytes = 8 * mib
const isLinux = process.platform === 'linux'

const isOn = /old records go to consumers by sendfile/

describe('old records that are served with sendfile', { skip: isLinux ? skipWithout('cc') : 'needs Linux' }, () => {
  let dir: TempDir
  let cache: TempDir
  let tidelog: Tidelog
  let client: KafkaClient
  /** All of `old`, by partition, as it was read and checked the first time. */
  let expected: Buffer[]

  const options = (more: Partial<TidelogOptions> = {}): TidelogOptions => ({
    dataDir: dir.path,
    set: { 'tidelog.fetch.sendfile': 'true', 'tidelog.log.cache.bytes': cacheBytes },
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

  /** Asks for all of a topic on a connection of its own, and resets that when so much of the answer is there. */
  async function resetAfter(bytes: number, topic: string): Promise<void> {
    const socket = connect(tidelog.port, '127.0.0.1')
    const ask = encodeRequest(
      apis.fetch,
      12,
      { correlationId: 1, clientId: 'reset' },
      askedFrom(topic, [0, 0, 0, 0], 16 * mib),
    )
    for (const chunk of ask.chunks) socket.write(chunk)
    let left = bytes
    for await (const chunk of socket.iterator({ destroyOnReturn: false })) {
      left -= chunk.length
      if (left <= 0) break
    }
    assert.ok(left <= 0, 'the answer is longer')
    socket.resetAndDestroy()
    await once(socket, 'close')
  }

  function flip(path: string, at: number): void {
    const file = openSync(path, 'r+')
    writeSync(file, Buffer.of((readFileSync(path)[at] as number) ^ 1), 0, 1, at)
    closeSync(file)
  }

  it('match a normal read byte for byte, at any fetch size, for slow clients and while others disconnect', async () => {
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

    // That they come out of the file is seen by a byte that has changed since.
    const { path, at } = placeOf((expected[0] as Buffer).subarray(1000, 1100))
    flip(path, at)
    const [first] = await fetchAll(client, 'old', [0], mib)
    flip(path, at)
    assert.equal(first?.error, 'NONE')
    assert.equal((first?.bytes[1000] as number) ^ 1, expected[0]?.[1000])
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
      assert.ok(bytes.length > 3 * mib)
      assert.ok(bytes.equals((all[partition] as Buffer).subarray(0, bytes.length)), `partition ${partition}`)
    }
  })

  it('leave no deleted file open after clients disconnect in the middle of a response', async () => {
    await fill('left')
    await readAll(client, 'left', mib)
    const deleted = () => openFiles(/\/topics\/.* \(deleted\)$/)
    assert.equal(deleted(), 0)
    const leavers = await Promise.all(Array.from({ length: 12 }, () => KafkaClient.connect(tidelog.port)))
    const asked = leavers.map(leaver => {
      leaver.pause()
      return assert.rejects(fetchAll(leaver, 'left', [0, 0, 0, 0], 16 * mib), ConnectionClosed)
    })
    // Another one's answer tells that theirs have begun.
    await readAll(client, 'left', mib)
    const leave = (some: readonly KafkaClient[]) => Promise.all(some.map(leaver => leaver[Symbol.asyncDispose]()))
    await leave(leavers.slice(0, 6))
    await client.deleteTopic('left')
    await eventually(20_000, 'the deletion of files that clients have', () => deleted() >= partitions)
    await leave(leavers.slice(6))
    await Promise.all(asked)
    // Before the broker would bring in what is left of the answers.
    await eventually(10_000, 'the end of the files', () => deleted() === 0)
  })

  it('leave no file open after connections are reset mid-response, and other clients read correct data', async () => {
    const topicId = await fill('reset')
    const all = await readAll(client, 'reset', mib)
    const prng = new Prng(1)
    let left = 80
    const leavers = Array.from({ length: 8 }, async () => {
      while (left-- > 0) await resetAfter(prng.between(1, 4 * mib), 'reset')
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
    // Before the broker would bring in what is left of answers, and a file that somebody has stays open.
    await eventually(10_000, 'the end of the files', () => openFiles(ofTopic) === 0)
    assert.deepEqual(tidelog.logged('error'), [])
  })

  it('fail with CORRUPT_MESSAGE if they were corrupted before their first read', async () => {
    await fill('rotten')
    const [{ bytes }] = (await fetchAll(client, 'rotten', [0], 1)) as [Answer]
    // Of the second batch, which nobody has read.
    const { path, at } = placeOf(bytes.subarray(1000, 1100))
    flip(path, at + bytes.length)
    const { error } = await client.fetch('rotten', 0, 1)
    assert.equal(error, 'CORRUPT_MESSAGE')
  })

  for (const error of ['EAGAIN', 'EPIPE', 'EIO', 'EINVAL', 'EPERM']) {
    it(`arrive intact when sendfile fails with ${error}`, { skip: withoutStrace }, async () => {
      await client[Symbol.asyncDispose]()
      await tidelog.stop()
      const trace = join(cache.path, error)
      // Not the first one, which is that of the trial before anything is sent.
      const inject = `inject=sendfile:error=${error}:when=3+4`
      const under = ['strace', '-D', '-f', '-qq', '-o', trace, '-e', 'trace=sendfile', '-e', inject]
      tidelog = await Tidelog.start(options({ under, env: { UV_THREADPOOL_SIZE: '1' } }))
      await tidelog.logs(isOn)
      client = await KafkaClient.connect(tidelog.port)
      for (let round = 0; round < 3; round++) assert.ok(same(await readAll(client, 'old', 700_000), expected))
      assert.match(readFileSync(trace, 'utf8'), new RegExp(`${error} .*INJECTED`))
      const refused = error === 'EINVAL' || error === 'EPERM' ? 1 : 0
      assert.equal(
        tidelog.logged('warn').filter(line => line.includes('sendfile is not used for consumers')).length,
        refused,
      )
    })
  }
})
