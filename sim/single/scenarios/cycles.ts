/**
 * The common frame of most scenarios: clients run while the process is repeatedly stopped or crashed, with additional
 * faults in each cycle.
 */
import type { Prng } from '../../../src/base/prng.ts'
import type { Fault, OperationKind } from '../../../src/io/testing/disk.ts'
import type { Simulation } from '../simulation.ts'
import type { FaultSource } from '../world.ts'

export type End = 'close' | 'kill' | 'power'

export interface Story {
  readonly cycles: number
  /** Each cycle ends in one of these ways. Repeat an entry to make it more likely. */
  readonly ends: readonly End[]
  /** Starts the additional faults of a cycle. */
  readonly weather?: (simulation: Simulation) => void
  /** The probability that the machine loses power while no process runs. */
  readonly powerWhileDown?: number
  /** Injects faults while no process runs. */
  readonly whileDown?: (simulation: Simulation) => void
  /** Runs after the cycles, when all faults have ended. */
  readonly beforeEnd?: (simulation: Simulation) => Promise<void>
}

/** Runs the cycles and then checks everything. */
export async function runCycles(simulation: Simulation, story: Story): Promise<void> {
  const { world, prng } = simulation
  await simulation.startForSure()
  simulation.workload.acceptClients(true)
  await simulation.populate()
  for (let cycle = 0; cycle < story.cycles; cycle++) {
    if (world.process === null) {
      if (prng.chance(0.2)) endLater(simulation, prng.pick(['kill', 'power'] as const), 30)
      const up = await simulation.start()
      if (up && prng.chance(0.4)) await simulation.verify()
      simulation.workload.acceptClients(true)
    }
    story.weather?.(simulation)
    if (world.process !== null) await oneCycle(simulation, prng.pick(story.ends))
    simulation.heal()
    if (world.process !== null) continue
    if (prng.chance(story.powerWhileDown ?? 0)) world.losePowerWhileDown()
    if (cycle + 1 < story.cycles) story.whileDown?.(simulation)
  }
  await story.beforeEnd?.(simulation)
  await simulation.finish()
}

/** Runs for a random time and then ends the process as `end` says, unless it has already ended. */
async function oneCycle(simulation: Simulation, end: End): Promise<void> {
  const { world, prng } = simulation
  const { process } = world
  const lengthMs = prng.pick([5, 50, 300, 1500]) * (0.5 + prng.float())
  if (end !== 'close' && prng.chance(0.5)) endAtOperation(simulation, end, prng.between(1, 400))
  await world.run(lengthMs, () => process?.alive !== true)
  if (process?.alive !== true) return
  if (end === 'close') await simulation.stop()
  else finishOff(simulation, end)
}

function finishOff({ world }: Simulation, end: 'kill' | 'power'): void {
  if (end === 'kill') world.kill()
  else world.losePower()
}

/** Ends whichever process is running at a random moment within `withinMs`, even if it is still starting. */
export function endLater(simulation: Simulation, end: 'kill' | 'power', withinMs: number): void {
  simulation.later(withinMs * simulation.prng.float(), () => finishOff(simulation, end))
}

/** Ends the process while its n-th disk operation from now is in flight, where n is `operations`. */
function endAtOperation(simulation: Simulation, end: 'kill' | 'power', operations: number): void {
  const { world, prng } = simulation
  const delayMs = 0.3 * prng.float()
  let left = operations
  const source: FaultSource = () => {
    left -= 1
    if (left === 0) simulation.later(delayMs, () => finishOff(simulation, end))
    return null
  }
  world.faults.push(source)
}

/** Makes operations of these kinds fail with the given probability. */
export function failing(prng: Prng, kinds: readonly OperationKind[], fault: Fault, probability: number): FaultSource {
  const chance = prng.fork()
  return operation => (kinds.includes(operation.kind) && chance.chance(probability) ? fault : null)
}

/** Makes exactly one operation of these kinds fail: the n-th from now, where n is `operations`. */
export function failingOnce(kinds: readonly OperationKind[], fault: Fault, operations: number): FaultSource {
  let left = operations
  return operation => {
    if (!kinds.includes(operation.kind)) return null
    left -= 1
    return left === 0 ? fault : null
  }
}
