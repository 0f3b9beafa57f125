import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Offset, offset } from '../../base/ids.ts'
import { emptyRope, ropeOf } from '../../base/rope.ts'
import { brokerConfigs } from '../../config/configs.ts'
import type { ReadOutcome, ReadRequest } from '../../engine/api/storage.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import { settle } from '../testing/test-broker.ts'
import { TestStorage } from '../testing/test-storage.ts'
import { bytesOf, type ResponseMemory, readInOrder, wantedFrom } from './fetch-read.ts'

/** What a partition was asked for, and has not answered. */
interface Asked {
  readonly partition: number
  readonly request: ReadRequest
  readonly answer: (bytes: number) => void
  readonly fail: (error: Error) => void
}

/** Partitions whose reads end when the test says so, as those of files do. */
async function fetchOf({
  partitions,
  bytesMax,
  each,
  memory,
}: {
  partitions: number
  bytesMax: number
  each: number
  memory?: ResponseMemory
}) {
  const asked: Asked[] = []
  const released: number[] = []
  const storage = await TestStorage.open(new ManualClock(), brokerConfigs())
  const topic = await storage.add('t', partitions)
  for (const [index, partition] of topic.partitions.entries()) {
    partition.highWatermark = offset(100)
    partition.read = request =>
      new Promise<ReadOutcome>((resolve, reject) => {
        const answer = (bytes: number) =>
          resolve({
            error: 'NONE',
            records: bytes === 0 ? emptyRope : ropeOf(Buffer.alloc(bytes)),
            highWatermark: offset(100),
            logStartOffset: 0 as Offset,
            release: () => released.push(index),
          })
        asked.push({ partition: index, request, answer, fail: reject })
      })
  }
  const wanted = topic.partitions.map(partition => wantedFrom(partition, offset(0), each))
  return { asked, released, done: readInOrder(wanted, bytesMax, new Set(), memory) }
}

const placesOf = (asked: readonly Asked[]) => asked.map(({ partition }) => partition)

test('once a fetch has found records, it reads two partitions concurrently, and never more', async () => {
  const { asked, done } = await fetchOf({ partitions: 4, bytesMax: 1_000, each: 100 })
  assert.deepEqual(placesOf(asked), [0])
  asked[0]!.answer(100)
  await settle()
  assert.deepEqual(placesOf(asked), [0, 1, 2])
  asked[2]!.answer(30)
  await settle()
  assert.deepEqual(placesOf(asked), [0, 1, 2])
  asked[1]!.answer(20)
  await settle()
  assert.deepEqual(placesOf(asked), [0, 1, 2, 3])
  asked[3]!.answer(40)
  assert.deepEqual(
    (await done).map(({ records }) => records.length),
    [100, 20, 30, 40],
  )
  assert.deepEqual(
    asked.map(({ request }) => [request.bytesMax, request.minOne]),
    [100, 100, 100, 100].map((bytes, place) => [bytes, place === 0]),
  )
})

test('a fetch reads one partition at a time when its size limit might not leave room for two', async () => {
  const { asked, done } = await fetchOf({ partitions: 3, bytesMax: 250, each: 100 })
  asked[0]!.answer(100)
  await settle()
  assert.deepEqual(placesOf(asked), [0, 1])
  asked[1]!.answer(90)
  await settle()
  assert.equal(asked[2]!.request.bytesMax, 60)
  asked[2]!.answer(60)
  assert.equal((await done).length, 3)
})

test('the first partition with records may return one batch that exceeds its fetch size limit', async () => {
  const { asked, done } = await fetchOf({ partitions: 2, bytesMax: 1_000, each: 100 })
  asked[0]!.answer(0)
  await settle()
  assert.equal(asked[1]!.request.minOne, true)
  asked[1]!.answer(500)
  assert.equal((await done)[1]!.records.length, 500)
})

test('a fetch reads no further partitions after a batch does not fit into the response', async () => {
  const { asked, done } = await fetchOf({ partitions: 50, bytesMax: 150, each: 100 })
  asked[0]!.answer(100)
  await settle()
  asked[1]!.answer(0)
  const found = await done
  assert.deepEqual(placesOf(asked), [0, 1])
  assert.deepEqual(
    found.map(({ isLate, highWatermark }) => [isLate === true, highWatermark]),
    found.map((_, place) => [place > 0, 100]),
  )
})

