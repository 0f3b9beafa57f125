/** No test file is forgotten: each is in a suite, and CI runs each suite. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { join, normalize, sep } from 'node:path'
import { it } from 'node:test'
import { affectedSuites, subjects } from '../scripts/subjects.ts'
import { filesAt, root, select, suiteOf, suites } from '../scripts/suites.ts'

const read = (path: string) => readFileSync(join(root, path), 'utf8')
/** A line of CI that runs the suite without selecting files. */
const lineOf = (suite: string) =>
  new RegExp(`^(suite|begin) .* npm (run )?${suite}( -- --test-concurrency=\\S+)?$`, 'm')

it('every test file belongs to a suite, and every file pattern of a suite matches a file', () => {
  // The suite `packages` runs its consumers and the examples in projects of their own.
  const exclude = ['test/packages/consumers', '**/node_modules']
  const files = globSync('{src,sim,test,conformance,bench,scripts}/**/*.test.*', { cwd: root, exclude })
  assert.deepEqual([...suiteOf.keys()].sort(), files.sort())
  for (const pattern of Object.values(suites).flat()) assert.ok(globSync(pattern, { cwd: root }).length > 0, pattern)
})

it('.ci/full runs every suite, and .ci/run runs every test in src/, in sim/ and at the top of test/', () => {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> }
  for (const suite of Object.keys(suites)) {
    assert.match(
      scripts[suite] ?? '',
      new RegExp(`scripts/test.ts ${suite}( --test-concurrency=\\d)?$|test/${suite}/main.ts$`),
    )
    assert.match(read('.ci/full'), lineOf(suite))
  }
  const gated = [...filesAt('src'), ...filesAt('sim'), ...globSync('test/*.test.ts', { cwd: root })]
  for (const suite of new Set(gated.map(file => suiteOf.get(file)))) assert.match(read('.ci/run'), lineOf(`${suite}`))
})

it('npm test covers every folder of src/ that has tests, and uses a real client', () => {
  const foldersOf = (files: readonly string[]) => new Set(files.map(file => file.split(sep)[1]))
  const quick = select('test', ['src'])
  assert.deepEqual(foldersOf(quick), foldersOf(filesAt('src')))
  assert.ok(quick.some(file => read(file).includes('new kafkajs.Kafka(')))
})

it("the test runner selects the suite's files in a given folder, and runs a named file of any suite", () => {
  const folder = normalize('sim/single')
  const slow = normalize('sim/single/determinism.test.ts')
  const quick = select('test', [folder])
  const simulated = select('simulated', [folder])
  assert.deepEqual([...quick, ...simulated].sort(), filesAt(folder).sort())
  assert.ok(simulated.includes(slow))
  assert.deepEqual(select('test', [slow, slow]), [slow])
})

it('the test runner fails if it is given a path without tests', () => {
  const { status, stderr } = spawnSync(process.execPath, ['scripts/test.ts', 'test', 'src/lo'], { cwd: root })
  assert.equal(status, 2)
  assert.match(String(stderr), /no test file at .*lo\./)
})

it('a changed source calls for the suites of its subject, and a changed test only for its own suite', () => {
  const suitesFor = (...files: string[]) => [...affectedSuites(files).keys()].join(' ')
  assert.equal(
    suitesFor('src/raft/core.ts'),
    'integration simulated processes sim-cluster search sim-nodes kills-cluster',
  )
  assert.equal(suitesFor('src/raft/core.test.ts', 'test/clients/fetch.test.ts'), 'simulated clients')
  assert.equal(suitesFor('test/operations/reader.ts').split(' ').sort().join(' '), 'alerts operations upgrades')
  assert.equal(suitesFor('test/tidy.test.ts', 'docs/internals/hacking.md'), '')
})

it('every pattern of a subject matches a file, and some change calls for each suite of .ci/full', () => {
  for (const pattern of subjects.flatMap(([patterns]) => patterns))
    assert.ok(globSync(pattern, { cwd: root, exclude: ['**/node_modules'] }).length > 0, pattern)
  const selectable = new Set([...subjects.flatMap(([, names]) => names.split(' ')), ...Object.keys(suites)])
  const inFull = [...read('.ci/full').matchAll(/^suite (\S+)/gm)].map(([, name]) => name)
  assert.deepEqual(
    [...selectable].filter(name => name !== 'test').sort(),
    inFull.filter(name => name !== 'check' && name !== 'unit').sort(),
  )
})
