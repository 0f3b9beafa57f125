import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Prng } from '../base/prng.ts'
import { latin1Of, uuidOf } from './recent-strings.ts'

test('the caches of recent strings and topic ids return the right value after hits and evictions', () => {
  const random = new Prng(1)
  for (let i = 0; i < 5_000; i++) {
    const text = Buffer.from(Array.from({ length: random.between(2, 6) }, () => random.between(0x61, 0x64)))
    assert.equal(latin1Of(text, 1, text.length - 1), text.toString('latin1', 1, text.length - 1))
    const id = Buffer.from(Array.from({ length: 16 }, () => (random.chance(0.1) ? 0xff : 0)))
    assert.equal(
      uuidOf(id.readInt32BE(0), id.readInt32BE(4), id.readInt32BE(8), id.readInt32BE(12)),
      id.toString('hex'),
    )
  }
})
