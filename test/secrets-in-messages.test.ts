/** A mistake in a URL or a config file is reported without the password beside it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { readWanted } from '../src/cli/apply/file.ts'
import { parseBrokers } from '../src/cli/client/brokers.ts'
import { securityIn } from '../src/cli/client/client-config.ts'
import { readPassword } from '../src/cli/terminal/password.ts'
import { checkOptions } from '../src/embed/options.ts'
import { openStore } from '../src/platform/store/open.ts'
import { optionList, readSettings } from '../src/server/settings/settings.ts'
import { Cli } from './support/cli.ts'

const secret = /hunt|er2/i
const urls = [
  ...['hunter2', 'hunt/er2', 'hunt#er2', 'hunt@er2', 'hunt,er2', "hunt' er2", `hunt${'x'.repeat(100)}er2`].flatMap(
    password => ['https://', 'htps:/', 'https//', ''].map(scheme => `${scheme}ada:${password}@a.example:abc/x`),
  ),
  'htps://a.example/x?password=hunter2',
  'htps://a.example/x?a=1&sig=hunter2',
]

/** What a start says about these settings. */
function said(flags: Record<string, string>, file?: string): string {
  const readFile = (path: string) => {
    if (path === 'file' && file !== undefined) return Buffer.from(file)
    throw Object.assign(new Error(`ENOENT: no such file or directory, open '${path}'`), { code: 'ENOENT' })
  }
  const given = new Map(Object.entries(flags).map(([name, text]) => [name, [text]]))
  try {
    return readSettings({ flags: given, environment: {}, readFile }).warnings.join()
  } catch (error) {
    return (error as Error).message
  }
}

function thrownBy(work: () => unknown): string {
  try {
    work()
    return ''
  } catch (error) {
    return (error as Error).message
  }
}

test('an error about a URL never shows the password in it, whichever setting has the URL', () => {
  const configs = ['sasl.oauthbearer.jwks.endpoint.url', 'tidelog.sso.issuer', 'listeners', 'advertised.listeners']
  for (const url of urls) {
    const messages = [
      ...optionList.map(({ name }) => said({ [name]: url })),
      ...configs.map(name => said({ set: `${name}=${url}` })),
      thrownBy(() => parseBrokers(url)),
      thrownBy(() => checkOptions({ storage: url as never })),
    ]
    for (const message of messages) assert.doesNotMatch(message, secret)
  }
  assert.match(said({ advertise: urls[0] as string }), /'https:\/\/\*\*\*@a\.example:abc\/x'/)
  assert.match(said({ peers: '1@a:1,2@b' }), /has '2@b'/)
  assert.match(said({ host: 'ada:hunter2@a.example' }), /is not a host name/)
  assert.match(said({ store: 's3//key:hunter2@bucket' }), /holds credentials/)
})

test("an error about a malformed config file gives the line number, but not the line's text", () => {
  const files = [
    'port=1\nhunter2',
    'ssl.key.password=\nHunter2==',
    'port=1\nssl.key.passwordhunter2',
    '\nport=1\\\nssl.key.password=hunt er2',
    '{"port": 1,\n"ssl.key.password": hunter2}',
    '{"port": 1,\n"ssl.key.password": \'hunter2\'}',
  ]
  for (const file of files) {
    assert.match(said({ config: 'file' }, file), /^(?!.*(hunt|er2)).*line 2/i)
    assert.doesNotMatch(
      thrownBy(() => securityIn('file', file)),
      secret,
    )
  }
  assert.doesNotMatch(said({ set: 'ssl.key.password:hunter2' }), secret)
})

test('an error does not show a secret that was given in place of a file path', async () => {
  for (const name of ['first-user-file', 'cluster-secret-file', 'old-cluster-secret-file'])
    assert.match(said({ [name]: 'hunter2' }), /^(?!.*hunter2).*cannot be read \(ENOENT\)/)
  await assert.rejects(readPassword('ada', 'hunter2'), { message: /^(?!.*hunter2).*cannot be read/ })
})

test('an error about an object store credential with a line break does not show the credential', async () => {
  for (const name of ['AWS_SESSION_TOKEN', 'AWS_ACCESS_KEY_ID']) {
    const environment = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'key', [name]: 'hunter2\nhunter2' }
    const store = await openStore('s3://bucket?endpoint=http://127.0.0.1:1&region=a', environment)
    const refusal = { code: 'STORE_DENIED', message: /^(?!.*hunter2).*has a line break/s }
    await assert.rejects(async () => store?.get('a', { last: 1 }), refusal).finally(() => store?.close())
  }
})

test('an error about a malformed file for `tidelog apply` does not show a password from it', async () => {
  for (const entry of ['{ name: a, password=hunter2 }', 'password: >hunter2', 'password: |hunter2']) {
    const { problems } = await readWanted(Buffer.from(`users:\n- ${entry}`), '.', {})
    assert.match(JSON.stringify(problems), /^(?!.*hunter2).*"line":2/)
  }
})

test('the command line does not repeat a password from its arguments', async () => {
  for (const word of ['--login=ada:hunter2', '-phunter2', 'https://ada:hunter2@a.example/topics.yaml'])
    assert.match((await new Cli('no address').run(['apply', word, '--dry-run'])).stderr, /^(?!.*hunter2).*\*\*\*/)
})
