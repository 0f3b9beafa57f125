/** A move from an Apache Kafka with OAUTHBEARER, short sessions and ACLs. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { loadLanguage, reasonAgainst } from '../../conformance/harness/prepare.ts'
import { Cli, type Ended } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { tokenEndpoint } from '../support/token-endpoint.ts'
import { eventually } from '../support/waiting.ts'
import { commandsOf, type Typed } from './page.ts'

const waitMsMax = 120_000
const authorizer = {
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:ANONYMOUS;User:admin',
}
/** Kafka's default validator takes unsigned tokens. */
const tokenOf = (sub: string, seconds: number) =>
  [{ alg: 'none' }, { sub, exp: Math.ceil(Date.now() / 1000) + seconds }]
    .map(part => `${Buffer.from(JSON.stringify(part)).toString('base64url')}.`)
    .join('')

function assertEnd({ code, stdout, stderr }: Ended, expected: number, output: RegExp): void {
  assert.match(stdout + stderr, output)
  assert.equal(code, expected, stderr)
}

it('`tidelog link` from an Apache Kafka with OAUTHBEARER and ACLs', {
  skip: reasonAgainst((await loadLanguage('kafka-tools')).language) ?? false,
}, async test => {
  await using cleanups = new AsyncDisposableStack()
  const kafka = await startApacheKafka({
    configs: {
      ...authorizer,
      'listener.security.protocol.map': 'PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT',
      'inter.broker.listener.name': 'PLAINTEXT',
      'sasl.enabled.mechanisms': 'OAUTHBEARER',
      'sasl.mechanism.inter.broker.protocol': 'OAUTHBEARER',
      'listener.name.plaintext.oauthbearer.sasl.jaas.config':
        'org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="admin";',
      'connections.max.reauth.ms': '3600000',
      'offsets.topic.num.partitions': '1',
    },
  })
  cleanups.defer(() => kafka.stop())
  const dir = cleanups.use(await tempDir())
  const target = cleanups.use(await Tidelog.start({ dataDir: join(dir.path, 'data'), set: authorizer }))
  let user = 'admin'
  const provider = cleanups.use(await tokenEndpoint(() => [200, { access_token: tokenOf(user, 5) }]))
  const old = `${kafka.host}:${kafka.port}`
  const file = join(dir.path, 'old.properties')
  const settings = [`token.endpoint.url=${provider.url}`, 'client.id=link', 'client.secret=low-water'].map(
    line => `sasl.oauthbearer.${line}`,
  )
  writeFileSync(file, ['security.protocol=SASL_PLAINTEXT', 'sasl.mechanism=OAUTHBEARER', ...settings].join('\n'))
  const there = new Cli(old, { TIDELOG_CLIENT_CONFIG: file })
  const here = new Cli(target.address)
  const link = (words: string) => here.start(['link', ...words.split(' '), '--from', old, '--from-config', file])
  const atKafka = (words: string) => there.text(words.split(' '))
  const as = (name: string, run: () => Promise<Ended>) => {
    user = name
    return run().finally(() => {
      user = 'admin'
    })
  }
  await atKafka('topic create orders --partitions 1')

  await test.test('reports a token that Kafka rejects', async () => {
    assertEnd(await as('', () => there.run(['topic', 'ls'])), 4, /rejected the OAuth token: .*invalid_token/)
  })

  await test.test('copies and verifies a topic under load, across many re-authentications', async () => {
    const running = [
      link('copy --topics orders'),
      there.start(['produce', 'orders']),
      there.start(['consume', 'orders', '-g', 'billing', '--follow']),
    ] as const
    for (const { child } of running) cleanups.defer(() => void child.kill('SIGKILL'))
    const [copier, producer, consumer] = running
    let sent = ''
    const writing = setInterval(() => {
      producer.child.stdin.write(`${sent.length}\n`)
      sent += `${sent.length}\n`
    }, 50)
    cleanups.defer(() => clearInterval(writing))
    await eventually(waitMsMax, 'renewals', () => provider.requests.length > 20 && copier.stdout.includes('1 group'))
    assertEnd(await link('verify --topics orders').ended(), 0, /^no difference in 1 topic and 1 group$/m)
    clearInterval(writing)
    producer.child.stdin.end()
    assertEnd(await producer.ended(), 0, /acknowledged/)
    await eventually(waitMsMax, 'all records', () => consumer.stdout === sent || consumer.child.exitCode !== null)
    consumer.child.kill('SIGINT')
    assert.partialDeepStrictEqual(await consumer.ended(), { code: 0, stdout: sent })
    assertEnd(await link('promote --topics orders').ended(), 0, /accepts producers/)
    assert.equal((await copier.ended()).stderr, '')
  })

  await test.test('copies the ACLs', async () => {
    await atKafka('acl add billing all --topic orders --group billing --transactional-id billing --prefix')
    await atKafka('acl add * write --topic orders.audit --deny')
    await atKafka('acl add Group:interns read --topic orders --deny')
    assertEnd(await as('billing', () => link('acls --yes').ended()), 4, /the source does not list its ACLs/)
    assertEnd(
      await link('acls --yes').ended(),
      1,
      /1 ACL of Group:interns would have no effect here, .* and without their denies/,
    )
    assertEnd(await link('acls --principals billing').ended(), 5, /such as User:alice/)
    assertEnd(await link('acls --principals User:billing').ended(), 0, /add --yes to copy 4 ACLs/)
    const [{ command, output }] = commandsOf('docs/links.md').filter(({ heading }) => heading === 'Copy ACLs') as [
      Typed,
    ]
    const copy = () => link(command.replace(/^tidelog link | --from\S* \S+/g, '')).ended()
    const { stdout, stderr } = await copy()
    assert.equal(stdout + stderr, output)
    await atKafka('acl rm --group billing --yes')
    assertEnd(
      await copy(),
      0,
      /keeps 1 ACL of User:billing that the source does not have\n0 ACLs copied, 3 already here/,
    )
  })

  await test.test('fails to verify a topic that its user may not read', async () => {
    await atKafka('acl add auditor describe,describe-configs --topic orders')
    assertEnd(
      await as('auditor', () => link('verify --topics orders').ended()),
      6,
      /^not compared: orders-0: .*TOPIC_AUTH/m,
    )
    assertEnd(await link('verify --topics typo').ended(), 5, /no topic of the source matches/)
  })
})
