/** What the oracle of compaction excuses, and what it still refuses. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../../src/base/prng.ts'
import { emptyRope, flattenRope, type Rope, ropeOf } from '../../src/base/rope.ts'
import { batchHeaderBytes } from '../../src/wire/record-batch.ts'
import { CompactionOracle, type TableLeader } from './compaction-oracle.ts'

/** A partition whose records all have one key. It serves one batch for each read, after the responses in `planted`. */
async function table(hasOthers = false) {
  const found = new Set<string>()
  const batches = new Map<number, Buffer>()
  const planted: (() => object | Promise<object>)[] = []
  const log = {
    logStartOffset: 0,
    highWatermark: 0,
    append({ bytes }: { bytes: Rope }) {
      const baseOffset = log.highWatermark
      const batch = Buffer.from(flattenRope(bytes))
      batch.writeBigInt64BE(BigInt(baseOffset))
      batches.set(baseOffset, batch)
      log.highWatermark += 1
      oracle.isStopping = true
      return { error: 'NONE', baseOffset }
    },
    read: ({ from }: { from: number }) => planted.shift()?.() ?? { error: 'NONE', records: ropeOf(batches.get(from)!) },
  }
  const leader = { log, version: 1, ask: async (request: () => unknown) => ({ value: await request() }) }
  const oracle: CompactionOracle = new CompactionOracle(
    {
      hasOthers,
      wallMs: 0,
      async sleep() {},
      count() {},
      broken: kind => found.add(kind),
      leader: async () => leader as unknown as TableLeader,
    },
    { topic: 't', keys: 1, minLagMs: 0, deleteRetentionMs: 1000, pauseMs: 0, checkPauseMs: 0 },
  )
  /** The lowest draw gives a batch of one record. */
  const write = async () => {
    await oracle.write(Object.assign(new Prng(1), { between: (from: number) => from }))
    oracle.isStopping = false
  }
  const remove = (baseOffset: number) => batches.set(baseOffset, emptied(batches.get(baseOffset)!))
  await write()
  return { oracle, leader, planted, write, remove, findings: () => oracle.check().then(() => [...found]) }
}

/** The header alone, with its length and a count of no records. */
function emptied(batch: Buffer): Buffer {
  const header = Buffer.from(batch.subarray(0, batchHeaderBytes))
  header.writeInt32BE(batchHeaderBytes - 12, 8)
  header.writeInt32BE(0, batchHeaderBytes - 4)
  return header
}

const late = { error: 'NONE', records: emptyRope, isLate: true }

test('the compaction checker accepts a storage error only in a cluster, and not at the end of the run', async () => {
  const failing = async (error: string, hasOthers: boolean, isStopping: boolean) => {
    const { oracle, planted, findings } = await table(hasOthers)
    oracle.isStopping = isStopping
    planted.push(() => ({ error, records: emptyRope }))
    return findings()
  }
  assert.deepEqual(await failing('KAFKA_STORAGE_ERROR', true, false), [])
  assert.deepEqual(await failing('KAFKA_STORAGE_ERROR', true, true), ['compaction: unreadable'])
  assert.deepEqual(await failing('KAFKA_STORAGE_ERROR', false, false), ['compaction: unreadable'])
  assert.deepEqual(await failing('CORRUPT_MESSAGE', true, false), ['compaction: unreadable'])
})

test('the compaction checker accepts an empty response only if the object store is slow', async () => {
  for (const isLate of [true, false]) {
    const { planted, findings } = await table()
    planted.push(() => ({ ...late, isLate }))
    assert.deepEqual(await findings(), isLate ? [] : ['compaction: stands still'])
  }
})

test('the compaction checker lets a record vanish during a read only if a newer one has its key', async () => {
  for (const removed of [[0], [0, 1]]) {
    const { leader, planted, write, remove, findings } = await table()
    planted.push(async () => {
      await write()
      for (const offset of removed) remove(offset)
      leader.version += 1
      return late
    })
    assert.deepEqual(await findings(), removed.includes(1) ? ['compaction: lost'] : [])
  }
})
