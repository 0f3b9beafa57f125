import { describe, it } from 'node:test'
import { Prng } from '../../base/prng.ts'
import { Walk } from './testing/walk.ts'

describe('a transactional id under random events', () => {
  for (let seed = 1; seed <= 40; seed++) {
    it(`keeps each transaction atomic, seed ${seed}`, () => {
      const walk = new Walk(new Prng(seed))
      try {
        walk.run(400)
      } catch (error) {
        throw new Error(`after\n${walk.history.slice(-60).join('\n')}`, { cause: error })
      }
    })
  }
})
