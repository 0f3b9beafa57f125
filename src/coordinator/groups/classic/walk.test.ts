import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { walk } from './testing/walk.ts'

describe('a classic group under random events', () => {
  for (let seed = 1; seed <= 40; seed++) {
    it(`keeps its invariants, seed ${seed}`, () => walk(new Prng(seed), 200))
  }
})
