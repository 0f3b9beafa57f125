import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { crc32c } from '../base/crc32c.ts'
import { Prng } from '../base/prng.ts'
import { defaultDeliveryState } from './details.ts'
import { decodeChange, decodeRetried, decodeState, encodeChange, encodeRetried, encodeState } from './encoding.ts'
import { OffsetSet, pageSize } from './offset-set.ts'
import { RetriedRecords, retriedRangesMax } from './retried.ts'
import { QueueState } from './state.ts'
import type { QueueStateChange } from './types.ts'

const change: QueueStateChange = {
  frontier: 300,
  finished: [{ from: 0, to: 100 }],
  assigned: [
    { from: 100, to: 102, deliveryCount: 1, dueMs: 1000, dead: null },
    { from: 105, to: 106, deliveryCount: 5, dueMs: 0, dead: 'deliveryLimit' },
  ],
  totals: { dead: 2, expired: 0 },
}

function changed(): QueueState {
  const state = new QueueState()
  state.apply(change)
  return state
}

function resealed(bytes: Buffer, at: number, value: number): Buffer {
  const copy = Buffer.from(bytes)
  copy[at] = value
  copy.writeUInt32BE(crc32c(copy.subarray(0, -4)), copy.length - 4)
  return copy
}

describe('a set of offsets', () => {
  it('matches a simple reference model under random additions and deletions of ranges', () => {
    const prng = new Prng(1)
    const base = 2 ** 40
    const flags = new Uint8Array(3 * pageSize)
    const set = new OffsetSet()
    for (let step = 1; step <= 20_000; step++) {
      const from = prng.between(0, flags.length)
      const to = Math.min(from + prng.between(1, step % 2000 === 0 ? 2 * pageSize : 40), flags.length)
      const isAdded = prng.chance(0.5)
      set[isAdded ? 'add' : 'delete'](base + from, base + to)
      flags.fill(isAdded ? 1 : 0, from, to)
      if (step % 500 !== 0) continue
      const found = new Uint8Array(flags.length)
      for (const range of set.ranges(0, 2 ** 53)) found.fill(1, range.from - base, range.to - base)
      assert.ok(Buffer.compare(found, flags) === 0 && set.size === flags.reduce((sum, flag) => sum + flag, 0))
    }
    set.delete(0, 2 ** 53)
    assert.deepEqual([set.size, set.memoryBytes], [0, 0])
  })
})

describe('the durable state of a queue', () => {
  it('is the same whether a change is applied once or twice', () => {
    const state = changed()
    state.apply(change)
    assert.deepEqual(encodeState(state), encodeState(changed()))
    const { ready, delayed, deadLettersPending, lag, startOffset, oldestOffset } = state.summary(310, 999)
    assert.deepEqual([ready, delayed, deadLettersPending, lag, startOffset, oldestOffset], [207, 2, 1, 210, 100, 102])
  })

  it('can be truncated to an earlier offset, and a retry makes a finished record deliverable again', () => {
    const state = changed()
    assert.deepEqual([state.cutBack(300), state.cutBack(101)], [false, true])
    state.apply(state.retryChange([7, 100, 101, 7, -1]))
    const { ready, delayed, deadLettersPending, frontier } = state.summary(101, 0)
    assert.deepEqual([ready, delayed, deadLettersPending, frontier], [1, 1, 0, 101])
  })

  it('refuses as corrupt a change that moves its read position implausibly far ahead', () => {
    const state = changed()
    assert.throws(() => state.apply({ ...change, frontier: 2 ** 52 }), { code: 'CORRUPT' })
    assert.equal(state.frontier, 300)
  })
})

describe("the binary format of a queue's state", () => {
  it('matches the example in the format documentation', () => {
    const body = '0100 d804 04 00 02 00c801 04 c801 04 08 d00f 06 02 2c cf0f'.replaceAll(' ', '')
    assert.equal(encodeChange(change).subarray(0, -4).toString('hex'), body)
    assert.deepEqual(decodeChange(encodeChange(change)), change)
  })

  it('stores each page of offsets in the smallest of three encodings', () => {
    const state = new QueueState(3 * pageSize)
    state.assign(5, 900, defaultDeliveryState)
    for (let at = 0; at < 30; at += 3)
      state.assign(pageSize + at, pageSize + at + 1, { ...defaultDeliveryState, dueMs: 99 - at })
    for (let at = 2 * pageSize + 1; at < 3 * pageSize; at += 2) state.assign(at, at + 1, defaultDeliveryState)
    const parts = encodeState(state)
    assert.deepEqual(
      parts.slice(1).map(page => page[3]),
      [0, 1, 2],
    )
    const copy = decodeState(parts)
    assert.deepEqual([...copy.unfinished.ranges(0, 2 ** 53)], [...state.unfinished.ranges(0, 2 ** 53)])
    assert.deepEqual([...copy.details.runs(0, 3 * pageSize)], [...state.details.runs(0, 3 * pageSize)])
    assert.throws(() => decodeState(parts.slice(0, -1)), { code: 'CORRUPT' })
    assert.throws(() => decodeState(parts.with(2, parts[1] as Buffer)), { code: 'CORRUPT' })
  })

  it('refuses corrupt bytes and unknown versions', () => {
    const [head, page] = encodeState(changed()) as [Buffer, Buffer]
    const decoders: [Buffer, (bytes: Buffer) => unknown][] = [
      [encodeChange(change), bytes => changed().apply(decodeChange(bytes))],
      [head, bytes => decodeState([bytes, page])],
      [page, bytes => decodeState([head, bytes])],
    ]
    for (const [bytes, decode] of decoders) {
      assert.throws(() => decode(resealed(bytes, 0, 2)), { code: 'FORMAT' })
      for (let at = 1; at < bytes.length; at++) {
        assert.throws(() => decode(bytes.subarray(0, at)), { code: 'CORRUPT' })
        assert.throws(() => decode(Buffer.from(bytes.map((byte, i) => (i === at ? byte ^ 4 : byte)))), {
          code: 'CORRUPT',
        })
        for (const value of [0, 1, 0x7e, 0xff])
          try {
            decode(resealed(bytes, at, value))
          } catch (error) {
            assert.equal((error as { code?: string }).code, 'CORRUPT')
          }
      }
    }
    const both = encodeChange({ ...change, finished: [{ from: 0, to: 101 }] })
    assert.throws(() => decodeChange(both), { code: 'CORRUPT' })
  })
})

it('a queue remembers a limited number of retried offsets, and forgets an offset whose job fails again', () => {
  const changeOf = (from: number, to: number, dead: 'rejected' | null = null) => ({
    frontier: 100_000,
    finished: [],
    assigned: [{ from, to, deliveryCount: 0, dueMs: 0, dead }],
    totals: { dead: 0, expired: 0 },
  })
  const first = new RetriedRecords([], 5)
  for (const offset of [1, 2]) first.add(offset)
  assert.equal(first.after(changeOf(7, 8)), null)
  assert.deepEqual(first.after(changeOf(1, 3)), [{ ownerEpoch: 5, from: 1, to: 3 }])
  const second = new RetriedRecords(decodeRetried(encodeRetried(first.after(changeOf(2, 3, 'rejected')) ?? [])), 9)
  assert.deepEqual([second.has(1, 5), second.has(1, 6), second.has(2, 5)], [true, false, false])
  for (let i = 0; i < retriedRangesMax; i++) second.add(10 + 2 * i)
  assert.equal(second.after(changeOf(0, 100_000))?.length, retriedRangesMax)
  assert.deepEqual([second.has(1, 5), second.has(10, 9)], [false, true])
})
