import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'
import { failOneSync } from './weather.ts'

export const failedSync: Scenario = {
  name: 'failed-sync',
  title:
    'A sync fails, and the process exits without another acknowledgement. The next process finds unwritten pages in the page cache, and may lose power.',
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(2, 6),
      ends: ['kill', 'power', 'power'],
      weather: failOneSync,
      powerWhileDown: 0.2,
    }),
}
