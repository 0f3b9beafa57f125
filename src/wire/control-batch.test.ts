import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ropeOf } from '../base/rope.ts'
import { buildBatch } from './build-batch.ts'
import { buildMarker, readMarker } from './control-batch.ts'
import { readBatchHeader } from './record-batch.ts'

test('a transaction marker has the bytes that Kafka writes', () => {
  const marker = buildMarker({ isCommit: true, coordinatorEpoch: 3 }, { producerId: 7, producerEpoch: 2 }, 1000)
  const header = readBatchHeader(marker)
  assert.deepEqual([header.bytes, header.attributes, header.baseSequence, header.recordCount], [78, 0x30, -1, 1])
  // length, attributes, time, offset; key length 4, version 0, commit; value length 6, version 0, coordinator epoch; no headers
  assert.equal(marker.subarray(61).toString('hex'), '20000000' + '08' + '00000001' + '0c' + '000000000003' + '00')
})

test('a transaction marker is read back as written, and other batches are not read as markers', () => {
  for (const marker of [
    { isCommit: true, coordinatorEpoch: 0 },
    { isCommit: false, coordinatorEpoch: 70_000 },
  ]) {
    const bytes = buildMarker(marker, { producerId: 1, producerEpoch: 0 }, 5)
    assert.deepEqual(readMarker(readBatchHeader(bytes), ropeOf(bytes)), marker)
  }
  const leaderChange = buildBatch([{ key: Buffer.from([0, 0, 0, 2]), value: Buffer.alloc(20) }], { control: true })
  const records = buildBatch([{ value: 'x'.repeat(50) }], { producerId: 1, producerEpoch: 0, transactional: true })
  for (const other of [leaderChange, records]) {
    assert.equal(readMarker(readBatchHeader(other), ropeOf(other)), null)
  }
})
