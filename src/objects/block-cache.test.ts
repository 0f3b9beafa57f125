import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ropeOf } from '../base/rope.ts'
import fc from '../base/testing/fast-check.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { BlockCache, type HeldBlock, wantedMs } from './block-cache.ts'

const blockBytes = 16 * 1024

function add(cache: BlockCache, name: string, onUnread: () => void = () => {}): boolean {
  const half = Buffer.alloc(blockBytes / 2, name)
  return cache.add(name, { bytes: ropeOf(half, half), isSound: () => true, onUnread })
}

describe('the cache for blocks from the object store', () => {
  it('evicts the least recently used block', () => {
    const cache = new BlockCache(new ManualClock(), 3 * blockBytes)
    for (const name of ['a', 'b', 'c']) add(cache, name)
    cache.hold('a')?.release()
    add(cache, 'd')
    assert.deepEqual(
      ['a', 'b', 'c', 'd'].map(name => cache.has(name)),
      [true, false, true, true],
    )
  })

  it('evicts blocks that a reader will soon need last, with limits on their number and age', () => {
    const clock = new ManualClock()
    const cache = new BlockCache(clock, 4 * blockBytes)
    const cached = () => [...'abcdefgh'].filter(name => cache.has(name)).join('')
    for (const name of 'abcd') {
      add(cache, name)
      cache.setWanted(name, true)
    }
    for (const name of 'efg') add(cache, name)
    assert.deepEqual([cached(), cache.spareWantedBytes], ['bcdg', 0])
    cache.setWanted('b', false)
    assert.equal(cache.spareWantedBytes, blockBytes)
    clock.advance(wantedMs)
    assert.equal(cache.spareWantedBytes, 3 * blockBytes)
  })

  it('counts a block that is being read against its size, and does not overwrite that block', () => {
    const cache = new BlockCache(new ManualClock(), 2 * blockBytes, true)
    add(cache, 'a')
    const held = cache.hold('a') as HeldBlock
    for (const name of ['b', 'c', 'd']) add(cache, name)
    assert.ok(held.bytes.equals(Buffer.alloc(blockBytes, 'a')))
    assert.equal(cache.bytes, 2 * blockBytes)
    assert.equal(cache.spareBytes, blockBytes)
    held.release()
    assert.equal(cache.spareBytes, 2 * blockBytes)
  })

  it('does not store a corrupt block', () => {
    const cache = new BlockCache(new ManualClock(), 2 * blockBytes)
    const bytes = ropeOf(Buffer.alloc(100))
    assert.equal(cache.add('a', { bytes, isSound: () => false, onUnread: () => {} }), false)
    assert.equal(cache.has('a'), false)
    assert.equal(cache.bytes, 0)
  })

  it('reports blocks that were evicted before any read', () => {
    const cache = new BlockCache(new ManualClock(), 2 * blockBytes)
    const unread: string[] = []
    for (const name of ['a', 'b']) add(cache, name, () => unread.push(name))
    cache.hold('a')?.release()
    for (const name of ['c', 'd']) add(cache, name)
    assert.deepEqual(unread, ['b'])
  })

  it('stays within its size limit, except for blocks that are being read, for random operations', () => {
    const step = fc.record({ name: fc.integer({ min: 0, max: 9 }), does: fc.constantFrom('add', 'hold', 'release') })
    fc.assert(
      fc.property(fc.array(step, { maxLength: 200 }), steps => {
        const cache = new BlockCache(new ManualClock(), 4 * blockBytes, true)
        const held: { readonly name: string; readonly block: HeldBlock }[] = []
        for (const { name: number, does } of steps) {
          const name = String(number)
          if (does === 'add' && !cache.has(name)) add(cache, name)
          if (does === 'hold') {
            const block = cache.hold(name)
            if (block !== null) held.push({ name, block })
          }
          if (does === 'release') held.shift()?.block.release()
          for (const { name, block } of held) assert.ok(block.bytes.equals(Buffer.alloc(blockBytes, name)))
          const heldBytes = new Set(held.map(one => one.name)).size * blockBytes
          assert.ok(cache.bytes <= Math.max(4 * blockBytes, heldBytes + blockBytes), `${cache.bytes} bytes`)
        }
        for (const { block } of held) block.release()
        assert.equal(cache.spareBytes, 4 * blockBytes)
      }),
      { numRuns: 50 },
    )
  })
})
