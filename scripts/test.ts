/**
 * Runs a suite of `suites.ts` on all cores: `node scripts/test.ts SUITE [FILE | FOLDER | --OPTION=VALUE]...`. Options go to
 * Node's test runner.
 *
 * Neighbouring files in `src/` and `sim/` share a process. Loading the broker's modules and compiling its hot functions takes
 * longer than most files' tests, so a process for each file would spend most of its time on that.
 */
import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, tmpdir } from 'node:os'
import { join, relative, resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { filesAt, root, select, suiteOf, suites } from './suites.ts'

/** For the suites whose files share processes. Keeps a process well within the time limit of `must-end.cjs`. */
const filesPerProcessMax: Readonly<Record<string, number>> = { test: 40, integration: 10, simulated: 8 }

/**
 * For those suites. With V8's defaults, a third of their CPU time goes to its background threads: memory disks cause a full
 * garbage collection for every 64 MiB, and functions are optimized that will soon not run any more.
 */
const v8Options = [
  '--initial-old-space-size=256',
  '--min-semi-space-size=32',
  '--invocation-count-for-turbofan=50000',
  // Later versions do this by default, and refuse the flag.
  ...(process.versions.v8.startsWith('13.6.') ? ['--external-memory-accounted-in-global-limit'] : []),
]

/** A hook outside `describe` applies to all tests of its process; the other calls observe or change the process. */
const needsOwnProcess =
  /^(before|after)(Each)?\(|memoryUsage|heapBytes|getActiveResourcesInfo|mock\.timers|syncBuiltinESMExports|process\.env\.\w+ =/m

/** The files of each process. */
function groupsOf(files: readonly string[]): string[][] {
  const { shared = [], alone = [] } = Object.groupBy(files, file =>
    /^(?:src|sim)\b/.test(file) && !needsOwnProcess.test(readFileSync(file, 'utf8')) ? 'shared' : 'alone',
  )
  const groups = [...Map.groupBy(shared, file => suiteOf.get(file))].flatMap(([suite = '', all]) => {
    const size = Math.min(filesPerProcessMax[suite] ?? 1, Math.ceil(all.length / availableParallelism()))
    return Array.from({ length: Math.ceil(all.length / size) }, (_, at) => all.slice(at * size, (at + 1) * size))
  })
  return [...groups, ...alone.map(file => [file])]
}

/** Returns a file that runs the group. A failure still names the file of its test. */
function entryOf([first = '', ...others]: readonly string[], folder: string): string {
  if (others.length === 0) return first
  const entry = join(folder, `${first.replaceAll(/[\\/]/g, '-')}-and-${others.length}-more.mjs`)
  writeFileSync(entry, [first, ...others].map(file => `import ${JSON.stringify(pathToFileURL(file))}\n`).join(''))
  return entry
}

function refuse(why: string): never {
  console.error(why)
  process.exit(2)
}

const [suite = '', ...words] = process.argv.slice(2)
if (suites[suite] === undefined) refuse(`The first argument is a suite: ${Object.keys(suites).join(', ')}.`)
const { options = [], given = [root] } = Object.groupBy(words, word => (word.startsWith('-') ? 'options' : 'given'))
// npm runs a script at the root, and tells where it was called.
const { INIT_CWD: calledAt = '.' } = process.env
const paths = given.map(path => relative(root, resolve(calledAt, path)))
for (const path of paths) if (filesAt(path).length === 0) refuse(`There is no test file at ${path}.`)
const files = select(suite, paths)
for (const path of paths.filter(path => path !== '')) {
  const leftOut = filesAt(path).filter(file => !files.includes(file))
  const others = new Set(leftOut.map(file => suiteOf.get(file)))
  if (others.size > 0) console.log(`${path} has more tests in other suites: ${[...others].join(', ')}`)
}

process.chdir(root)
const folder = mkdtempSync(join(tmpdir(), 'tidelog-tests-'))
process.on('exit', () => rmSync(folder, { recursive: true }))
const args = [
  ...['compile-cache', 'must-end'].map(name => `--require=./test/support/${name}.cjs`),
  ...(files.every(file => `${suiteOf.get(file)}` in filesPerProcessMax) ? v8Options : []),
  '--test',
  `--test-concurrency=${availableParallelism()}`,
  '--test-reporter=./scripts/test-reporter.ts',
  ...options,
  ...groupsOf(files).map(group => entryOf(group, folder)),
]
const isWholeSuite = words.length === 0 && suite in filesPerProcessMax
const env = { TEST_REPORT: isWholeSuite ? 'brief' : 'full', ...process.env }
const runner = spawn(process.execPath, args, { stdio: 'inherit', env })
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => runner.kill(signal))
runner.on('exit', code => process.exit(code ?? 1))
