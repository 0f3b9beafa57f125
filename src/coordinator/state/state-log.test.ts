import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { TidelogError } from '../../base/errors.ts'
import { noTopicId, type Offset, offset } from '../../base/ids.ts'
import { Prng } from '../../base/prng.ts'
import { emptyRope, ropeOf, sliceRope } from '../../base/rope.ts'
import { settle } from '../../broker/testing/test-broker.ts'
import { type TestPartition, TestStorage } from '../../broker/testing/test-storage.ts'
import { brokerConfigs } from '../../config/configs.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { buildBatch, type RecordDraft } from '../../wire/build-batch.ts'
import type { KafkaErrorName } from '../../wire/kafka-errors.ts'
import { batchHeaderBytes, controlBit, readBatchHeader } from '../../wire/record-batch.ts'
import { readRecords } from '../../wire/records.ts'
import type { GroupRecord } from '../groups/model/group-record.ts'
import { decodeGroupRecord, encodeGroupRecord } from '../groups/model/offsets-format.ts'
import { CoordinatorStateLog } from './state-log.ts'
import type { ProducerIdentity } from './state-log-deps.ts'

const longLog = 1 << 30

interface Sizes {
  readonly rewriteBytesMin?: number
  readonly rewriteBatchBytes?: number
  readonly batchBytesMax?: number
  readonly whenStored?: () => Promise<boolean>
}

/** What a log of groups is about, as simply as can be: the newest record of every key, and what each producer has staged. */
class Model {
  readonly held = new Map<string, GroupRecord>()
  readonly staged = new Map<number, Map<string, GroupRecord>>()

  record(record: GroupRecord, producer: ProducerIdentity | null = null): void {
    if (producer !== null) {
      const staged = this.staged.get(producer.producerId) ?? new Map<string, GroupRecord>()
      this.staged.set(producer.producerId, staged.set(keyOf(record), record))
    } else if (record.value === null) this.held.delete(keyOf(record))
    else this.held.set(keyOf(record), record)
  }

  marker({ producerId, isCommit }: { readonly producerId: number; readonly isCommit: boolean }): void {
    const staged = this.staged.get(producerId)?.values() ?? []
    this.staged.delete(producerId)
    if (isCommit) for (const record of staged) this.record(record)
  }

  *liveStaged() {
    for (const producerId of [...this.staged.keys()]) {
      yield () => {
        const staged = this.staged.get(producerId)
        return staged === undefined
          ? []
          : [{ producer: { producerId, producerEpoch: 0 }, records: [...staged.values()] }]
      }
    }
  }

  *live() {
    for (const groupId of new Set(Array.from(this.held.values(), record => record.groupId))) {
      yield () => [...this.held.values()].filter(record => record.groupId === groupId)
    }
  }

  get sorted() {
    const byKey = ([a]: readonly [string, unknown], [b]: readonly [string, unknown]) => (a < b ? -1 : 1)
    const staged = [...this.staged].flatMap(([producerId, records]) =>
      Array.from(records, ([key, record]) => [`${key} in the transaction of ${producerId}`, record] as const),
    )
    return [...this.held, ...staged].sort(byKey)
  }
}

const keyOf = (record: GroupRecord) =>
  record.of === 'offset' ? `${record.groupId} ${record.topic} ${record.partition}` : record.groupId

function committed(groupId: string, partition: number, at: number | null, metadata = ''): GroupRecord {
  const value = { offset: at ?? 0, leaderEpoch: -1, metadata, commitMs: 1, expireMs: -1, topicId: noTopicId }
  return { of: 'offset', groupId, topic: 'tides', partition, value: at === null ? null : value }
}

async function scene(options: Sizes = {}) {
  const clock = new ManualClock()
  const storage = await TestStorage.open(clock, brokerConfigs())
  const [partitionApi] = (await storage.add('__consumer_offsets')).partitions as [TestPartition]
  const open = () => openLog(partitionApi, clock, options)
  return { clock, partitionApi, open, ...open() }
}

