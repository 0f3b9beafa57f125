/**
 * Who may not come in, and who may no longer: refused in the protocol's words and soon, in a line of the log, while everybody else is
 * served. Certificates and wrong ports: `tls.test.ts`.
 */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Kafka, logLevel } from 'kafkajs'
import { operations, patternTypes, permissions, resourceTypes } from '../../src/security/acl.ts'
import { saltPassword } from '../../src/security/scram.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { type FloodOptions, LoginFlood } from '../support/login-flood.ts'
import { Neighbour } from '../support/neighbour.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { runTidelog, Tidelog } from '../support/tidelog.ts'
import { eventually, slowestMsMax, soonMs, within } from '../support/waiting.ts'

const password = 'open sesame'
const env = { TIDELOG_FIRST_USER: `admin:${password}` }
/** For half of the logins beside a flood. */
const waitMsMax = 4_000
/** Users who log in for the first time during a flood. */
const newcomers = 30
const isLinux = process.platform === 'linux'

async function logIn(client: KafkaClient, user: string, word = password): Promise<string> {
  await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
  const { errorCode } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0${word}`) })
  return kafkaErrorName(errorCode)
}

async function addUser(admin: KafkaClient, name: string): Promise<void> {
  const salt = Buffer.from(`the salt of ${name}`)
  const saltedPassword = await saltPassword('SCRAM-SHA-256', password, { salt, iterations: 4096 })
  const upsertions = [{ name, mechanism: 1, iterations: 4096, salt, saltedPassword }]
  const { results } = await admin.call(apis.alterUserScramCredentials, 0, { deletions: [], upsertions })
  assert.equal(results[0]?.errorCode, 0)
}

async function removeUser(admin: KafkaClient, name: string): Promise<void> {
  const deletions = [{ name, mechanism: 1 }]
  const { results } = await admin.call(apis.alterUserScramCredentials, 0, { deletions, upsertions: [] })
  assert.equal(results[0]?.errorCode, 0)
}

describe('a broker with users', () => {
  let dir: TempDir
  let tidelog: Tidelog
  let admin: KafkaClient
  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path, env })
    admin = await KafkaClient.connect(tidelog.port)
    assert.equal(await logIn(admin, 'admin'), 'NONE')
  })
  after(async () => {
    await admin[Symbol.asyncDispose]()
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  const clientOf = (username: string) =>
    new Kafka({
      brokers: [tidelog.address],
      sasl: { mechanism: 'scram-sha-256', username, password },
      logLevel: logLevel.NOTHING,
      retry: { retries: 1 },
    })

  it('closes the connections of a removed user, and rejects new ones', async () => {
    await addUser(admin, 'bob')
    const producer = clientOf('bob').producer()
    await producer.connect()
    const isGone = new Promise(resolve => producer.on('producer.disconnect', resolve))
    await using idle = await KafkaClient.connect(tidelog.port)
    assert.equal(await logIn(idle, 'bob'), 'NONE')
    await removeUser(admin, 'bob')
    await within(soonMs, 'the end of the connection', idle.closed)
    await tidelog.logs(/the credentials of User:bob are no longer valid/)
    await assert.rejects(producer.send({ topic: 'any', messages: [{ value: 'x' }] }), /credentials|authentication/i)
    await producer.disconnect()
    await within(soonMs, 'the end of the producer', isGone)
  })

  it('lets a user lock themselves out with a deny ACL, and a super user remove that ACL', async () => {
    await addUser(admin, 'carol')
    const cluster = {
      resourceType: resourceTypes.CLUSTER,
      resourceName: 'kafka-cluster',
      resourcePatternType: patternTypes.LITERAL,
      host: '*',
      operation: operations.ALTER,
    }
    const allow = { ...cluster, principal: 'User:carol', permissionType: permissions.ALLOW }
    const deny = { ...cluster, principal: 'User:*', permissionType: permissions.DENY }
    const create = async (client: KafkaClient, creation: typeof allow | typeof deny) => {
      const { results } = await client.call(apis.createAcls, 3, { creations: [creation] })
      return kafkaErrorName(results[0]?.errorCode ?? -1)
    }
    await using carol = await KafkaClient.connect(tidelog.port)
    assert.equal(await logIn(carol, 'carol'), 'NONE')
    assert.equal(await create(carol, allow), 'CLUSTER_AUTHORIZATION_FAILED')
    assert.equal(await create(admin, allow), 'NONE')
    assert.equal(await create(carol, deny), 'NONE')
    assert.equal(await create(carol, allow), 'CLUSTER_AUTHORIZATION_FAILED')
    const filter = {
      resourceTypeFilter: deny.resourceType,
      resourceNameFilter: deny.resourceName,
      patternTypeFilter: deny.resourcePatternType,
      principalFilter: deny.principal,
      hostFilter: deny.host,
      operation: deny.operation,
      permissionType: deny.permissionType,
    }
    const { filterResults } = await admin.call(apis.deleteAcls, 3, { filters: [filter] })
    assert.equal(filterResults[0]?.matchingAcls.length, 1)
    assert.equal(await create(carol, allow), 'NONE')
  })

  it('rejects a SCRAM nonce that is replayed from another connection', async () => {
    const begin = async (client: KafkaClient) => {
      await client.call(apis.saslHandshake, 1, { mechanism: 'SCRAM-SHA-256' })
      const { authBytes } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from('n,,n=admin,r=same') })
      return /r=([^,]+)/.exec(String(authBytes))?.[1]
    }
    await using first = await KafkaClient.connect(tidelog.port)
    await using second = await KafkaClient.connect(tidelog.port)
    const nonces = [await begin(first), await begin(second)]
    assert.notEqual(nonces[0], nonces[1])
    const authBytes = Buffer.from(`c=biws,r=${nonces[0]},p=${Buffer.alloc(32).toString('base64')}`)
    const { errorCode } = await second.call(apis.saslAuthenticate, 2, { authBytes })
    assert.equal(kafkaErrorName(errorCode), 'SASL_AUTHENTICATION_FAILED')
    await within(soonMs, 'the end of the connection', second.closed)
  })

  it('limits new connections from an address to its connection_creation_rate', { skip: !isLinux }, async () => {
    const entity = [{ entityType: 'ip', entityName: '127.0.0.5' }]
    const ops = [{ key: 'connection_creation_rate', value: 1, remove: false }]
    const { entries } = await admin.call(apis.alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: false })
    assert.equal(entries[0]?.errorCode, 0)
    const ended = { count: 0 }
    const sockets = Array.from({ length: 15 }, () =>
      connect({ port: tidelog.port, host: '127.0.0.1', localAddress: '127.0.0.5' })
        .on('error', () => undefined)
        .on('close', () => ended.count++)
        .resume(),
    )
    // Ten seconds' worth is saved up.
    await eventually(30_000, 'the end of those beyond it', () => ended.count === 5)
    await tidelog.logs(/exceeds its quota connection_creation_rate/)
    await using another = await KafkaClient.connect(tidelog.port)
    assert.equal(await logIn(another, 'admin'), 'NONE')
    for (const socket of sockets) socket.destroy()
  })
})

describe('a broker under a flood of SASL attempts', { skip: !isLinux }, () => {
  let dir: TempDir
  let tidelog: Tidelog
  let admin: KafkaClient
  let neighbour: Neighbour
  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: dir.path, env })
    admin = await KafkaClient.connect(tidelog.port)
    assert.equal(await logIn(admin, 'admin'), 'NONE')
    for (let i = 0; i < newcomers; i++) await addUser(admin, `newcomer-${i}`)
    neighbour = await Neighbour.moveIn(tidelog.port, 'neighbour', client => logIn(client, 'admin'))
  })
  after(async () => {
    await neighbour[Symbol.asyncDispose]()
    await admin[Symbol.asyncDispose]()
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  /** From `address`, so that it stands in nobody's way but its own. */
  const flood = (options: Omit<FloodOptions, 'port' | 'perSecond'>) =>
    LoginFlood.begin({ port: tidelog.port, perSecond: 10_000, ...options })
  /** One who is in, and others who come for the first time, as long as there is a flood. */
  const assertServesOthers = async (meanwhile: Promise<unknown>) => {
    let isOver = false
    const over = meanwhile.finally(() => {
      isOver = true
    })
    const times: number[] = []
    while (times.length < 3 || !isOver) {
      const beganMs = performance.now()
      await using client = await KafkaClient.connect(tidelog.port)
      assert.equal(await logIn(client, `newcomer-${times.length % newcomers}`), 'NONE')
      times.push(performance.now() - beganMs)
      await sleep(100)
    }
    // The flood has its share of the same processors, and the first moment of it is the worst: `bench/logins.ts` measures that.
    const middleMs = times.sort((a, b) => a - b)[times.length >> 1] ?? 0
    assert.ok(middleMs < waitMsMax, `logins took ${times.map(ms => ms.toFixed(0)).join(', ')} ms`)
    const { slowestMs } = await neighbour.noticed()
    assert.ok(slowestMs < slowestMsMax, `the neighbour had to wait ${slowestMs.toFixed(0)} ms`)
    await over
  }

  for (const [kind, address, addresses] of [
    ['plain', '127.0.0.2', 1],
    ['scram', '127.0.0.3', 1],
    ['scram', '127.0.1.1', 200],
  ] as const) {
    it(`rejects 10,000 wrong ${kind} passwords from ${addresses} address(es), and still serves other clients`, async () => {
      const linesBefore = tidelog.logged('warn').length
      await using logins = flood({ kind, address, addresses, count: 10_000, openMax: 1_000 })
      await assertServesOthers(logins.over)
      const { refused, closed, seconds } = await logins.over
      const { SASL_AUTHENTICATION_FAILED: inWords = 0, ...others } = refused
      assert.deepEqual([inWords + closed, others], [10_000, {}])
      // Ten a second of each address.
      assert.ok(inWords >= 10, `${inWords} were refused in words`)
      // Of those refused and those closed together one in ten seconds.
      const lines = tidelog.logged('warn').length - linesBefore
      assert.ok(lines <= 1 + seconds / 10, tidelog.stderr)
    })
  }

  it('accepts some of 10,000 logins with a valid password, disconnects the rest, and accepts a retry', async () => {
    const right = { kind: 'plain', password, address: '127.0.0.6' } as const
    await using logins = flood({ ...right, count: 10_000, openMax: 1_000 })
    await assertServesOthers(logins.over)
    const { refused, closed } = await logins.over
    const { NONE: letIn = 0, ...others } = refused
    assert.deepEqual([letIn + closed, others], [10_000, {}])
    assert.ok(letIn > 0 && closed > 0, `${letIn} came in`)
    // The line is shared with the floods before.
    const isCounted = () => tidelog.logged('warn').some(line => /"closed":[1-9]/.test(line))
    while (!isCounted()) {
      await using more = flood({ ...right, count: 1_000, openMax: 1_000 })
      await more.over
    }
    const comeAgain = async () => {
      await using login = flood({ ...right, count: 1, openMax: 1 })
      return (await login.over).refused['NONE'] === 1
    }
    while (!(await comeAgain())) await sleep(100)
  })

  it('closes connections that begin to authenticate and never finish', async () => {
    await using logins = flood({ kind: 'half-open', address: '127.0.0.4', count: 6_000, openMax: 6_000 })
    await assertServesOthers(logins.over)
    const { refused, closed } = await logins.over
    assert.deepEqual([refused, closed], [{}, 6_000])
    await tidelog.logs(/did not authenticate in time/)
  })
})

it('secrets in configs appear neither in the log nor in DescribeConfigs', async () => {
  await using dir = await tempDir()
  const secret = 'tell-nobody'
  const set = { 'ssl.key.password': secret, 'ssl.keystore.key': secret }
  const inside = { listeners: 'INSIDE://127.0.0.1:0', 'listener.security.protocol.map': 'INSIDE:SASL_PLAINTEXT' }
  const refused = [
    { 'sasl.jaas.config': `org.apache.kafka.PlainLoginModule required password="${secret}";` },
    { 'ssl.truststore.password': secret },
    { 'ssl.keystore.pasword': secret },
    { ...inside, 'listener.name.inside.plain.sasl.jaas.config': secret },
    set,
  ]
  for (const wrong of refused) {
    const flags = Object.entries(wrong).flatMap(([name, value]) => ['--set', `${name}=${value}`])
    const { code, stdout, stderr } = await runTidelog(['start', '--data-dir', dir.path, '--port', '0', ...flags])
    assert.equal(code, 78)
    assert.ok(!`${stdout}${stderr}`.includes(secret), stderr)
  }
  const secrets = { TIDELOG_FIRST_USER: `admin:${secret}`, TIDELOG_SSL_KEY_PASSWORD: secret }
  // A setting for a listener that the broker does not have only causes a warning.
  const flags = ['--log-level', 'trace', '--set', `listener.name.inside.plain.sasl.jaas.config=${secret}`]
  await using tidelog = await Tidelog.start({ dataDir: dir.path, env: secrets, flags })
  await using admin = await KafkaClient.connect(tidelog.port)
  assert.equal(await logIn(admin, 'admin', secret), 'NONE')
  const described = await admin.call(apis.describeConfigs, 4, {
    resources: [{ resourceType: 4, resourceName: '1', configurationKeys: null }],
    includeSynonyms: true,
    includeDocumentation: false,
  })
  assert.ok((described.results[0]?.configs.length ?? 0) > 100)
  assert.ok(!JSON.stringify(described).includes(secret))
  await tidelog.stop()
  assert.ok(!`${tidelog.stdout}${tidelog.stderr}`.includes(secret))
})
