/** Logs and responses that only Apache Kafka or a damaged disk gives: cut-off, empty, old and unreadable batches. */
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { crc32, gzipSync } from 'node:zlib'
import { ropeOf } from '../../../base/rope.ts'
import { apis } from '../../../wire/api-keys.ts'
import { type BatchOptions, buildBatch } from '../../../wire/build-batch.ts'
import { append, committed, member, range, read, sorted } from '../testing/consumers.ts'
import { type Rig, rigged } from '../testing/rig.ts'

const one = { topics: { t: 1 } }

interface Stored {
  readonly end: number
  readonly bytes: Buffer
}

/** A batch for the offsets from `baseOffset` to before `end`. Each record has its offset as its value. */
function batch(baseOffset: number, end: number, offsets = range(baseOffset, end), options: BatchOptions = {}): Stored {
  const records = offsets.map(offset => ({ value: `${offset}`, offsetDelta: offset - baseOffset }))
  return { end, bytes: buildBatch(records, { baseOffset, lastOffsetDelta: end - baseOffset - 1, ...options }) }
}

/** Replaces the records of `t-0` in each response. As in Kafka, the first batch is whole, and the rest ends at the limit. */
async function serve(rig: Rig, log: Stored[], bytesMax = Number.POSITIVE_INFINITY): Promise<void> {
  await append(rig, range(0, log.at(-1)!.end))
  rig.network.on(apis.fetch, async ({ body, forward }) => {
    const asked = body.topics.flatMap(({ partitions }) => partitions).find(({ partition }) => partition === 0)
    const batches = log.filter(({ end }) => end > (asked?.fetchOffset ?? end)).map(({ bytes }) => bytes)
    const records = ropeOf(Buffer.concat(batches).subarray(0, Math.max(bytesMax, batches[0]?.length ?? 0)))
    const response = await forward()
    const responses = response.responses.map(topic => ({
      ...topic,
      partitions: topic.partitions.map(part => (part.partitionIndex === 0 ? { ...part, records } : part)),
    }))
    return { ...response, responses }
  })
}

describe('batches', () => {
  // tulios/kafkajs#1072
  for (const bytesMax of [1, 1 << 20]) {
    it(
      `in fetches of ${bytesMax} bytes, the position follows the headers of a compacted log`,
      rigged(one, async rig => {
        await serve(rig, [batch(0, 5, [1]), batch(5, 8, []), batch(12, 16, [12, 14]), batch(16, 20, [])], bytesMax)
        for (const from of range(0, 21))
          assert.deepEqual(
            await read(rig, { from }),
            [1, 12, 14].filter(at => at >= from),
          )
        const { handled, errors } = member(rig)
        await rig.sleep(2000)
        assert.deepEqual([handled, errors, await committed(rig)], [[1, 12, 14], [], [20]])
      }),
    )
  }

  // Inside the offset, the length, the header and the records, and before the last byte.
  for (const kept of [1, 11, 12, 17, 60, 65, batch(2, 4).bytes.length - 1]) {
    it(
      `a last batch that is cut off after ${kept} bytes is fetched again`,
      rigged(one, async rig => {
        await serve(rig, [batch(0, 2), batch(2, 4), batch(4, 6)], batch(0, 2).bytes.length + kept)
        assert.deepEqual([await read(rig), rig.warnings], [range(0, 6), []])
      }),
    )
  }

  it(
    'a batch above the limit of its partition is read, although another topic always has records',
    rigged({ topics: { t: 2 } }, async rig => {
      await rig.createTopic('u', 1, { 'max.message.bytes': `${4 << 20}` })
      // The first partition stays idle, and the second has a new record at each fetch.
      rig.network.on(apis.fetch, () => append(rig, [0], { partition: 1 }).then(() => undefined))
      await append(rig, [{ value: `${' '.repeat(2 << 20)}7` }], { topic: 'u' })
      const { handled } = member(rig, { topics: ['t', 'u'] })
      await rig.until(() => handled.includes(7), 1000)
    }),
  )

  it(
    'a partition without records does not slow down the backlog of another one',
    rigged({ topics: { t: 2 } }, async rig => {
      for (const at of range(0, 12)) await append(rig, [{ value: `${' '.repeat(700_000)}${at}` }])
      await member(rig, {}, () => rig.sleep(20)).has(12)
      assert.ok(rig.nowMs < 500, `it took ${rig.nowMs} ms`)
    }),
  )

  it(
    'a broker that does not wait for records gets at most 100 fetches in a second',
    rigged(one, async rig => {
      rig.network.on(apis.fetch, ({ body, forward }) => forward({ ...body, maxWaitMs: 0 }))
      await member(rig).joined()
      await rig.sleep(1000)
      assert.ok(rig.network.sent(apis.fetch).length <= 102)
    }),
  )
})

