/** The logic of `.ci/run`, `.ci/full` and `npm run affected`, in a copy whose programs only record their calls. */
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { appendFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { root } from './support/source.ts'
import { tempDir } from './support/temp-dir.ts'

const skip = process.platform !== 'linux' && 'the CI scripts need Linux'
const suitesOf = (script: string) =>
  [...readFileSync(join(root, script), 'utf8').matchAll(/^(?:suite|begin) (\S+)/gm)].map(([, name = '']) => name)
const passedIn = (output: string) => [...output.matchAll(/^passed: (?!install)(\S+)/gm)].map(([, name = '']) => name)

async function checkout() {
  const dir = await tempDir()
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(dir.path, path)), { recursive: true })
    writeFileSync(join(dir.path, path), text, { mode: 0o755 })
  }
  const scripts = ['affected', 'subjects', 'suites'].map(name => `scripts/${name}.ts`)
  for (const path of ['.ci/run', '.ci/full', '.ci/suites.sh', '.ci/durations', ...scripts])
    cpSync(join(root, path), join(dir.path, path))
  // What the machine has installed must not matter.
  appendFileSync(join(dir.path, '.ci/suites.sh'), 'missing_packages() { [ -e installed ] || printf %s "$MISSING"; }\n')
  write('stubs/npm', '#!/bin/sh\necho "npm $*" >>calls\n[ "$*" != "$FAILING" ]\n')
  write('stubs/apt-get', '#!/bin/sh\necho "apt-get $1" >>calls\n[ "$1" != install ] || touch installed\n')
  write('stubs/sudo', '#!/bin/sh\nshift\nexec "$@"\n')
  write('stubs/id', '#!/bin/sh\necho "$USER_ID"\n')
  for (const path of ['stubs/versitygw', 'node_modules/.bin/node']) write(path, '#!/bin/sh\n')
  const run = (command: string[], variables: Record<string, string> = {}) => {
    write('calls', '')
    const PATH = `${join(dir.path, 'stubs')}:${process.env['PATH']}`
    const env = { PATH, HOME: dir.path, USER_ID: '1000', MISSING: '', ...variables }
    const [program = '', ...args] = command
    const { status, stdout } = spawnSync(program, args, { cwd: dir.path, env, encoding: 'utf8' })
    return { status, stdout, calls: readFileSync(join(dir.path, 'calls'), 'utf8').split('\n').slice(0, -1) }
  }
  return { ...dir, write, run }
}

describe('the gate', { skip }, () => {
  it('runs the checks and `npm test` first, and stops if one of them fails', async () => {
    await using copy = await checkout()
    const first = ['npm run check', 'npm test']
    for (const [at, failing] of ['run check', 'test'].entries()) {
      const { status, stdout, calls } = copy.run(['.ci/run'], { FAILING: failing })
      assert.equal(status, 1)
      assert.deepEqual(calls.slice(calls.indexOf('npm run kafka-messages') + 1), first.slice(0, at + 1))
      assert.match(stdout, /the other suites were not run/)
    }
  })

  it('runs all other suites after a later one has failed', async () => {
    await using copy = await checkout()
    const { status, stdout } = copy.run(['.ci/run'], { FAILING: 'run kills' })
    assert.equal(status, 1)
    assert.match(stdout, /^FAILED: kills /m)
    assert.deepEqual([...passedIn(stdout), 'kills'].sort(), suitesOf('.ci/run').sort())
  })

  it('runs each suite in exactly one of its parts', async () => {
    await using copy = await checkout()
    const parts = ['1/3', '2/3', '3/3'].map(part => copy.run(['.ci/run', '--part', part]))
    assert.deepEqual(
      parts.map(({ status }) => status),
      [0, 0, 0],
    )
    assert.deepEqual(parts.flatMap(({ stdout }) => passedIn(stdout)).sort(), suitesOf('.ci/run').sort())
    assert.match(copy.run(['.ci/run', '--part', '4/3']).stdout, /there is no part 4\/3/)
  })

  it('deals suites by their durations, and one without a duration by half of its time limit', async () => {
    await using copy = await checkout()
    const suites = ['a', 'b', 'c', 'd'].map(name => `suite ${name} 1 true\n`).join('')
    copy.write('.ci/run', `source .ci/suites.sh\nwant_part $1\n${suites}summary\n`)
    copy.write('.ci/durations', 'run a 9\nrun b 100\nrun c 60\nfull d 500\n')
    const parts = ['1/2', '2/2'].map(part => passedIn(copy.run(['bash', '.ci/run', part]).stdout))
    assert.deepEqual(parts, [['b'], ['a', 'c', 'd']])
  })

  const cases = [
    ['for a contributor', {}, false],
    ['with CI=false', { CI: 'false' }, false],
    ['in CI', { CI: 'true' }, true],
    ['as root', { USER_ID: '0' }, true],
    ['when asked', { INSTALL_PACKAGES: 'yes' }, true],
  ] as const
  for (const [when, variables, installs] of cases) {
    it(`${installs ? 'installs' : 'only names'} a missing system package ${when}`, async () => {
      await using copy = await checkout()
      const { stdout, calls } = copy.run(['.ci/run'], { MISSING: 'kcat', FAILING: 'run check', ...variables })
      assert.deepEqual(
        calls.filter(call => call.startsWith('apt-get')),
        installs ? ['apt-get update', 'apt-get install'] : [],
      )
      assert.match(stdout, installs ? /^FAILED: check /m : /^FAILED: the tests need these Debian packages: kcat\./m)
    })
  }
})

it('.ci/durations names only suites that exist', () => {
  const rows = [...readFileSync(join(root, '.ci/durations'), 'utf8').matchAll(/^(run|full) (\S+) \d+$/gm)]
  assert.ok(rows.length > 0)
  for (const [row, script, name = ''] of rows) assert.ok(suitesOf(`.ci/${script}`).includes(name), row)
})

it('`npm run affected` runs the suites of committed, changed and new files, and none without a change', {
  skip,
}, async () => {
  await using copy = await checkout()
  const settings = ['-c', 'user.name=test', '-c', 'user.email=test@example.com', '-c', 'commit.gpgsign=false']
  const git = (...args: string[]) => execFileSync('git', [...settings, ...args], { cwd: copy.path })
  const affected = (...args: string[]) => copy.run([process.execPath, 'scripts/affected.ts', ...args])
  copy.write('site/config.ts', 'old')
  git('init', '-qb', 'main')
  git('add', '.')
  git('commit', '-qm', 'first')
  copy.write('.git/info/exclude', 'calls\n')
  assert.deepEqual(affected(), { status: 0, stdout: 'Files changed since main: 0. Further suites: 0.\n', calls: [] })

  git('checkout', '-qb', 'change')
  copy.write('bench/large/new.ts', '')
  git('add', '.')
  git('commit', '-qm', 'second')
  copy.write('site/config.ts', 'new')
  copy.write('test/sanitizers/new.ts', '')
  const listed = affected('--list')
  assert.match(listed.stdout, /^ {2}site +for site\/config\.ts$/m)
  assert.deepEqual(listed.calls, [])
  assert.deepEqual(passedIn(affected().stdout), ['site', 'sanitizers', 'large'])
  assert.equal(copy.run([process.execPath, 'scripts/affected.ts'], { FAILING: 'run site' }).status, 1)
})
