/**
 * `npm test`: runs the test files in `src/` and at the top of `test/`, in two processes at a time.
 *
 * Neighbouring files in `src/` share a process. Loading the broker's modules and compiling its hot functions takes
 * longer than most files' tests, so a process for each file would spend most of its time on that.
 */
import { spawn } from 'node:child_process'
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'

/** Keeps a process well within the time limit of `must-end.cjs`. */
const filesPerProcessMax = 10

/** A hook outside `describe` applies to all tests of its process; the other calls observe or change the process. */
const needsOwnProcess = /^(before|after)(Each)?\(|memoryUsage|getActiveResourcesInfo|mock\.timers|process\.env\.\w+ =/m

/** The files of each process. */
function groupsOf(files: readonly string[]): string[][] {
  const folderOf = (file: string) =>
    file.startsWith('src') && !needsOwnProcess.test(readFileSync(file, 'utf8')) ? dirname(file) : file
  return [...Map.groupBy(files, folderOf).values()].flatMap(inFolder =>
    Array.from({ length: Math.ceil(inFolder.length / filesPerProcessMax) }, (_, at) =>
      inFolder.slice(at * filesPerProcessMax, (at + 1) * filesPerProcessMax),
    ),
  )
}

/** Returns a file that runs the group. A failure still names the file of its test. */
function entryOf([first = '', ...others]: readonly string[], folder: string): string {
  if (others.length === 0) return first
  const entry = join(folder, `${first.replaceAll(/[\\/]/g, '-')}-and-${others.length}-more.mjs`)
  writeFileSync(entry, [first, ...others].map(file => `import ${JSON.stringify(pathToFileURL(file))}\n`).join(''))
  return entry
}

const folder = mkdtempSync(join(tmpdir(), 'tidelog-tests-'))
process.on('exit', () => rmSync(folder, { recursive: true }))
const entries = groupsOf(globSync(['src/**/*.test.ts', 'test/*.test.ts']).sort()).map(group => entryOf(group, folder))
const preloads = ['compile-cache', 'must-end'].map(name => `--require=./test/support/${name}.cjs`)
const options = ['--test', '--test-concurrency=2', '--test-reporter=spec', ...process.argv.slice(2)]
const runner = spawn(process.execPath, [...preloads, ...options, ...entries], { stdio: 'inherit' })
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => runner.kill(signal))
runner.on('exit', code => process.exit(code ?? 1))
