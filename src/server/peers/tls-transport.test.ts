/** Nodes that talk inside TLS, on the way there, and who is none of them. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { after, afterEach, before, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import { TestAuthority } from '../../../test/support/certificates.ts'
import { customCa, customCertificate } from '../../../test/support/custom-certificates.ts'
import { type TempDir, tempDir } from '../../../test/support/temp-dir.ts'
import { nodeClock } from '../../platform/clock.ts'
import { RateLimitedLog } from '../logging/log.ts'
import { readTls } from '../settings/tls-settings.ts'
import { TlsCredentials } from '../tls/credentials.ts'
import { PeerCluster } from './testing/peers.ts'
import { TlsTransport } from './tls-transport.ts'

describe('nodes that use TLS', () => {
  let dir: TempDir
  let authority: TestAuthority
  let cluster: PeerCluster
  let lines: string[]
  const opened: TlsCredentials[] = []
  before(async () => {
    dir = await tempDir()
    authority = await TestAuthority.make(dir.path)
  })
  after(() => dir[Symbol.asyncDispose]())
  beforeEach(async () => {
    cluster = await PeerCluster.of(1, 2)
    lines = []
  })
  afterEach(async () => {
    await cluster.close()
    for (const credentials of opened.splice(0)) credentials.close()
  })

  /** With a certificate of `by` for `hosts`, believing our authority. */
  async function transport({
    takesBoth = false,
    by = authority,
    hosts = ['127.0.0.1'],
    peers = ['127.0.0.1'],
    hasSecret = false,
    pem = null as Record<string, string> | null,
  } = {}): Promise<TlsTransport> {
    const files = await by.files(`node-${opened.length}`, { hosts })
    const texts = pem ?? { 'tls-cert': files.certFile, 'tls-key': files.keyFile, 'tls-ca': authority.caFile }
    const given = new Map(Object.entries(texts).map(([name, text]) => [name, { name, text, place: name }]))
    const settings = readTls(name => given.get(name), [])
    assert.ok(settings !== null)
    const log = pino({ base: null, timestamp: false }, { write: line => void lines.push(line) })
    const credentials = await TlsCredentials.open(settings, nodeClock, log)
    opened.push(credentials)
    return new TlsTransport({
      credentials,
      hosts: peers,
      hasSecret,
      takesBoth,
      log: new RateLimitedLog(log, nodeClock),
    })
  }

  const said = async (pattern: RegExp) => {
    while (!pattern.test(lines.join(''))) await new Promise(resolve => setTimeout(resolve, 10))
  }

  const meet = async (...options: readonly Parameters<PeerCluster['start']>[1][]) => {
    const [a, b] = await Promise.all([cluster.start(1, options[0]), cluster.start(2, options[1])])
    await Promise.all([a.heard('up 2'), b.heard('up 1')])
  }

  it('connect to each other', async () => {
    await meet({ transport: await transport() }, { transport: await transport() })
    assert.deepEqual(lines, [])
  })

  it('connect to each other by host name', async () => {
    for (const nodeId of [1, 2]) await cluster.move(nodeId, 'localhost')
    const named = { hosts: ['localhost'], peers: ['localhost'] }
    await meet({ transport: await transport(named) }, { transport: await transport(named) })
    assert.deepEqual(lines, [])
  })

  it('connect if they trust only an intermediate CA, and their certificates have no subject', async () => {
    const issuing = customCa('issuing', customCa('root'))
    const below = () => {
      const { cert, key } = customCertificate([], { by: issuing })
      return {
        'ssl.keystore.certificate.chain': cert,
        'ssl.keystore.key': key,
        'ssl.truststore.certificates': issuing.cert,
      }
    }
    await meet({ transport: await transport({ pem: below() }) }, { transport: await transport({ pem: below() }) })
    assert.deepEqual(lines, [])
  })

  for (const [moves, stays] of [
    [1, 2],
    [2, 1],
  ] as const) {
    it(`accept node ${moves} at a new host, if it has the secret and a certificate for that host`, async () => {
      const secret = 'known to all nodes'
      const staying = await cluster.start(stays, { secret, transport: await transport({ hasSecret: true }) })
      await cluster.move(moves, 'localhost')
      const other = await cluster.start(moves, { secret, transport: await transport({ hosts: ['client.example'] }) })
      await said(/its certificate names no host of --peers/)
      await other.peers.close()
      assert.deepEqual(staying.events, [])
      await cluster.start(moves, { secret, transport: await transport({ hosts: ['localhost'] }) })
      await staying.heard(`up ${moves}`)
    })
  }

  it('do not switch to TLS for a plaintext node merely because that node was down', async () => {
    await (await cluster.listen(1)).peers.close()
    const early = await cluster.start(2, { transport: await transport({ takesBoth: true }) })
    while (early.peers.status()[0]?.why == null) await new Promise(resolve => setImmediate(resolve))
    const late = await cluster.start(1)
    await late.heard('up 2')
    assert.deepEqual(late.logged, [])
  })

  it('make a plaintext node log that it needs --tls-cert', async () => {
    const plain = await cluster.start(1)
    await cluster.start(2, { transport: await transport() })
    while (plain.logged.length === 0) await new Promise(resolve => setTimeout(resolve, 10))
    assert.match(plain.logged.join(), /^[^,]*uses TLS, and this node does not: give all nodes --tls-cert/)
  })

  it('connect with nodes that accept both TLS and plaintext, in either direction', async () => {
    await meet({ transport: await transport({ takesBoth: true }) }, { transport: await transport() })
    await cluster.close()
    cluster = await PeerCluster.of(1, 2)
    await meet({ transport: await transport() }, { transport: await transport({ takesBoth: true }) })
  })

  it('connect with plaintext nodes if configured to accept both TLS and plaintext', async () => {
    await meet({ transport: await transport({ takesBoth: true }) }, {})
    await cluster.close()
    cluster = await PeerCluster.of(1, 2)
    await meet({}, { transport: await transport({ takesBoth: true }) })
  })

  it('close a connection that sends nothing, even if they accept both TLS and plaintext', async () => {
    await cluster.start(1, { transport: await transport({ takesBoth: true }) })
    const [node] = cluster.peersOf(2)
    assert.ok(node !== undefined)
    const beganMs = performance.now()
    await once(connect(node.port, node.host).resume(), 'close')
    assert.ok(performance.now() - beganMs >= 4_000)
  })

  it('refuse a certificate from another CA, and one that names no host of --peers', async () => {
    const node = await cluster.start(1, { transport: await transport() })
    const foreign = await transport({ by: await TestAuthority.make(dir.path, 'foreign') })
    await cluster.start(2, { transport: foreign })
    await said(/its certificate is refused/)
    await cluster.close()
    cluster = await PeerCluster.of(1, 2)
    await cluster.start(1, { transport: await transport() })
    await cluster.start(2, { transport: await transport({ hosts: ['client.example'] }) })
    await said(/its certificate names no host of --peers/)
    assert.deepEqual(node.events, [])
  })
})