function openLog(partitionApi: TestPartition, clock: ManualClock, options: Sizes) {
  const model = new Model()
  const reports: string[] = []
  const failures: unknown[] = []
  const log = new CoordinatorStateLog({
    name: '__consumer_offsets-0',
    partitionApi,
    clock,
    isOurs: () => true,
    batchBytesMax: () => options.batchBytesMax ?? 1 << 20,
    rewriteBytesMin: options.rewriteBytesMin ?? longLog,
    rewriteBatchBytes: options.rewriteBatchBytes ?? 256 * 1024,
    encode: encodeGroupRecord,
    decode: decodeGroupRecord,
    live: () => model.live(),
    staged: () => model.liveStaged(),
    lossMeans: 'groups may resume at older offsets than they committed',
    ...(options.whenStored === undefined ? {} : { whenStored: options.whenStored }),
    report: what => reports.push(what),
    fail: error => failures.push(error),
  })
  const outcomes: KafkaErrorName[] = []
  /** Writes, and takes over what is durable, as the groups do. */
  const write = (...records: GroupRecord[]) =>
    log.write(records, error => {
      outcomes.push(error)
      if (error === 'NONE') for (const record of records) model.record(record)
    })
  const stage = (producerId: number, ...records: GroupRecord[]) => {
    const producer = { producerId, producerEpoch: 0 }
    const done = (error: KafkaErrorName) => {
      outcomes.push(error)
      if (error === 'NONE') for (const record of records) model.record(record, producer)
    }
    log.write(records, done, producer)
  }
  const mark = (producerId: number, isCommit: boolean) => {
    const marker = { producerId, producerEpoch: 0, coordinatorEpoch: 0, isCommit }
    log.mark(marker, error => {
      outcomes.push(error)
      if (error === 'NONE') model.marker(marker)
    })
  }
  const replay = async (stepMs = 0) => {
    let isDone = false
    const replayed = log.replay(model).finally(() => {
      isDone = true
    })
    while (!isDone) await clock.run(stepMs)
    await replayed
  }
  return { log, model, reports, failures, outcomes, write, stage, mark, replay }
}

const recordsIn = (partitionApi: TestPartition) => partitionApi.batches.map(({ header }) => header.recordCount)

async function append(partitionApi: TestPartition, records: readonly RecordDraft[], options = {}): Promise<void> {
  const bytes = buildBatch(records, options)
  assert.equal((await partitionApi.append({ header: readBatchHeader(bytes), bytes: ropeOf(bytes) }, -1)).error, 'NONE')
}

