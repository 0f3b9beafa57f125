import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TidelogError } from '../base/errors.ts'
import type { NodeId, Offset } from '../base/ids.ts'
import { flattenRope, ropeOf, sliceRope } from '../base/rope.ts'
import fc from '../base/testing/fast-check.ts'
import { loadParts } from './directory.ts'
import { partitionRef } from './keys.ts'
import type { ObjectPart } from './object-format.ts'
import type { ObjectRead } from './object-reader.ts'
import { keyOf, partition, readOn, type TieredLog, tieredLog } from './testing/objects.ts'

const mib = 1 << 20

function read(log: TieredLog, from: number, waitMs = 500): Promise<ObjectRead> {
  return log.reader.read(partition, log.segments, { from: from as Offset, bytesMax: mib, minOne: true, waitMs })
}

/** A read that waits, while time goes on. */
async function readFor(log: TieredLog, from: number, ms: number): Promise<ObjectRead> {
  const reading = read(log, from)
  await log.clock.run(ms)
  return reading
}

/** The store's blocks of an object have one byte that is another, for so many gets. */
function rot(log: TieredLog, object: number, at: number, gets: number): void {
  const rotten = keyOf(log.ranges[object] as (typeof log.ranges)[number])
  let left = gets
  log.store.fault = (key, answer) => {
    const asked = log.store.asked.at(-1)?.range
    const from = asked !== undefined && 'from' in asked ? asked.from : Number.POSITIVE_INFINITY
    if (key !== rotten || at < from || at >= from + answer.bytes.length || left-- <= 0) return answer
    const bytes = Buffer.from(flattenRope(answer.bytes))
    bytes[at - from] = (bytes[at - from] as number) ^ 1
    return { ...answer, bytes: ropeOf(bytes) }
  }
}

