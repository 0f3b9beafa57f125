/** The Go example, whose helper users copy. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { mustRun } from '../../test/support/commands.ts'
import { root } from '../../test/support/source.ts'

// The helper must keep NODE_OPTIONS from the server.
const env = { TIDELOG: join(root, 'bin/tidelog'), NODE_OPTIONS: '--require=./missing.cjs' }

it('the Go example passes: its franz-go producer stores each order once despite lost responses', async () => {
  const place = { cwd: join(root, 'examples/go'), env, timeoutMs: 600_000 }
  assert.match(await mustRun(place, 'go', 'test', '-count=1', '-v'), /^--- PASS: TestEachOrderIsStoredOnce/m)
})
