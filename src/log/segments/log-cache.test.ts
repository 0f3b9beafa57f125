import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BufferPool } from '../../base/buffer-pool.ts'
import { flattenRope, ropeFrom, ropeOf } from '../../base/rope.ts'
import fc from '../../base/testing/fast-check.ts'
import { type CachedBytes, type Evictable, LogCache, lend } from './log-cache.ts'

const kib = 1024

class Batch implements Evictable {
  readonly cached: CachedBytes
  readonly original: Buffer
  isEvicted = false
  readonly diary: Batch[]

  constructor(cache: LogCache, bytes: number, diary: Batch[] = [], fill = 1) {
    this.original = Buffer.alloc(bytes, fill % 251)
    this.cached = cache.admit(ropeOf(this.original))
    this.diary = diary
  }

  evict(): void {
    this.isEvicted = true
    this.diary.push(this)
  }
}

/** Every slab that one of these batches lies in, once. */
function slabsOf(batches: readonly Batch[]): number {
  return new Set(batches.flatMap(batch => batch.cached.slabs)).size
}

describe('the log cache', () => {
  it('copies a batch, so later changes to the original buffers do not affect it', () => {
    const cache = new LogCache(1024 * kib)
    const chunks = [Buffer.from('abc'), Buffer.from('d'), Buffer.alloc(40 * kib, 'e'), Buffer.from('fg')]
    const expected = Buffer.concat(chunks)
    const { rope } = cache.admit(ropeFrom(chunks))
    for (const chunk of chunks) chunk.fill(0)
    assert.ok(flattenRope(rope).equals(expected))
    assert.equal(rope.length, expected.length)
  })

  it('evicts batches in the order of their flushes, and never an unflushed batch', () => {
    const cache = new LogCache(256 * kib)
    const diary: Batch[] = []
    const batches = Array.from({ length: 20 }, (_, i) => new Batch(cache, 20 * kib, diary, i))
    assert.deepEqual(diary, [], 'nothing is flushed, nothing goes, though the budget is exceeded')
    const order = [3, 1, 2, 0, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    for (const i of order) cache.flushed(batches[i] as Batch)
    assert.ok(diary.length > 0)
    assert.deepEqual(
      diary,
      order.slice(0, diary.length).map(i => batches[i]),
    )
    assert.ok(batches.slice(16).every(batch => !batch.isEvicted))
  })

  it('evicts flushed batches for a new one, and refuses it if unflushed batches fill the cache', () => {
    const cache = new LogCache(256 * kib)
    const flushed = Array.from({ length: 6 }, () => new Batch(cache, 20 * kib))
    for (const batch of flushed) cache.flushed(batch)
    const kept = new Batch(cache, 40 * kib)
    assert.ok(cache.makeRoom(180 * kib), 'a large batch is let in beside a short one that waits for its flush')
    assert.ok(flushed[3]?.isEvicted)
    assert.equal(kept.isEvicted, false)
    assert.equal(cache.makeRoom(230 * kib), false)
    cache.flushed(kept)
    assert.ok(cache.makeRoom(1 << 30), 'alone, one that is larger than everything is admitted')
  })

  it('limits the number of small batches, because each has a memory overhead', () => {
    const cache = new LogCache(1024 * kib)
    const batches = Array.from({ length: 5000 }, () => new Batch(cache, 100))
    for (const batch of batches) cache.flushed(batch)
    const kept = batches.filter(batch => !batch.isEvicted).length
    assert.ok(kept > 150 && kept < 250, `${kept} are kept`)
  })

  it('frees the memory of unflushed batches that are dropped', () => {
    const cache = new LogCache(256 * kib)
    const batches = Array.from({ length: 10 }, () => new Batch(cache, 20 * kib))
    for (const batch of batches) cache.dropUnflushed(batch.cached)
    assert.equal(cache.unflushedBytes, 0)
    assert.ok(cache.bytes <= 2 * 4096, 'but for the slabs that are being filled')
  })

  it('does not reuse the memory of an evicted batch until its reader releases it', () => {
    const cache = new LogCache(256 * kib)
    const first = new Batch(cache, 20 * kib, [], 7)
    const release = lend(first.cached.slabs)
    cache.flushed(first)
    const more: Batch[] = []
    for (let i = 0; i < 100; i++) {
      const batch = new Batch(cache, 20 * kib, [], 100 + i)
      cache.flushed(batch)
      more.push(batch)
    }
    assert.ok(first.isEvicted)
    assert.ok(flattenRope(first.cached.rope).equals(first.original), 'evicted, and still what it was for its reader')
    release()
    assert.throws(release, /given back once/)
  })

  it('stays within its memory budget, together with the buffer pool, when the batch size changes', () => {
    const pool = new BufferPool(128 * kib, true)
    const cache = new LogCache(1024 * kib, true)
    const memory = new Set<ArrayBufferLike>()
    const heldBytes = () => [...memory].reduce((sum, { byteLength }) => sum + byteLength, 0)
    for (const bytes of [60, 10, 120, 5, 250, 60, 10].map(size => size * kib)) {
      for (let i = 0; i < 300; i++) {
        const buffer = pool.take(bytes)
        const cached = cache.admit(ropeOf(buffer.bytes.subarray(0, bytes)))
        buffer.release()
        for (const slab of [buffer, ...cached.slabs]) memory.add(slab.bytes.buffer)
        cache.flushed({ cached, evict: () => {} })
        assert.ok(heldBytes() <= (1024 + 128 + 256) * kib, `${heldBytes()} bytes, with one request`)
      }
    }
    assert.ok(memory.size > 50)
  })

  describe('with a batch that arrived in a pooled buffer', () => {
    const arrive = (pool: BufferPool, bytes: number, fill: number) => {
      const buffer = pool.take(bytes)
      return { buffer, rope: ropeOf(buffer.bytes.subarray(0, bytes).fill(fill)) }
    }

    it('keeps the buffer instead of a copy, until the batch is dropped', () => {
      const pool = new BufferPool(1024 * kib, true)
      const cache = new LogCache(1024 * kib)
      const { buffer, rope } = arrive(pool, 60 * kib, 7)
      const cached = cache.admit(rope)
      buffer.release()
      assert.equal(cached.rope.chunks[0]?.buffer, buffer.bytes.buffer)
      assert.ok(flattenRope(cached.rope).every(byte => byte === 7))
      assert.equal(cache.bytes, 64 * kib)
      cache.dropUnflushed(cached)
      assert.deepEqual([cache.bytes, pool.lentBytes], [0, 0])
    })

    it('copies the batch if it is small or uses too little of the buffer', () => {
      const pool = new BufferPool(1024 * kib, true)
      const cache = new LogCache(1024 * kib)
      for (const bytes of [40 * kib, 16 * kib]) {
        const { buffer, rope } = arrive(pool, bytes, 7)
        const cached = cache.admit(rope)
        buffer.release()
        assert.ok(flattenRope(cached.rope).every(byte => byte === 7))
        assert.equal(pool.lentBytes, 0)
      }
    })

    it('keeps the buffer of a dropped batch until its reader releases it', () => {
      const pool = new BufferPool(1024 * kib, true)
      const cache = new LogCache(1024 * kib)
      const { buffer, rope } = arrive(pool, 60 * kib, 7)
      const cached = cache.admit(rope)
      buffer.release()
      const release = lend(cached.slabs)
      cache.dropUnflushed(cached)
      assert.ok(flattenRope(rope).every(byte => byte === 7))
      release()
      assert.ok(flattenRope(rope).every(byte => byte !== 7))
      assert.equal(pool.lentBytes, 0)
    })

    it('counts the buffer against its budget', () => {
      const pool = new BufferPool(1024 * kib, true)
      const cache = new LogCache(512 * kib)
      for (let i = 0; i < 40; i++) {
        const { buffer, rope } = arrive(pool, 60 * kib, i)
        const cached = cache.admit(rope)
        buffer.release()
        cache.flushed({ cached, evict: () => undefined })
        new Batch(cache, 20 * kib)
        if (i % 2 === 0) cache.makeRoom(400 * kib)
        assert.ok(pool.lentBytes <= cache.bytes)
      }
      assert.ok(pool.lentBytes <= 512 * kib)
    })
  })

  it('counts its memory correctly and keeps each batch intact, for random operations', () => {
    const action = fc.record({
      do: fc.constantFrom(
        'admit' as const,
        'admit' as const,
        'admit' as const,
        'flush' as const,
        'drop' as const,
        'room' as const,
      ),
      bytes: fc.oneof(fc.integer({ min: 61, max: 900 }), fc.integer({ min: 61, max: 60_000 })),
      which: fc.nat(),
    })
    fc.assert(
      fc.property(
        fc.array(action, { maxLength: 120 }),
        fc.constantFrom(64 * kib, 300 * kib, 1024 * kib),
        (actions, budget) => {
          const cache = new LogCache(budget)
          const slabBytes = Math.max(4096, Math.floor(budget / 64 / 4096) * 4096)
          const unflushed: Batch[] = []
          const flushed: Batch[] = []
          let fill = 0
          for (const { do: what, bytes, which } of actions) {
            if (what === 'admit') unflushed.push(new Batch(cache, bytes, [], fill++))
            const [picked] =
              what === 'flush' || what === 'drop' ? unflushed.splice(which % (unflushed.length || 1), 1) : []
            if (what === 'flush' && picked !== undefined) {
              flushed.push(picked)
              cache.flushed(picked)
            }
            if (what === 'drop' && picked !== undefined) cache.dropUnflushed(picked.cached)
            if (what === 'room') {
              const mayCome = cache.makeRoom(bytes)
              assert.equal(mayCome, unflushed.length === 0 || cache.bytes + bytes <= budget)
            }
            const kept = [...unflushed, ...flushed.filter(batch => !batch.isEvicted)]
            assert.equal(
              cache.unflushedBytes,
              unflushed.reduce((sum, batch) => sum + batch.original.length, 0),
            )
            const held = slabsOf(kept) * slabBytes
            assert.ok(
              cache.bytes >= held && cache.bytes <= held + 2 * slabBytes,
              `${cache.bytes} charged, ${held} held`,
            )
            const evicted = flushed.findLastIndex(batch => batch.isEvicted)
            assert.ok(
              flushed.slice(0, evicted + 1).every(batch => batch.isEvicted),
              'in order',
            )
            for (const batch of kept)
              assert.ok(flattenRope(batch.cached.rope).equals(batch.original), 'bytes are their own')
          }
          for (const batch of unflushed) cache.flushed(batch)
          assert.ok(cache.bytes <= budget * 0.75 + 2 * slabBytes)
        },
      ),
      { numRuns: 60 },
    )
  })

  it('reports high memory pressure before unflushed batches fill the cache', () => {
    const cache = new LogCache(1024 * kib)
    let pressureAt75 = 0
    for (let i = 0; i < 50; i++) {
      new Batch(cache, 20 * kib)
      if (cache.bytes >= 1024 * kib * 0.8 && pressureAt75 === 0) pressureAt75 = cache.pressure
    }
    assert.ok(pressureAt75 >= 0.74, `${pressureAt75}`)
    assert.ok(cache.pressure > 0.9)
  })
})
