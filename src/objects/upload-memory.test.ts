import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BufferPool } from '../base/buffer-pool.ts'
import { Prng } from '../base/prng.ts'
import { ropeOf } from '../base/rope.ts'
import { LogCache } from '../log/segments/log-cache.ts'
import { holdingBody, UploadMemory } from './upload-memory.ts'

describe('the buffers of an upload', () => {
  for (const heldBytesMax of [0, 200_000, Number.POSITIVE_INFINITY]) {
    it(`keep evicted batches intact, and pin at most ${heldBytesMax} bytes of the log cache`, () => {
      const prng = new Prng(1)
      const pool = new BufferPool(1 << 20, true)
      const cache = new LogCache(2 << 20, true)
      const memory = new UploadMemory(pool, heldBytesMax)
      const batches = [] as Buffer[]
      const kept = [] as Buffer[]
      const ofCache = new Set<ArrayBufferLike>()
      const requests = new BufferPool(1 << 20, true)
      for (let i = 0; i < 100; i++) {
        const batch = prng.bytes(prng.pick([70, 5000, 40_000, 65_000, 300_000]))
        const request = requests.take(batch.length)
        const cached = cache.admit(ropeOf(request.bytes.subarray(0, batch.copy(request.bytes))))
        request.release()
        batches.push(batch)
        kept.push(...memory.keep(cached.rope.chunks))
        for (const { buffer } of cached.rope.chunks) ofCache.add(buffer)
        cache.dropUnflushed(cached)
      }
      assert.ok(Buffer.concat(kept).equals(Buffer.concat(batches)))
      const held = [...ofCache].filter(one => kept.some(({ buffer }) => buffer === one))
      const heldBytes = held.reduce((sum, { byteLength }) => sum + byteLength, 0)
      assert.ok(heldBytes <= heldBytesMax && heldBytes >= Math.min(heldBytesMax / 2, 5e6), `${heldBytes} bytes`)
      memory.release()
      assert.deepEqual([pool.lentBytes, requests.lentBytes], [0, 0])
    })
  }

  for (const [outcome, isReused] of [
    ['stored', true],
    ['exists', false],
    [new Error('a timeout'), false],
  ] as const) {
    it(`are ${isReused ? 'reused' : 'never reused'} after a PUT whose result is "${outcome}"`, async () => {
      const pool = new BufferPool(1 << 20)
      const buffer = pool.take(4096)
      const putting = holdingBody(ropeOf(buffer.bytes), async () =>
        outcome instanceof Error ? Promise.reject(outcome) : outcome,
      )
      buffer.release()
      assert.notEqual(pool.take(4096), buffer)
      assert.equal(await putting.catch(error => error), outcome)
      assert.equal(pool.take(4096) === buffer, isReused)
    })
  }
})
