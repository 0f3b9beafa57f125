/** The files that close a broker, and those that open it for a command, as Windows' editors and shells save them. */
import assert from 'node:assert/strict'
import { generateKeyPairSync } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { SignJWT } from 'jose'
import { ManualClock } from '../../src/io/testing/clock.ts'
import { credentialsOfFile } from '../../src/platform/store/credentials-file.ts'
import { TestAuthority } from '../support/certificates.ts'
import { Cli } from '../support/cli.ts'
import { ask } from '../support/http.ts'
import { refusal } from '../support/stored.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

const onWindows = (text: string) => `\ufeff${text.replaceAll('\n', '\r\n')}`
const ways = {
  'UTF-8 with a BOM': (text: string) => Buffer.from(onWindows(text)),
  'UTF-16': (text: string) => Buffer.from(onWindows(text), 'utf16le'),
}

function saver(folder: string, encode: (text: string) => Buffer) {
  return async (name: string, text: string) => {
    await writeFile(join(folder, name), encode(text))
    return join(folder, name)
  }
}

for (const [way, encode] of Object.entries(ways)) {
  it(`first-user, certificate, password and client config files in ${way} are read correctly`, async () => {
    await using dir = await tempDir()
    const save = saver(dir.path, encode)
    const authority = await TestAuthority.make(dir.path)
    const { certificate, key } = authority.issue('node')
    await save('trusted.pem', authority.certificate)
    const flags = [
      ...['--tls-cert', await save('node.pem', certificate), '--tls-key', await save('node.key', key)],
      ...['--first-user-file', await save('admin', 'admin:Flut über Deich\n')],
    ]
    await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), flags })
    const cli = new Cli(`localhost:${tidelog.port}`)
    const as = async (user: string, password: string) => {
      const trust = 'security.protocol=SASL_SSL\nssl.truststore.location=trusted.pem\n'
      return [
        '--client-config',
        await save(`${user}.conf`, `${trust}sasl.username=${user}\nsasl.password=${password}\n`),
      ]
    }
    const admin = await as('admin', 'Flut über Deich')
    await cli.text(['user', 'add', 'alice', '--password-file', await save('password', 'hightide\n'), ...admin])
    await cli.text(['user', 'add', 'bob', ...admin], encode('lowtide\n'))
    await cli.text(['topic', 'ls', ...(await as('alice', 'hightide'))])
    await cli.text(['topic', 'ls', ...(await as('bob', 'lowtide'))])
  })

  it(`JWKS and AWS credentials files in ${way} are read correctly`, async () => {
    await using dir = await tempDir()
    const save = saver(dir.path, encode)
    const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
    const keys = await save('keys.json', `${JSON.stringify({ keys: [publicKey.export({ format: 'jwk' })] })}\n`)
    const set = {
      'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(keys).href,
      'sasl.oauthbearer.expected.issuer': 'harbour',
      'sasl.oauthbearer.expected.audience': 'tidelog',
    }
    await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data'), httpPort: 0, set })
    const token = await new SignJWT({ sub: 'alice', iss: 'harbour', aud: 'tidelog' })
      .setProtectedHeader({ alg: 'ES256' })
      .setExpirationTime('1h')
      .sign(privateKey)
    const answer = await ask(tidelog.httpPort, '/api/v1/topics', { headers: { authorization: `Bearer ${token}` } })
    assert.equal(answer.status, 200)

    const file = await save('credentials', '[default]\naws_access_key_id = id\naws_secret_access_key = secret\n')
    const source = await credentialsOfFile({ AWS_SHARED_CREDENTIALS_FILE: file }, new ManualClock())
    const { accessKeyId, secretAccessKey } = await source.current()
    assert.deepEqual([accessKeyId, secretAccessKey], ['id', 'secret'])
  })
}

it('a password file in Latin-1 is refused as not UTF-8', async () => {
  await using dir = await tempDir()
  const save = saver(dir.path, text => Buffer.from(text, 'latin1'))
  const flags = ['--first-user-file', await save('admin', 'admin:Flut über Deich\n')]
  assert.match(await refusal({ dataDir: join(dir.path, 'data'), flags }), /not saved as UTF-8/)
  await using tidelog = await Tidelog.start({ dataDir: join(dir.path, 'data') })
  const words = ['user', 'add', 'alice', '--password-file', await save('password', 'Flut über Deich\n')]
  const { code, stderr } = await new Cli(tidelog.address).run(words)
  assert.equal(code, 2)
  assert.match(stderr, /not saved as UTF-8/)
})
