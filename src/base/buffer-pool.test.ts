import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BufferPool, pooledUnder } from './buffer-pool.ts'

const kib = 1024

describe('a buffer pool', () => {
  it('reuses a returned buffer, and in test mode overwrites it first', () => {
    const pool = new BufferPool(1024 * kib, true)
    const first = pool.take(100 * kib)
    first.bytes.fill(1)
    assert.notEqual(pool.take(100 * kib), first, 'what is lent is nobody else’s')
    first.release()
    assert.ok(first.bytes.every(byte => byte === 0xdb))
    assert.equal(pool.take(120 * kib), first, 'one that fits, though it was taken for less')
  })

  it('reuses a buffer only after all its holders have returned it', () => {
    const pool = new BufferPool(1024 * kib, true)
    const buffer = pool.take(20 * kib)
    buffer.bytes.fill(1)
    const view = buffer.bytes.subarray(5, 10)
    pooledUnder(view)?.hold()
    buffer.release()
    assert.notEqual(pool.take(20 * kib), buffer)
    assert.deepEqual([...view], [1, 1, 1, 1, 1])
    pooledUnder(view)?.release()
    assert.equal(pool.take(20 * kib), buffer)
    assert.equal(pooledUnder(Buffer.alloc(5)), undefined)
  })

  it('limits the total size of its unused buffers, and keeps the most recently used ones', () => {
    const pool = new BufferPool(64 * kib)
    const taken = Array.from({ length: 6 }, () => pool.take(16 * kib))
    assert.equal(pool.lentBytes, 6 * 16 * kib)
    for (const buffer of taken) buffer.release()
    assert.equal(pool.idleBytes, 64 * kib)
    assert.equal(pool.lentBytes, 0)
    assert.deepEqual(
      taken.map(({ bytes }) => bytes.length),
      [0, 0, 16 * kib, 16 * kib, 16 * kib, 16 * kib],
      'the memory of the others is the system’s again, whoever still has them',
    )
    assert.equal(pool.take(16 * kib), taken[5])
    const large = pool.take(50 * kib)
    large.release()
    assert.equal(pool.idleBytes, 64 * kib, 'those of another size make room')
    assert.equal(pool.take(50 * kib), large)
  })

  it('throws if a buffer is returned twice', () => {
    const buffer = new BufferPool(1024 * kib).take(1)
    buffer.release()
    assert.throws(() => buffer.release(), /given back once/)
  })

  it('allocates very large buffers at their exact size, and frees them on return', () => {
    const pool = new BufferPool(64 << 20)
    const buffer = pool.take(5_000_000)
    assert.equal(buffer.bytes.length, 5_000_000)
    buffer.release()
    assert.deepEqual([pool.idleBytes, buffer.bytes.length], [0, 0])
  })
})
