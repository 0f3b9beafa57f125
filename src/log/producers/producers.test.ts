import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Offset } from '../../base/ids.ts'
import fc from '../../base/testing/fast-check.ts'
import { buildBatch } from '../../wire/build-batch.ts'
import type { TransactionPart } from '../../wire/control-batch.ts'
import { type BatchHeader, readBatchHeader } from '../../wire/record-batch.ts'
import {
  byProducerId,
  checkBatch as check,
  expireProducers,
  mergeProducer,
  noHistory,
  noteBatch as note,
  type ProducerStates,
  producersMax,
  putProducer,
  type Sequenced,
  type Verdict,
  withLoss,
  withoutCopied,
} from './producers.ts'

const sequences = 2 ** 31
const checkBatch = (states: ProducerStates, sent: Sequenced, part: TransactionPart = null) => check(states, sent, part)
const noteBatch = (
  states: ProducerStates,
  sent: Sequenced,
  base: Offset,
  end: Offset,
  seenAtMs: number,
  part: TransactionPart = null,
) => note(states, sent, base, end, seenAtMs, part)

interface Sent {
  readonly producerId: number
  readonly epoch: number
  readonly first: number
  readonly count: number
  readonly receiver?: number | undefined
  /** Stands for the fingerprint. */
  readonly contents?: number
}

const template = readBatchHeader(buildBatch([{ value: 'x' }]))

function header({ producerId, epoch, first, count, receiver, contents = 0 }: Sent): BatchHeader {
  return {
    ...template,
    producerId,
    producerEpoch: epoch,
    baseSequence: first,
    lastOffsetDelta: count - 1,
    recordCount: count,
    origin: receiver === undefined ? undefined : { receiver, fingerprint: contents },
  }
}

/** What the rules say, from the whole history of accepted batches, without a window and without arithmetic shortcuts. */
class Model {
  readonly accepted: (Sent & { readonly base: number })[] = []

  judge(sent: Sent): 'append' | `duplicate of ${number}` | string {
    const mine = this.accepted.filter(({ producerId }) => producerId === sent.producerId)
    const newest = mine.at(-1)
    if (sent.producerId < 0 || newest === undefined) return 'append'
    if (sent.epoch < newest.epoch) return 'INVALID_PRODUCER_EPOCH'
    if (sent.epoch > newest.epoch) return sent.first === 0 ? 'append' : 'OUT_OF_ORDER_SEQUENCE_NUMBER'
    const window = mine.filter(({ epoch }) => epoch === newest.epoch).slice(-5)
    const original = window.find(({ first, count }) => first === sent.first && count === sent.count)
    if (original !== undefined) return `duplicate of ${original.base}`
    const fingerprinted = mine.filter(({ epoch, receiver }) => epoch === newest.epoch && receiver !== undefined)
    const isRecent = (one: (typeof mine)[number]) =>
      fingerprinted
        .filter(({ receiver }) => receiver === one.receiver)
        .slice(-5)
        .includes(one)
    const same = fingerprinted.find(one => one.contents === sent.contents && isRecent(one))
    if (same !== undefined) return `duplicate of ${same.base}`
    let next = newest.first
    for (let i = 0; i < newest.count; i++) next = next === sequences - 1 ? 0 : next + 1
    return sent.first === next ? 'append' : 'OUT_OF_ORDER_SEQUENCE_NUMBER'
  }
}

function told(verdict: Verdict): string {
  if (verdict.kind === 'duplicate') return `duplicate of ${verdict.of.base}`
  return verdict.kind === 'refuse' ? verdict.error : 'append'
}

/** What a producer may do next, relative to what it did before. */
const step = fc.record({
  producerId: fc.integer({ min: 0, max: 2 }),
  count: fc.integer({ min: 1, max: 9 }),
  receiver: fc.constantFrom(undefined, 1, 1, 1, 2, 3),
  move: fc.oneof(
    { weight: 6, arbitrary: fc.constant({ kind: 'next' as const, by: 0 }) },
    { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom('retry' as const, 'reuse' as const), by: fc.nat(7) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('jump' as const), by: fc.integer({ min: -20, max: 20 }) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('epoch' as const), by: fc.integer({ min: -1, max: 2 }) }) },
    { weight: 1, arbitrary: fc.record({ kind: fc.constant('anywhere' as const), by: fc.nat(sequences - 1) }) },
  ),
})

