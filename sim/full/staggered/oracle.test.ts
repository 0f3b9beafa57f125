/** For each excuse of the oracle, the nearest case that it still refuses. The earliest backup is at 100, the newest at 200. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TopicId } from '../../../src/base/ids.ts'
import { type Change, never, type PartitionHistory, type Transaction, type Write } from './history.ts'
import { allowedValues, type BackupFacts, checkPartition } from './oracle.ts'

const at = (ms: number) => ({ sentMs: ms, acknowledgedMs: ms + 1 })
const ended = (ms: number, isCommit: boolean): Transaction => ({ transactionalId: 't', end: { ...at(ms), isCommit } })

/** The anomalies if the records at `shown` are restored. A record's offset is its index. */
function judge(
  given: readonly Partial<Write>[],
  shown: readonly number[],
  more: Partial<PartitionHistory> = {},
  facts: Partial<BackupFacts> = {},
): string[] {
  const plain = { ...at(1), key: 'k', isTombstone: false, transaction: null, batchBytes: 10 }
  const writes = given.map((write, offset) => ({ ...plain, offset, mark: `${offset}`, ...write }))
  const partition = { topic: 't', topicId: '' as TopicId, index: 0, isCompacted: false, retentionBytes: never }
  const held = { earliestMs: 100, newestMs: 200, holds: () => true, covers: () => true, isReported: () => false }
  return checkPartition(
    { ...partition, writes, trims: [], deletedMs: never, ...more },
    shown.map(offset => ({ offset, mark: `${offset}` })),
    { ...held, ...facts },
    () => {},
  ).map(({ kind }) => kind)
}

test('a record may be missing if it came after the earliest backup, or if no backup holds it and that is reported', () => {
  assert.deepEqual(judge([at(150)], []), [])
  assert.deepEqual(judge([{}], [], {}, { holds: () => false, isReported: () => true }), [])
  assert.deepEqual(judge([{}], [], {}, { isReported: () => true }), ['lost'])
  assert.deepEqual(judge([{}], [], {}, { holds: () => false }), ['unreported loss'])
})

test('a trim excuses only the records below it, and only one before the earliest backup must hold', () => {
  const trimAt = (ms: number) => ({ trims: [{ ...at(ms), before: 1 }] })
  assert.deepEqual(judge([{}, {}], [1], trimAt(150)), [])
  assert.deepEqual(judge([{}, {}], [0, 1], trimAt(150)), [])
  assert.deepEqual(judge([{}, {}], [], trimAt(150)), ['lost'])
  assert.deepEqual(judge([{}, {}], [0, 1], trimAt(50)), ['trimmed record shows'])
})

test('retention excuses a record only if enough bytes followed it', () => {
  assert.deepEqual(judge([{}, {}], [1], { retentionBytes: 10 }), [])
  assert.deepEqual(judge([{}, {}], [1], { retentionBytes: 11 }), ['lost'])
})

test('a later value excuses a record only if it is restored, and a deleted key stays deleted', () => {
  const table = { isCompacted: true }
  assert.deepEqual(judge([{}, at(150)], [1], table), [])
  assert.deepEqual(judge([{}, at(150)], [], table), ['lost'])
  assert.deepEqual(judge([{}, { ...at(150), isTombstone: true }], [0], table), [])
  assert.deepEqual(judge([{}, { isTombstone: true }], [], table), [])
  assert.deepEqual(judge([{}, { isTombstone: true }], [0], table), ['deleted key shows'])
})

test('a transaction may be missing only if it was committed after the earliest backup, and never shows without a commit', () => {
  assert.deepEqual(judge([{ transaction: ended(150, true) }], []), [])
  assert.deepEqual(judge([{ transaction: ended(50, true) }], []), ['lost'])
  for (const transaction of [ended(150, false), { transactionalId: 't', end: null }])
    assert.deepEqual(judge([{ transaction }], [0]), ['aborted record shows'])
})

test('a committed offset is the last one before the earliest backup, or a later one that was not aborted', () => {
  const change = (ms: number, transaction: Transaction | null = null): Change => ({
    ...at(ms),
    value: `${ms}`,
    transaction,
  })
  assert.deepEqual(allowedValues([change(10), change(20), change(150), change(160, ended(170, false))], 100), [
    '20',
    '150',
  ])
  assert.deepEqual(allowedValues([change(150)], 100), [null, '150'])
})
