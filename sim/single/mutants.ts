/**
 * Checks whether the simulator finds planted bugs. Each bug is either a lying disk or an edited copy of the sources, so
 * production code needs no switch for it. The text to replace must occur exactly once, so that a bug cannot silently
 * vanish when the code changes.
 */
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { stripTypeScriptTypes } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { invariant } from '../../src/base/invariant.ts'
import type { Fault, Operation } from '../../src/io/testing/disk.ts'
import type { Edit, Mutant } from './mutant.ts'
import type { RunReport, Scenario } from './simulation.ts'

/** The exports that are loaded from a (possibly edited) copy of this folder. */
interface Simulator {
  readonly runScenario: typeof import('./simulation.ts').runScenario
  readonly openEngine: typeof import('./node.ts').openEngine
  readonly scenarios: readonly Scenario[]
}

const root = fileURLToPath(new URL('../..', import.meta.url))

/** Runs seeds until one finds the bug. Returns null if none does. */
export async function findMutant(mutant: Mutant, onSeed: (seed: number) => void): Promise<RunReport | null> {
  const folder = mkdtempSync(join(tmpdir(), 'tidelog-mutant-'))
  try {
    const simulator = await load('disk' in mutant.bug ? root : copyMutated(folder, mutant.bug.edits))
    const scenario = simulator.scenarios.find(other => other.name === mutant.scenario)
    invariant(scenario !== undefined, 'a mutant names a scenario that exists')
    const lying = 'disk' in mutant.bug ? withDisk(scenario, mutant.bug.disk) : scenario
    for (let seed = 1; seed <= mutant.seedsMax; seed++) {
      onSeed(seed)
      const report = await simulator.runScenario({ seed, scenario: lying, openWith: simulator.openEngine })
      if (report.anomalies.length > 0) return report
    }
    return null
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

async function load(folder: string): Promise<Simulator> {
  const from = (file: string) => import(pathToFileURL(join(folder, 'sim/single', file)).href)
  const [simulation, node, index] = await Promise.all([
    from('simulation.ts'),
    from('node.ts'),
    from('scenarios/index.ts'),
  ])
  return { runScenario: simulation.runScenario, openEngine: node.openEngine, scenarios: index.scenarios }
}

/**
 * Describes why an edit cannot be applied. Returns null if its text occurs exactly once and the edited file still
 * parses.
 */
export function whyNotPlanted({ file, find, replace }: Edit): string | null {
  const [before = '', after, ...more] = readFileSync(join(root, file), 'utf8').split(find)
  if (after === undefined || more.length > 0) {
    return `the text to change occurs ${after === undefined ? 0 : more.length + 1} times in ${file}: ${find}`
  }
  try {
    stripTypeScriptTypes(before + replace + after)
    return null
  } catch (error) {
    return `changed, ${file} is no program: ${replace}: ${error instanceof Error ? error.message : String(error)}`
  }
}

/**
 * Copies the sources into `folder` and applies the edits. `folder` must not be below `node_modules`, where Node does
 * not strip types.
 */
export function copyMutated(folder: string, edits: readonly Edit[]): string {
  for (const name of ['src', 'sim'])
    cpSync(join(root, name), join(folder, name), { recursive: true, filter: path => !path.endsWith('.test.ts') })
  cpSync(join(root, 'package.json'), join(folder, 'package.json'))
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'junction')
  for (const edit of edits) {
    const why = whyNotPlanted(edit)
    invariant(why === null, why ?? '')
    const path = join(folder, edit.file)
    writeFileSync(
      path,
      readFileSync(path, 'utf8').replace(edit.find, () => edit.replace),
    )
  }
  return folder
}

function withDisk(scenario: Scenario, disk: (operation: Operation) => Fault | null): Scenario {
  return {
    ...scenario,
    run: simulation => {
      simulation.world.disposition.push(disk)
      return scenario.run(simulation)
    },
  }
}
