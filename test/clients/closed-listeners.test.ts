/** Every way of closing a broker, every listener, and every kind of stranger. A member is served at each, which shows that the probes work. */
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createSecureContext } from 'node:tls'
import { pathToFileURL } from 'node:url'
import fc from '../../src/base/testing/fast-check.ts'
import { oid, sequence, tagged } from '../../src/server/tls/der.ts'
import {
  attribute,
  cn,
  customCa,
  customCertificate,
  extension,
  forLoopback,
  o,
} from '../support/custom-certificates.ts'
import {
  askHttp,
  type Credentials,
  probeHttp,
  probeKafka,
  probePeer,
  probeText,
  probeWebSocket,
} from '../support/probes.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { steadyPort, Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'

const ca = customCa('ours')
const node = customCertificate([o('staff'), cn('node')], { by: ca })
const issuer = new TokenIssuer('one')
const claims = { sub: 'admin', aud: 'tidelog', exp: Math.floor(Date.now() / 1000) + 3_600 }
const login = { user: 'admin', password: 'open sesame' }
const secret = 'known to all nodes of the cluster'

const guesses: Readonly<Record<string, Credentials>> = {
  'without credentials': {},
  'with a wrong password and secret': { login: { ...login, password: 'guess' }, secret: `${secret}?` },
  'with a forged token': { token: new TokenIssuer('one').token(claims) },
  'with a token for another application': { token: issuer.token({ ...claims, aud: 'other' }) },
}
const guessesInTls: Readonly<Record<string, Credentials>> = {
  ...Object.fromEntries(Object.entries(guesses).map(([name, guess]) => [name, { ...guess, tls: {} }])),
  'in plain text': {},
  'with a certificate of another CA': { tls: customCertificate([o('staff'), cn('node')], { by: customCa('ours') }) },
  'with a self-signed certificate': { tls: customCertificate([o('staff'), cn('node')]) },
  'with an expired certificate': { tls: customCertificate([o('staff'), cn('node')], { by: ca, days: -1 }) },
}

interface Way {
  readonly set: Readonly<Record<string, string>>
  readonly hasUser?: true
  readonly hasTokens?: true
  /** The broker uses TLS if its member does. */
  readonly member: Credentials
  readonly moreStrangers?: Readonly<Record<string, Credentials>>
}

const required = { 'ssl.client.auth': 'required' }
const ways: Readonly<Record<string, Way>> = {
  'client certificates': { set: required, member: { tls: node } },
  'client certificates and mapping rules': {
    set: { ...required, 'ssl.principal.mapping.rules': 'RULE:^CN=(.*),O=staff$/$1/' },
    member: { tls: node },
    moreStrangers: {
      'whose subject matches no mapping rule': {
        tls: customCertificate([o('guests'), cn('eve')], { by: ca, extensions: [] }),
      },
    },
  },
  'client certificates and users': {
    set: { ...required, 'super.users': 'User:CN=node,O=staff' },
    hasUser: true,
    member: { tls: node },
  },
  'users, in plain text': { set: {}, hasUser: true, member: { login, secret } },
  'users, in TLS with optional certificates': {
    set: { 'ssl.client.auth': 'requested' },
    hasUser: true,
    member: { tls: node, login },
  },
  'users on a SASL_SSL listener': {
    set: { listeners: 'SASL_SSL://127.0.0.1:0' },
    hasUser: true,
    member: { tls: node, login },
  },
  tokens: { set: {}, hasTokens: true, member: { token: issuer.token(claims), secret } },
}

let dir: TempDir
const file = (name: string) => join(dir.path, name)
before(async () => {
  dir = await tempDir()
  const texts = { 'ca.pem': ca.cert, 'node.pem': node.cert, 'node.key': node.key, 'keys.json': issuer.keySet, secret }
  for (const [name, text] of Object.entries(texts)) await writeFile(file(name), text, { mode: 0o600 })
})
after(() => dir[Symbol.asyncDispose]())

/** A cluster of one node, which has a peer port. */
async function start(name: string, { set, hasUser, hasTokens, member }: Way) {
  const peerPort = await steadyPort()
  const closing = member.tls
    ? ['--tls-cert', file('node.pem'), '--tls-key', file('node.key'), '--tls-ca', file('ca.pem')]
    : ['--cluster-secret-file', file('secret')]
  const tokens = {
    'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(file('keys.json')).href,
    'sasl.oauthbearer.allow.unverified.issuer': 'true',
    'sasl.oauthbearer.expected.audience': 'tidelog',
  }
  const tidelog = await Tidelog.start({
    dataDir: file(name),
    flags: ['--node-id', '1', '--peers', `1@127.0.0.1:${peerPort}`, ...closing],
    set: { ...set, ...(hasTokens && tokens), 'connection.failed.authentication.delay.ms': 0 },
    env: hasUser ? { TIDELOG_FIRST_USER: `${login.user}:${login.password}` } : {},
    textPort: 0,
    httpPort: 0,
  })
  const listeners = [
    ['Kafka', tidelog.port, probeKafka],
    ['text', tidelog.textPort, probeText],
    ['HTTP API', tidelog.httpPort, probeHttp('/api/v1/topics')],
    ['metrics', tidelog.httpPort, probeHttp('/metrics')],
    ['WebSocket', tidelog.httpPort, probeWebSocket],
    ['peer', peerPort, probePeer],
  ] as const
  /** The names of the listeners that serve the client. */
  const serving = async (client: Credentials) => {
    const names: string[] = []
    for (const [name, port, probe] of listeners) if (await probe(port, client)) names.push(name)
    return names
  }
  return { tidelog, serving, all: listeners.map(([name]) => name) }
}