/** Runs a script against the producers and the model; `around` may replace the producers by what came back from a save. */
function play(
  script: readonly (typeof step extends fc.Arbitrary<infer T> ? T : never)[],
  start: number,
  around?: (producers: ProducerStates) => ProducerStates,
): ProducerStates {
  let producers: ProducerStates = new Map()
  const model = new Model()
  const sentBy = new Map<number, Sent[]>()
  let offset = 0
  for (const { producerId, count, receiver, move } of script) {
    const before = sentBy.get(producerId) ?? []
    const last = before.at(-1)
    const next = last === undefined ? start : (last.first + last.count) % sequences
    const epoch = Math.max((last?.epoch ?? 3) + (move.kind === 'epoch' ? move.by : 0), 0)
    const first =
      move.kind === 'epoch' && move.by > 0
        ? move.by - 1
        : move.kind === 'jump'
          ? (next + move.by + sequences) % sequences
          : move.kind === 'anywhere'
            ? move.by
            : next
    const retried = move.kind === 'retry' || move.kind === 'reuse' ? before.at(-1 - move.by) : undefined
    const contents = move.kind === 'retry' ? (retried?.contents ?? offset) : offset
    const sent = { ...(retried ?? { producerId, epoch, first, count }), receiver, contents }
    const expected = model.judge(sent)
    assert.equal(told(check(producers, header(sent), null, contents)), expected)
    if (expected === 'append') {
      noteBatch(producers, header(sent), offset as Offset, (offset + sent.count) as Offset, offset)
      model.accepted.push({ ...sent, base: offset })
      sentBy.set(producerId, [...before, sent])
      offset += sent.count
    }
    producers = around?.(producers) ?? producers
  }
  return producers
}

const script = fc.array(step, { maxLength: 60, size: 'max' })
const start = fc.constantFrom(0, 5, sequences - 1, sequences - 3, sequences - 20)

