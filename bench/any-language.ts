/**
 * What a test in another language pays for its broker: the CPU time of a JUnit test that writes and reads a record, with
 * tidelog and with Kafka's embedded broker, and that of a new broker for each pytest test.
 *
 *     node bench/any-language.ts [--rounds 3] [--pytest PROGRAM]
 *
 * It needs Java and Maven, and `--pytest` names a pytest whose environment has the wheel. A CPU time covers the whole
 * process and its children. Kafka's broker is the `KafkaClusterTestKit` that Spring's EmbeddedKafka wraps.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { parseArgs } from 'node:util'
import { classPath } from '../conformance/java/maven.ts'

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '3' }, pytest: { type: 'string' } } })
const root = join(import.meta.dirname, '..')
const tests = 200
using work = mkdtempDisposableSync(join(tmpdir(), 'tidelog-bench-'))

/** The median, in ms. The shell's `times` counts the children that were waited for. */
function cpuMs(...command: string[]): number {
  const env = { ...process.env, TIDELOG: join(root, 'bin/tidelog') }
  const rounds = Array.from({ length: Number(values.rounds) }, () => {
    const { status, stdout, stderr } = spawnSync('bash', ['-c', '"$@" >&2 && times', 'bash', ...command], {
      cwd: work.path,
      env,
      encoding: 'utf8',
    })
    if (status !== 0) throw new Error(stderr.slice(-4000))
    return [...stdout.matchAll(/(\d+)m([\d.]+)s/g)].reduce(
      (sum, [, minutes, seconds]) => sum + 60_000 * Number(minutes) + 1000 * Number(seconds),
      0,
    )
  })
  return Math.round(rounds.sort((a, b) => a - b)[rounds.length >> 1] as number)
}

cpSync(join(root, 'examples/junit/src/test/java/Tidelog.java'), join(work.path, 'Tidelog.java'))
const sources = [work.path, join(import.meta.dirname, 'junit')].join(delimiter)
const libraries = await classPath(
  join(import.meta.dirname, 'junit/pom.xml'),
  sources,
  join(root, 'conformance/.cache/bench-junit'),
)
const [ours = 0, kafkas = 0] = ['WithTidelog', 'WithKafka'].map(name =>
  cpuMs('java', '-cp', libraries, 'OneRecord', name),
)
console.log(`a JUnit test: ${ours} CPU ms with tidelog, ${kafkas} with Kafka, ${(ours / kafkas).toFixed(2)} times`)

if (values.pytest !== undefined) {
  const cases = ['tidelog', 'request'].map(
    fixture => `@pytest.mark.parametrize("n", range(${tests}))\ndef test_many_${fixture}(${fixture}, n): pass\n`,
  )
  writeFileSync(
    join(work.path, 'test_cost.py'),
    ['import pytest', ...cases, 'def test_first(tidelog): pass\n'].join('\n'),
  )
  const [withBrokers = 0, without = 0] = ['tidelog', 'request'].map(fixture =>
    cpuMs(values.pytest as string, '-q', 'test_cost.py::test_first', `test_cost.py::test_many_${fixture}`),
  )
  console.log(`a new broker for a pytest test: ${((withBrokers - without) / tests).toFixed(1)} CPU ms`)
}
