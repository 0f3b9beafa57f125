import type { Scenario } from '../simulation.ts'
import { drawGroups } from '../tuning.ts'
import { runCycles } from './cycles.ts'
import { failOneSync, fillDisk, refuseSome, refuseSyncs, slowDown } from './weather.ts'

export const groups: Scenario = {
  name: 'groups',
  title:
    'Groups rebalance and commit through kills, power losses, full disks and failed syncs, while the offsets log is constantly rewritten.',
  overrides: prng => ({
    tuning: { offsetsRewriteBytesMin: prng.pick([500, 2000, 10_000]) },
    profile: { sendsMax: 50 },
    clientMix: {
      groups: { ...drawGroups(prng), commitsMax: prng.pick([300, 800]) },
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