describe("a write to a coordinator's state log", () => {
  test('is acknowledged once it is durable, and writes that arrive meanwhile share the next batch', async () => {
    const { partitionApi, write, outcomes } = await scene()
    partitionApi.hold()
    write(committed('g', 0, 1))
    write(committed('g', 1, 1), committed('g', 2, 1))
    await settle()
    write(committed('g', 0, 2))
    write(committed('g', 1, 2))
    await settle()
    assert.deepEqual(outcomes, [])
    assert.deepEqual(recordsIn(partitionApi), [3], 'one append is under way')
    partitionApi.release()
    await settle()
    assert.deepEqual(outcomes, ['NONE', 'NONE', 'NONE', 'NONE'])
    assert.deepEqual(recordsIn(partitionApi), [3, 2])
    assert.deepEqual(partitionApi.acks, [-1, -1])
  })

  test("produces records in Kafka's format", async () => {
    const { partitionApi, write } = await scene()
    write(committed('g', 3, 7, 'm'), { of: 'group', groupId: 'g', value: null })
    await settle()
    const [batch] = partitionApi.batches
    assert.ok(batch)
    const body = sliceRope(batch.bytes, batchHeaderBytes, batch.bytes.length)
    const records = readRecords(batch.header, body).map(({ key, value }) => decodeGroupRecord(key, value))
    assert.deepEqual(records, [committed('g', 3, 7, 'm'), { of: 'group', groupId: 'g', value: null }])
  })

  for (const refusal of ['KAFKA_STORAGE_ERROR', 'NOT_ENOUGH_REPLICAS', 'UNKNOWN_TOPIC_OR_PARTITION'] as const) {
    test(`that is refused with ${refusal} reports that error, and the next write is still tried`, async () => {
      const { partitionApi, write, outcomes, model } = await scene()
      partitionApi.appendRefusal = { error: refusal, message: '' }
      write(committed('g', 0, 1))
      await settle()
      partitionApi.appendRefusal = null
      write(committed('g', 1, 1))
      await settle()
      assert.deepEqual(outcomes, [refusal, 'NONE'])
      assert.equal(model.held.size, 1)
    })
  }

  test('is split across batches if it is large, and is refused if one record exceeds a batch', async () => {
    const { partitionApi, write, outcomes } = await scene({ batchBytesMax: 1000 })
    write(...Array.from({ length: 20 }, (_, i) => committed('g', i, 1)))
    write(committed('g', 0, 2, 'x'.repeat(1000)))
    write(committed('g', 1, 2))
    await settle()
    assert.deepEqual(outcomes, ['MESSAGE_TOO_LARGE', 'NONE', 'NONE'])
    assert.ok(partitionApi.batches.length > 2)
    assert.ok(partitionApi.batches.every(({ bytes }) => bytes.length <= 1000))
  })

  test('that spans several batches stops at the first refused batch, and is stored before a later transaction marker', async () => {
    const { partitionApi, write, stage, mark, outcomes } = await scene({ batchBytesMax: 1000 })
    const records = Array.from({ length: 40 }, (_, i) => committed('g', i, 1))
    const appendAll = partitionApi.append.bind(partitionApi)
    let appends = 0
    partitionApi.append = async (batch, acks) =>
      ++appends === 2 ? { error: 'NOT_ENOUGH_REPLICAS', message: '' } : appendAll(batch, acks)
    write(...records)
    await settle()
    assert.equal(partitionApi.batches.length, 1)
    stage(7, ...records)
    mark(7, true)
    await settle()
    assert.deepEqual(outcomes, ['NOT_ENOUGH_REPLICAS', 'NONE', 'NONE'])
    assert.ok(partitionApi.batches.length > 4)
    assert.equal(
      partitionApi.batches.findIndex(({ header }) => header.attributes & controlBit),
      partitionApi.batches.length - 1,
    )
  })

  test('is refused if a string is too long for its field', async () => {
    const { write, outcomes, failures } = await scene()
    write(committed('g', 0, 1, 'x'.repeat(40_000)))
    write({ of: 'group', groupId: 'g'.repeat(40_000), value: null })
    await settle()
    assert.deepEqual(outcomes, ['MESSAGE_TOO_LARGE', 'MESSAGE_TOO_LARGE'])
    assert.deepEqual(failures, [])
  })

  test('is refused at once when the write queue is full', async () => {
    const { partitionApi, write, outcomes } = await scene()
    partitionApi.hold()
    const large = committed('g', 0, 1, 'x'.repeat(30_000))
    for (let i = 0; i < 200; i++) write(large)
    await settle()
    const refused = [...outcomes]
    assert.ok(refused.length > 50 && refused.length < 150, `${refused.length} of 200`)
    assert.ok(refused.every(error => error === 'COORDINATOR_NOT_AVAILABLE'))
    partitionApi.release()
    for (let i = 0; i < 20; i++) await settle()
    assert.equal(outcomes.filter(error => error === 'NONE').length, 200 - refused.length)
  })

  test('is accepted even if it is larger than the write queue, but only one such write at a time', async () => {
    const { partitionApi, write, outcomes } = await scene()
    partitionApi.hold()
    const large = Array.from({ length: 200 }, (_, i) => committed('large', i, 1, 'x'.repeat(30_000)))
    for (const records of [[committed('g', 0, 1)], large, [committed('g', 0, 2)], large]) write(...records)
    await settle()
    assert.deepEqual(outcomes, ['COORDINATOR_NOT_AVAILABLE'])
    partitionApi.release()
    for (let i = 0; i < 20; i++) await settle()
    assert.deepEqual(outcomes.slice(1), ['NONE', 'NONE', 'NONE'])
  })

  test('fails after a storage failure, as do later writes, and the failure is reported', async () => {
    const { partitionApi, write, outcomes, failures } = await scene()
    const fault = new Error('the sync failed')
    partitionApi.fault = fault
    write(committed('g', 0, 1))
    await settle()
    partitionApi.fault = null
    write(committed('g', 0, 2))
    await settle()
    assert.deepEqual(outcomes, ['COORDINATOR_NOT_AVAILABLE', 'COORDINATOR_NOT_AVAILABLE'])
    assert.deepEqual(failures, [fault])
    assert.equal(partitionApi.batches.length, 0)
  })

  test('is refused once the log is closing, but the append in flight still completes', async () => {
    const { partitionApi, write, outcomes, log } = await scene()
    partitionApi.hold()
    write(committed('g', 0, 1))
    await settle()
    write(committed('g', 1, 1))
    let closed = false
    const closing = log.close().then(() => {
      closed = true
    })
    write(committed('g', 2, 1))
    await settle()
    assert.deepEqual(outcomes, ['COORDINATOR_NOT_AVAILABLE', 'COORDINATOR_NOT_AVAILABLE'])
    assert.equal(closed, false)
    partitionApi.release()
    await closing
    assert.deepEqual(outcomes.at(-1), 'NONE')
  })

  test('that never completes does not keep the log from closing', async () => {
    const { partitionApi, write, log, clock } = await scene()
    partitionApi.hold()
    write(committed('g', 0, 1))
    await settle()
    const closing = log.close()
    await clock.run(3000)
    await closing
  })
})

