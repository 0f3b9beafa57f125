/** TLS on the Kafka port, with clients that people use, and with those that come to the wrong port. */
import assert from 'node:assert/strict'
import { copyFile, readFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import * as tls from 'node:tls'
import { Kafka, logLevel } from 'kafkajs'
import { type CertificateFiles, TestAuthority, tlsFlags } from '../support/certificates.ts'
import { kcat, withoutKcat } from '../support/kcat.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { runTidelog, Tidelog } from '../support/tidelog.ts'
import { soonMs, within } from '../support/waiting.ts'

describe('TLS', () => {
  let dir: TempDir
  let authority: TestAuthority
  let node: CertificateFiles
  before(async () => {
    dir = await tempDir()
    authority = await TestAuthority.make(dir.path)
    node = await authority.files('node')
  })
  after(() => dir[Symbol.asyncDispose]())

  const start = async (flags: readonly string[], set: Record<string, string> = {}) =>
    Tidelog.start({ dataDir: (await tempDir()).path, flags, set })
  const overTls = () => ['-X', 'security.protocol=ssl', '-X', `ssl.ca.location=${authority.caFile}`]

  /** How long it takes until the broker has closed the connection, and what it said. */
  async function closedAfter(socket: ReturnType<typeof connect>): Promise<number> {
    const beganMs = performance.now()
    socket.on('error', () => undefined)
    await within(30_000, 'the end of the connection', new Promise(resolve => socket.resume().on('close', resolve)))
    return performance.now() - beganMs
  }

  it('lets kafkajs produce and consume', async () => {
    await using tidelog = await start(tlsFlags(node))
    const ssl = { ca: [await readFile(authority.caFile, 'utf8')] }
    const kafka = new Kafka({ brokers: [tidelog.address], ssl, logLevel: logLevel.NOTHING, retry: { retries: 2 } })
    const producer = kafka.producer()
    await producer.connect()
    await producer.send({ topic: 'private', messages: [{ value: 'x'.repeat(300_000) }, { value: 'b' }] })
    await producer.disconnect()
    const consumer = kafka.consumer({ groupId: 'readers' })
    const sizes: number[] = []
    const { promise, resolve } = Promise.withResolvers<void>()
    await consumer.connect()
    await consumer.subscribe({ topic: 'private', fromBeginning: true })
    await consumer.run({
      eachMessage: async ({ message }) => {
        sizes.push(message.value?.length ?? 0)
        if (sizes.length === 2) resolve()
      },
    })
    await within(30_000, 'two records', promise)
    assert.deepEqual(sizes, [300_000, 1])
    await consumer.disconnect()
  })

  it('works with the certificate that `tidelog certs node localhost` makes', { skip: withoutKcat }, async () => {
    const at = join((await tempDir()).path, 'certs')
    assert.equal((await runTidelog(['certs', 'node', 'localhost', '--dir', at])).code, 0)
    const file = (name: string) => join(at, name)
    await using tidelog = await start(['--tls-cert', file('localhost.pem'), '--tls-key', file('localhost.key')])
    const trusting = ['-X', 'security.protocol=ssl', '-X', `ssl.ca.location=${file('authority.pem')}`]
    // The first address is the caller's, the next one the node's own.
    const { code, stderr } = await kcat(`localhost:${tidelog.port}`, [...trusting, '-P', '-t', 'here'], {
      input: 'x\n',
    })
    assert.equal(code, 0, stderr)
  })

  it("can be configured with Kafka's config names, including inline PEM keys", { skip: withoutKcat }, async () => {
    const { certificate, key } = authority.issue('other')
    await using tidelog = await start([], {
      listeners: 'PLAIN://127.0.0.1:0,SECURE://127.0.0.1:0',
      'listener.security.protocol.map': 'PLAIN:PLAINTEXT,SECURE:SSL',
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.certificate.chain': certificate.replaceAll('\n', ' '),
      'ssl.keystore.key': key.replaceAll('\n', '\\n'),
    })
    await kcat(tidelog.address, ['-P', '-t', 'both'], { input: 'in clear text\n' })
    const secure = `127.0.0.1:${tidelog.portOf('SECURE')}`
    const read = await kcat(secure, [...overTls(), '-C', '-t', 'both', '-e', '-q'])
    assert.equal(read.stdout, 'in clear text\n')
    const described = await kcat(secure, [...overTls(), '-L'])
    assert.match(described.stdout, new RegExp(`at ${secure}`))
  })

  it('with ssl.client.auth=required refuses a missing, expired or untrusted client certificate', {
    skip: withoutKcat,
  }, async () => {
    const foreign = await TestAuthority.make(dir.path, 'foreign')
    await using tidelog = await start(tlsFlags(node, authority), { 'ssl.client.auth': 'required' })
    const list = async (files: CertificateFiles | null) => {
      const shown =
        files === null
          ? []
          : ['-X', `ssl.certificate.location=${files.certFile}`, '-X', `ssl.key.location=${files.keyFile}`]
      return (await kcat(tidelog.address, [...overTls(), ...shown, '-L', '-m', '2'])).code
    }
    assert.equal(await list(await authority.files('alice', { hosts: [] })), 0)
    assert.notEqual(await list(null), 0)
    await tidelog.logs(/it presented no certificate/)
    assert.notEqual(await list(await authority.files('late', { hosts: [], hours: 0.5 })), 0)
    assert.notEqual(await list(await foreign.files('mallory', { hosts: [] })), 0)
    // Lines of a kind come once in ten seconds.
    assert.equal(tidelog.logged('warn').length, 1)
  })

  it('a plaintext client at a TLS port, or a TLS client at a plaintext port, is promptly disconnected', async () => {
    await using secure = await start(tlsFlags(node))
    const plain = connect(secure.port, '127.0.0.1')
    plain.write(Buffer.from('000000150012000300000001000474657374000174010000', 'hex'))
    assert.ok((await closedAfter(plain)) < soonMs)
    await secure.logs(/rejected a connection: it does not use TLS/)

    await using clear = await start([])
    const hello = tls.connect({ port: clear.port, host: '127.0.0.1', rejectUnauthorized: false })
    assert.ok((await closedAfter(hello)) < soonMs)
    await clear.logs(/closed a connection: it uses TLS, and this port does not/)
    for (const each of [secure, clear]) assert.equal(each.logged('warn').length, 1)
  })

  it('times out an unfinished handshake, and serves other clients meanwhile', { skip: withoutKcat }, async () => {
    await using tidelog = await start(tlsFlags(node))
    const slow = connect(tidelog.port, '127.0.0.1')
    slow.write(Buffer.from('160301', 'hex'))
    const closed = closedAfter(slow)
    assert.equal((await kcat(tidelog.address, [...overTls(), '-L'])).code, 0)
    assert.ok((await closed) >= 4_000)
    await tidelog.logs(/its TLS handshake took longer than 5 seconds/)
  })

  it('refuses versions older than 1.2', async () => {
    await using tidelog = await start(tlsFlags(node))
    const old = { minVersion: 'TLSv1', maxVersion: 'TLSv1.1', ciphers: 'ALL@SECLEVEL=0' } as const
    const socket = tls.connect({ port: tidelog.port, host: '127.0.0.1', rejectUnauthorized: false, ...old })
    assert.ok((await closedAfter(socket)) < soonMs)
    await tidelog.logs(/it does not support TLS 1\.2 or later/)
  })

  it('reloads a changed certificate file, but serves the previous certificate until the key file matches', async () => {
    const files = await authority.files('changing')
    await using tidelog = await start(tlsFlags(files))
    const shown = () =>
      new Promise<string>((resolve, reject) => {
        const socket = tls.connect({ port: tidelog.port, host: '127.0.0.1', ca: authority.certificate }, () => {
          resolve(socket.getPeerX509Certificate()?.subject ?? '')
          socket.destroy()
        })
        socket.on('error', reject)
      })
    assert.equal(await shown(), 'CN=changing')
    const next = await authority.files('next')
    await copyFile(next.certFile, files.certFile)
    await tidelog.logs(/the key in .* does not belong to the certificate in .*; the previous certificate stays in use/)
    assert.equal(await shown(), 'CN=changing')
    await copyFile(next.keyFile, files.keyFile)
    await tidelog.logs(/the certificate was reloaded/)
    assert.equal(await shown(), 'CN=next')
  })

  it('without authentication does not permit listening on all interfaces, and the error says what to add', async () => {
    // Nobody listens anywhere before this is settled.
    const everywhere = ['--host', '0.0.0.0', '--port', '0', '--text-port', 'off', '--http-port', 'off']
    for (const flags of [[], tlsFlags(node)]) {
      const { code, stderr } = await runTidelog(['start', '--data-dir', `${dir.path}/closed`, ...everywhere, ...flags])
      assert.equal(code, 78)
      assert.match(stderr, /To secure it, add --first-user-file FILE .*--tls-cert FILE .*--insecure-listen/)
    }
  })

  it('refuses to start with invalid certificate or key settings, and names the cause', async () => {
    const other = await authority.files('unrelated')
    const keysAt = (path: string) =>
      [`jwks.endpoint.url=file://${path}`, 'expected.audience=a', 'expected.issuer=b'].flatMap(line => [
        '--set',
        `sasl.oauthbearer.${line}`,
      ])
    const refusals: [string[], RegExp][] = [
      [['--tls-cert', node.certFile], /no key for it; add --tls-key/],
      [['--tls-cert', node.certFile, '--tls-key', other.keyFile], /the key in .*unrelated\.key does not belong to/],
      [['--tls-cert', node.keyFile, '--tls-key', node.keyFile], /node\.key holds no certificate in PEM/],
      [['--tls-cert', '/nowhere', '--tls-key', node.keyFile], /\/nowhere cannot be read/],
      [[...tlsFlags(node), '--set', 'ssl.client.auth=required'], /give their CA with --tls-ca FILE/],
      [['--set', 'ssl.keystore.type=JKS'], /is 'JKS', but only PEM is supported/],
      [keysAt('/nowhere'), /the file \/nowhere cannot be read/],
      [keysAt(node.certFile), /holds no keys; it must be a JWK set/],
    ]
    for (const [flags, message] of refusals) {
      const { code, stderr } = await runTidelog(['start', '--data-dir', dir.path, ...flags])
      assert.equal(code, 78)
      assert.match(stderr, message)
    }
  })
})
