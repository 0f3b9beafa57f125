/**
 * Searches for a planted bug of whole nodes in a child process, which runs this file from the edited sources. One
 * process could neither use several cores nor unload a hundred copies.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { invariant } from '../src/base/invariant.ts'
import type { Found } from './cores/mutants/mutants.ts'
import type { NodesMutant } from './full/mutants/mutant.ts'
import { runNodes } from './full/run.ts'
import { copyMutated } from './single/mutants.ts'
import { startWatchdog } from './watchdog.ts'
import { wholeNodeScenarios } from './worlds.ts'
import { yearLimitMs } from './year/scenarios.ts'

/** Folders are used again, because Node's compile cache knows a file by its path and contents. */
const idleFolders: string[] = []

/** Runs seeds until one finds the bug. Returns null if none does. */
export async function findNodesMutant(mutant: NodesMutant, onSeed: (seed: number) => void): Promise<Found | null> {
  const folder = idleFolders.pop() ?? newFolder()
  const copy = copyMutated(join(folder, 'copy'), mutant.edits)
  const env = { ...process.env, NODE_COMPILE_CACHE: join(folder, 'cache') }
  const child = fork(join(copy, 'sim/mutant-process.ts'), [JSON.stringify(mutant)], { env })
  let found: Found | null = null
  child.on('message', (message: number | Found) => {
    if (typeof message === 'number') onSeed(message)
    else found = message
  })
  const [code, signal] = await once(child, 'close')
  if (code !== 0) throw new Error(`the search for "${mutant.name}" ended with ${signal ?? code}`)
  rmSync(copy, { recursive: true })
  idleFolders.push(folder)
  return found
}

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'tidelog-mutant-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  return folder
}

async function search(mutant: NodesMutant, tell: (message: number | Found) => void): Promise<void> {
  const scenario = wholeNodeScenarios.find(({ name }) => name === mutant.scenario)
  invariant(scenario !== undefined, 'a mutant names a scenario that exists')
  const watchdog = startWatchdog(yearLimitMs(mutant.scenario))
  const { seed: from = 1, seedsMax } = mutant
  for (let seed = from; seed < from + seedsMax; seed++) {
    watchdog.begin(seed)
    tell(seed)
    const [first] = (await runNodes({ seed, scenario })).anomalies
    if (first?.text.includes(mutant.says ?? '') && (mutant.kinds?.includes(first.kind) ?? true))
      return tell({ seed, ...first })
  }
}

if (import.meta.main) await search(JSON.parse(process.argv[2] as string), message => process.send?.(message))