for (const [name, way] of Object.entries(ways)) {
  describe(`a broker that is secured by ${name}`, () => {
    let broker: Awaited<ReturnType<typeof start>>
    before(async () => {
      broker = await start(name, way)
    })
    after(() => broker.tidelog[Symbol.asyncDispose]())

    const strangers = { ...(way.member.tls ? guessesInTls : guesses), ...way.moreStrangers }
    for (const [how, stranger] of Object.entries(strangers)) {
      it(`refuses a client ${how} on every listener`, async () => assert.deepEqual(await broker.serving(stranger), []))
    }

    it('serves an authenticated client on every listener', async () => {
      // The text protocol has no command for a token.
      const expected = broker.all.filter(name => !(way.hasTokens && name === 'text'))
      assert.deepEqual(await broker.serving(way.member), expected)
    })

    it('responds to Kubernetes probes that have no credentials', async () => {
      for (const path of ['/livez', '/readyz', '/readyz/replicas']) {
        const { status, text } = await askHttp(broker.tidelog.httpPort, way.member.tls ? { tls: {} } : {}, path)
        assert.equal(status, 200, path)
        assert.doesNotMatch(text, /message/)
      }
    })
  })
}

describe('unusual certificates', () => {
  let broker: Awaited<ReturnType<typeof start>>
  before(async () => {
    broker = await start('unusual', { set: required, member: { tls: node } })
  })
  after(() => broker.tidelog[Symbol.asyncDispose]())

  it('a certificate without a subject is accepted on every listener', async () => {
    assert.deepEqual(await broker.serving({ tls: customCertificate([], { by: ca }) }), broker.all)
  })

  it('a client without a certificate gets a 401 that says so, on every path', async () => {
    for (const path of ['/', '/nothing', '/api/v1/cluster']) {
      const { status, text } = await askHttp(broker.tidelog.httpPort, { tls: {} }, path)
      assert.equal(status, 401, path)
      assert.match(text, /no certificate, and ssl\.client\.auth=required.*curl --cert/)
    }
  })

  it('random certificates are accepted only if the trusted CA signed them, and none crashes the broker', async () => {
    const text = fc.oneof(fc.string(), fc.string({ unit: 'binary' }), fc.constantFrom('', '\0', ' + ', '\n', '*'))
    const bytes = text.map(each => Buffer.from(each))
    const type = fc.constantFrom('2.5.4.3', '2.5.4.5', '2.5.4.10', '1.2.840.113549.1.9.1', '1.3.6.1.4.1.99999.1')
    const tag = fc.constantFrom(0x0c, 0x0c, 0x0c, 0x12, 0x13, 0x14, 0x16, 0x1e)
    const anyAttribute = fc.tuple(type, tag, bytes).map(([type, tag, value]) => attribute(type, tagged(tag, value)))
    const altName = fc.tuple(fc.constantFrom(0x81, 0x82, 0x86, 0x87), bytes).map(([tag, name]) => tagged(tag, name))
    const wish = fc.record({
      subject: fc.array(fc.array(anyAttribute, { maxLength: 2 }), { maxLength: 3 }),
      extensions: fc.oneof(
        fc.constantFrom([], [forLoopback], [extension('2.5.29.37', sequence(oid('1.3.6.1.5.5.7.3.1')))]),
        fc.array(altName, { maxLength: 3 }).map(names => [extension('2.5.29.17', sequence(...names))]),
      ),
      isOurs: fc.constantFrom(true, true, true, false),
    })
    let served = 0
    for (const { subject, extensions, isOurs } of fc.sample(wish, 40)) {
      const tls = customCertificate(subject, { by: isOurs ? ca : undefined, extensions })
      try {
        createSecureContext(tls)
      } catch {
        // The client's own OpenSSL does not send it.
        continue
      }
      const names = await broker.serving({ tls })
      if (!isOurs) assert.deepEqual(names, [], tls.cert)
      if (names.length > 0) served++
      assert.ok(await probeKafka(broker.tidelog.port, { tls: node }), `${tls.cert}${broker.tidelog.stderr}`)
    }
    assert.ok(served > 0)
    assert.deepEqual(broker.tidelog.logged('error'), [])
  })
})
