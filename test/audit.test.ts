/** The audit trail of a real broker, as an auditor finds it in the log and in the topic. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { connect } from 'node:tls'
import { auditTopicName } from '../src/cluster/commands.ts'
import { startBroker } from '../src/index.ts'
import { eventsOfRegistry, spyOnTrail } from '../src/services/audit/testing/coverage.ts'
import { restOperations } from '../src/services/registry/operations.ts'
import { apis } from '../src/wire/api-keys.ts'
import { buildBatch } from '../src/wire/build-batch.ts'
import { kafkaErrorName } from '../src/wire/kafka-errors.ts'
import { TestAuthority, tlsFlags } from './support/certificates.ts'
import { Cli } from './support/cli.ts'
import { ask } from './support/http.ts'
import { KafkaClient } from './support/kafka-client.ts'
import { apiAt, basic } from './support/openapi.ts'
import { type TempDir, tempDir } from './support/temp-dir.ts'
import { TextClient } from './support/text-client.ts'
import { Tidelog } from './support/tidelog.ts'

const password = 'admin-secret'
const env = { TIDELOG_FIRST_USER: `admin:${password}` }

type Line = Readonly<Record<string, unknown>>

const linesOf = (tidelog: Tidelog, msg: string): Line[] =>
  tidelog.stderr
    .split('\n')
    .filter(line => line.includes('"auditId"'))
    .map(line => JSON.parse(line))
    .filter(line => line.msg === msg)

describe('the audit trail', () => {
  let dir: TempDir
  let tidelog: Tidelog
  const start = async (more = {}) => {
    const set = {
      'tidelog.audit.topic.enable': 'true',
      'allow.everyone.if.no.acl.found': 'true',
      'connection.failed.authentication.delay.ms': 0,
      ...more,
    }
    tidelog = await Tidelog.start({ dataDir: dir.path, env, set, httpPort: 0, textPort: 0 })
  }
  const http = (user = 'admin', secret = password) => apiAt(tidelog.httpPort, basic(user, secret))
  async function kafka(user = 'admin', secret = password) {
    const client = await KafkaClient.connect(tidelog.port)
    await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
    await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0${secret}`) })
    return client
  }
  async function stored(): Promise<string> {
    await using client = await kafka()
    const batches = await client.readAll(auditTopicName, 0)
    return batches.flatMap(({ records }) => records.map(({ value }) => String(value))).join('\n')
  }

  before(async () => {
    dir = await tempDir()
    await start()
    await http()('POST', '/api/v1/users', { name: 'eve', password: 'eve-secret' })
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  it('records the principal and address of each change, whether it comes over Kafka, HTTP or the text protocol', async () => {
    await using client = await kafka()
    await using text = await TextClient.connect(tidelog.textPort)
    await client.createTopic('by-kafka')
    await http()('POST', '/api/v1/topics', { name: 'by-http' })
    await text.say(`AUTH admin ${password}`)
    await text.say('REGISTER by-text')
    const acl = {
      resourceType: 2,
      resourcePatternType: 3,
      principal: 'User:bob',
      host: '*',
      operation: 3,
      permissionType: 3,
    }
    await client.call(apis.createAcls, 3, {
      creations: Array.from({ length: 300 }, (_, i) => ({ ...acl, resourceName: `t${i}` })),
    })
    await tidelog.logs(/"t299"/)
    assert.deepEqual(
      linesOf(tidelog, 'topic created').map(line =>
        ['topic', 'principal', 'address', 'listener'].map(name => line[name]).join(' '),
      ),
      ['by-kafka User:admin 127.0.0.1 kafka', 'by-http User:admin 127.0.0.1 http', 'by-text User:admin 127.0.0.1 text'],
    )
    assert.equal(linesOf(tidelog, 'acl created').length, 300)
  })

  it('has a topic that no client can change or delete, and that only clients with an ACL can read', async () => {
    await using client = await kafka()
    const name = auditTopicName
    const configs = [{ name: 'retention.ms', configOperation: 0, value: '1' }]
    const resources = [{ resourceType: 2, resourceName: name, configs }]
    const marker = { producerId: 1, producerEpoch: 0, transactionResult: false, coordinatorEpoch: 0 }
    const timeoutMs = 1000
    const responses = [
      (
        await client.call(apis.deleteRecords, 2, {
          topics: [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }],
          timeoutMs,
        })
      ).topics[0]?.partitions[0],
      (
        await client.call(apis.createPartitions, 3, {
          topics: [{ name, count: 2, assignments: null }],
          timeoutMs,
          validateOnly: false,
        })
      ).results[0],
      (await client.call(apis.deleteTopics, 5, { topicNames: [name], timeoutMs })).responses[0],
      (
        await client.call(apis.writeTxnMarkers, 1, {
          markers: [{ ...marker, topics: [{ name, partitionIndexes: [0] }] }],
        })
      ).markers[0]?.topics[0]?.partitions[0],
      (await client.call(apis.alterConfigs, 2, { resources, validateOnly: false })).responses[0],
      (await client.call(apis.incrementalAlterConfigs, 1, { resources, validateOnly: false })).responses[0],
    ]
    assert.deepEqual(
      responses.map(one => kafkaErrorName(one?.errorCode ?? 0)),
      [...Array(4).fill('INVALID_TOPIC_EXCEPTION'), 'INVALID_CONFIG', 'INVALID_CONFIG'],
    )
    assert.equal((await client.produce(name, 0, buildBatch([{ value: 'forged' }]))).error, 'INVALID_TOPIC_EXCEPTION')
    assert.equal(
      (await http()('POST', `/api/v1/topics/${name}/records`, { records: [{ value: 'forged' }] })).status,
      400,
    )
    await tidelog.logs(/"WRITE".*"listener":"http".*"access denied"/)
    assert.deepEqual(
      linesOf(tidelog, 'access denied').map(
        ({ principal, operation, resourceName, listener }) => `${principal} ${operation} ${resourceName} ${listener}`,
      ),
      ['DELETE kafka', 'ALTER kafka', 'WRITE kafka', 'ALTER_CONFIGS kafka', 'WRITE http'].map(
        one => `User:admin ${one.replace(' ', ` ${name} `)}`,
      ),
    )

    await using eve = await kafka('eve', 'eve-secret')
    assert.equal((await eve.fetch('by-kafka', 0, 0)).error, 'NONE')
    assert.equal((await eve.fetch(name, 0, 0)).error, 'TOPIC_AUTHORIZATION_FAILED')
    await http()('POST', '/api/v1/acls', {
      acls: [{ principal: 'User:eve', operation: 'read', resourceType: 'topic', resourceName: name }],
    })
    assert.equal((await eve.fetch(name, 0, 0)).error, 'NONE')
  })

  it('records reads only for topics that have `tidelog.audit.reads` set', async () => {
    await using client = await kafka()
    await client.createTopic('salaries', 1, { 'tidelog.audit.reads': 'true' })
    await client.produce('salaries', 0, buildBatch([{ key: 'key-secret', value: 'value-secret' }]))
    await client.fetch('by-kafka', 0, 0)
    await http()('GET', '/api/v1/topics/salaries')
    await client.fetch('salaries', 0, 0)
    assert.equal(
      (await http('eve', 'eve-secret')('GET', '/api/v1/topics/salaries/records?search=search-secret')).status,
      200,
    )
    await tidelog.logs(/"salaries","principal":"User:eve"/)
    const reads = linesOf(tidelog, 'topic read').filter(({ topic }) => topic !== auditTopicName)
    assert.deepEqual(
      reads.map(({ topic, principal }) => `${topic} ${principal}`),
      ['salaries User:admin', 'salaries User:eve'],
    )
  })

  it('stores every logged event across a restart, without secrets or raw control characters', async () => {
    const hostile = 'x"}\n{"msg":"forged"}\r\u001b[2J\u009b2J\u202e\u2028\u007f'
    await http()('POST', '/api/v1/acls', {
      acls: [{ principal: 'User:eve', operation: 'all', permission: 'deny', resourceType: 'group', resourceName: '*' }],
    })
    await using eve = await kafka('eve', 'eve-secret')
    await eve.call(apis.describeGroups, 5, { groups: [hostile] })
    for (let i = 0; i < 3; i++) await http('eve', 'wrong-secret')('GET', '/api/v1/topics')
    await http('typed-secret', 'eve')('GET', '/api/v1/topics')
    await tidelog.stop()
    const log = tidelog.stderr
    const failures = linesOf(tidelog, 'login failed').map(
      ({ principal, cause, count }) => `${principal} ${cause} ${count}`,
    )
    assert.deepEqual(failures, ['User:eve wrong password 1', 'null unknown user 1', 'User:eve wrong password 2'])
    assert.equal(
      linesOf(tidelog, 'access denied').findLast(({ resourceType }) => resourceType === 'group')?.['resourceName'],
      hostile,
    )

    await start({ 'tidelog.audit.retention.ms': 1_000_000_000 })
    const topic = await stored()
    for (const text of [log, topic]) assert.doesNotMatch(text.replaceAll('\n', ''), /-secret|[\p{Cc}\u202e\u2028]/u)
    const events = topic.split('\n').map(line => JSON.parse(line))
    const logged = Array.from(log.matchAll(/"auditId":"([\d-]+)"/g), ([, id]) => id)
    assert.deepEqual(
      events.slice(0, logged.length).map(({ id }) => id),
      logged,
    )
    const { specversion, type, data } = events[logged.length - 1]
    assert.deepEqual([specversion, type, data.sequence], ['1.0', 'tidelog.audit.audit.stopped', logged.length])
    await using client = await kafka()
    const resources = [{ resourceType: 2, resourceName: auditTopicName, configurationKeys: ['retention.ms'] }]
    assert.equal(
      (await client.call(apis.describeConfigs, 4, { resources })).results[0]?.configs[0]?.value,
      '1000000000',
    )
  })
})

it('the audit trail records no denial for a user who lists groups', async t => {
  await using broker = await startBroker({
    users: { admin: password, eve: 'secret' },
    configs: { 'tidelog.audit.topic.enable': true },
  })
  const recorded = spyOnTrail(t)
  await new Cli(broker.bootstrap, { TIDELOG_CLIENT_USER: 'eve:secret' }).text(['group', 'ls'])
  const events = recorded().flatMap(({ principal, event }) => (principal === 'User:eve' ? event : []))
  assert.deepEqual([...new Set(events)], ['logged in'])
})

it('the audit trail records successful and failed authentication by client certificate', async () => {
  await using dir = await tempDir()
  const authority = await TestAuthority.make(dir.path)
  const foreign = await TestAuthority.make(dir.path, 'foreign')
  const flags = tlsFlags(await authority.files('broker'), authority)
  await using tidelog = await Tidelog.start({
    dataDir: `${dir.path}/data`,
    flags,
    httpPort: 0,
    set: { 'ssl.client.auth': 'required' },
  })
  for (const [port, name] of [
    [tidelog.port, 'kafka'],
    [tidelog.httpPort, 'http'],
  ] as const) {
    for (const [issuer, logged] of [
      [authority, `CN=${name}.*"logged in"`],
      [foreign, 'refused.*"login failed"'],
    ] as const) {
      const { certificate: cert, key } = issuer.issue(name, { hosts: [] })
      const socket = connect({ host: '127.0.0.1', port, ca: authority.certificate, cert, key }).on('error', () => {})
      await once(socket, 'secureConnect')
      if (issuer === foreign) await new Promise(resolve => socket.resume().on('close', resolve))
      await tidelog.logs(new RegExp(logged))
      socket.destroy()
    }
  }
  // The second refusal may be counted with the first, and is then written at the shutdown.
  await tidelog.stop()
  const refusals = tidelog.stderr.match(/^.*refused.*"login failed".*$/gm) ?? []
  assert.equal(
    refusals.reduce((sum, line) => sum + (JSON.parse(line).count ?? 1), 0),
    2,
  )
})

it('every schema registry route other than GET records an audit event, or is listed as exempt', async t => {
  await using broker = await startBroker({ http: true, configs: { 'tidelog.audit.topic.enable': true } })
  const changes = Object.keys(restOperations).filter(key => !key.startsWith('GET '))
  assert.deepEqual(changes.sort(), Object.keys(eventsOfRegistry).sort())
  const recorded = spyOnTrail(t)
  const body = JSON.stringify({ schema: '"int"', compatibility: 'FULL', mode: 'READWRITE' })
  const headers = { 'content-type': 'application/json', 'content-length': String(body.length) }
  for (const [key, declared] of Object.entries(eventsOfRegistry)) {
    const [method = '', path = ''] = key.replace(':subject', 's').replace(':version', '1').split(' ')
    const query = key === 'DELETE /subjects/:subject' ? '?permanent=true' : ''
    await ask(Number(broker.http?.split(':').at(-1)), path + query, { method, headers, body })
    const events = recorded().filter(({ address }) => address === '127.0.0.1')
    assert.deepEqual(
      events.map(({ event }) => event),
      typeof declared === 'string' ? [] : declared,
      key,
    )
  }
})
