/** The log cache returns a chunk for each batch. Code that walks such records must not scan all chunks for each batch. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { offset } from '../src/base/ids.ts'
import { type Rope, ropeFrom } from '../src/base/rope.ts'
import { decodeRecords } from '../src/broker/records/decode-records.ts'
import { measureBatches } from '../src/broker/records/fetch-read.ts'
import { noCompute } from '../src/broker/testing/test-broker.ts'
import { readPastEmpty } from '../src/engine/compaction/compacted-reads.ts'
import { splitBatches } from '../src/services/links/copied-batches.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { inFormat2 } from '../src/wire/old-messages.ts'

const count = 500
const from = offset(0)
const unbounded = { recordsMax: count, bytesMax: Number.POSITIVE_INFINITY }

/** Each walk returns the number of batches that it found. */
const walks: Record<string, (records: Rope) => Promise<number | null> | number | null> = {
  'a read_committed fetch': records => measureBatches(records).end,
  'the decoding of records': async records => (await decodeRecords(records, from, noCompute, unbounded)).next,
  'splitting the records of a cluster link': records => splitBatches(records).batches.length,
  'the conversion of old messages': records => inFormat2(records, {} as never).records.chunks.length,
  'a read of a compacted segment': async records => {
    const read = () => ({ error: 'NONE' as const, records, highWatermark: offset(count), logStartOffset: from })
    return (await readPastEmpty(null, { from, bytesMax: records.length, minOne: true }, read)).records.chunks.length
  },
}

for (const [name, walk] of Object.entries(walks)) {
  test(`${name} takes linear time in the number of small batches`, async () => {
    const batches = Array.from({ length: count }, (_, baseOffset) => buildBatch([{ value: 'a' }], { baseOffset }))
    let visits = 0
    const counted = new Proxy(batches, {
      get(all, key) {
        visits++
        return Reflect.get(all, key)
      },
    })
    assert.equal(await walk(ropeFrom(counted)), count)
    assert.ok(visits < 20 * count, `${visits} visits`)
  })
}
