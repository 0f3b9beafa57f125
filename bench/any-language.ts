/**
 * What a test in another language pays for its broker: the CPU time of a test that writes and reads a record, without
 * Spring and with Spring Boot, with the jar and with `@EmbeddedKafka`; and that of a new broker for each pytest test.
 *
 *     node bench/any-language.ts [--rounds 3] [--jar FILE] [--pytest PROGRAM]
 *
 * It needs Java and Maven, and builds the jar unless one is given. `--pytest` names a pytest whose environment has the
 * wheel. A CPU time covers the whole process and its children. The first round may unpack the broker.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { globSync, mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { librariesOf } from '../conformance/java/maven.ts'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, jar: { type: 'string' }, pytest: { type: 'string' } },
})
const root = join(import.meta.dirname, '..')
const tests = 200
using work = mkdtempDisposableSync(join(tmpdir(), 'tidelog-bench-'))

/** The median of each command. They take turns, so that a change in the machine's load meets all alike. */
function mediansMs(commands: readonly string[][]): number[] {
  const rounds = Array.from({ length: Number(values.rounds) }, () => commands.map(cpuMs))
  return commands.map((_, at) => rounds.map(round => round[at] ?? 0).sort((a, b) => a - b)[rounds.length >> 1] ?? 0)
}

/** The shell's `times` counts the children that were waited for. */
function cpuMs(command: string[]): number {
  const options = { cwd: work.path, encoding: 'utf8', maxBuffer: 2 ** 26 } as const
  const { status, stdout, stderr } = spawnSync('bash', ['-c', '"$@" >&2 && times', 'bash', ...command], options)
  if (status !== 0) throw new Error(stderr.slice(-4000))
  const parts = [...stdout.matchAll(/(\d+)m([\d.]+)s/g)]
  return Math.round(
    parts.reduce((sum, [, minutes, seconds]) => sum + 60_000 * Number(minutes) + 1000 * Number(seconds), 0),
  )
}

if (values.jar === undefined)
  execFileSync('npm', ['run', 'jar', '--', work.path], { cwd: root, stdio: ['ignore', 2, 2] })
const jar = values.jar === undefined ? globSync(join(work.path, '*.jar')) : [resolve(values.jar)]
const cache = join(root, 'conformance/.cache/bench-junit')
mkdirSync(cache, { recursive: true })
const pathWith = async (pom: string, ...more: string[]) =>
  [work.path, ...more, await librariesOf(join(import.meta.dirname, 'junit', pom), cache)].join(delimiter)
// Each test has only the dependency that its own annotation needs.
const paths = { WithTidelog: await pathWith('pom.xml', ...jar), WithKafka: await pathWith('with-kafka.xml') }
const source = join(import.meta.dirname, 'junit/OneRecord.java')
execFileSync('javac', ['-proc:none', '-cp', Object.values(paths).join(delimiter), '-d', work.path, source])
for (const kind of ['Spring', 'JUnit']) {
  // Spring Boot logs at the level INFO. Without it, Logback would log at DEBUG.
  if (kind === 'JUnit')
    writeFileSync(join(work.path, 'logback-test.xml'), '<configuration><root level="OFF"/></configuration>')
  const [ours = 0, kafkas = 0] = mediansMs(
    Object.entries(paths).map(([name, path]) => ['java', '-cp', path, 'OneRecord', kind + name]),
  )
  console.log(
    `a ${kind} test: ${ours} CPU ms with tidelog, ${kafkas} with @EmbeddedKafka, ${(ours / kafkas).toFixed(2)} times`,
  )
}

if (values.pytest !== undefined) {
  const cases = ['tidelog', 'request'].map(
    fixture => `@pytest.mark.parametrize("n", range(${tests}))\ndef test_many_${fixture}(${fixture}, n): pass\n`,
  )
  writeFileSync(
    join(work.path, 'test_cost.py'),
    ['import pytest', ...cases, 'def test_first(tidelog): pass\n'].join('\n'),
  )
  const [withBrokers = 0, without = 0] = mediansMs(
    ['tidelog', 'request'].map(fixture => [
      values.pytest as string,
      '-q',
      'test_cost.py::test_first',
      `test_cost.py::test_many_${fixture}`,
    ]),
  )
  console.log(`a new broker for a pytest test: ${((withBrokers - without) / tests).toFixed(1)} CPU ms`)
}
