/** Reruns in the Go helper. */
import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { run } from '../../test/support/commands.ts'
import { root } from '../../test/support/source.ts'
import { tempDir } from '../../test/support/temp-dir.ts'

it("the Go helper's reruns find a planted bug, pass its twin, and fail a test that met no fault", async () => {
  await using dir = await tempDir()
  cpSync(join(root, 'examples/go'), dir.path, { recursive: true })
  cpSync(join(import.meta.dirname, 'pairs_test.go'), join(dir.path, 'pairs_test.go'))
  const place = { cwd: dir.path, env: { TIDELOG: join(root, 'bin/tidelog') }, timeoutMs: 600_000 }
  const { output } = await run(place, 'go', 'test', '-count=1', '-v', '-skip=TestEachOrder')
  const tests = output.split('=== RUN').slice(1)
  const expected = [
    /PASS: TestAnOrderIsStoredOnceUnderFaults/,
    /pairs_test.go:\d+: 2 records.*set replay to 'lost-response\/topic=out\/record1'.*FAIL: TestBugIsNotIdempotent/s,
    /PASS: TestTwinIsIdempotent/,
    /No fault was possible.*FAIL: TestWrongMeetsNoFault/s,
    /panic: my words.*FAIL: TestWrongPanics/s,
    /not today.*SKIP: TestSkips/s,
    /No fault was possible.*PASS: TestCleansUpAfterEachRun/s,
  ]
  assert.equal(tests.length, expected.length, output)
  for (const [at, pattern] of expected.entries()) assert.match(tests[at] as string, pattern)
})
