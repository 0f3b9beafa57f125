import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { it } from 'node:test'
import { promisify } from 'node:util'
import { withoutKcat } from '../support/kcat.ts'
import { root } from '../support/source.ts'

it('`npm run bench -- interfaces quick` does each work through each interface', { skip: withoutKcat }, async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [
    join(root, 'bench', 'main.ts'),
    'interfaces',
    'quick',
  ])
  const single = stdout.slice(stdout.indexOf('| produce-one: 1 |'))
  // One record takes one round trip over HTTP.
  assert.match(single, /^\| HTTP \| [^|]+ \| 1 \(/m)
  assert.match(stdout, /The widest gaps:\n\d/)
})