test('a fetch reads every partition as long as their records together fit its size limit', async () => {
  const { asked, done } = await fetchOf({ partitions: 5, bytesMax: 100, each: 100 })
  for (let place = 0; place < 5; place++) {
    asked[place]!.answer(10)
    await settle()
  }
  assert.equal(bytesOf(await done), 50)
})

test("a failed read in a fetch releases the buffers of the other partitions' reads", async () => {
  const { asked, released, done } = await fetchOf({ partitions: 3, bytesMax: 1_000, each: 100 })
  asked[0]!.answer(100)
  await settle()
  asked[1]!.fail(new Error('the disk is gone'))
  await assert.rejects(done, /the disk is gone/)
  asked[2]!.answer(100)
  await settle()
  assert.deepEqual(released, [0, 2])
})

test('a fetch fails if the concurrent read of a later partition fails', async () => {
  const { asked, done } = await fetchOf({ partitions: 3, bytesMax: 1_000, each: 100 })
  asked[0]!.answer(100)
  await settle()
  asked[2]!.fail(new Error('the disk is gone'))
  await settle()
  asked[1]!.answer(100)
  await assert.rejects(done, /the disk is gone/)
})

/** Room for so much, for whoever asks first. */
class Memory implements ResponseMemory {
  readonly #bytesMax: number
  usedBytes = 0

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax
  }

  get roomBytes(): number {
    return Math.max(this.#bytesMax - this.usedBytes, 0)
  }

  charge(bytes: number): void {
    this.usedBytes += bytes
  }

  release(bytes: number): void {
    this.usedBytes -= bytes
  }
}

test('a fetch reserves response memory before each read, and reads no more than is free', async () => {
  const memory = new Memory(250)
  const { asked, released, done } = await fetchOf({ partitions: 4, bytesMax: 1_000, each: 100, memory })
  assert.equal(memory.usedBytes, 100)
  asked[0]!.answer(80)
  await settle()
  assert.deepEqual([placesOf(asked), asked[1]!.request.bytesMax, memory.usedBytes], [[0, 1], 100, 180])
  asked[1]!.answer(100)
  await settle()
  assert.deepEqual([asked[2]!.request.bytesMax, memory.usedBytes], [70, 250])
  asked[2]!.answer(70)
  const found = await done
  assert.deepEqual(
    found.map(({ records }) => records.length),
    [80, 100, 70, 0],
  )
  assert.equal(memory.usedBytes, 250)
  for (const { release } of found) release?.()
  assert.deepEqual([memory.usedBytes, released], [0, [0, 1, 2]])
})

test('without free response memory, a fetch still returns one batch of any size', async () => {
  const memory = new Memory(0)
  const { asked, done } = await fetchOf({ partitions: 2, bytesMax: 1_000, each: 100, memory })
  assert.deepEqual([asked[0]!.request.bytesMax, asked[0]!.request.minOne], [0, true])
  asked[0]!.answer(500)
  const found = await done
  assert.deepEqual([found.map(({ records }) => records.length), memory.usedBytes], [[500, 0], 500])
})

test('a fetch whose read fails releases all the response memory that it reserved', async () => {
  const memory = new Memory(1_000)
  const { asked, done } = await fetchOf({ partitions: 3, bytesMax: 1_000, each: 100, memory })
  asked[0]!.answer(100)
  await settle()
  asked[1]!.fail(new Error('the disk is gone'))
  await assert.rejects(done, /the disk is gone/)
  asked[2]!.answer(100)
  await settle()
  assert.equal(memory.usedBytes, 0)
})

async function withHundredRecords() {
  const storage = await TestStorage.open(new ManualClock(), brokerConfigs())
  const partition = (await storage.add('t')).partitions[0]!
  await partition.add(Array(100).fill('x'))
  return partition
}

test('a fetch releases its record buffers if the lookup of aborted transactions fails', async () => {
  for (const code of ['EIO', 'EACCES', 'ESTALE']) {
    const partition = await withHundredRecords()
    let released = 0
    Object.assign(partition, {
      mayHaveAborted: () => true,
      abortedIn: async () => {
        throw Object.assign(new Error(code), { code })
      },
      read: async () => ({
        error: 'NONE',
        records: ropeOf(buildBatch([{ value: Buffer.from('a') }])),
        highWatermark: offset(100),
        logStartOffset: offset(0),
        release: () => released++,
      }),
    })
    const wanted = wantedFrom(partition, offset(0), 1_000, { isCommitted: true })
    await readInOrder([wanted], 1_000, new Set()).catch(error => assert.equal(error.code, code))
    assert.equal(released, 1, code)
  }
})