describe('an unreadable batch', () => {
  const flipped = batch(2, 4)
  flipped.bytes[flipped.bytes.length - 2] = 0x39
  const compression = { codec: 'gzip', compress: (plain: Buffer) => gzipSync(plain).subarray(0, 20) } as const
  const damaged = {
    'a wrong checksum': flipped,
    'broken compression': batch(2, 4, [2, 3], { compression }),
    'fewer records than it states': batch(2, 4, [2], { recordCount: 2 }),
    'more records than it states': batch(2, 4, [2, 3], { recordCount: 1 }),
    'a missing end': { end: 4, bytes: batch(2, 4).bytes.subarray(0, -3) },
  }
  for (const [what, bad] of Object.entries(damaged)) {
    it(
      `with ${what} is never delivered; its partition waits until it is repaired, and others go on`,
      rigged({ topics: { t: 2 } }, async rig => {
        const log = [batch(0, 2), bad, batch(4, 6)]
        await serve(rig, log, 1)
        const records = rig.connect().topic('t').read()
        assert.deepEqual([(await records.next()).value?.value, (await records.next()).value?.value], [0, 1])
        await assert.rejects(records.next(), { code: 'CORRUPT', topic: 't', partition: 0, offset: 2 })
        const { handled, errors, has, joined } = member(rig, { skipFailed: true })
        await joined()
        await rig.sleep(100)
        const dialed = rig.network.dialed.length
        await append(rig, [100], { partition: 1 })
        await rig.sleep(20_000)
        assert.deepEqual([handled, await committed(rig), rig.network.dialed.length], [[0, 1, 100], [2, 1], dialed])
        assert.deepEqual(
          errors.map(({ code, partition, offset }) => [code, partition, offset]),
          [['CORRUPT', 0, 2]],
        )
        log[1] = batch(2, 4)
        await has(7)
        assert.deepEqual(sorted(handled), [...range(0, 6), 100])
      }),
    )
  }

  it(
    'is given up by a seek to the offset that the error names',
    rigged(one, async rig => {
      await serve(rig, [batch(0, 2), damaged['broken compression'], batch(4, 6)])
      const { handled, errors, has, consumer } = member(rig)
      await rig.until(() => errors.length > 0)
      consumer.seek({ to: Number(/go on from offset (\d+)/.exec(errors[0]!.message)?.[1]) })
      await has(4)
      assert.deepEqual(handled, [0, 1, 4, 5])
    }),
  )
})

describe('message formats 0 and 1', () => {
  const int = (value: number, bytes: number) => Buffer.from(value.toString(16).padStart(2 * bytes, '0'), 'hex')
  function message(magic: number, offset: number, value: Buffer | string, codec = 0): Buffer {
    const noKey = int(0xffff_ffff, 4)
    const body = Buffer.concat([
      Buffer.of(magic, codec),
      int(1234, 8).subarray(0, 8 * magic),
      noKey,
      int(value.length, 4),
      Buffer.from(value),
    ])
    return Buffer.concat([int(offset, 8), int(body.length + 4, 4), int(crc32(body), 4), body])
  }

  for (const magic of [0, 1]) {
    it(
      `format ${magic} is read from any offset, plain and compressed, before batches of format 2`,
      rigged(one, async rig => {
        // Inside a compressed message, only format 1 has relative offsets.
        const inner = Buffer.concat([2, 3, 5].map(offset => message(magic, offset - 2 * magic, `${offset}`)))
        const plain = [0, 1].map(offset => ({ end: offset + 1, bytes: message(magic, offset, `${offset}`) }))
        await serve(rig, [...plain, { end: 6, bytes: message(magic, 5, gzipSync(inner), 1) }, batch(6, 8)], 100)
        for (const from of range(0, 8))
          assert.deepEqual(
            await read(rig, { from }),
            [0, 1, 2, 3, 5, 6, 7].filter(at => at >= from),
          )
        const { value: first } = await rig.connect().topic('t').read().next()
        assert.deepEqual([first?.timestampMs, first?.key, first?.headers], [magic === 0 ? -1 : 1234, null, []])
      }),
    )
  }
})
