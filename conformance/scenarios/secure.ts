/** A broker of its own, or three behind one address, that began closed: TLS, a login, rules, and everybody turned away who should be. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { TestAuthority, tlsFlags } from '../../test/support/certificates.ts'
import { Cli } from '../../test/support/cli.ts'
import { Machines } from '../../test/support/machines.ts'
import { tempDir } from '../../test/support/temp-dir.ts'
import { steadyPort, Tidelog } from '../../test/support/tidelog.ts'
import { eventually } from '../../test/support/waiting.ts'
import { type Agent, KafkaError, Unsupported } from '../harness/agent.ts'
import { startBalancer } from '../harness/balancer.ts'
import { Difference, refused, same } from '../harness/expect.ts'
import type { Security } from '../harness/protocol.ts'
import type { Scenario } from '../harness/stage.ts'

const values = ['high', 'low', 'high again']
const receiveMs = 40_000
const admin = { user: 'admin', password: 'open sesame' }
const alice = { user: 'alice', password: 'hightide' }

export const secure: Scenario = {
  name: 'secure',
  about:
    'with TLS and SCRAM, the client produces, consumes and commits as its ACLs allow. A topic without an ACL, a wrong password and an untrusted CA each cause an error',
  limitMs: 180_000,
  async run(stage) {
    if (stage.broker.kind !== 'tidelog') throw new Unsupported('only tidelog is started closed here')
    const hasOneAddress = stage.broker.directPort !== undefined
    if (stage.broker.isCluster && !hasOneAddress)
      throw new Unsupported('it has one node of its own, with or without --cluster')
    await using dir = await tempDir()
    const [authority, foreign] = await Promise.all([
      TestAuthority.make(dir.path),
      TestAuthority.make(dir.path, 'foreign'),
    ])
    await using tidelog = await (hasOneAddress ? startClosedCluster : startClosed)(dir.path, authority)
    await prepare(tidelog, dir.path, authority)
    const security: Security = { ca: authority.caFile, mechanism: 'SCRAM-SHA-512', ...alice }
    const agent = await stage.elsewhere(tidelog.address, security)
    const logIn = (how: Partial<Security>) => agent.ask('login', { security: { ...security, ...how } })

    const records = values.map(value => ({ partition: 0, value }))
    const write = (topic: string) => agent.ask('produce', { topic, codec: 'none', acks: -1, idempotent: true, records })
    await stage.step('writing', async () => {
      await write('orders')
    })
    await stage.step('writing what no rule allows', async () => {
      await refused('writing to a topic of others', 'TOPIC_AUTHORIZATION_FAILED', write('salaries'))
    })
    await stage.step('reading in a group', () => readAll(agent))
    await stage.step('the committed offsets of the group', async () => {
      const { offset } = await agent.ask('committed', { group: 'billing', topic: 'orders', partition: 0 })
      same('the committed offset', offset, values.length)
    })
    await stage.step('SCRAM-SHA-256', async () => {
      await logIn({ mechanism: 'SCRAM-SHA-256' })
    })
    await stage.step('an authority that the client does not know', () => distrusts(logIn({ ca: foreign.caFile })))
    // Last: after a login that failed the next one from the same address waits.
    await stage.step('a wrong password', async () => {
      await refused('a wrong password', 'SASL_AUTHENTICATION_FAILED', logIn({ password: 'lowtide' }))
    })
    await agent.stop()
    same('what the broker logged as errors', tidelog.logged('error'), [])
  },
}

type Closed = Pick<Tidelog, 'address' | 'logged'> & AsyncDisposable

async function startClosed(dir: string, authority: TestAuthority): Promise<Closed> {
  return await Tidelog.start({ dataDir: join(dir, 'data'), flags: await closedFlags(dir, authority) })
}

async function startClosedCluster(dir: string, authority: TestAuthority): Promise<Closed> {
  const port = await steadyPort()
  const address = `127.0.0.1:${port}`
  const secret = join(dir, 'secret')
  await writeFile(secret, 'a secret of sixteen bytes and more\n')
  const own = ['--advertise', address, '--tls-ca', authority.caFile, '--cluster-secret-file', secret]
  const cluster = await Machines.start({
    dir,
    canBeCut: false,
    flags: [...(await closedFlags(dir, authority)), ...own],
  })
  const nodePorts = cluster.nodes.map(node => node.port)
  const balancer = await startBalancer(port, nodePorts)
  return {
    address,
    logged: level => cluster.nodes.flatMap(node => node.process.logged(level)),
    async [Symbol.asyncDispose]() {
      await balancer[Symbol.asyncDispose]()
      await cluster[Symbol.asyncDispose]()
    },
  }
}

async function closedFlags(dir: string, authority: TestAuthority): Promise<string[]> {
  const firstUser = join(dir, 'first-user')
  await writeFile(firstUser, `${admin.user}:${admin.password}\n`)
  return [...tlsFlags(await authority.files('node')), '--first-user-file', firstUser]
}

/** Two topics, and a user who may use one of them. */
async function prepare({ address }: Closed, dir: string, authority: TestAuthority): Promise<void> {
  const config = join(dir, 'admin.properties')
  const settings = [
    'security.protocol=SASL_SSL',
    'sasl.mechanism=SCRAM-SHA-512',
    `sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="${admin.user}" password="${admin.password}";`,
    'ssl.truststore.type=PEM',
    `ssl.truststore.location=${authority.caFile}`,
  ]
  await writeFile(config, `${settings.join('\n')}\n`)
  const cli = new Cli(address)
  const run = (words: string, input = '') => cli.text([...words.split(' '), '--client-config', config], input)
  await Promise.all([
    run('topic create orders'),
    run('topic create salaries'),
    run(`user add ${alice.user}`, `${alice.password}\n`),
    run(`acl add ${alice.user} read,write --topic orders --group billing`),
  ])
}

async function readAll(agent: Agent): Promise<void> {
  const { member } = await agent.ask('join', {
    group: 'billing',
    topics: ['orders'],
    sessionTimeoutMs: 6_000,
    assignor: 'range',
    commit: true,
  })
  const received: (string | null)[] = []
  await eventually(receiveMs, 'that all records are received', async () => {
    received.push(...(await agent.ask('received', { member })).records.map(({ value }) => value))
    return received.length >= values.length
  })
  same('what was received', received, values)
  await agent.ask('leave', { member })
}

/** The client's own doing, for which Kafka has no name. */
async function distrusts(login: Promise<unknown>): Promise<void> {
  try {
    await login
  } catch (error) {
    if (!(error instanceof KafkaError)) throw error
    if (error.code === 'CLIENT' && /certificate|handshake|SSL/i.test(error.message)) return
    throw new Difference(`a certificate that it should not trust is refused with ${error.message}`)
  }
  throw new Difference('the client trusts a certificate of an authority that it does not know')
}
