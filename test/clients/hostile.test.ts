/**
 * Clients of bad will and of bad luck, against the real process. Each gets the protocol's error or a closed connection, soon;
 * memory stays bounded by what has arrived; a good client beside notices nothing; the log is not flooded.
 */
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { gzipSync, zstdCompressSync } from 'node:zlib'
import { compressFrameSync } from 'lz4-napi'
import snappy from 'snappy'
import { flattenRope, ropeOf } from '../../src/base/rope.ts'
import { type Api, apis } from '../../src/wire/api-keys.ts'
import { buildBatch } from '../../src/wire/build-batch.ts'
import { encodeRequest } from '../../src/wire/exchange.ts'
import type { Draft } from '../../src/wire/messages/schema.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Neighbour } from '../support/neighbour.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { slowestMsMax, soonMs, within } from '../support/waiting.ts'

const mib = 1 << 20

const int16 = (value: number) => {
  const bytes = Buffer.alloc(2)
  bytes.writeInt16BE(value)
  return bytes
}
const int32 = (value: number) => {
  const bytes = Buffer.alloc(4)
  bytes.writeInt32BE(value)
  return bytes
}
const hex = (text: string) => Buffer.from(text.replaceAll(' ', ''), 'hex')
const framed = (...parts: readonly Buffer[]) => {
  const body = Buffer.concat(parts)
  return Buffer.concat([int32(body.length), body])
}
const header1 = (key: number, version: number) => Buffer.concat([int16(key), int16(version), int32(1), int16(-1)])
const header2 = (key: number, version: number) => Buffer.concat([header1(key, version), hex('00')])
const request = <A extends Api>(api: A, version: number, body: Draft<A['request']>) =>
  flattenRope(encodeRequest(api, version, { correlationId: 1, clientId: 'hostile' }, body))

const validProduce = request(apis.produce, 9, {
  acks: -1,
  timeoutMs: 1_000,
  topicData: [{ name: 'victim', partitionData: [{ index: 0, records: ropeOf(buildBatch([{ value: 'x' }])) }] }],
})

/** Each must end with a closed connection, soon. */
const closing: Readonly<Record<string, Buffer>> = {
  'a frame of length 0': int32(0),
  'a frame of length 3': Buffer.concat([int32(3), hex('000000')]),
  'a frame of length -1': int32(-1),
  'a frame of the most negative length': int32(-0x8000_0000),
  'a frame of length 0x7fffffff': int32(0x7fff_ffff),
  'a frame one byte longer than socket.request.max.bytes': int32(104_857_601),
  'an HTTP request': Buffer.from('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n'),
  'a TLS ClientHello': hex('16030102000100 01fc0303'),
  'an SSH banner': Buffer.from('SSH-2.0-OpenSSH_9.2\r\n'),
  'ten kilobytes of 0xff': Buffer.alloc(10_240, 0xff),
  'a truncated header': framed(hex('0000 0009 00')),
  'a client id longer than the frame': framed(int16(3), int16(9), int32(1), int16(0x7fff)),
  'a client id of length -2': framed(int16(3), int16(9), int32(1), int16(-2)),
  'an unknown API': framed(header1(999, 0)),
  'an unknown version': framed(header1(3, 99), Buffer.alloc(8)),
  'a truncated body': framed(validProduce.subarray(4, -20)),
  'an array of 0x7fffffff elements': framed(header1(3, 1), int32(0x7fff_ffff)),
  'a compact array of the maximum varint length': framed(header2(3, 9), hex('ffffffff0f')),
  'an array of -2 elements': framed(header1(3, 1), int32(-2)),
  'an unterminated varint': framed(header2(3, 9), hex('ffffffffffffffffffff')),
  'a string of length -2': framed(header1(3, 1), int32(1), int16(-2)),
  'a string longer than the frame': framed(header1(3, 1), int32(1), int16(0x7ff0), Buffer.from('short')),
  'a null in a non-nullable field': framed(header1(3, 1), int32(1), int16(-1)),
  'a name that is not UTF-8': framed(header1(3, 1), int32(1), int16(2), hex('c328')),
  'a huge count of tagged fields': framed(header1(3, 9), hex('ffffffff0f')),
  'a tagged field longer than the frame': framed(header1(3, 9), hex('01 05 ff7f')),
  'tagged fields out of order': framed(header1(3, 9), hex('02 05 01 00 05 01 00')),
  'records longer than the frame': framed(
    header1(0, 3),
    int16(-1),
    int16(-1),
    int32(1000),
    int32(1),
    int16(1),
    hex('61'),
    int32(1),
    int32(0),
    int32(0x7fff_fff0),
  ),
}

