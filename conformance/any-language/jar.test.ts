/** The jar of `npm run jar`, installed into an empty Maven repository, and used without Node.js on the path. */
import assert from 'node:assert/strict'
import {
  chmodSync,
  cpSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { delimiter, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { unzipSync } from 'fflate'
import { version } from '../../src/platform/version.ts'
import { mustRun, run } from '../../test/support/commands.ts'
import { repositoryIn } from '../../test/support/repository.ts'
import { root } from '../../test/support/source.ts'
import { type TempDir, tempDir } from '../../test/support/temp-dir.ts'

const here = join(import.meta.dirname, 'jar')
const timeoutMs = 900_000

describe('the jar', () => {
  let dir: TempDir
  const at = (...path: string[]) => join(dir.path, ...path)
  const built = (ending: string) => at('release', `tidelog-junit-${version()}.${ending}`)
  // A `node` that fails comes first on the path, and the jar must keep NODE_OPTIONS from its own.
  const env = (cache = 'cache') => ({
    PATH: `${at('path')}${delimiter}${process.env['PATH']}`,
    NODE_OPTIONS: '--require=./missing.cjs',
    XDG_CACHE_HOME: at(cache),
  })
  const maven = () => ['mvn', '-B', '-ntp', `-Dmaven.repo.local=${at('repository')}`] as const

  before(async () => {
    dir = await tempDir()
    await repositoryIn(at('checkout'))
    symlinkSync(join(root, 'node_modules'), at('checkout/node_modules'))
    await mustRun({ cwd: at('checkout'), timeoutMs }, 'npm', 'run', 'jar', '--', at('release'))
    mkdirSync(at('path'))
    writeFileSync(at('path/node'), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
    const files = [`-Dfile=${built('jar')}`, `-DpomFile=${built('pom')}`]
    await mustRun({ cwd: dir.path, timeoutMs }, ...maven(), 'install:install-file', ...files)
  })
  after(() => dir[Symbol.asyncDispose]())

  /** Runs an example with more tests, and asserts that just the expected methods fail. Returns Maven's output. */
  async function check(cwd: string, count: number, failures: Record<string, RegExp>): Promise<string> {
    const { output } = await run({ cwd, env: env(), timeoutMs }, ...maven(), 'test')
    const reports = globSync(join(cwd, 'target/surefire-reports/*.xml')).map(path => readFileSync(path, 'utf8'))
    const cases = [
      ...reports.join().matchAll(/<testcase name="(\w*).*?" classname="(.*?)"[^>]*?(?:\/>|>(.*?)<\/testcase>)/gs),
    ]
    const failed = cases.flatMap(([, name = '', , body = '']) =>
      /<(?:failure|error) /.test(body) ? { name, body } : [],
    )
    const tail = output.slice(-8000)
    assert.deepEqual(failed.map(({ name }) => name).sort(), Object.keys(failures).sort(), tail)
    for (const { name, body } of failed) assert.match(body, failures[name] as RegExp)
    assert.equal(new Set(cases.map(([, name, type]) => `${type}.${name}`)).size, count, tail)
    return output
  }

  it('has the licences of what it bundles, and neither a dependency nor a class of another project', () => {
    const files = unzipSync(readFileSync(built('jar')), { filter: ({ name }) => !name.endsWith('.zip') })
    const text = (name: string) =>
      Buffer.from(files[`META-INF/licenses/linux-${process.arch}/${name}`] ?? []).toString()
    assert.match(text('LICENSE'), /Apache License/)
    for (const name of [`node-linux-${process.arch}`, 'avsc', '@node-rs/crc32', 'rolldown', 'preact', 'lz4_flex'])
      assert.match(text('THIRD-PARTY-LICENSES.txt'), new RegExp(`^${name}\\b.*\n\n(?:.*\n)*?.*Copyright`, 'm'))
    assert.deepEqual(
      Object.keys(files).filter(name => !/^(?:META-INF|tidelog\/junit)\//.test(name)),
      [],
    )
    assert.doesNotMatch(readFileSync(built('pom'), 'utf8'), /<dependenc/)
  })

  describe('in the cache', () => {
    const start = (cache: string, ...flags: string[]) =>
      run({ cwd: dir.path, env: env(cache) }, 'java', ...flags, '-cp', built('jar'), join(here, 'Start.java'))
    const stored = { status: 0, output: 'stored\n' }

    it('unpacks once for JVMs that start together, and again if a file is lost', async () => {
      // As a killed JVM leaves it.
      mkdirSync(at('together/tidelog/junit/partial/bin'), { recursive: true, mode: 0o700 })
      writeFileSync(at('together/tidelog/junit/partial/bin/tidelog.cjs'), 'half')
      assert.deepEqual(await Promise.all([1, 2, 3].map(() => start('together'))), [stored, stored, stored])
      const [name = '', ...others] = readdirSync(at('together/tidelog/junit')).sort()
      assert.deepEqual(others, ['lock'])
      const home = at('together/tidelog/junit', name)
      const { ctimeMs } = statSync(join(home, 'node'))
      assert.deepEqual(await start('together'), stored)
      assert.equal(statSync(join(home, 'node')).ctimeMs, ctimeMs)
      rmSync(join(home, 'dist/main.js'))
      assert.deepEqual(await start('together'), stored)
    })

    it('warns and leaves a folder alone that other users can write to', async () => {
      for (const name of ['open', 'temporary']) mkdirSync(at(name))
      chmodSync(at('open'), 0o777)
      const { output } = await start('open', `-Djava.io.tmpdir=${at('temporary')}`)
      assert.match(output, /^tidelog: Cannot use the cache.* others can write to .*open\nstored\n$/)
      assert.deepEqual([readdirSync(at('open')), readdirSync(at('temporary'))], [[], []])
    })

    it('says how to go on if it has no broker for the platform', async () => {
      const other = '-Dos.arch=riscv64'
      assert.match((await start('cache', other)).output, /no broker for linux-riscv64.*tidelog\.command/)
      writeFileSync(at('command'), '#!/bin/sh\necho out of order >&2\nexit 3\n', { mode: 0o755 })
      const { output } = await start('cache', other, `-Dtidelog.command=${at('command')}`)
      assert.match(output, /test-server has ended with code 3\.\nout of order/)
    })
  })

  it('runs the JUnit example, gives tests a typed broker, and finds a planted bug', async () => {
    cpSync(join(root, 'examples/junit'), at('junit'), { recursive: true })
    cpSync(join(here, 'plain'), at('junit/src/test/java'), { recursive: true })
    const twice = /expected: &lt;1&gt; but was: &lt;2&gt;.*set replay to &apos;lost-response\/topic1\/record1/s
    const output = await check(at('junit'), 22, {
      storesTwice: twice,
      storesTwiceInAReplay: twice,
      meetsNoFault: /No fault was possible/,
      failsWithoutAFault: /message="its own error" type="java.lang.IllegalStateException"/,
      namesAnUnknownKind: /kinds must be a list/,
      hasMalformedOptions: /attribute options of @EmbeddedTidelog must be a JSON object/,
      hasAWrongProperty: /num\.partitions.*\[CONFIG\]/,
    })
    for (const warning of [
      /log\.dir has no effect/,
      /has no effect.*auto\.offset\.reset/,
      /^tidelog: No fault was possible/m,
    ])
      assert.match(output, warning)
  })

  for (const boot of ['4.2.0', '3.5.7']) {
    it(`runs the Spring example and tests for EmbeddedKafka, and finds a planted bug, with Spring Boot ${boot}`, async () => {
      const cwd = at(`spring-${boot}`)
      cpSync(join(root, 'examples/spring'), cwd, { recursive: true })
      const pom = readFileSync(join(cwd, 'pom.xml'), 'utf8')
      // The example first runs as it is, without spring-kafka-test.
      if (pom.includes(boot)) await check(cwd, 2, {})
      const added = ['spring-kafka', 'spring-kafka-test'].map(
        name => `<dependency><groupId>org.springframework.kafka</groupId><artifactId>${name}</artifactId></dependency>`,
      )
      // Spring Boot 3 has no starter for Kafka.
      const ofVersion = pom.includes(boot) ? pom : pom.replace('4.2.0', boot).replace('starter-kafka', 'starter')
      writeFileSync(join(cwd, 'pom.xml'), ofVersion.replace('</dependencies>', `${added.join('')}$&`))
      cpSync(join(here, 'spring'), join(cwd, 'src/test/java/shop'), { recursive: true })
      await check(cwd, 13, { countsTwice: /expected: &lt;7&gt; but was: &lt;1\d&gt;.*set replay to &apos;redelivery/s })
    })
  }
})
