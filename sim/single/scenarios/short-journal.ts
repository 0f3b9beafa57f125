import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'

export const shortJournal: Scenario = {
  name: 'short-journal',
  title:
    'The journal is always full, with few bytes for each of many partitions and batches of all sizes: every write that waits for space gets it.',
  overrides: prng => {
    const fileBytes = prng.pick([8192, 16_384])
    return {
      tuning: {
        journalFileBytes: fileBytes,
        journalFirstFileBytes: fileBytes,
        journalBytes: fileBytes * prng.pick([4, 8]),
        groupBytesMax: prng.pick([1024, 8192]),
        cacheBytes: 1 << 20,
        flushRunBytes: prng.pick([4096, 1 << 20]),
        flushRunBytesMax: 1 << 20,
        flushThinBytes: prng.pick([0, 500, 1 << 20]),
        flushIdleMs: 2000,
        straightBytesMin: prng.pick([0, 500, 1000]),
      },
      profile: {
        sendsMax: 400,
        recordsMax: prng.pick([1, 5]),
        fillBytesMax: 600,
        hugeEvery: 0,
      },
      clientMix: {
        plainProducers: Array.from({ length: prng.between(1, 6) }, () => ({
          pauseMs: 0.2,
          pipelined: prng.pick([1, 10]),
        })),
        groups: null,
      },
    }
  },
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(1, 4),
      ends: ['close', 'kill', 'power'],
      weather: story => {
        story.world.slowness = story.prng.pick([1, 5])
      },
    }),
}