describe("transactions in a coordinator's state log", () => {
  const now = async (action: () => void) => {
    action()
    await settle()
  }

  test('stay pending, separately for each producer, until their commit or abort marker arrives', async () => {
    const { partitionApi, stage, mark, write, outcomes, model, open } = await scene()
    await now(() => stage(7, committed('g', 0, 1), committed('h', 0, 1)))
    await now(() => stage(8, committed('g', 1, 2)))
    await now(() => write(committed('g', 0, 3)))
    const before = open()
    await before.replay()
    assert.deepEqual(before.model.sorted, model.sorted)
    assert.equal(before.model.held.size, 1)
    assert.equal(partitionApi.openTransaction(7)?.firstOffset, 0)
    await now(() => mark(7, true))
    await now(() => mark(8, false))
    const after = open()
    await after.replay()
    assert.deepEqual(after.model.sorted, model.sorted)
    assert.deepEqual([...after.model.held.values()], [committed('g', 0, 1), committed('h', 0, 1)])
    assert.deepEqual(new Set(outcomes), new Set(['NONE']))
  })

  test('keep their outcome on replay if their marker is corrupt', async () => {
    const { partitionApi, stage, mark, model, open } = await scene()
    for (const [producerId, isCommit] of [
      [7, true],
      [8, false],
      [9, null],
    ] as const) {
      await now(() => stage(producerId, committed('g', producerId, 1)))
      if (isCommit === null) continue
      const marker = partitionApi.highWatermark
      await now(() => mark(producerId, isCommit))
      damage(partitionApi, [[marker, partitionApi.highWatermark]])
    }
    const after = open()
    await after.replay()
    assert.deepEqual(after.model.sorted, model.sorted)
    assert.deepEqual([...after.model.staged.keys()], [9])
  })

  test('are replayed correctly if their marker is corrupt and the first lookup of their outcome fails', async () => {
    const { partitionApi, stage, mark, model, open } = await scene()
    await now(() => stage(7, committed('g', 0, 1)))
    const marker = partitionApi.highWatermark
    await now(() => mark(7, true))
    damage(partitionApi, [[marker, partitionApi.highWatermark]])
    const { abortedIn } = partitionApi
    partitionApi.abortedIn = async () => {
      partitionApi.abortedIn = abortedIn
      throw new TidelogError('OVERLOADED', 'the read from the object store timed out')
    }
    const after = open()
    await after.replay(1000)
    assert.deepEqual(after.model.sorted, model.sorted)
  })

  test('of several producers are appended together, with their markers after all records', async () => {
    const { partitionApi, stage, mark, write, outcomes } = await scene()
    partitionApi.hold()
    stage(7, committed('g', 0, 1))
    write(committed('h', 0, 1))
    stage(8, committed('g', 1, 1))
    write(committed('h', 1, 1))
    mark(7, true)
    mark(8, true)
    write(committed('h', 0, 2))
    await settle()
    assert.deepEqual(
      partitionApi.batches.map(({ header }) => [header.producerId, header.recordCount]),
      [
        [7, 1],
        [-1, 2],
        [8, 1],
        [7, 1],
        [8, 1],
      ],
    )
    partitionApi.release()
    await settle()
    assert.deepEqual(outcomes, Array(7).fill('NONE'))
  })

  test('stay pending if the write of their marker is refused', async () => {
    const { partitionApi, stage, mark, outcomes, model } = await scene()
    await now(() => stage(7, committed('g', 0, 1)))
    partitionApi.markerRefusal = { error: 'NOT_ENOUGH_REPLICAS', message: '' }
    await now(() => mark(7, true))
    assert.equal(model.staged.size, 1)
    partitionApi.markerRefusal = null
    await now(() => mark(7, true))
    assert.deepEqual(outcomes, ['NONE', 'NOT_ENOUGH_REPLICAS', 'NONE'])
    assert.equal(model.held.size, 1)
  })

  test('cannot be ended by a marker after the log is closed', async () => {
    const { log, mark, outcomes } = await scene()
    await log.close()
    await now(() => mark(7, true))
    assert.deepEqual(outcomes, ['COORDINATOR_NOT_AVAILABLE'])
  })
})

