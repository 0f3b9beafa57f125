/** A broker whose certificate has host names and no IP address, and clients whose certificates name no user. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { get, type RequestOptions } from 'node:https'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { after, before, describe, it } from 'node:test'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

describe('a broker whose certificate has host names but no IP address', () => {
  let dir: TempDir
  let authority: TestAuthority
  let tidelog: Tidelog
  before(async () => {
    dir = await tempDir()
    authority = await TestAuthority.make(dir.path)
    const flags = tlsFlags(await authority.files('node', { hosts: ['broker.example', 'localhost'] }), authority)
    const env = {
      TIDELOG_FIRST_USER: 'admin:open sesame',
      TIDELOG_SSL_CLIENT_AUTH: 'requested',
      TIDELOG_SSL_PRINCIPAL_MAPPING_RULES: 'RULE:^CN=(app.*)$/$1/',
    }
    tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), env, flags, httpPort: 0 })
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  /** An empty TIDELOG_BROKERS counts as unset. */
  async function run(bootstrap: string, words: readonly string[], variable = '') {
    const path = join(dir.path, 'client.properties')
    const login = 'security.protocol=SASL_SSL\nsasl.username=admin\nsasl.password=open sesame'
    await writeFile(path, `bootstrap.servers=${bootstrap}\n${login}\nssl.ca.location=authority.pem\n`)
    return new Cli(variable).run([...words, '--client-config', path])
  }

  async function ask(path: string, options: RequestOptions) {
    const to = { host: '127.0.0.1', port: tidelog.httpPort, servername: 'broker.example', ca: authority.certificate }
    const [response] = (await once(get({ ...to, path, agent: false, ...options }), 'response')) as [IncomingMessage]
    return { status: response.statusCode, body: (await json(response)) as { message?: string } }
  }

  it('is reached by a CLI command that takes the host name from `bootstrap.servers`', async () => {
    const { code, stderr } = await run(`SASL_SSL://localhost:${tidelog.port}`, [
      'produce',
      'tides',
      '-v',
      'high',
      '--create',
    ])
    assert.equal(code, 0, stderr)
  })

  it('is rejected with a host name mismatch by a CLI command that is given its IP address', async () => {
    const named = `localhost:${tidelog.port}`
    const numeric = `127.0.0.1:${tidelog.port}`
    for (const { code, stderr } of [
      await run(named, ['topic', 'ls', '-b', numeric]),
      await run(named, ['topic', 'ls'], numeric),
    ]) {
      assert.match(stderr, /^tidelog: 127\.0\.0\.1:\d+: its certificate is not valid for this host name .*\n$/)
      assert.equal(code, 4)
    }
  })

  it('serves HTTP under the names in its certificate, and under no others', async () => {
    assert.equal((await ask('/readyz', { headers: { host: 'broker.example:8080' } })).status, 200)
    for (const host of ['other.example', '.example'])
      assert.equal((await ask('/readyz', { headers: { host } })).status, 403, host)
  })

  it("explains in a 401 that no mapping rule matches the client's certificate", async () => {
    const { certificate: cert, key } = authority.issue('alice', { hosts: [] })
    const { status, body } = await ask('/api/v1/topics', { cert, key })
    assert.equal(status, 401)
    assert.match(body.message ?? '', /certificate.*no rule of ssl\.principal\.mapping\.rules matches .*CN=alice/)
  })
})
