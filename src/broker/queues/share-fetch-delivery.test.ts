import assert from 'node:assert/strict'
import { test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { flattenRope, ropeOf } from '../../base/rope.ts'
import { batchCrcMatches, batchHeaderBytes, readBatchHeader } from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import type { Acquired, AcquireRequest } from './share/share-delivery.ts'
import { groupId, numbered, QueueWorld, valuesOf, watched } from './testing/queue-world.ts'

const earliest = { group: { 'share.auto.offset.reset': 'earliest' } }

function member(world: QueueWorld, memberId: string, partitionCount = 1) {
  const { share } = world.broker().queues
  const { topicId } = world.partition()
  const partitions = Array.from({ length: partitionCount }, (_, partition) => ({ topicId, partition }))
  const limits = { recordsMax: 500, isRecordLimit: false, bytesMax: 1 << 20, waitMs: 0 }
  return {
    acquire: (request: Partial<AcquireRequest> = {}) =>
      share.acquire({ groupId, memberId, partitions, ...limits, signal: new AbortController().signal, ...request }),
    acknowledge: (...ranges: [number, number, number[]][]) =>
      share.acknowledge(
        { groupId, memberId },
        { topicId, partition: 0 },
        ranges.map(([firstOffset, lastOffset, acknowledgeTypes]) => ({ firstOffset, lastOffset, acknowledgeTypes })),
      ),
    leave: () => share.releaseMember({ groupId, memberId }),
  }
}

const rangesOf = (all: readonly Acquired[]) =>
  all.map(({ error, ranges }) =>
    error === 'NONE' ? ranges.map(one => `${one.firstOffset}-${one.lastOffset}#${one.deliveryCount}`).join(' ') : error,
  )

test('a share fetch returns whole batches without decompressing them, and stays within maxBytes', async () => {
  await using world = await QueueWorld.start({ partitions: 2 })
  const ada = member(world, 'ada', 3)
  await world.add(['before'])
  assert.deepEqual(rangesOf(await ada.acquire()), ['', '', 'UNKNOWN_TOPIC_OR_PARTITION'])
  for (let i = 0; i < 4; i++) await world.add(numbered(10), 0, { compression: { codec: 'gzip', compress: gzipSync } })
  await world.add(numbered(10), 1)
  const first = await ada.acquire({ recordsMax: 15 })
  assert.deepEqual(rangesOf(first).slice(0, 2), ['1-20#1', ''])
  const stored = world.partition().batches.map(({ bytes }) => flattenRope(bytes))
  assert.deepEqual(flattenRope(first[0]!.records), Buffer.concat(stored.slice(1, 3)))
  assert.deepEqual(rangesOf(await ada.acquire({ bytesMax: 1 })).slice(0, 2), ['21-30#1', ''])
  assert.deepEqual(rangesOf(await ada.acquire({ bytesMax: stored[4]!.length + 10 })).slice(0, 2), ['31-40#1', ''])
  assert.deepEqual(rangesOf(await ada.acquire()).slice(0, 2), ['', '0-9#1'])
  assert.equal(world.decompressions, 0)
})

test('a share fetch for one record of a large batch returns a small batch with only that record', async () => {
  await using world = await QueueWorld.start(earliest)
  await world.add(numbered(150).map(text => text.padEnd(100)))
  const ada = member(world, 'ada')
  await ada.acquire({ recordsMax: 70, isRecordLimit: true })
  const acquired = await ada.acquire({ recordsMax: 1, isRecordLimit: true })
  assert.deepEqual(rangesOf(acquired), ['70-70#1'])
  const batch = flattenRope(acquired[0]!.records)
  const header = readBatchHeader(batch)
  assert.ok(batch.length < 200 && header.bytes === batch.length && batchCrcMatches(ropeOf(batch), header))
  const records = readRecords(header, ropeOf(batch.subarray(batchHeaderBytes)))
  assert.deepEqual([records[0]?.offset, valuesOf(records)], [70, ['job 70'.padEnd(100)]])
  assert.equal(world.partition().reads.length, 1)
})

test('acknowledgements that are malformed or for records the member has not locked change nothing', async () => {
  await using world = await QueueWorld.start(earliest)
  await world.add(numbered(4))
  const ada = member(world, 'ada')
  const bob = member(world, 'bob')
  await ada.acquire()
  assert.equal(await bob.acknowledge([0, 0, [1]]), 'INVALID_RECORD_STATE')
  assert.equal(await ada.acknowledge([0, 0, [1]], [1, 2 ** 53 - 2, [1]]), 'INVALID_RECORD_STATE')
  assert.equal(await ada.acknowledge([0, 2 ** 53 - 2, [1, 1]]), 'INVALID_REQUEST')
  assert.equal(await ada.acknowledge([0, 1, [1]], [1, 2, [1]]), 'INVALID_REQUEST')
  assert.equal(await ada.acknowledge([2, 2, [1]], [0, 0, [1]]), 'INVALID_REQUEST')
  assert.equal(await ada.acknowledge([1, 0, [1]]), 'INVALID_REQUEST')
  assert.equal(await ada.acknowledge([0, 0, [5]]), 'INVALID_REQUEST')
  assert.equal(await ada.acknowledge([0, 0, []]), 'INVALID_REQUEST')
  assert.equal((await world.counts()).locked, 4)
  assert.equal(await ada.acknowledge([0, 3, [1, 2, 3, 4]]), 'NONE')
  assert.partialDeepStrictEqual(await world.counts(), { startOffset: 1, ready: 1, locked: 1, dead: 1 })
})

test('a new record wakes only one waiting share consumer, and goes to another if that consumer leaves', async () => {
  await using world = await QueueWorld.start({ group: { 'tidelog.share.retry.backoff.ms': 60_000 } })
  const members = ['ada', 'bob', 'cy'].map(name => member(world, name))
  const waits = members.map(({ acquire }) => acquire({ waitMs: 10_000, recordsMax: 1, isRecordLimit: true }))
  const states = waits.map(watched)
  await world.clock.run(10)
  await world.add(['a', 'b'])
  await world.clock.run(0)
  const served = states.flatMap(({ isOver }, i) => (isOver ? [i] : []))
  assert.equal(served.length, 2)
  members[served[0]!]?.leave()
  await world.clock.run(0)
  assert.match(rangesOf(await waits[3 - served[0]! - served[1]!]!)[0]!, /#2$/)
})

test('a waiting share fetch ends when it is aborted or the leader changes', async () => {
  await using world = await QueueWorld.start({ nodes: 2, ...earliest })
  const ada = member(world, 'ada')
  const aborter = new AbortController()
  const aborted = ada.acquire({ waitMs: 10_000, signal: aborter.signal })
  await world.clock.run(10)
  const adding = world.add(['a'])
  aborter.abort()
  await adding
  assert.deepEqual(rangesOf(await aborted), [''])
  assert.deepEqual(rangesOf(await ada.acquire()), ['0-0#1'])
  const moved = ada.acquire({ waitMs: 10_000 })
  await world.clock.run(10)
  world.cluster.lead('jobs', 0, 2)
  assert.deepEqual(rangesOf(await moved), ['NOT_LEADER_OR_FOLLOWER'])
  assert.equal(await ada.acknowledge([0, 0, [1]]), 'NOT_LEADER_OR_FOLLOWER')
})