describe("replaying a coordinator's state log", () => {
  test('returns the written records in order, and releases its buffers', async () => {
    const { partitionApi, write, model, open } = await scene()
    write(committed('g', 0, 1), committed('h', 0, 1))
    await settle()
    write(committed('g', 0, 2), { of: 'group', groupId: 'h', value: null })
    write(committed('h', 0, null))
    await settle()
    const next = open()
    await next.replay()
    assert.deepEqual(next.model.sorted, model.sorted)
    assert.deepEqual(next.reports, [])
    assert.equal(partitionApi.lent, 0)
  })

  test('skips and reports records of an unknown kind', async () => {
    const { partitionApi, write, open } = await scene()
    await append(partitionApi, [{ key: Buffer.from([0, 3, 0, 1, 97]), value: Buffer.from([0, 0]) }])
    await append(partitionApi, [{ key: Buffer.from([0, 3, 0, 1, 98]), value: null }])
    await append(partitionApi, [{ key: null, value: 'x' }], { control: true })
    write(committed('g', 0, 1))
    await settle()
    const { replay, model, reports } = open()
    await replay()
    assert.equal(model.held.size, 1)
    assert.deepEqual(reports, ['__consumer_offsets-0: a record is of kind 3, which is not known here (2 times)'])
  })

  test('keeps records of an unknown kind, so that a later compaction preserves the newest one of each key', async () => {
    const { partitionApi, open } = await scene({ rewriteBytesMin: 4096 })
    const key = (name: number) => Buffer.from([0, 99, 0, 1, name])
    for (const [name, value] of [
      [97, 'old'],
      [98, 'gone'],
      [97, 'new'],
      [98, null],
    ] as const)
      await append(partitionApi, [{ key: key(name), value }])
    const before = partitionApi.highWatermark
    const { replay, write } = open()
    await replay()
    for (let at = 0; partitionApi.logStartOffset < before; at++) {
      assert.ok(at < 10_000, 'the log is rewritten')
      write(committed('g', 0, at, 'x'.repeat(1000)))
      await settle()
    }
    const reread = open()
    await reread.replay()
    assert.deepEqual(reread.reports, [
      '__consumer_offsets-0: a record is of kind 99, which is not known here (1 times)',
    ])
  })

  test('continues after corrupt records, and reports the lost offsets', async () => {
    const { partitionApi, write, open } = await scene()
    for (let i = 0; i < 6; i++) {
      write(committed('g', i, 1), committed('h', i, 1))
      await settle()
    }
    damage(partitionApi, [
      [offset(2), offset(6)],
      [offset(10), offset(12)],
    ])
    const { replay, model, reports } = open()
    await replay()
    const partitions = Array.from(model.held.values(), record => (record.of === 'offset' ? record.partition : -1))
    assert.deepEqual([...new Set(partitions)], [0, 3, 4])
    assert.equal(reports.length, 2)
    assert.match(reports[0] ?? '', /offsets 2 to 5 are lost/)
    assert.match(reports[1] ?? '', /offsets 10 to 11 are lost/)
  })

  test('retries while reads fail with a storage error', async () => {
    const { partitionApi, clock, write, open } = await scene()
    write(committed('g', 0, 1))
    await settle()
    partitionApi.readError = 'KAFKA_STORAGE_ERROR'
    const { log, model, reports } = open()
    const replayed = log.replay(model)
    await clock.run(2500)
    assert.equal(model.held.size, 0)
    partitionApi.readError = 'NONE'
    await clock.run(2500)
    await replayed
    assert.equal(model.held.size, 1)
    assert.match(reports.join(), /KAFKA_STORAGE_ERROR/)
  })

  test('does not mistake a missing partition for an empty one, and ends when the log is closed', async () => {
    const { partitionApi, clock, write, open } = await scene()
    write(committed('g', 0, 1))
    await settle()
    partitionApi.readError = 'UNKNOWN_TOPIC_OR_PARTITION'
    const { log, model, reports } = open()
    let hasEnded = false
    void log.replay(model).then(() => (hasEnded = true))
    await clock.run(1500)
    assert.equal(hasEnded, false)
    await log.close()
    await clock.run(1500)
    assert.deepEqual([hasEnded, reports], [true, []])
  })

  test('does not report a read that failed once and then succeeded', async () => {
    const { partitionApi, clock, write, open } = await scene()
    write(committed('g', 0, 1))
    await settle()
    partitionApi.readError = 'KAFKA_STORAGE_ERROR'
    const { log, model, reports } = open()
    const replayed = log.replay(model)
    await clock.run(500)
    partitionApi.readError = 'NONE'
    await clock.run(2500)
    await replayed
    assert.deepEqual([model.held.size, reports], [1, []])
  })

  test('waits for a slow object store until the log is closed', async () => {
    const { partitionApi, clock, write, open } = await scene()
    write(committed('g', 0, 1))
    await settle()
    partitionApi.lateReads = 3
    const { log, model } = open()
    const replayed = log.replay(model)
    await clock.run(2500)
    await replayed
    assert.equal(model.held.size, 1)

    partitionApi.lateReads = Number.POSITIVE_INFINITY
    const stopped = open()
    const cutOff = stopped.log.replay(stopped.model)
    await clock.run(2500)
    await stopped.log.close()
    await clock.run(2500)
    await cutOff
    assert.equal(stopped.model.held.size, 0)
  })
})

