/**
 * Scripts that were written for the previous release must keep working. Both command lines run the same commands, each against a
 * broker of its own.
 */
import assert from 'node:assert/strict'
import { chmodSync, existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { after } from 'node:test'
import { previousRelease } from '../released/releases.ts'
import { isHistoryMissing, programOf } from '../support/released-program.ts'
import { tempDir } from '../support/temp-dir.ts'
import { program } from '../support/tidelog.ts'
import { differences } from './command-differences.ts'
import { runScript, type StartBroker } from './command-runs.ts'

const dir = await tempDir()
after(() => dir[Symbol.asyncDispose]())

export const lacksRelease = isHistoryMissing(previousRelease)

export function releasedLauncher(): string {
  const folder = join(dir.path, previousRelease)
  const launcher = join(folder, 'bin', 'tidelog')
  if (existsSync(launcher)) return launcher
  mkdirSync(folder)
  programOf(previousRelease, folder)
  chmodSync(launcher, 0o755)
  return launcher
}

export async function compare(script: readonly string[], start: StartBroker, isSecure = false): Promise<void> {
  const released = releasedLauncher()
  const plan = { script, start, isSecure, released }
  const then = await runScript(released, plan)
  const today = await runScript(program, plan)
  const found = script.flatMap((line, at) => differences(line, then[at]!, today[at]!))
  assert.ok(found.length === 0, found.join('\n'))
}
