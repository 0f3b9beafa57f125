import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'
import { fillDisk, refuseSome, refuseSyncs, startFull } from './weather.ts'

export const fullDisk: Scenario = {
  name: 'full-disk',
  title:
    'The disk fills up under load, which a write or only a sync reports. Writes resume automatically when there is free space.',
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(2, 5),
      ends: ['close', 'kill', 'power'],
      whileDown: story => {
        if (story.prng.chance(0.3)) startFull(story)
      },
      weather: story => story.prng.pick([fillDisk, fillDisk, refuseSyncs, refuseSome])(story),
    }),
}