/** What lies there is lost. */
function damage(partitionApi: TestPartition, holes: readonly (readonly [Offset, Offset])[]): void {
  const read = partitionApi.read.bind(partitionApi)
  partitionApi.read = request => {
    if (holes.some(([from, to]) => request.from >= from && request.from < to)) {
      const { highWatermark, logStartOffset } = partitionApi
      return { error: 'CORRUPT_MESSAGE', records: emptyRope, highWatermark, logStartOffset }
    }
    // Up to the next hole.
    return read({ ...request, bytesMax: 1, minOne: true })
  }
}

describe("a coordinator's state log that has grown", () => {
  const written = async (rewriteBytesMin: number) => {
    const all = await scene({ rewriteBytesMin })
    await all.replay()
    return all
  }

  test('is compacted by a rewrite of its live records, which advances its start offset', async () => {
    const { partitionApi, write, model, open } = await written(5000)
    for (let i = 0; i < 200; i++) {
      write(committed(`g${i % 3}`, 0, i))
      await settle()
    }
    assert.ok(partitionApi.logStartOffset > 100, `the log starts at ${partitionApi.logStartOffset}`)
    const next = open()
    await next.replay()
    assert.deepEqual(next.model.sorted, model.sorted)
  })

  test('with no live records advances its start offset and replays as empty', async () => {
    const { partitionApi, write, open } = await written(5000)
    for (let i = 0; i < 100; i++) {
      write(committed('g', 0, i), committed('g', 0, null))
      await settle()
    }
    assert.ok(partitionApi.logStartOffset > 0)
    const next = open()
    await next.replay()
    assert.equal(next.model.held.size, 0)
  })

  test('keeps the records that were written during its rewrite', async () => {
    const { partitionApi, write, model, open } = await written(300_000)
    const groups = Array.from({ length: 40 }, (_, i) => `group-${i}`)
    for (const group of groups) write(committed(group, 0, 0, 'x'.repeat(4000)))
    await settle()
    const before = model.sorted
    for (let round = 1; partitionApi.logStartOffset === 0; round++) {
      assert.ok(round < 100, 'it is rewritten')
      for (const group of groups) write(committed(group, round % 2, round, 'y'.repeat(4000)))
      // Fewer steps than a write takes, so that the log is never at rest.
      for (let step = 0; step < 10; step++) await null
    }
    await settle()
    assert.notDeepEqual(model.sorted, before)
    const next = open()
    await next.replay()
    assert.deepEqual(next.model.sorted, model.sorted)
  })

  test('keeps its old records until their compacted copy is durable', async () => {
    const { partitionApi, write } = await written(3000)
    const append = partitionApi.append.bind(partitionApi)
    const rewrites = Promise.withResolvers<void>()
    // Writes are of one record here, and what is rewritten of two.
    partitionApi.append = async (batch, acks) => {
      if (batch.header.recordCount > 1) await rewrites.promise
      return append(batch, acks)
    }
    for (let i = 0; i < 100; i++) {
      write(committed('g', i % 2, i))
      await settle()
    }
    assert.equal(partitionApi.logStartOffset, 0)
    rewrites.resolve()
    await settle()
    assert.ok(partitionApi.logStartOffset > 0)
  })

  test('keeps its old records until the object store has their compacted copy', async () => {
    const stored = Promise.withResolvers<boolean>()
    let asked = 0
    const whenStored = () => {
      asked++
      return stored.promise
    }
    const { partitionApi, write, replay } = await scene({ rewriteBytesMin: 3000, whenStored })
    await replay()
    for (let i = 0; i < 300; i++) {
      write(committed('g', i % 2, i))
      await settle()
    }
    assert.equal(partitionApi.logStartOffset, 0)
    assert.equal(asked, 1)
    stored.resolve(true)
    await settle()
    assert.ok(partitionApi.logStartOffset > 0)
  })

  test('is still compacted at the usual number of segments after one slow upload to the object store', async t => {
    const stored = Promise.withResolvers<boolean>()
    const whenStored = t.mock.fn(() => stored.promise)
    const { partitionApi, clock, write, replay } = await scene({ whenStored })
    await replay()
    // Each record has a segment of its own.
    const sealed = (_: unknown, at: number) => ({ state: 'sealed', base: partitionApi.logStartOffset + at })
    partitionApi.segments = () =>
      Array.from({ length: partitionApi.highWatermark - partitionApi.logStartOffset }, sealed) as never
    for (let i = 0; i < 60; i++) {
      if (i === 45) stored.resolve(true)
      clock.advance(1000)
      write(committed('g', 0, i))
      await settle()
    }
    assert.equal(whenStored.mock.callCount(), 2)
  })

  for (const tooMany of ['bytes', 'segments'])
    test(`to too many ${tooMany} is compacted by the next leader, even if no client writes to it`, async () => {
      const { partitionApi, clock, log, model, write, stage, replay } = await scene()
      await replay()
      stage(7, committed('h', 0, 1))
      for (let i = 0; i < 60; i++) {
        write(committed('g', i % 2, i))
        await settle()
      }
      await log.close()
      const sealed = (_: unknown, base: number) => ({ state: 'sealed', base })
      if (tooMany === 'segments') partitionApi.segments = () => Array.from({ length: 30 }, sealed) as never
      const lead = async (forMs: number) => {
        const next = openLog(partitionApi, clock, tooMany === 'bytes' ? { rewriteBytesMin: 3000 } : {})
        await next.replay()
        assert.deepEqual(next.model.sorted, model.sorted)
        await clock.run(forMs)
        await next.log.close()
        await clock.run(60_000)
      }
      const end = partitionApi.highWatermark
      await lead(0)
      assert.equal(partitionApi.highWatermark, end)
      await lead(60_000)
      assert.equal(partitionApi.highWatermark, end + model.sorted.length)
      assert.ok(partitionApi.logStartOffset > 0)
      await lead(0)
    })

  test('is unchanged if the write of its compacted copy is refused, and is compacted later', async () => {
    const { partitionApi, clock, write, outcomes, model, open } = await written(3000)
    let appends = 0
    const append = partitionApi.append.bind(partitionApi)
    const refused = async () => ({ error: 'KAFKA_STORAGE_ERROR', message: 'full' }) as const
    // Writes are of one record here, and what is rewritten of two.
    partitionApi.append = (batch, acks) => {
      appends++
      return batch.header.recordCount > 1 ? refused() : append(batch, acks)
    }
    for (let i = 0; i < 100; i++) {
      write(committed('g', i % 2, i))
      await settle()
    }
    assert.equal(partitionApi.logStartOffset, 0)
    assert.equal(appends, 101, 'the rewrite is tried once')
    assert.ok(outcomes.every(error => error === 'NONE'))
    partitionApi.append = append
    clock.advance(11_000)
    write(committed('g', 0, 100))
    await settle()
    assert.ok(partitionApi.logStartOffset > 0)
    const next = open()
    await next.replay()
    assert.deepEqual(next.model.sorted, model.sorted)
  })

  test('is compacted again after a delay if deleting its old records fails', async () => {
    const { partitionApi, clock, write } = await written(3000)
    partitionApi.deleteRefusal = 'KAFKA_STORAGE_ERROR'
    for (let i = 0; i < 100; i++) {
      write(committed('g', 0, i))
      await settle()
    }
    assert.equal(partitionApi.logStartOffset, 0)
    assert.equal(partitionApi.batches.length, 101, 'once')
    partitionApi.deleteRefusal = null
    clock.advance(11_000)
    write(committed('g', 0, 100))
    await settle()
    assert.ok(partitionApi.logStartOffset > 0)
  })

  test('is compacted again after a delay if deleting its old records times out', async () => {
    const { partitionApi, clock, write, failures } = await written(3000)
    const { deleteRecords } = partitionApi
    let asked = 0
    partitionApi.deleteRecords = () => {
      asked++
      return Promise.reject(new TidelogError('TIMED_OUT', 'there is no majority'))
    }
    for (let i = 0; i < 100; i++) {
      write(committed('g', 0, i))
      await settle()
    }
    assert.deepEqual([asked, partitionApi.logStartOffset, failures], [1, 0, []])
    partitionApi.deleteRecords = deleteRecords
    clock.advance(11_000)
    write(committed('g', 0, 100))
    await settle()
    assert.ok(partitionApi.logStartOffset > 0)
  })

  test('replays to the same state after random writes, transactions, failures and compactions', async () => {
    for (let seed = 1; seed <= 15; seed++) {
      const prng = new Prng(seed)
      const { partitionApi, clock, open } = await scene({
        rewriteBytesMin: prng.pick([500, 3000, 20_000]),
        rewriteBatchBytes: prng.pick([200, 2000, 1 << 20]),
      })
      let now = open()
      const append = partitionApi.append.bind(partitionApi)
      partitionApi.append = async (batch, acks) => {
        if (prng.chance(0.05)) return { error: 'KAFKA_STORAGE_ERROR', message: 'no room' }
        const appended = append(batch, acks)
        for (let turns = prng.between(0, 5); turns > 0; turns--) await null
        return appended
      }
      for (let step = 0; step < 150; step++) {
        const group = `g${prng.between(0, 12)}`
        const at = prng.chance(0.2) ? null : step
        const producerId = prng.between(1, 4)
        const record = committed(group, prng.between(0, 3), at, 'm'.repeat(prng.between(0, 200)))
        if (prng.chance(0.2)) now.mark(producerId, prng.chance(0.6))
        else if (prng.chance(0.4) && at !== null) now.stage(producerId, record)
        else now.write(record)
        if (prng.chance(0.5)) await settle()
        if (prng.chance(0.05)) clock.advance(20_000)
        if (!prng.chance(0.1)) continue
        await settle()
        const next = open()
        await next.replay()
        assert.deepEqual(next.model.sorted, now.model.sorted, `seed ${seed}, step ${step}`)
        now = next
      }
    }
  })
})

test("replaying a coordinator's state log reports a compressed batch, which only another program can have written", async () => {
  const { partitionApi, open } = await scene()
  const compression = { codec: 'gzip', compress: gzipSync } as const
  await append(partitionApi, [{ key: 'k', value: 'v' }], { compression })
  const { replay, reports } = open()
  await replay()
  assert.match(reports.join(), /compressed/)
})
