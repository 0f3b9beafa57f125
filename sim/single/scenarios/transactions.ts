import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'
import { failOneSync, fillDisk, refuseSome, refuseSyncs, slowDown } from './weather.ts'

export const transactions: Scenario = {
  name: 'transactions',
  title:
    'Transactional producers, consume-transform-produce loops and read_committed consumers run through kills, power losses and full disks; requests arrive late and twice.',
  overrides: prng => ({
    tuning: { offsetsRewriteBytesMin: prng.pick([1000, 10_000, 100_000]) },
    profile: { sendsMax: 20 },
    clientMix: {
      transactions: {
        producers: prng.between(1, 4),
        loops: prng.between(0, 3),
        teams: prng.between(0, 3),
        readers: prng.between(1, 4),
        partitions: prng.pick([1, 2, 3]),
        transactionsMax: prng.pick([50, 200]),
        pauseMs: prng.pick([1, 5, 20]),
        timeoutMs: prng.pick([300, 2000, 60_000]),
        segmentBytes: prng.pick([1500, 10_000, 1 << 20]),
      },
      groups: null,
      plainProducers: [{ pauseMs: 10, pipelined: 1 }],
      idempotentProducers: [],
      tailReaders: 0,
      catchUpReaders: 0,
      admin: null,
    },
  }),
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(3, 8),
      ends: ['close', 'kill', 'kill', 'power', 'power'],
      powerWhileDown: 0.1,
      weather: story => {
        if (story.prng.chance(0.4)) story.prng.pick([fillDisk, refuseSyncs, failOneSync, refuseSome, slowDown])(story)
      },
    }),
}
