import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { LeaderEpoch } from '../../base/ids.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { type BatchHeader, readBatchHeader } from '../../wire/record-batch.ts'
import { RefusedProducerBatches } from './missed-batches.ts'

const plain = readBatchHeader(buildBatch([{ key: null, value: Buffer.from('v') }]))
const batch = (baseSequence: number, producerEpoch = 0): BatchHeader => ({
  ...plain,
  producerId: 7,
  producerEpoch,
  baseSequence,
})

const at = (nowMs: number, leaderEpoch = 3) => ({ nowMs, leaderEpoch: leaderEpoch as LeaderEpoch })

test('batches that follow a refused batch are refused until the producer retries it', () => {
  const missed = new RefusedProducerBatches()
  missed.note(batch(0), at(0))
  missed.note(batch(14), at(0))
  assert.equal(missed.followsRefused(batch(14), at(10)), true)
  assert.equal(missed.followsRefused(batch(0), at(20)), false)
  assert.equal(missed.followsRefused(batch(14), at(30)), false)
})

test('a refused batch blocks later batches, even if a refusal from an older leader epoch is on record', () => {
  const missed = new RefusedProducerBatches()
  missed.note({ ...batch(0), producerId: 1 }, at(0, 3))
  missed.note(batch(0), at(10, 4))
  missed.follow(4 as LeaderEpoch)
  assert.equal(missed.followsRefused(batch(14), at(20, 4)), true)
  missed.follow(null)
  assert.equal(missed.isEmpty, true)
})

test('a refused batch blocks nothing in a new epoch, after a minute, or without idempotence', () => {
  const missed = new RefusedProducerBatches()
  for (const [next, moment] of [
    [batch(14, 1), at(10)],
    [batch(14), at(60_000)],
    [batch(14), at(10, 4)],
  ] as const) {
    missed.note(batch(0), at(0))
    assert.equal(missed.followsRefused(next, moment), false)
  }
  missed.note(plain, at(0))
  assert.equal(missed.followsRefused(plain, at(1)), false)
})

test('a refused batch is remembered during its leader epoch, and forgotten when the leadership ends', () => {
  const missed = new RefusedProducerBatches()
  missed.note(batch(0), at(0, 3))
  missed.follow(3 as LeaderEpoch)
  assert.equal(missed.followsRefused(batch(14), at(10, 3)), true)
  missed.follow(null)
  assert.ok(missed.isEmpty)
})

test('transaction markers are exempt from the rule that a refused batch blocks later batches', () => {
  const missed = new RefusedProducerBatches()
  missed.note(batch(-1), at(0))
  assert.equal(missed.followsRefused(batch(0), at(1)), false)
  missed.note(batch(0), at(2))
  assert.equal(missed.followsRefused(batch(-1), at(3)), false)
  assert.equal(missed.followsRefused(batch(14), at(4)), true)
})

test('a refused batch also blocks later batches whose sequence numbers have wrapped around', () => {
  const missed = new RefusedProducerBatches()
  const nearEnd = 2 ** 31 - 8
  missed.note(batch(nearEnd), at(0))
  missed.note(batch(9), at(0))
  assert.equal(missed.followsRefused(batch(9), at(10)), true)
  assert.equal(missed.followsRefused(batch(nearEnd), at(20)), false)
})
