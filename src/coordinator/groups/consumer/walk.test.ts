import { describe, it } from 'node:test'
import { Prng } from '../../../base/prng.ts'
import { migrationWalk, walk } from './testing/walk.ts'

describe('a consumer group under random events', () => {
  // The last two find a partition that is free before its release is durable.
  for (const seed of [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 28, 73]) {
    it(`gives no partition two owners and converges, seed ${seed}`, () => walk(new Prng(seed), 250))
  }
})

describe('a classic group that migrates to a consumer group under random events', () => {
  for (let seed = 1; seed <= 20; seed++) {
    it(`gives no partition two owners, keeps its offsets and converges, seed ${seed}`, () =>
      migrationWalk(new Prng(seed), 150))
  }
})
