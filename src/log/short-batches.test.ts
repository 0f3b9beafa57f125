import assert from 'node:assert/strict'
import { it } from 'node:test'
import { Prng } from '../base/prng.ts'
import { ShortBatches } from './short-batches.ts'

it('gives back what was kept or nothing, never other bytes, and always the newest', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const prng = new Prng(seed)
    const bytes = prng.pick([50, 1000, 20_000])
    const kept = new ShortBatches(bytes)
    const batches = Array.from({ length: prng.between(1, 200) }, () =>
      prng.bytes(prng.between(1, prng.pick([30, 5000]))),
    )
    const places = batches.map(batch => kept.keep(batch))
    let newerBytes = 0
    for (const [i, batch] of [...batches.entries()].reverse()) {
      const found = kept.get(places[i] as number, batch.length)
      const isShort = batch.length <= Math.min(4096, bytes)
      if (isShort) newerBytes += batch.length
      // Less than a batch's length is left empty before it.
      if (found !== null || (isShort && newerBytes <= bytes / 2)) assert.deepEqual(found, batch, `seed ${seed}, ${i}`)
      if (!isShort || newerBytes > bytes) assert.equal(found, null)
    }
  }
})
