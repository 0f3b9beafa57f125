/** Runs a script of shell commands with one release's command line against a new broker, and returns what each command gave. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { loginListener, setScramPassword } from '../../conformance/apache-kafka/login-listener.ts'
import { startApacheKafka } from '../../conformance/apache-kafka/start.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { Command, type Ended } from '../support/cli.ts'
import { tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'

export interface Result extends Ended {
  /** Of the requests that an open tidelog broker got while the command ran. */
  readonly clientIds: readonly string[]
}

/** What a broker is started with. A secure broker has TLS, ACLs and the super user `admin`. */
interface Site {
  readonly dir: string
  readonly cleanups: AsyncDisposableStack
  readonly isSecure: boolean
  readonly clientIds: Set<string>
}

/** Returns the broker's port, and an OAuth token of `admin`. */
export type StartBroker = (site: Site) => Promise<{ readonly port: number; readonly token: string }>

/** SCRAM must escape `=` and `,`. */
const scramUser = 'cn=ada,o=tide'
/** Unicode normalization, which Kafka omits, would change the ligature. */
const password = 'Flüt-ﬁ-潮-🌊'
const claims = () => ({ sub: 'admin', aud: 'tidelog', exp: Math.ceil(Date.now() / 1000) + 3600 })
const configs = {
  'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
  'super.users': 'User:ANONYMOUS;User:admin',
}

export interface Plan {
  readonly script: readonly string[]
  readonly start: StartBroker
  readonly isSecure: boolean
  /** The `bin/tidelog` of release 0.8.0. */
  readonly released: string
}

export async function runScript(program: string, { script, start, isSecure, released }: Plan): Promise<Result[]> {
  await using cleanups = new AsyncDisposableStack()
  const dir = cleanups.use(await tempDir()).path
  const site = { dir, cleanups, isSecure, clientIds: new Set<string>() }
  const { port, token } = await start(site)
  const target = cleanups.use(await Tidelog.start({ dataDir: join(dir, 'target'), httpPort: 0, set: configs }))
  for (const [name, text] of Object.entries(files(token))) writeFileSync(join(dir, name), text)
  const login = isSecure ? 'plain' : 'plaintext'
  const addresses = {
    BROKER: `127.0.0.1:${port}`,
    TARGET: target.address,
    HTTP: `127.0.0.1:${target.httpPort}`,
    NOBODY: `127.0.0.1:${await steadyPort()}`,
    SILENT: `127.0.0.1:${await listen(site, socket => socket.resume())}`,
  }
  const atTarget = `--brokers ${addresses.TARGET} --client-config plaintext`
  const env = {
    ...addresses,
    PATH: `${dirname(program)}:${process.env['PATH']}`,
    RELEASED: released,
    PASSWORD: password,
    TIDELOG_BROKERS: addresses.BROKER,
    TIDELOG_CLIENT_CONFIG: login,
    AT_TARGET: atTarget,
    LINK: `${atTarget} --from ${addresses.BROKER} --from-config ${login}`,
  }
  const named = (text: string) =>
    Object.entries(addresses).reduce((all, [name, at]) => all.replaceAll(at, `$${name}`), text.replaceAll(dir, '.'))
  const results: Promise<Result>[] = []
  for (const line of script) {
    site.clientIds.clear()
    const command = new Command(
      spawn('bash', ['--norc', '-o', 'pipefail', '-c', line.replace(/^\S+ | &$/g, '')], { cwd: dir, env }),
    )
    cleanups.defer(() => void command.child.kill('SIGKILL'))
    command.child.stdin.end()
    const isBeside = line.endsWith('&')
    const result = command.ended().then(({ code, stdout, stderr }) => {
      const clientIds = isBeside ? [] : [...site.clientIds].sort()
      return { code, stdout: named(stdout), stderr: named(stderr), clientIds }
    })
    results.push(result)
    if (!isBeside) await result
  }
  return await Promise.all(results)
}