describe('reading from the object store', () => {
  it('returns the stored bytes, from any offset and with any fetch size', async () => {
    const log = tieredLog({
      objects: [
        { batches: 40, batchBytes: 30_000 },
        { batches: 3, batchBytes: 700_000 },
      ],
    })
    const all = Buffer.concat(log.batches)
    await fc.assert(
      fc.asyncProperty(
        fc.integer({ min: 0, max: log.end - 1 }),
        fc.integer({ min: 1, max: 3 * mib }),
        async (from, bytesMax) => {
          const { bytes } = await readOn(log, { from, bytesMax })
          const before = log.batches.slice(0, Math.floor(from / 2)).reduce((sum, batch) => sum + batch.length, 0)
          assert.ok(bytes.equals(all.subarray(before)))
        },
      ),
      { numRuns: 25 },
    )
  })

  it('needs at most 150 GETs per gigabyte, even for ten readers of the same data', async () => {
    const objects = [1, 2, 3].map(() => ({ batches: 640, batchBytes: 100_000 }))
    const log = tieredLog({ objects, cacheBytes: 128 * mib })
    const readTo = (from: number, to: number) =>
      Promise.all(Array.from({ length: 10 }, () => readOn(log, { from, to, kept: false })))
    // The first gets are small, whatever follows: four of them for what one brings later.
    await readTo(0, 1280)
    const before = log.store.asked.length
    await readTo(1280, log.end)
    const bytes = log.batches.slice(640).reduce((sum, batch) => sum + batch.length, 0)
    const perGigabyte = ((log.store.asked.length - before) * 1e9) / bytes + 4
    assert.ok(perGigabyte <= 150, `${log.store.asked.length - before} gets for ${bytes} bytes: ${perGigabyte}`)
  })

  it('starts the next large GET while a reader waits for the current one', async () => {
    const log = tieredLog({ objects: [{ batches: 640, batchBytes: 100_000 }], cacheBytes: 128 * mib })
    // From there on gets are as long as they become.
    const { next } = await readOn(log, { untilBytes: 24 * mib, kept: false })
    log.store.latencyMs = 100
    const before = log.store.asked.length
    const reading = readOn(log, { from: next, kept: false })
    await log.clock.run(50)
    assert.equal(log.store.asked.length - before, 2)
    await log.clock.run(5_000)
    assert.equal((await reading).next, log.end)
  })

  it('requests a block once, however many readers wait for it', async () => {
    const log = tieredLog({ objects: [{ batches: 4, batchBytes: 100_000 }] })
    log.store.latencyMs = 50
    const reading = Array.from({ length: 20 }, () => read(log, 2))
    await log.clock.run(200)
    for (const one of await Promise.all(reading)) assert.equal(one.kind, 'records')
    assert.equal(log.store.asked.length, 2)
  })

  it('fetches a small object with one GET, and needs a second only if the data arrived corrupt', async () => {
    for (const damagedTimes of [0, 1]) {
      const log = tieredLog({ objects: [{ batches: 10, batchBytes: 4000 }] })
      log.store.fault = (_key, answer) => {
        if (log.store.asked.length <= damagedTimes) flattenRope(answer.bytes).fill(0xff, 1000, 1001)
        return answer
      }
      assert.ok((await readOn(log)).bytes.equals(Buffer.concat(log.batches)))
      assert.deepEqual([log.store.asked.length, log.damage], [1 + damagedTimes, []])
    }
  })

  it('times out if the store is slow, and the next read uses the data that has arrived since', async () => {
    const log = tieredLog({ objects: [{ batches: 4, batchBytes: 100_000 }] })
    log.store.latencyMs = 400
    assert.equal((await readFor(log, 0, 500)).kind, 'late')
    await log.clock.run(400)
    assert.equal((await read(log, 0, 0)).kind, 'records')
    assert.equal(log.store.asked.length, 2)
  })

  it('times out in the first minute of an outage, then reports it, and recovers afterwards', async () => {
    const log = tieredLog({ objects: [{ batches: 4, batchBytes: 100_000 }] })
    log.store.fault = () => {
      throw new TidelogError('STORE_BUSY', '503')
    }
    const seen: string[] = []
    for (let second = 0; second < 70; second++) seen.push((await readFor(log, 0, 1000)).kind)
    assert.equal(seen.lastIndexOf('late'), 59)
    assert.equal(seen[60], 'unavailable')
    assert.ok(log.store.asked.length < 15, `${log.store.asked.length} requests in 70 s`)
    log.store.fault = (_key, answer) => answer
    await readFor(log, 0, 40_000)
    assert.equal((await read(log, 0)).kind, 'records')
  })

  it('requests a block again that arrived corrupt', async () => {
    const log = tieredLog({ objects: [{ batches: 4, batchBytes: 400_000 }] })
    rot(log, 0, 1000, 1)
    const { bytes } = await readOn(log)
    assert.ok(bytes.equals(Buffer.concat(log.batches)))
    assert.deepEqual(log.damage, [])
  })

  it('reports a block that is corrupt in the store, and continues after it', async () => {
    const log = tieredLog({ objects: [{ batches: 4, batchBytes: 400_000 }] })
    rot(log, 0, 500_000, Number.POSITIVE_INFINITY)
    assert.equal((await readOn(log, { untilBytes: 1 })).next, 2)
    assert.deepEqual(await read(log, 2), { kind: 'damaged', end: 4 })
    assert.deepEqual(await read(log, 3), { kind: 'damaged', end: 4 })
    const { bytes } = await readOn(log, { from: 4 })
    assert.ok(bytes.equals(Buffer.concat(log.batches.slice(2))))
    assert.deepEqual(
      log.damage.map(({ from, to }) => [from, to]),
      [[2, 4]],
    )
  })

  it('treats a truncated response as corruption, not as the end of the data', async () => {
    const log = tieredLog({ objects: [{ batches: 2, batchBytes: 100_000 }] })
    log.store.fault = (_key, answer) => {
      const { length } = answer.bytes
      return 'last' in (log.store.asked.at(-1)?.range ?? {})
        ? answer
        : { ...answer, bytes: sliceRope(answer.bytes, 0, length >> 1) }
    }
    assert.equal((await read(log, 0)).kind, 'damaged')
  })

  it('treats a missing object as damaged, reports it once, and still reads the next object', async () => {
    const log = tieredLog({
      objects: [
        { batches: 2, batchBytes: 100 },
        { batches: 2, batchBytes: 100 },
      ],
    })
    const [first, second] = log.ranges as [(typeof log.ranges)[number], (typeof log.ranges)[number]]
    log.store.objects.delete(keyOf(first))
    for (let i = 0; i < 3; i++) assert.deepEqual(await read(log, 1), { kind: 'damaged', end: first.end })
    assert.equal(log.store.asked.length, 3)
    assert.equal(log.damage.length, 1)
    assert.equal((await read(log, second.base)).kind, 'records')
  })

  it('does not report an object as lost that only stale metadata names', async () => {
    const log = tieredLog({ objects: [{ batches: 2, batchBytes: 100 }] })
    const [range] = log.ranges as [(typeof log.ranges)[number]]
    let archive = [{ ...range, object: partitionRef({ nodeId: 1 as NodeId, incarnation: 1, number: 0 }) }]
    const request = { from: range.base, bytesMax: mib, minOne: true, waitMs: 500 }
    const outcome = async () => (await log.reader.read(partition, () => ({ archive }), request)).kind
    log.metadata.confirm = async () => false
    assert.equal(await outcome(), 'late')
    log.metadata.confirm = async () => {
      archive = [range]
      return true
    }
    assert.deepEqual([await outcome(), await outcome()], ['late', 'records'])
    assert.deepEqual(log.damage, [])
  })

  it('does not take the transactions of an object for lost because it was deleted after its directory was cached', async () => {
    const log = tieredLog({ objects: [{ batches: 2, batchBytes: 100 }] })
    const [range] = log.ranges as [(typeof log.ranges)[number]]
    const key = keyOf(range)
    const [part] = (await loadParts(log.store, key, range)) as [ObjectPart]
    // As release 0.2.0 could write it: only a scan finds the transactions.
    log.reader.noteObject(key, [{ ...part, isChecked: false, producers: [] }])
    log.store.objects.delete(key)
    const lookUp = () => log.reader.transactionsAt(partition, log.segments, range.base, 500)
    log.metadata.confirm = async () => false
    await assert.rejects(lookUp(), { code: 'OVERLOADED' })
    await assert.rejects(lookUp(), { code: 'OVERLOADED' })
    log.metadata.confirm = async () => true
    assert.deepEqual(await lookUp(), { known: null, end: range.end })
  })

  it('finds the batches at or after a timestamp without reading the others', async () => {
    const log = tieredLog({ objects: [{ batches: 20, batchBytes: 300_000 }] })
    const wanted = { from: 0 as Offset, to: log.end, sinceMs: 17_000, waitMs: 500 }
    const found: number[] = []
    for await (const { header } of log.reader.batches(partition, log.segments, wanted)) found.push(header.baseOffset)
    assert.deepEqual(found, [34, 36, 38])
    const read = log.store.asked.reduce((sum, { range }) => sum + ('length' in range ? range.length : 0), 0)
    assert.ok(read < 1.1 * mib, `${read} bytes`)
  })

  it('holds no cache blocks after the reader has finished', async () => {
    const log = tieredLog({ objects: [{ batches: 100, batchBytes: 100_000 }], cacheBytes: 4 * mib })
    await readOn(log)
    await log.clock.run(1000)
    assert.equal(log.reader.cache.spareBytes, log.reader.cache.bytesMax)
    assert.ok(log.reader.bytes <= 4 * mib)
  })
})
