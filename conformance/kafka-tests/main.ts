/**
 * Runs Apache Kafka's own integration tests, unchanged from its released jars, against tidelog processes.
 *
 *     node conformance/kafka-tests/main.ts [--readme] [CLASS[.METHOD]...]
 *
 * Names are regular expressions. It exits with 1 if a test fails that `expected.txt` does not list, or if a listed one
 * passes. Those that are listed for their wording must pass a second run, with `AnyWording.java`. `--readme` writes
 * the counts into RESULTS.md.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { brokerConfigNames, brokerDefinition } from '../../src/config/config-definitions.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { classPath, QUICK_START } from '../java/maven.ts'
import { judge, parseExpected, type Result } from './judge.ts'

/** The tests mostly wait, so more of them than cores run at once. */
const runners = 3
const folder = import.meta.dirname
const { values, positionals } = parseArgs({ options: { readme: { type: 'boolean' } }, allowPositionals: true })
const linesOf = async (name: string) =>
  (await readFile(join(folder, name), 'utf8')).split('\n').filter(line => !/^(#|$)/.test(line))

const classes = await linesOf('classes.txt')
const expected = parseExpected(await linesOf('expected.txt'))

/** The lines for `Main.java` that select these tests. */
function workFor(names: readonly string[]): string[] {
  const wanted = names.map(name => /^(.+?)(?:\.(test.*))?$/.exec(name)!)
  return classes.flatMap(line => {
    const [name = '', part = '.*'] = line.split(' ')
    const matching = wanted.filter(([, pattern]) => new RegExp(`\\.(?:${pattern})$`).test(name))
    return matching.length === 0
      ? []
      : `${name} (?=${part})(?:${matching.map(([, , method = '.*']) => method).join('|')})`
  })
}

await using dir = await tempDir()
const libraries = await classPath(join(folder, 'pom.xml'), join(folder, 'src'), join(folder, '../.cache/kafka-tests'))
await mkdir(join(dir.path, 'META-INF/services'), { recursive: true })
await writeFile(join(dir.path, 'META-INF/services/org.junit.jupiter.api.extension.Extension'), 'Main\n')
/** A test's other configs are left out, and so are those that `Node.java` decides. */
const configs = [...brokerConfigNames()].filter(name => {
  const { fixed, unused } = brokerDefinition(name) ?? {}
  return (fixed ?? unused) === undefined && !/^(node\.id|process\.roles|log\.dirs|ssl\..*|sasl\..*)$/.test(name)
})

/** One JVM takes lines from `work` until none is left. */
async function run(index: number, work: string[], anyWording: boolean): Promise<Result[]> {
  const results: Result[] = []
  const properties = {
    'tidelog.anyWording': anyWording,
    'tidelog.command': join(folder, '../../bin/tidelog'),
    'tidelog.configs': configs.join(),
    'tidelog.ports': 10_000 + 1000 * index,
    'java.io.tmpdir': dir.path,
    'org.slf4j.simpleLogger.defaultLogLevel': 'off',
  }
  const flags = [...QUICK_START, '-Xmx1g', ...Object.entries(properties).map(([name, value]) => `-D${name}=${value}`)]
  const java = spawn('java', [...flags, '-cp', libraries + delimiter + dir.path, 'Main'], {
    stdio: ['pipe', 'pipe', process.env['AGENT_STDERR'] ? 'inherit' : 'ignore'],
  })
  const exited = once(java, 'exit')
  const next = () => (work.length === 0 ? java.stdin.end() : java.stdin.write(`${work.shift()}\n`))
  next()
  for await (const line of createInterface({ input: java.stdout })) {
    const [name = '', seconds, failure = '', status] = line.split('\t')
    if (line === '') next()
    else if (status === 'ABORTED') console.log(`skipped ${name}, which assumes otherwise: ${failure.slice(0, 700)}`)
    else {
      results.push({ name, failure })
      console.log(`${failure === '' ? 'passed' : 'failed'} ${name} (${seconds} s) ${failure.slice(0, 700)}`)
    }
  }
  const [code] = await exited
  if (code !== 0 || !java.stdin.writableEnded)
    results.push({ name: 'java', failure: `it ended early, with code ${code}` })
  return results
}

async function runAll(names: readonly string[], anyWording: boolean): Promise<Result[]> {
  const work = workFor(names)
  const runs = Array.from({ length: Math.min(runners, work.length) }, (_, index) => run(index, work, anyWording))
  return (await Promise.all(runs)).flat()
}

const results = await runAll(positionals.length === 0 ? ['.*'] : positionals, false)
const worded = results.filter(({ name }) => expected.get(name) === 'wording').map(({ name }) => name.split('#')[0]!)
if (worded.length > 0) console.log('\nAgain, with any wording of the messages:')
const { problems, table } = judge(results, await runAll(worded, true), expected, positionals.length === 0)
console.log(`\n${table}\n${problems.join('\n')}`)
if (problems.length > 0) process.exitCode = 1
else if (values.readme) {
  const page = join(folder, '../RESULTS.md')
  const text = await readFile(page, 'utf8')
  await writeFile(page, text.replace(/(<!-- kafka-tests: .*-->\n)[\s\S]*(<!-- kafka-tests: end)/, `$1\n${table}\n$2`))
}
