/** What a whole run of `npm test` prints. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { root } from './support/source.ts'
import { tempDir } from './support/temp-dir.ts'

async function briefReportOf(tests: string): Promise<string> {
  await using dir = await tempDir()
  const file = join(dir.path, 'some.test.mjs')
  writeFileSync(file, `import { describe, it } from 'node:test'\n${tests}`)
  // With this variable, the runner would take itself for a test file.
  const { NODE_TEST_CONTEXT: _, ...env } = process.env
  const args = ['--test', '--test-reporter=./scripts/test-reporter.ts', file]
  return spawnSync(process.execPath, args, { cwd: root, env: { ...env, TEST_REPORT: 'brief' }, encoding: 'utf8' })
    .stdout
}

it('the brief report has one line for each reason to skip, and still names a failure', async () => {
  const report = await briefReportOf(`
    describe('messages', () => {
      for (const name of ['a', 'b', 'c']) it('compares ' + name, { skip: 'needs schemas' }, () => {})
      it('breaks', () => { throw new Error('it broke') })
    })
    it('listens', test => test.skip('needs IPv6'))
    it('passes', () => {})`)
  assert.deepEqual(report.match(/^.*needs.*$/gm), ['3 skipped: needs schemas', '1 skipped: needs IPv6'])
  assert.match(report, /✖ messages > breaks .*\n +because: it broke$/m)
  assert.doesNotMatch(report, /compares|passes/)
})

it("the brief report leaves out Node's known warnings, and shows others of the same kinds", async () => {
  const known = `
    import { stripTypeScriptTypes } from 'node:module'
    it('warns', () => { setTimeout(() => {}, -Date.now()); stripTypeScriptTypes('') })`
  assert.match(await briefReportOf(known), /^ℹ tests 1\n/)
  const others = await briefReportOf(`
    it('warns', () => { setTimeout(() => {}, -5); process.emitWarning('Foo is new', 'ExperimentalWarning') })`)
  assert.match(others, /TimeoutNegativeWarning: -5 .*\nTimeout duration was set to 1/)
  assert.match(others, /ExperimentalWarning: Foo is new/)
})
