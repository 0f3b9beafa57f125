/** The wheel of `npm run wheel`, installed into an empty environment that has neither Node.js nor Java on its path. */
import assert from 'node:assert/strict'
import { cpSync, globSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { mustRun, run } from '../../test/support/commands.ts'
import { repositoryIn } from '../../test/support/repository.ts'
import { root } from '../../test/support/source.ts'
import { type TempDir, tempDir } from '../../test/support/temp-dir.ts'

const here = import.meta.dirname

describe('the Python wheel', () => {
  let dir: TempDir
  const at = (...path: string[]) => join(dir.path, ...path)
  const place = () => ({
    cwd: at('tests'),
    env: { PATH: at('venv/bin'), XDG_CACHE_HOME: at('cache') },
    timeoutMs: 900_000,
  })

  before(async () => {
    dir = await tempDir()
    await repositoryIn(at('checkout'))
    symlinkSync(join(root, 'node_modules'), at('checkout/node_modules'))
    await mustRun({ cwd: at('checkout'), timeoutMs: 600_000 }, 'npm', 'run', 'wheel', '--', at('release'))
    await mustRun({ cwd: dir.path }, 'python3', '-m', 'venv', 'venv')
    const wheels = globSync(at('release/*.whl'))
    await mustRun({ cwd: dir.path }, 'venv/bin/pip', 'install', '--no-index', ...wheels)
    await mustRun(
      { cwd: dir.path },
      'venv/bin/pip',
      'install',
      '--only-binary=:all:',
      '-r',
      join(here, 'requirements.txt'),
    )
    for (const file of [
      join(root, 'languages/python/pyproject.toml'),
      ...globSync([join(here, '*.py'), join(root, 'examples/pytest/*.py')]),
    ])
      cpSync(file, at('tests', file.replace(/.*\//, '')))
  })
  after(() => dir[Symbol.asyncDispose]())

  /** By test, why it failed; empty if it passed. */
  async function pytest(...words: string[]): Promise<Record<string, string>> {
    const { output } = await run(place(), at('venv/bin/pytest'), '--junitxml=report.xml', ...words)
    const cases = [
      ...readFileSync(at('tests/report.xml'), 'utf8').matchAll(
        /<testcase [^>]*? name="(.*?)"[^>]*?(?:\/>|>(.*?)<\/testcase>)/gs,
      ),
    ]
    assert.ok(cases.length > 0, output)
    return Object.fromEntries(cases.map(([, name, body = '']) => [name, body]))
  }

  it('has a description, and the licences of what it bundles', async () => {
    const program = `import importlib.metadata as m
d = m.distribution("tidelog")
print(d.metadata.get_payload())
for name in d.metadata.get_all("License-File"): print(d.read_text("licenses/" + name))`
    const output = await mustRun(place(), at('venv/bin/python'), '-c', program)
    assert.match(output, /^# tidelog for pytest.*Apache License\n.*^avsc .*Node\.js is licensed.*^preact$/ms)
  })

  it('passes ruff and mypy, and so do the tests that use its types', async () => {
    const sources = [join(root, 'languages/python/tidelog'), '.']
    await mustRun(place(), at('venv/bin/ruff'), 'format', '--no-cache', '--check', ...sources)
    await mustRun(place(), at('venv/bin/ruff'), 'check', '--no-cache', ...sources)
    for (const source of sources) await mustRun(place(), at('venv/bin/mypy'), source)
  })

  it('has a fixture that gives each test a new broker, also under pytest-xdist', async () => {
    const failures: Record<string, RegExp> = {
      test_wrong_reruns_fail_only_their_test: /TidelogError.*nothing/s,
      test_wrong_options_fail_only_their_test: /TidelogError.*nothing/s,
      test_wrong_marker_with_a_positional_argument: /only keyword arguments/,
      test_wrong_reruns_without_the_fixture: /needs the fixture tidelog/,
      test_wrong_name_of_an_option: /no option max_faults. It takes faults_max/,
      test_wrong_reruns_that_meet_no_fault: /<failure.*No fault was possible/s,
      test_wrong_scope_of_the_running_broker: /wider scope than function/,
      test_wrong_hang_after_a_fault: /then timed out.*set replay to/s,
    }
    for (const [name, failure] of Object.entries(await pytest('-n', '2', 'fixture.py', 'test_totals.py')))
      assert.match(failure, failures[name] ?? /^$/, `${name}: ${failure}`)
  })

  it('finds each bug planted in a librdkafka program within four reruns, and passes the fixed version', async () => {
    const results = Object.entries(await pytest('-n', '4', 'pairs.py', 'optional_pairs.py'))
    assert.equal(results.length, 28)
    for (const [name, failure] of results)
      assert.match(failure, name.includes('bug') ? /AssertionError.*set replay to/s : /^$/, `${name}: ${failure}`)
  })
})
