/** The helpers that users copy: that of 0.8.0 for JUnit, and that of the Go example. */
import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { mustRun } from '../../test/support/commands.ts'
import { root } from '../../test/support/source.ts'
import { tempDir } from '../../test/support/temp-dir.ts'

// The helpers must keep NODE_OPTIONS from the server.
const env = { TIDELOG: join(root, 'bin/tidelog'), NODE_OPTIONS: '--require=./missing.cjs' }

it("the copied JUnit helper of 0.8.0 passes its example, and finds the planted bugs of Java's client", async () => {
  await using dir = await tempDir()
  cpSync(join(import.meta.dirname, 'copied-helper'), dir.path, { recursive: true })
  for (const name of ['PairsTest.java', 'HelperTest.java'])
    cpSync(join(import.meta.dirname, name), join(dir.path, 'src/test/java', name))
  const output = await mustRun({ cwd: dir.path, env, timeoutMs: 900_000 }, 'mvn', '-B', '-ntp', 'test')
  assert.match(output, /Tests run: 9, Failures: 0, Errors: 0, Skipped: 0/)
  assert.doesNotMatch(output, /tidelog: /)
})

it('the Go example passes: its franz-go producer stores each order once despite lost responses', async () => {
  const place = { cwd: join(root, 'examples/go'), env, timeoutMs: 600_000 }
  assert.match(await mustRun(place, 'go', 'test', '-count=1', '-v'), /^--- PASS: TestEachOrderIsStoredOnce/m)
})
