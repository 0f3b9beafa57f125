import type { Scenario, Simulation } from '../simulation.ts'
import { runCycles } from './cycles.ts'
import { breakSome, failOneSync, fillDisk, refuseSome, refuseSyncs, slowDown } from './weather.ts'

export const mixed: Scenario = {
  name: 'mixed',
  title:
    'Clients of all kinds run through graceful stops, kills and power losses, and the disk is sometimes full, slow or broken.',
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(2, 6),
      ends: ['close', 'kill', 'kill', 'power', 'power'],
      powerWhileDown: 0.1,
      weather: anyWeather,
    }),
}

export function anyWeather(simulation: Simulation): void {
  const { prng } = simulation
  if (prng.chance(0.5)) return
  prng.pick([fillDisk, fillDisk, refuseSyncs, failOneSync, refuseSome, breakSome, slowDown])(simulation)
}
