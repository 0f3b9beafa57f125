import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { migrationWalk, walk } from './testing/walk.ts'

describe('a consumer group at random', () => {
  for (let seed = 1; seed <= 12; seed++) {
    it(`gives no partition two owners and converges, seed ${seed}`, () => walk(new Prng(seed), 250))
  }
})

describe('a classic group that becomes a consumer group at random', () => {
  for (let seed = 1; seed <= 20; seed++) {
    it(`gives no partition two owners, keeps its offsets and converges, seed ${seed}`, () =>
      migrationWalk(new Prng(seed), 150))
  }
})
