import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AppendBatcher } from '../services/gateway/append-batcher.ts'
import type { NewRecord } from '../services/gateway/new-records.ts'
import { offsetIn } from './failure.ts'

describe('records that a program appends one by one to an embedded log', () => {
  const record = (value: string, more: Partial<NewRecord> = {}): NewRecord => ({ value: Buffer.from(value), ...more })

  /** A log that takes every batch, and keeps their values. */
  const logOf = (bytesMax = 1 << 20, segmentRecords = 0) => {
    const batches: string[][] = []
    const turn = new AppendBatcher(
      async records => {
        const first = batches.flat().length
        batches.push(records.map(({ value }) => String(value)))
        return { error: 'NONE', baseOffset: first }
      },
      () => ({ maxMessageBytes: bytesMax, segmentRecords }),
      offsetIn,
    )
    return { batches, turn }
  }

  it('share a batch only if they are appended in the same event loop iteration', async () => {
    const { batches, turn } = logOf()
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map(value => turn.append(record(value)))), [0, 1, 2])
    assert.equal(await turn.append(record('d')), 3)
    assert.deepEqual(batches, [['a', 'b', 'c'], ['d']])
  })

  it('keep their order when mixed with appendAll(), large records and records with their own timestamp', async () => {
    const { batches, turn } = logOf()
    const long = 'x'.repeat(20_000)
    const offsets = await Promise.all([
      turn.append(record('a')),
      turn.appendAll([record('b'), record('c')]),
      turn.append(record('d')),
      turn.append(record(long)),
      turn.append(record('e')),
      turn.append(record('f', { timestampMs: 1 })),
      turn.append(record('g')),
    ])
    assert.deepEqual(offsets, [0, 1, 3, 4, 5, 6, 7])
    assert.deepEqual(batches, [['a'], ['b', 'c'], ['d'], [long], ['e'], ['f'], ['g']])
  })

  it('go into separate batches if some have a key and some have none', async () => {
    const { batches, turn } = logOf()
    const key = Buffer.from('k')
    await Promise.all([
      turn.append(record('a', { key })),
      turn.append(record('b', { key })),
      turn.append(record('c', { key: null })),
      turn.append(record('d')),
    ])
    assert.deepEqual(batches, [
      ['a', 'b'],
      ['c', 'd'],
    ])
  })

  it('never form a batch that exceeds the size limit of the log', async () => {
    const { batches, turn } = logOf(400)
    await Promise.all(Array.from({ length: 5 }, (_, i) => turn.append(record(String(i).repeat(100)))))
    assert.deepEqual(
      batches.map(batch => batch.length),
      [2, 2, 1],
    )
  })

  it('are copied at the call, so a later change of the buffer has no effect', async () => {
    const { batches, turn } = logOf()
    const value = Buffer.from('before')
    const appending = turn.append({ value })
    value.write('behind')
    await appending
    assert.deepEqual(batches, [['before']])
  })

  it('never form a batch that exceeds the record limit of a segment', async () => {
    const { batches, turn } = logOf(1 << 20, 2)
    assert.deepEqual(await Promise.all(['a', 'b', 'c'].map(value => turn.append(record(value)))), [0, 1, 2])
    assert.deepEqual(batches, [['a', 'b'], ['c']])
  })

  it('all fail if their batch is refused, but later records are not affected', async () => {
    const answers = [
      { error: 'KAFKA_STORAGE_ERROR', message: 'full' },
      { error: 'NONE', baseOffset: 0 },
    ] as const
    let asked = 0
    const turn = new AppendBatcher(
      async () => answers[asked++]!,
      () => ({ maxMessageBytes: 1 << 20, segmentRecords: 0 }),
      offsetIn,
    )
    const outcomes = await Promise.allSettled(['a', 'b'].map(value => turn.append(record(value))))
    const errors = outcomes.map(outcome => (outcome.status === 'rejected' ? outcome.reason : null))
    assert.deepEqual(
      errors.map(error => [error.code, error.message]),
      errors.map(() => ['OVERLOADED', 'full (KAFKA_STORAGE_ERROR)']),
    )
    assert.notEqual(errors[0], errors[1])
    assert.equal(await turn.append(record('c')), 0)
  })
})