export const tidelogOf =
  (program: string): StartBroker =>
  async site => {
    const { dir, cleanups, isSecure } = site
    const options = { program, dataDir: join(dir, 'data'), httpPort: 0 }
    const authority = await TestAuthority.make(dir)
    if (!isSecure) {
      const port = await listen(site, client => relay(client, node.port, site.clientIds))
      const flags = ['--advertise', `127.0.0.1:${port}`]
      const node: Tidelog = cleanups.use(await Tidelog.start({ ...options, flags }))
      return { port, token: '' }
    }
    const issuer = new TokenIssuer('key')
    writeFileSync(join(dir, 'keys.json'), issuer.keySet)
    const node = await Tidelog.start({
      ...options,
      flags: tlsFlags(await authority.files('node')),
      env: { TIDELOG_FIRST_USER: `admin:${password}` },
      set: {
        ...configs,
        'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(join(dir, 'keys.json')).href,
        'sasl.oauthbearer.allow.unverified.issuer': 'true',
        'sasl.oauthbearer.expected.audience': 'tidelog',
      },
    })
    return { port: cleanups.use(node).port, token: issuer.token(claims()) }
  }

export const kafkaOf =
  (release: { readonly release?: '3.6' }): StartBroker =>
  async ({ dir, cleanups, isSecure }) => {
    const listener = await loginListener(dir)
    const jaas = (mechanism: string, module: string) => ({
      [`listener.name.secure.${mechanism}.sasl.jaas.config`]: `org.apache.kafka.common.security.${mechanism}.${module};`,
    })
    const kafka = await startApacheKafka({
      ...release,
      securePort: listener.port,
      configs: {
        ...listener.configs,
        ...(isSecure && configs),
        ...jaas('plain', `PlainLoginModule required user_admin="${password}"`),
        ...jaas('oauthbearer', 'OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="admin"'),
        'sasl.enabled.mechanisms': 'SCRAM-SHA-256,SCRAM-SHA-512,PLAIN,OAUTHBEARER',
        'connections.max.reauth.ms': '3600000',
        'offsets.topic.num.partitions': '1',
      },
    })
    cleanups.defer(() => kafka.kill().then(kafka.stop))
    // `user add` of release 0.8.0 sets both mechanisms in one request, which Kafka refuses.
    if (isSecure) await setScramPassword(kafka.port, scramUser, password)
    // Kafka's default validator takes unsigned tokens.
    const token = new TokenIssuer('key').token(claims(), { alg: 'none' }).replace(/[^.]+$/, '')
    return { port: isSecure ? listener.port : kafka.port, token }
  }

function files(token: string): Record<string, string> {
  const trust = 'ssl.truststore.location=authority.pem\n'
  const sasl = (mechanism: string, rest: string) =>
    `security.protocol=SASL_SSL\n${trust}sasl.mechanism=${mechanism}\n${rest}`
  const user = (name: string, secret = password) => `sasl.username=${name}\nsasl.password=${secret}`
  return {
    plaintext: '',
    plain: sasl('PLAIN', user('admin')),
    'scram-256': sasl('SCRAM-SHA-256', user(scramUser)),
    'scram-512': sasl('SCRAM-SHA-512', user(scramUser)),
    oauth: sasl('OAUTHBEARER', `tidelog.oauthbearer.token.command=echo ${token}`),
    'wrong-plain': sasl('PLAIN', user('admin', 'wrong')),
    'wrong-scram': sasl('SCRAM-SHA-512', user('admin', 'wrong')),
    'wrong-token': sasl(
      'OAUTHBEARER',
      `tidelog.oauthbearer.token.command=echo ${new TokenIssuer('key').token(claims())}`,
    ),
    untrusted: sasl('PLAIN', user('admin')).replace(trust, ''),
    'no-tls': sasl('PLAIN', user('admin')).replace('SASL_SSL', 'SASL_PLAINTEXT'),
    'no-login': `security.protocol=SSL\n${trust}`,
    'cluster.yaml': `
topics: [{ name: orders, partitions: 1, configs: { retention.ms: 86400000 } }, { name: shown, partitions: 1 }]
acls: [{ user: "cn=ada,o=tide", operations: [read, write], topic: orders, group: shop-, prefix: true }]
quotas: [{ user: shop, clientId: <default>, configs: { producer_byte_rate: 1048576 } }]`,
  }
}

async function listen({ cleanups }: Site, serve: (socket: Socket) => void): Promise<number> {
  const server = createServer(socket => serve(socket.on('error', () => undefined)))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  cleanups.defer(() => void server.close())
  return (server.address() as AddressInfo).port
}

/** Passes a connection on to the broker, and notes the client id in the header of its first request. */
function relay(client: Socket, port: number, clientIds: Set<string>): void {
  const broker = connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => client.destroy())
  client.once('data', (bytes: Buffer) => clientIds.add(bytes.toString('utf8', 14, 14 + bytes.readInt16BE(12))))
  client.setNoDelay().on('error', () => broker.destroy())
  client.pipe(broker).pipe(client)
}
