/** Console sessions with real processes leave no trace in a data directory or a backup. */
import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { sessionIdOf } from '../../src/security/sessions.ts'
import type { NewSession } from '../../src/server/http/access/types.ts'
import { Cli } from '../support/cli.ts'
import { apiAt, basic } from '../support/openapi.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const env = { TIDELOG_FIRST_USER: 'admin:low water' }

test('a data directory and its backup contain no trace of a session, and a restored broker refuses the session', async () => {
  await using dir = await tempDir()
  const at = (name: string) => join(dir.path, name)
  await using tidelog = await Tidelog.start({ dataDir: at('data'), httpPort: 0, env })
  const statusAt = async ({ httpPort }: Tidelog, headers: Record<string, string>) =>
    (await apiAt(httpPort, headers)('GET', '/api/v1/topics')).status
  const admin = basic('admin', 'low water')
  const { session } = (await apiAt(tidelog.httpPort, admin)<NewSession>('POST', '/api/v1/session', {})).body
  const asSession = { authorization: `Session ${session}` }
  const login = ['security.protocol=SASL_PLAINTEXT', 'sasl.mechanism=SCRAM-SHA-512', 'sasl.username=admin']
  await writeFile(at('client.properties'), [...login, 'sasl.password=low water'].join('\n'))
  const cli = new Cli(tidelog.address)
  await cli.text(['backup', at('backups'), '--client-config', at('client.properties')])
  assert.equal(await statusAt(tidelog, asSession), 200)
  await tidelog.kill()
  for (const folder of ['data', 'backups']) await assertNoTrace(at(folder), [session])

  await cli.text(['restore', at('backups'), '--data-dir', at('restored')])
  await using restored = await Tidelog.start({ dataDir: at('restored'), httpPort: 0 })
  assert.deepEqual([await statusAt(restored, admin), await statusAt(restored, asSession)], [200, 401])
})

/** No file below the folder has one of the secrets, or its hash. */
async function assertNoTrace(folder: string, secrets: readonly string[]): Promise<void> {
  const forms = secrets.flatMap(secret => [secret, sessionIdOf(secret)])
  const traces = [...forms, ...forms.map(text => Buffer.from(text, 'base64'))]
  const files = (await readdir(folder, { recursive: true, withFileTypes: true })).filter(one => one.isFile())
  assert.ok(files.some(({ name }) => name.endsWith('.journal')))
  for (const { parentPath, name } of files) {
    const bytes = await readFile(join(parentPath, name))
    assert.ok(!traces.some(trace => bytes.includes(trace)), `${name} has a trace of a session`)
  }
}
