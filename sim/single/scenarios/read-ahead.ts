import type { Scenario } from '../simulation.ts'
import { corruption } from './corruption.ts'
import { mixed } from './mixed.ts'

export const readAhead: Scenario = {
  name: 'read-ahead',
  title:
    'Consumers read segment files sequentially, so the broker reads ahead, while files are deleted, fail or become corrupt.',
  overrides: prng => ({
    tuning: {
      cacheBytes: 32_768,
      straightBytesMin: 0,
      readAhead: {
        readBytesMin: 1,
        bytesMax: prng.pick([1, 8]) * 65_536,
        sharedBytesMax: prng.pick([0, 1, 8]) * 65_536,
      },
    },
    profile: { sendsMax: 400, recordsMax: 5, fillBytesMax: 50, steadyReadBytes: prng.pick([600, 1200]) },
    clientMix: { catchUpReaders: 4 },
  }),
  run: simulation => simulation.prng.pick([mixed, mixed, corruption]).run(simulation),
}
