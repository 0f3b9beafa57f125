/** Commands and links log in with OAUTHBEARER, and outlast their tokens and sessions. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { pathToFileURL } from 'node:url'
import { openBroker } from '../../src/cli/client/broker-connection.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { Cli } from '../support/cli.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { tokenEndpoint } from '../support/token-endpoint.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually } from '../support/waiting.ts'

const waitMsMax = 120_000
const sessionMs = 4000
const cleanups = new AsyncDisposableStack()
after(() => cleanups.disposeAsync())
const dir = cleanups.use(await tempDir())
function saved(name: string, text: string): string {
  writeFileSync(join(dir.path, name), text)
  return join(dir.path, name)
}
const issuer = new TokenIssuer('key')
const tokenFor = (seconds: number, aud = 'tidelog', sub = 'admin') =>
  issuer.token({ sub, aud, exp: Math.ceil(Date.now() / 1000) + seconds })
const fileWith = (lines: string) =>
  saved('client', `security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n${lines}`)
const broker = cleanups.use(
  await Tidelog.start({
    dataDir: join(dir.path, 'data'),
    httpPort: 0,
    env: { TIDELOG_FIRST_USER: 'admin:low-water' },
    set: {
      'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(saved('keys.json', issuer.keySet)).href,
      'sasl.oauthbearer.allow.unverified.issuer': 'true',
      'sasl.oauthbearer.expected.audience': 'tidelog',
      'super.users': 'User:admin;User:renamed',
      'connections.max.reauth.ms': sessionMs,
      'offsets.topic.num.partitions': 1,
    },
  }),
)

it("a busy connection of the CLI's Kafka client keeps working beyond its SASL session lifetime", async () => {
  const sasl = { mechanism: 'SCRAM-SHA-512', username: 'admin', password: 'low-water' } as const
  const connection = await openBroker({ host: 'localhost', port: broker.port }, { sasl }, waitMsMax)
  using _ = { [Symbol.dispose]: connection.close }
  const endMs = performance.now() + 2 * sessionMs
  await eventually(waitMsMax, 'two sessions', async () => {
    assert.equal((await connection.ask(apis.metadata, 1, { topics: [] })).brokers.length, 1)
    return performance.now() > endMs
  })
})

// These reach the broker in different ways: routed requests, single requests, and HTTP.
for (const words of [
  ['topic', 'ls'],
  ['link', 'ls'],
  ['cluster', 'info'],
  ['backup', join(dir.path, 'backup')],
]) {
  it(`"tidelog ${words[0]}" authenticates with an OAuth token, or reports why it cannot`, async () => {
    const run = (lines: string) => new Cli(broker.address).run([...words, '--client-config', fileWith(lines)])
    saved('token', `${tokenFor(600)}\n`)
    assert.partialDeepStrictEqual(await run('sasl.oauthbearer.token.endpoint.url=file:token'), { code: 0 })
    for (const [command, message] of [
      ['echo no role >&2; exit 7', /no OAuth token from .*: it ended with 7: no role\n$/],
      [`echo ${tokenFor(600, 'other')}`, /the broker rejected the credentials/],
    ] as const) {
      const { code, stderr } = await run(`tidelog.oauthbearer.token.command=${command}`)
      assert.match(stderr, message)
      assert.equal(code, 4)
    }
  })
}

it('`link copy`, `produce` and `consume` keep running when their OAuth tokens expire', async () => {
  let isDown = false
  let user = 'admin'
  using provider = await tokenEndpoint(() =>
    isDown ? [503, {}] : [200, { access_token: tokenFor(4, 'tidelog', user) }],
  )
  const file = fileWith(
    `sasl.oauthbearer.token.endpoint.url=${provider.url}\nsasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=low-water`,
  )
  const cli = new Cli(broker.address, { TIDELOG_CLIENT_CONFIG: file })
  await cli.text(['topic', 'create', 't', '--partitions', '1'])
  await using target = await Tidelog.start({ dataDir: join(dir.path, 'target') })
  const link = new Cli(target.address).start([
    'link',
    'copy',
    '--from',
    broker.address,
    '--from-config',
    file,
    '--topics',
    't',
  ])
  const producer = cli.start(['produce', 't'])
  const consumer = cli.start(['consume', 't', '-g', 'g', '--follow'])
  for (const { child } of [link, producer, consumer]) cleanups.defer(() => void child.kill('SIGKILL'))
  let sent = 0
  const roundTrip = async () => {
    producer.child.stdin.write(`${sent++}\n`)
    await eventually(waitMsMax, 'the record', () => {
      for (const { child, stderr } of [producer, consumer]) assert.equal(child.exitCode, null, stderr)
      return consumer.stdout.split('\n').length === sent + 1
    })
  }
  await roundTrip()
  await eventually(waitMsMax, 'the copy', () => link.stdout.includes('0 records behind'))
  // At Amazon MSK, a new session of a role is another principal, for which a connection cannot authenticate again.
  for (user of ['admin', 'renamed'])
    for (const before = provider.requests.length; provider.requests.length < before + 12; ) await roundTrip()
  producer.child.stdin.end()
  consumer.child.kill('SIGINT')
  for (const one of [producer, consumer]) assert.equal((await one.ended()).code, 0, one.stderr)
  assert.equal(link.stderr, '')

  isDown = true
  await eventually(waitMsMax, 'a report', () => /no OAuth token from .*status 503; retrying/.test(link.stderr))
  isDown = false
  await cli.text(['produce', 't', '-v', 'last'])
  await using client = await KafkaClient.connect(target.port)
  await eventually(waitMsMax, 'the last record', async () => (await client.latest('t', 0)) === sent + 1)
})