describe('an idempotent producer', () => {
  it('has its batches accepted, deduplicated or refused as a reference model predicts', () => {
    fc.assert(
      fc.property(script, start, (steps, first) => void play(steps, first)),
      { numRuns: 300 },
    )
  })

  it('is treated the same if the producer state is saved and restored after every batch', () => {
    const copy = (producers: ProducerStates) => byProducerId(structuredClone([...producers.values()]))
    fc.assert(fc.property(script, start, (steps, first) => void play(steps, first, copy)))
  })

  it('has retries of the last five batches that it sent to each of three nodes deduplicated', () => {
    const sent = Array.from({ length: 60 }, (_, first) => {
      const receiver = first < 40 ? Math.floor(first / 10) : undefined
      return { producerId: 1, epoch: 0, first, count: 1, receiver, contents: first }
    })
    const whole = byProducerId([])
    const merged = byProducerId([])
    for (const one of sent) {
      const entry = byProducerId([])
      for (const states of [whole, entry])
        noteBatch(states, header(one), one.first as Offset, (one.first + 1) as Offset, 0)
      mergeProducer(merged, entry.get(1)!)
    }
    assert.deepEqual(merged, whole)
    const confirmed = (changed: number) =>
      sent.flatMap(one => (check(whole, header(one), null, one.contents + changed).kind === 'refuse' ? [] : one.first))
    const fiveFrom = (first: number) => [0, 1, 2, 3, 4].map(i => first + i)
    assert.deepEqual(confirmed(0), [15, 25, 35, 55].flatMap(fiveFrom))
    assert.deepEqual(confirmed(1), fiveFrom(55))
  })

  it('may skip sequence numbers after a possible data loss, and its retries are still detected', () => {
    const producers: ProducerStates = new Map()
    const judge = (first: number, epoch = 3, count = 1) =>
      told(checkBatch(producers, header({ producerId: 1, epoch, first, count })))
    const sent = [0, 1, 2, 3, 4].map(first => ({ producerId: 1, epoch: 3, first, count: 1 }))
    sent.forEach((one, i) => void noteBatch(producers, header(one), i as Offset, (i + 1) as Offset, 0))
    assert.equal(judge(70), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    const [known] = producers.values()
    assert.ok(known)
    // Twice: a segment without a record is replaced.
    putProducer(producers, withLoss(withLoss(known, 5 as Offset), 5 as Offset))
    assert.deepEqual([judge(4), judge(0)], ['duplicate of 4', 'duplicate of 0'])
    assert.deepEqual([judge(5), judge(70), judge(2 ** 30), judge(9, 4)], Array(4).fill('append'))
    assert.deepEqual(
      [judge(2 ** 31 - 1), judge(3, 3, 2), judge(0, 2)],
      ['OUT_OF_ORDER_SEQUENCE_NUMBER', 'OUT_OF_ORDER_SEQUENCE_NUMBER', 'INVALID_PRODUCER_EPOCH'],
    )
    noteBatch(producers, header({ producerId: 1, epoch: 3, first: 70, count: 1 }), 5 as Offset, 6 as Offset, 0)
    assert.deepEqual(
      [judge(70), judge(1), judge(71), judge(72)],
      ['duplicate of 5', 'duplicate of 1', 'append', 'OUT_OF_ORDER_SEQUENCE_NUMBER'],
    )
  })

  it('continues with low sequence numbers after its sequence number overflows', () => {
    const producers: ProducerStates = new Map()
    const wraps = { producerId: 1, epoch: 0, first: sequences - 2, count: 5 }
    noteBatch(producers, header(wraps), 0 as Offset, 5 as Offset, 0)
    assert.equal(told(checkBatch(producers, header(wraps))), 'duplicate of 0')
    assert.equal(told(checkBatch(producers, header({ ...wraps, first: 3, count: 1 }))), 'append')
    assert.equal(told(checkBatch(producers, header({ ...wraps, first: 4, count: 1 }))), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal(told(checkBatch(producers, header({ ...wraps, first: 2, count: 1 }))), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  })

  it('gets OUT_OF_ORDER_SEQUENCE_NUMBER for a batch that only overlaps an earlier one', () => {
    const producers: ProducerStates = new Map()
    const sent = { producerId: 1, epoch: 0, first: 0, count: 4 }
    noteBatch(producers, header(sent), 0 as Offset, 4 as Offset, 0)
    const overlapping = [
      { ...sent, count: 2 },
      { ...sent, count: 6 },
      { ...sent, first: 2, count: 2 },
      { ...sent, first: 3, count: 4 },
    ]
    for (const one of overlapping)
      assert.equal(told(checkBatch(producers, header(one))), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  })

  it('is not tracked if its batch has no producer id', () => {
    const producers: ProducerStates = new Map()
    const plain = header({ producerId: -1, epoch: -1, first: -1, count: 3 })
    noteBatch(producers, plain, 0 as Offset, 3 as Offset, 0)
    assert.deepEqual([producers.size, told(checkBatch(producers, plain))], [0, 'append'])
  })
})

describe('the producer state', () => {
  it('is the same whether it is built batch by batch or merged from ranges of batches', () => {
    fc.assert(
      fc.property(script, fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 60, maxLength: 60 }), (steps, cuts) => {
        // What was accepted, with its offsets, as flushes would see it.
        const accepted: { header: BatchHeader; base: Offset; end: Offset }[] = []
        const whole: ProducerStates = new Map()
        let offset = 0
        for (const { producerId, count, move } of steps) {
          const epoch = move.kind === 'epoch' ? Math.max(move.by, 0) + 3 : 3
          const state = whole.get(producerId)
          const last = state?.epoch === epoch ? state.batches.at(-1)?.lastSequence : undefined
          const sent = { producerId, epoch, first: last === undefined ? 0 : (last + 1) % sequences, count }
          if (checkBatch(whole, header(sent)).kind !== 'append') continue
          const base = offset as Offset
          offset += count
          const end = offset as Offset
          noteBatch(whole, header(sent), base, end, offset)
          accepted.push({ header: header(sent), base, end })
        }
        const merged: ProducerStates = new Map()
        const left = [...accepted]
        for (let i = 0; left.length > 0; i++) {
          const run = left.splice(0, cuts[i % cuts.length])
          const touched: ProducerStates = new Map()
          for (const batch of run) noteBatch(touched, batch.header, batch.base, batch.end, batch.end)
          for (const state of structuredClone([...touched.values()])) mergeProducer(merged, state)
        }
        const byId = (producers: ProducerStates) => [...producers.values()].sort((a, b) => a.producerId - b.producerId)
        assert.deepEqual(byId(merged), byId(whole))
      }),
      { numRuns: 200 },
    )
  })

  it('is unchanged by batches that are applied twice, as happens in recovery', () => {
    const producers: ProducerStates = new Map()
    const sent = Array.from({ length: 4 }, (_, i) => ({ producerId: 1, epoch: i < 2 ? 0 : 1, first: i % 2, count: 1 }))
    const note = (i: number) => noteBatch(producers, header(sent[i] as Sent), i as Offset, (i + 1) as Offset, 0)
    for (const i of [0, 1, 2, 3]) note(i)
    const before = structuredClone([...producers.values()])
    for (const i of [0, 1, 2, 3]) note(i)
    for (const state of before) mergeProducer(producers, state)
    assert.deepEqual([...producers.values()], before)
  })

  it('expires producers that were idle for too long', () => {
    const producers: ProducerStates = new Map()
    for (const producerId of [1, 2, 3]) {
      const sent = { producerId, epoch: 0, first: 0, count: 1 }
      noteBatch(producers, header(sent), producerId as Offset, (producerId + 1) as Offset, producerId * 100)
    }
    expireProducers(producers, 200)
    assert.deepEqual(
      [...producers.values()].map(({ producerId }) => producerId),
      [2, 3],
    )
  })

  it('evicts the producer that was idle longest when it reaches its size limit', () => {
    const producers: ProducerStates = new Map()
    const state = (producerId: number) => ({
      producerId,
      epoch: 0,
      seenAtMs: producerId,
      batches: [],
      ...noHistory,
    })
    for (let id = 0; id < producersMax; id++) putProducer(producers, state(id))
    putProducer(producers, state(0))
    putProducer(producers, state(producersMax))
    assert.equal(producers.size, producersMax)
    assert.deepEqual([producers.get(1), producers.get(0)?.producerId], [undefined, 0])
  })
})

describe('a producer with an open transaction', () => {
  const sent = (first: number, epoch = 0, producerId = 7) => header({ producerId, epoch, first, count: 1 })
  const marker = (epoch = 0) => header({ producerId: 7, epoch, first: -1, count: 1 })
  const end = (coordinatorEpoch: number, isCommit = true) => ({ coordinatorEpoch, isCommit })
  const told = (verdict: Verdict) => (verdict.kind === 'refuse' ? verdict.error : verdict.kind)
  const inTransaction = () => {
    const producers: ProducerStates = new Map()
    noteBatch(producers, sent(0), 10 as Offset, 11 as Offset, 1, 'records')
    noteBatch(producers, sent(1), 20 as Offset, 21 as Offset, 1, 'records')
    return producers
  }

  it('keeps the transaction open until the marker, which uses no sequence number', () => {
    const producers = inTransaction()
    assert.equal(producers.get(7)?.transactionStart, 10)
    noteBatch(producers, marker(), 30 as Offset, 31 as Offset, 2, end(4))
    assert.deepEqual([producers.get(7)?.transactionStart, producers.get(7)?.coordinatorEpoch], [-1, 4])
    assert.equal(told(checkBatch(producers, sent(2), 'records')), 'append')
    assert.equal(told(checkBatch(producers, sent(3), 'records')), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
  })

  it('gets INVALID_TXN_STATE for a non-transactional batch', () => {
    assert.equal(told(checkBatch(inTransaction(), sent(2))), 'INVALID_TXN_STATE')
    assert.equal(told(checkBatch(inTransaction(), sent(2), 'records')), 'append')
  })

  it('starts at sequence 0 after a marker has raised its epoch, and its old epoch is fenced', () => {
    const producers = inTransaction()
    noteBatch(producers, marker(1), 30 as Offset, 31 as Offset, 2, end(4))
    assert.equal(told(checkBatch(producers, sent(2, 0), 'records')), 'INVALID_PRODUCER_EPOCH')
    assert.equal(told(checkBatch(producers, sent(1, 1), 'records')), 'OUT_OF_ORDER_SEQUENCE_NUMBER')
    assert.equal(told(checkBatch(producers, sent(0, 1), 'records')), 'append')
  })

  it('cannot have it ended by a marker with an old coordinator epoch or producer epoch', () => {
    const producers = inTransaction()
    noteBatch(producers, marker(1), 30 as Offset, 31 as Offset, 2, end(4))
    assert.equal(told(checkBatch(producers, marker(1), end(3))), 'TRANSACTION_COORDINATOR_FENCED')
    assert.equal(told(checkBatch(producers, marker(0), end(4))), 'INVALID_PRODUCER_EPOCH')
    assert.equal(told(checkBatch(producers, marker(1), end(4))), 'append')
  })

  it('is neither expired nor evicted by other producers', () => {
    const producers = inTransaction()
    expireProducers(producers, 1000)
    assert.equal(producers.size, 1)
    for (let id = 100; id <= 100 + producersMax; id++) {
      noteBatch(producers, sent(0, 0, id), id as Offset, (id + 1) as Offset, 5)
    }
    assert.deepEqual([producers.size, producers.has(7), producers.has(100)], [producersMax, true, false])
  })

  it('is never evicted, so new producers are throttled if such producers fill the state table', () => {
    const producers: ProducerStates = new Map()
    for (let id = 0; id < producersMax; id++) {
      noteBatch(producers, sent(0, 0, id), id as Offset, (id + 1) as Offset, 5, 'records')
    }
    assert.equal(told(checkBatch(producers, sent(0, 0, producersMax), 'records')), 'THROTTLED')
    assert.equal(told(checkBatch(producers, sent(0, 0, producersMax), null)), 'THROTTLED')
    assert.equal(told(checkBatch(producers, sent(1, 0, 5), 'records')), 'append')
  })

  it('is not fenced by a marker with the same producer id that was copied from another cluster', () => {
    const copied: ProducerStates = new Map()
    const local: ProducerStates = new Map()
    noteBatch(copied, marker(), 10 as Offset, 11 as Offset, 1, end(50, true))
    assert.equal(told(checkBatch(copied, marker(), end(1, true))), 'TRANSACTION_COORDINATOR_FENCED')
    assert.equal(told(checkBatch(withoutCopied(copied, 7, 11), marker(), end(1, true))), 'append')
    noteBatch(local, marker(), 11 as Offset, 12 as Offset, 1, end(1, true))
    for (const state of local.values()) mergeProducer(copied, state)
    assert.equal(told(checkBatch(withoutCopied(copied, 7, 11), marker(), end(1, true))), 'append')
    assert.equal(
      told(checkBatch(withoutCopied(copied, 7, 11), marker(), end(0, true))),
      'TRANSACTION_COORDINATOR_FENCED',
    )
  })

  it('has the same state if its batches are applied twice', () => {
    const history = [
      [sent(0), 10, 'records'],
      [header({ producerId: 7, epoch: 0, first: -1, count: 1 }), 11, 'records'],
      [marker(), 12, end(1, false)],
      [sent(1), 13, 'records'],
    ] as const
    const producers: ProducerStates = new Map()
    const once = () => {
      for (const [sequenced, base, part] of history)
        noteBatch(producers, sequenced, base as Offset, (base + 1) as Offset, 1, part)
      return [...producers.values()]
    }
    const first = once()
    assert.equal(first[0]?.transactionStart, 13)
    assert.deepEqual(once(), first)
  })
})
