import assert from 'node:assert/strict'
import { test } from 'node:test'
import { buildBatch } from '../../wire/build-batch.ts'
import { StoredTransactionOutcomes } from './stored-outcomes.ts'
import type { StoredTransaction } from './transaction-record.ts'
import { encodeTransactionRecord } from './transactions-format.ts'

const partitions = new Map([['t', new Set([0])]])
const none = { formerEpoch: -1, previousProducerId: -1, nextProducerId: -1, timeoutMs: 60_000, partitions }

/** A log with these changes of one transactional id. */
function outcomesOf(...changes: readonly Omit<StoredTransaction, keyof typeof none>[]): StoredTransactionOutcomes {
  const outcomes = new StoredTransactionOutcomes()
  const records = changes.map(change => {
    const { key, value } = encodeTransactionRecord({ transactionalId: 'x', value: { ...none, ...change } })
    return { key, value, timestampMs: change.updatedMs }
  })
  outcomes.note(0, Buffer.concat([buildBatch(records.slice(0, 1)), ...records.slice(1).map(one => buildBatch([one]))]))
  return outcomes
}

test('without an epoch bump per transaction, a restore tells by timestamps whether a transaction was committed', () => {
  const at = { producerId: 7, producerEpoch: 3, version: 0 }
  const outcomes = outcomesOf(
    { ...at, state: 'Ongoing', startMs: 100, updatedMs: 100 },
    { ...at, state: 'PrepareCommit', startMs: 100, updatedMs: 120 },
    { ...at, state: 'CompleteCommit', startMs: 100, updatedMs: 130 },
    { ...at, state: 'Ongoing', startMs: 200, updatedMs: 200 },
    { ...at, state: 'PrepareAbort', startMs: 200, updatedMs: 220 },
    { ...at, state: 'CompleteAbort', startMs: 200, updatedMs: 230 },
    { ...at, state: 'PrepareCommit', startMs: 300, updatedMs: 320 },
    { ...at, state: 'Empty', producerId: 9, startMs: -1, updatedMs: 400 },
  )
  const isCommitted = (openMs: number, producerEpoch = 3) =>
    outcomes.isCommitted({ producerId: 7, producerEpoch, openMs })
  assert.deepEqual(
    [99, 100, 125, 130, 131, 210, 299, 310, 400, 401].map(ms => isCommitted(ms)),
    [false, true, true, true, false, false, false, true, true, false],
  )
  assert.equal(isCommitted(110, 2), false)
  assert.equal(outcomes.isCommitted({ producerId: 8, producerEpoch: 3, openMs: 110 }), false)
})

test('with an epoch bump per transaction, a restore tells by the producer epoch whether a transaction was committed', () => {
  const at = { producerId: 7, version: 2, startMs: 100, updatedMs: 100 }
  const outcomes = outcomesOf(
    { ...at, state: 'PrepareCommit', producerEpoch: 4 },
    { ...at, state: 'CompleteCommit', producerEpoch: 4 },
    { ...at, state: 'PrepareAbort', producerEpoch: 5, startMs: 200 },
    { ...at, state: 'CompleteCommit', producerEpoch: 9, startMs: 300 },
  )
  const epochs = [2, 3, 4, 5, 8, 9]
  assert.deepEqual(
    epochs.filter(producerEpoch => outcomes.isCommitted({ producerId: 7, producerEpoch, openMs: 1 })),
    [3, 8],
  )
})

test('malformed records in the transaction log are skipped, and count as no commit', () => {
  const outcomes = new StoredTransactionOutcomes()
  outcomes.note(0, buildBatch([{ key: Buffer.from([0]), value: Buffer.from('nothing of ours'), timestampMs: 1 }]))
  outcomes.note(0, buildBatch([{ value: 'without a key', timestampMs: 1 }]))
  assert.equal(outcomes.isCommitted({ producerId: 1, producerEpoch: 0, openMs: 1 }), false)
})
