import type { Scenario } from '../simulation.ts'
import { runCycles } from './cycles.ts'

export const kills: Scenario = {
  name: 'kills',
  title: 'The broker is killed with SIGKILL at any moment, also during recovery.',
  run: simulation => runCycles(simulation, { cycles: simulation.prng.between(3, 9), ends: ['kill'] }),
}

export const powerLosses: Scenario = {
  name: 'power-losses',
  title: 'The machine loses power at any moment, and any sectors of the unsynced writes may survive.',
  run: simulation =>
    runCycles(simulation, {
      cycles: simulation.prng.between(3, 9),
      ends: ['power', 'power', 'kill'],
      powerWhileDown: 0.3,
    }),
}