describe('hostile clients', () => {
  let dir: TempDir
  let tidelog: Tidelog
  let neighbour: Neighbour
  let firstBytes: number
  let restingBytes: number

  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path })
    neighbour = await Neighbour.moveIn(tidelog.port)
    await using client = await KafkaClient.connect(tidelog.port)
    await client.createTopic('victim')
    await neighbour.noticed()
    firstBytes = tidelog.residentBytes
    restingBytes = firstBytes
  })
  after(async () => {
    await neighbour[Symbol.asyncDispose]()
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  const connectMany = (count: number) =>
    Promise.all(Array.from({ length: count }, () => KafkaClient.connect(tidelog.port)))
  const hangUp = (clients: readonly KafkaClient[]) => Promise.all(clients.map(client => client[Symbol.asyncDispose]()))
  const assertGoodNeighbourhood = async () => {
    const { slowestMs } = await neighbour.noticed()
    assert.ok(slowestMs < slowestMsMax, `the neighbour had to wait ${slowestMs.toFixed(0)} ms`)
  }
  /** Counted from the end of the test before. */
  const assertGrownLessThan = (bytesMax: number) => {
    const grown = tidelog.residentBytes - restingBytes
    restingBytes = tidelog.residentBytes
    assert.ok(grown < bytesMax, `the process has grown by ${(grown / mib).toFixed(0)} MiB`)
  }

  for (const [what, bytes] of Object.entries(closing)) {
    it(`${what} closes the connection`, async () => {
      await using client = await KafkaClient.connect(tidelog.port)
      client.write(bytes)
      await within(soonMs, 'the end of the connection', client.closed)
    })
  }

  it('valid requests before a malformed frame get their responses before the connection closes', async () => {
    await using client = await KafkaClient.connect(tidelog.port)
    const answers = [client.latest('victim', 0), client.call(apis.metadata, 9, { topics: [] })]
    client.write(int32(-1))
    assert.equal((await Promise.allSettled(answers)).filter(({ status }) => status === 'rejected').length, 0)
    await within(soonMs, 'the end of the connection', client.closed)
  })

  it('the malformed requests cause at most five warnings, and do not delay another client', async () => {
    await assertGoodNeighbourhood()
    const lines = tidelog.logged('warn').length
    assert.ok(lines >= 1 && lines <= 5, `${lines} lines`)
    assertGrownLessThan(64 * mib)
  })

  it('100 frames that declare 100 MB and send 64 KB do not allocate the declared size', async () => {
    const clients = await connectMany(100)
    for (const client of clients) {
      client.write(Buffer.concat([int32(104_857_600), header1(0, 9), Buffer.alloc(65_536)]))
    }
    await sleep(500)
    await assertGoodNeighbourhood()
    assertGrownLessThan(64 * mib)
    await hangUp(clients)
  })

  it('requests with arrays of 60,000 elements use bounded memory', async () => {
    const count = 60_000
    const names = Buffer.alloc(count * 3)
    for (let i = 0; i < count; i++) names.write(`\x02${String.fromCharCode(97 + (i % 26))}\0`, i * 3, 'latin1')
    const length = hex('e1d403')
    const metadata = framed(header2(3, 9), length, names, hex('00 00 00 00'))
    await using client = await KafkaClient.connect(tidelog.port)
    const answers = Array.from({ length: 20 }, () => {
      client.write(metadata)
      return client.expectAnswer(1)
    })
    await within(30_000, 'the answers', Promise.all(answers))
    await assertGoodNeighbourhood()
    assertGrownLessThan(128 * mib)
  })

  it('10,000 requests whose responses are never read use bounded memory', async () => {
    await using maker = await KafkaClient.connect(tidelog.port)
    for (let i = 0; i < 200; i++) await maker.createTopic(`one-of-many-${i}`, 5)
    await neighbour.noticed()
    const clients = await connectMany(10)
    const all = request(apis.metadata, 9, { topics: null })
    for (const client of clients) {
      client.pause()
      for (let i = 0; i < 1_000; i++) client.write(all)
    }
    await sleep(1_000)
    await assertGoodNeighbourhood()
    assertGrownLessThan(128 * mib)
    await hangUp(clients)
  })

  it('large fetches whose responses are never read use bounded memory', async () => {
    await using maker = await KafkaClient.connect(tidelog.port)
    const batch = buildBatch([{ value: Buffer.alloc(900_000) }], { baseTimestamp: Date.now() })
    await maker.createTopic('bulk')
    for (let i = 0; i < 30; i++) assert.equal((await maker.produce('bulk', 0, batch)).error, 'NONE')
    await neighbour.noticed()
    const clients = await connectMany(20)
    const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 30_000_000 }]
    const fetch = request(apis.fetch, 12, { maxWaitMs: 0, minBytes: 1, topics: [{ topic: 'bulk', partitions }] })
    for (const client of clients) {
      client.pause()
      for (let i = 0; i < 20; i++) client.write(fetch)
    }
    await sleep(1_000)
    await assertGoodNeighbourhood()
    // 400 answers of 27 MB were asked for.
    assertGrownLessThan(128 * mib)
    await hangUp(clients)
  })

  it('1,000 idle connections use little memory, and do not delay another client', async () => {
    await neighbour.noticed()
    const clients = await connectMany(1_000)
    await assertGoodNeighbourhood()
    assertGrownLessThan(24 * mib)
    await hangUp(clients)
  })

  const decompressed = Buffer.alloc(256 * mib)
  const bombs: Readonly<Record<string, () => { codec: 'gzip' | 'snappy' | 'lz4' | 'zstd'; bytes: Buffer }>> = {
    gzip: () => ({ codec: 'gzip', bytes: gzipSync(decompressed, { level: 9 }) }),
    zstd: () => ({ codec: 'zstd', bytes: zstdCompressSync(decompressed) }),
    lz4: () => ({ codec: 'lz4', bytes: compressFrameSync(decompressed) as Buffer }),
    snappy: () => ({ codec: 'snappy', bytes: snappy.compressSync(decompressed.subarray(0, 128 * mib)) as Buffer }),
    'snappy with a lying length': () => ({ codec: 'snappy', bytes: hex('ffffffff0f 00') }),
    'snappy in blocks of 0x7fffffff bytes': () => ({
      codec: 'snappy',
      bytes: Buffer.concat([hex('82 534e41505059 00 00000001 00000001'), int32(0x7fff_ffff), hex('00')]),
    }),
  }
  for (const [what, make] of Object.entries(bombs)) {
    it(`a decompression bomb (${what}) uses bounded memory in lookups by timestamp`, async () => {
      await using client = await KafkaClient.connect(tidelog.port)
      const topic = `bomb-${what.replaceAll(/[^a-z0-9]/g, '-')}`
      await client.createTopic(topic, 1, { 'max.message.bytes': 20_000_000 })
      const { codec, bytes } = make()
      const nowMs = Date.now()
      // Told to lie between two times, so that a search by time has to look inside.
      const options = {
        baseTimestamp: nowMs - 10_000,
        maxTimestamp: nowMs,
        compression: { codec, compress: () => bytes },
      }
      const { error } = await client.produce(topic, 0, buildBatch([{ value: 'x' }, { value: 'y' }], options))
      assert.equal(error, 'NONE')
      await neighbour.noticed()
      const asked = Array.from({ length: 8 }, () =>
        client.call(apis.listOffsets, 7, {
          replicaId: -1,
          topics: [{ name: topic, partitions: [{ partitionIndex: 0, timestamp: nowMs - 5_000 }] }],
        }),
      )
      await within(30_000, 'the answers', Promise.all(asked))
      await assertGoodNeighbourhood()
      // Eight times 256 MiB would be more.
      assertGrownLessThan(800 * mib)
    })
  }

  it('a connection that sends its request byte by byte is closed after 5 to 20 seconds', async () => {
    const clients = await connectMany(100)
    const startedMs = performance.now()
    let dripping = true
    const drip = (async () => {
      for (let i = 0; dripping && i < validProduce.length - 1; i++) {
        for (const client of clients) if (!client.isClosed) client.write(validProduce.subarray(i, i + 1))
        await sleep(250)
      }
    })()
    await within(20_000, 'the end of all connections', Promise.all(clients.map(client => client.closed)))
    dripping = false
    const tookMs = performance.now() - startedMs
    assert.ok(tookMs > 5_000, `closed after ${tookMs.toFixed(0)} ms: a slow network is no crime`)
    await drip
    await assertGoodNeighbourhood()
  })

  it('100 clients that fetch everything and never read use bounded memory, and another client can still fetch', async () => {
    await using ownDir = await tempDir()
    // What is read lies in files: most of it is not in memory any more.
    const set = { 'tidelog.log.cache.bytes': 8 * mib, 'tidelog.request.budget.bytes': 16 * mib }
    await using broker = await Tidelog.start({ dataDir: ownDir.path, set })
    await using reader = await KafkaClient.connect(broker.port)
    await reader.createTopic('large', 4)
    const batch = () => buildBatch([{ value: Buffer.alloc(mib - 1_000) }])
    const partitions = [0, 1, 2, 3]
    for (const partition of partitions) {
      for (let i = 0; i < 5; i++) assert.equal((await reader.produce('large', partition, batch())).error, 'NONE')
    }
    const asked = partitions.map(partition => ({ partition, fetchOffset: 0, partitionMaxBytes: 16 * mib }))
    const all = { maxWaitMs: 0, minBytes: 1, maxBytes: 64 * mib, topics: [{ topic: 'large', partitions: asked }] }
    await reader.call(apis.fetch, 12, all)
    const before = broker.residentBytes
    const clients = await Promise.all(Array.from({ length: 100 }, () => KafkaClient.connect(broker.port)))
    for (const client of clients) {
      client.pause()
      client.write(request(apis.fetch, 12, all))
    }
    // Answered after them, at the latest when each of them has what it gets.
    for (const partition of partitions) assert.equal((await reader.readAll('large', partition)).length, 5)
    await sleep(1_000)
    const grown = broker.residentBytes - before
    assert.ok(grown < 200 * mib, `the process has grown by ${(grown / mib).toFixed(0)} MiB`)
    await hangUp(clients)
  })

  it('after all these tests, the broker has grown by less than 600 MiB and has logged no errors', async () => {
    await assertGoodNeighbourhood()
    const grown = tidelog.residentBytes - firstBytes
    assert.ok(grown < 600 * mib, `the process has grown by ${(grown / mib).toFixed(0)} MiB`)
    assert.deepEqual([...tidelog.logged('error'), ...tidelog.logged('fatal')], [])
  })
})
