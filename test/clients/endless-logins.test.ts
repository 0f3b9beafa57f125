/** Logins that never end: whoever begins them, by whatever door, is in nobody's way. */
import assert from 'node:assert/strict'
import { get } from 'node:https'
import { connect, type Socket } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { apis } from '../../src/wire/api-keys.ts'
import { TestAuthority, tlsFlags } from '../support/certificates.ts'
import { ask } from '../support/http.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { Neighbour } from '../support/neighbour.ts'
import { type TempDir, tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { within } from '../support/waiting.ts'

const password = 'open sesame'
const env = { TIDELOG_FIRST_USER: `admin:${password}` }
/** Linux has all of 127.0.0.0/8. */
const elsewhere = '127.0.0.2'
/** A login that does not end is given up after ten seconds: nobody waits for that. */
const loginMsMax = 9_000
const answerMsMax = 30_000

async function logIn(client: KafkaClient): Promise<void> {
  await client.call(apis.saslHandshake, 1, { mechanism: 'PLAIN' })
  const { errorCode } = await client.call(apis.saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${password}`) })
  assert.equal(errorCode, 0)
}

/** Open connections that say `words` and no more; all are there when it resolves. */
class Silent implements Disposable {
  readonly #sockets: readonly Socket[]

  private constructor(sockets: readonly Socket[]) {
    this.#sockets = sockets
  }

  static async open(port: number, count: number, words = ''): Promise<Silent> {
    const sockets = Array.from({ length: count }, () =>
      connect({ port, host: '127.0.0.1', localAddress: elsewhere })
        .on('error', () => undefined)
        .resume(),
    )
    // Those that had to go were there, too.
    await Promise.all(sockets.map(socket => new Promise(done => socket.on('connect', done).on('close', done))))
    for (const socket of sockets) if (words !== '') socket.write(words)
    return new Silent(sockets)
  }

  [Symbol.dispose](): void {
    for (const socket of this.#sockets) socket.destroy()
  }
}

describe('a broker with many connections that never authenticate', { skip: process.platform !== 'linux' }, () => {
  let dir: TempDir
  let tidelog: Tidelog
  let closed: Tidelog
  before(async () => {
    dir = await tempDir()
    tidelog = await Tidelog.start({ dataDir: `${dir.path}/open`, env, httpPort: 0, textPort: 0 })
    const flags = tlsFlags(await (await TestAuthority.make(dir.path)).files('node'))
    closed = await Tidelog.start({ dataDir: `${dir.path}/tls`, env, flags, httpPort: 0, textPort: 0 })
  })
  after(async () => {
    await tidelog[Symbol.asyncDispose]()
    await closed[Symbol.asyncDispose]()
    await dir[Symbol.asyncDispose]()
  })

  it('closes a connection after 16 requests without authentication', async () => {
    await using client = await KafkaClient.connect(tidelog.port)
    let rounds = 0
    const goOn = async () => {
      for (;;) {
        await client.call(apis.apiVersions, 0, {})
        rounds++
      }
    }
    await assert.rejects(goOn())
    assert.equal(rounds, 16)
    await tidelog.logs(/it sent too many requests without authenticating/)
  })

  it('keeps serving authenticated clients, and authenticates new ones', async () => {
    await using neighbour = await Neighbour.moveIn(tidelog.port, 'neighbour', logIn)
    // The length of a request, and its first byte.
    using _kafka = await Silent.open(tidelog.port, 1_000, '\0\0\0\x20\0')
    using _text = await Silent.open(tidelog.textPort, 1_000, 'A')
    await using late = await KafkaClient.connect(tidelog.port)
    await within(loginMsMax, 'a login', logIn(late))
    const { slowestMs } = await neighbour.noticed()
    assert.ok(slowestMs < loginMsMax, `${slowestMs} ms`)
  })

  it('responds to /livez while 300 WebSockets stay unauthenticated', async () => {
    const key = 'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ=='
    const upgrade = `GET /text HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n${key}\r\n\r\n`
    using _sockets = await Silent.open(tidelog.httpPort, 300, upgrade)
    await tidelog.logs(/closed a WebSocket: too many are unauthenticated/)
    assert.equal((await ask(tidelog.httpPort, '/livez')).status, 200)
  })

  it('responds to /livez over TLS while 2,600 connections never finish their handshake', async () => {
    using _sockets = await Silent.open(closed.httpPort, 2_600)
    await closed.logs(/too many TLS handshakes are in progress/)
    const status = new Promise((resolve, reject) => {
      const options = { port: closed.httpPort, host: '127.0.0.1', path: '/livez', rejectUnauthorized: false }
      get(options, response => resolve(response.resume().statusCode)).on('error', reject)
    })
    assert.equal(await within(answerMsMax, 'an answer', status), 200)
  })
})
