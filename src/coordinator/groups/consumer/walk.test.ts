import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { walk } from './testing/walk.ts'

describe('a consumer group at random', () => {
  for (let seed = 1; seed <= 12; seed++) {
    it(`gives no partition two owners and converges, seed ${seed}`, () => walk(new Prng(seed), 250))
  }
})
