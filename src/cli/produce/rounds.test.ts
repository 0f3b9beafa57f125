import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { RecordChunks, Unplaced } from './records.ts'
import { roundsOf } from './rounds.ts'

const value = Buffer.alloc(900)

/** Chunks of 64 records, as a pipe gives them. A record counts 1,000 bytes. */
function* piped(chunks: number, onChunk = () => {}): Generator<Unplaced[]> {
  for (let at = 0; at < chunks; at++) {
    onChunk()
    yield Array.from({ length: 64 }, () => ({ key: null, value, headers: [] }))
  }
}

/** The number of records in each round, if one takes `msOf` to send. */
async function sizesOf(chunks: RecordChunks, spread: number, msOf: (records: number) => number): Promise<number[]> {
  const sizes: number[] = []
  let nowMs = 0
  for await (const { length } of roundsOf(chunks, spread, () => nowMs)) {
    sizes.push(length)
    nowMs += msOf(length)
    await setImmediate()
  }
  return sizes
}

describe('the rounds of `tidelog produce`', () => {
  it('grow to 8 MiB at a distant broker, and stay small on a slow link', async () => {
    assert.deepEqual(await sizesOf(piped(300), 1, () => 30), [64, 2133, 8388, 8388, 227])
    assert.deepEqual(await sizesOf(piped(20), 1, records => 8 * records), [64, 440, 440, 336])
  })

  it('give each partition a small share of records without a key first', async () => {
    assert.deepEqual(await sizesOf(piped(100), 3, () => 30), [64, 440, 440, 2640, 2640, 176])
  })

  it('read at most 8 MiB ahead of a round that is not acknowledged', async () => {
    let read = 0
    await roundsOf(
      piped(1000, () => read++),
      1,
    ).next()
    await setImmediate()
    assert.equal(read, 1 + Math.ceil((8 << 20) / 64_000))
  })

  it('have all records before a bad line, and then its error', async () => {
    function* failing() {
      yield* piped(20)
      throw new Error('a bad line')
    }
    let sent = 0
    await assert.rejects(async () => {
      for await (const { length } of roundsOf(failing(), 1)) {
        sent += length
        await setImmediate()
      }
    }, /a bad line/)
    assert.equal(sent, 20 * 64)
  })
})
