/** Commands against a broker with users and TLS: who they are and whom they trust stands in a file, as for Kafka's own tools. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const good = `security.protocol=SASL_SSL
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="open sesame";
ssl.truststore.type=PEM
ssl.truststore.location=authority.pem
`

describe('commands against a broker with TLS and SASL', () => {
  let dir: TempDir
  let tidelog: Tidelog
  let cli: Cli
  before(async () => {
    dir = await tempDir()
    const flags = tlsFlags(await (await TestAuthority.make(dir.path)).files('node'))
    const env = { TIDELOG_FIRST_USER: 'admin:open sesame' }
    tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), env, flags, httpPort: 0 })
    cli = new Cli(`localhost:${tidelog.port}`)
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  async function config(text: string): Promise<string[]> {
    const path = join(dir.path, 'client.properties')
    await writeFile(path, text)
    return ['--client-config', path]
  }

  it('manage topics and users, produce and consume with --client-config', async () => {
    const login = await config(good)
    const run = (words: string[], input = '') => cli.text([...words, ...login], input)
    await run(['topic', 'create', 'tides'])
    await run(['produce', 'tides'], 'high\n')
    assert.equal(await run(['consume', 'tides']), 'high\n')
    assert.match(await run(['topic', 'segments', 'tides']), /tides/)
    assert.equal(await run(['health']), 'ready\n')
    await run(['user', 'add', 'alice'], 'hightide\n')
    const asInRules = await cli.run(['user', 'add', 'User:bob', ...login], 'lowtide\n')
    assert.deepEqual([asInRules.code, /the user name is bob/.test(asInRules.stderr)], [2, true])
    assert.match(await run(['user', 'ls']), /admin.*alice/s)
  })

  it("check the local broker's health without credentials or a certificate", async () => {
    const { code, stdout } = await cli.run(['health', '--http', `localhost:${tidelog.httpPort}`])
    assert.deepEqual([code, stdout], [0, 'ready\n'])
  })

  const refusals: Record<string, [string, number, RegExp]> = {
    'a wrong password': [
      good.replace('sesame', 'barley'),
      4,
      /the broker rejected the credentials: Authentication failed/,
    ],
    'a missing truststore': [good.replace(/^ssl.*\n/gm, ''), 4, /its certificate is not trusted/],
    'a client config without TLS': ['', 3, /if it uses TLS, add --client-config FILE/],
    'TLS without SASL': [good.replace('SASL_SSL', 'SSL'), 3, /if it requires authentication, add --client-config FILE/],
    'a user name without a password': [
      good.replace(/^sasl\.jaas.*\n/m, 'sasl.username=admin\n'),
      2,
      /needs a user and a password/,
    ],
  }
  for (const [name, [text, exitCode, message]] of Object.entries(refusals)) {
    it(`explain the failure caused by ${name}`, async () => {
      const { code, stderr } = await cli.run(['topic', 'ls', ...(await config(text))])
      assert.match(stderr, message)
      assert.equal(code, exitCode)
    })
  }
})
