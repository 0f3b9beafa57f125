/**
 * Runs the add-ons' tests under GCC's sanitizers, and fuzzes the code that walks batches. Needs Linux on x86-64.
 *
 *     npm run sanitizers -- [address] [thread] [fuzz] [--seconds 180]
 *
 * All parts by default. `address` and `fuzz` include the sanitizer for undefined behaviour. A `cc` on PATH adds the
 * options, so the tests build the add-ons as usual. Node itself is not instrumented, and preloads the runtime.
 */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { globSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { root } from '../support/source.ts'
import { tempDir } from '../support/temp-dir.ts'

const { values, positionals } = parseArgs({
  options: { seconds: { type: 'string', default: '180' } },
  allowPositionals: true,
})
const shell = (command: string) => execFileSync('sh', ['-c', command], { encoding: 'utf8' }).trim()
const compiler = shell('command -v gcc')
// `add-on.test.ts` is about the loader, and runs other compilers.
const files = globSync('src/platform/native/*.test.ts', { cwd: root }).filter(file => !file.endsWith('add-on.test.ts'))
const tests = ['--test', '--test-concurrency=1', ...files]
const fuzz = [join(import.meta.dirname, 'fuzz.ts'), values.seconds, process.env['TEST_SEED'] ?? '1']

const address = { options: 'address,undefined,float-cast-overflow', runtime: 'libasan.so' }
const parts = {
  address: { ...address, args: tests },
  thread: { options: 'thread', runtime: 'libtsan.so', args: tests },
  fuzz: { ...address, args: fuzz },
}

for (const name of positionals) assert.ok(name in parts, `the parts are ${Object.keys(parts).join(', ')}`)
for (const [name, { options, runtime, args }] of Object.entries(parts)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue
  await using dir = await tempDir()
  const bin = join(dir.path, 'bin')
  const reports = join(dir.path, 'reports')
  for (const folder of [bin, reports]) mkdirSync(folder)
  const flags = `-g -fsanitize=${options} -fno-sanitize-recover=all`
  // These programs run without the runtime, which objects to their allocations.
  for (const [tool, command] of Object.entries({ cc: `${compiler} ${flags}`, dd: shell('command -v dd') }))
    writeFileSync(join(bin, tool), `#!/bin/sh\nunset LD_PRELOAD\nexec ${command} "$@"\n`, { mode: 0o700 })
  // An instrumented library initializes the runtime early. A shell would crash otherwise.
  const empty = join(dir.path, 'empty.so')
  shell(`echo 'int x;' | ${compiler} ${flags} -shared -fPIC -x c - -o ${empty}`)
  // A report of a child process, such as a self-test or a broker, would otherwise be lost.
  const log = `log_path=${join(reports, name)}`
  const env = {
    ...process.env,
    PATH: `${bin}:${process.env['PATH']}`,
    XDG_CACHE_HOME: join(dir.path, 'cache'),
    ASAN_OPTIONS: `${log} detect_leaks=0`,
    UBSAN_OPTIONS: `${log} print_stacktrace=1`,
    TSAN_OPTIONS: `${log} ignore_noninstrumented_modules=1`,
  }
  const preload = `LD_PRELOAD=${shell(`${compiler} -print-file-name=${runtime}`)}:${empty}`
  // The sanitizers of GCC 12 cannot cope with the address randomization of recent kernels.
  const { status } = spawnSync('setarch', ['-R', 'env', preload, process.execPath, ...args], {
    cwd: root,
    env,
    stdio: 'inherit',
  })
  const found = readdirSync(reports).map(file => readFileSync(join(reports, file), 'utf8'))
  console.log(`${found.join('\n')}${name}: exit code ${status}, ${found.length} reports`)
  if (status !== 0 || found.length > 0) process.exitCode = 1
}
