/** `tidelog/kafka` on real sockets: TLS, logins, wrong addresses, and the life of its process. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import {
  type AddressInfo,
  createConnection,
  createServer,
  type LookupFunction,
  type Server,
  type Socket,
} from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { createServer as createTlsServer } from 'node:tls'
import { pathToFileURL } from 'node:url'
import { heapBytes } from '../../src/base/testing/garbage.ts'
import { collect } from '../../src/clients/kafka/testing/consumers.ts'
import { failureOf, range } from '../../src/clients/kafka/testing/produce.ts'
import { startBroker } from '../../src/index.ts'
import { type ConnectOptions, connect } from '../../src/kafka.ts'
import { TestAuthority } from '../support/certificates.ts'
import { freeze } from '../support/freeze.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'
import { TokenIssuer } from '../support/tokens.ts'
import { eventually, within } from '../support/waiting.ts'

const hangMs = 60_000
const users = { admin: 'open sesame', 'ada=,ä': 'sésame' }

async function produce(address: string, options: ConnectOptions = {}) {
  await using kafka = connect(address, options)
  return await kafka.topic('t').produce({ value: 1 })
}

/** The error that fails a call, or the first one that the client reports while it keeps trying. */
async function problemOf(address: string, options: ConnectOptions = {}): Promise<string> {
  const reported = new AbortController()
  await using kafka = connect(address, { ...options, onError: error => reported.abort(error) })
  const failure = await failureOf(kafka.topic('t').produce({ value: 1 }, { signal: reported.signal }))
  const { code, message } = reported.signal.reason ?? failure
  return `${code} ${message}`
}

async function listening(server: Server) {
  const sockets: Socket[] = []
  server.on('connection', socket => sockets.push(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const close = async () => {
    for (const socket of sockets) socket.destroy()
    await server[Symbol.asyncDispose]()
  }
  return { port, address: `127.0.0.1:${port}`, sockets, [Symbol.asyncDispose]: close }
}

/** Runs `code` in a process of its own, in which `kafka` is a client of `address`. */
function program(address: string, code: string) {
  const entry = JSON.stringify(import.meta.resolve('../../src/kafka.ts'))
  const source = `const kafka = (await import(${entry})).connect('${address}', { requestTimeoutMs: 2000 }); ${code}`
  const child = spawn(process.execPath, ['--input-type=module', '-e', source], { stdio: ['pipe', 'pipe', 'ignore'] })
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  const exit = once(child, 'exit')
  return {
    child,
    line: async () => (await within(hangMs, 'a line', lines.next())).value,
    exitCode: async () => (await within(hangMs, 'the exit', exit))[0],
    [Symbol.dispose]: () => void child.kill('SIGKILL'),
  }
}

describe('a client logs in', () => {
  it('with each password mechanism, over TLS', async () => {
    await using broker = await startBroker({ tls: true, users })
    await broker.createTopic('t')
    await broker.addRule({ user: 'ada=,ä', operations: 'write', topic: 't' })
    const login = { tls: broker.tlsFor(), user: 'ada=,ä', password: 'sésame' }
    for (const [offset, mechanism] of ([undefined, 'SCRAM-SHA-512', 'SCRAM-SHA-256', 'PLAIN'] as const).entries())
      assert.equal((await produce(broker.bootstrap, { ...login, mechanism })).offset, offset)
    assert.match(
      await problemOf(broker.bootstrap, { ...login, password: 'wrong' }),
      /^REFUSED.*Check user and password/,
    )
    assert.match(await problemOf(broker.bootstrap, { tls: login.tls }), /give user and password/)
  })

  it('with a client certificate, and is told if it needs one or lacks an ACL', async () => {
    await using broker = await startBroker({ tls: { clientAuth: 'required' }, users })
    await broker.createTopic('t')
    await broker.addRule({ user: 'alice', operations: 'write', topic: 't' })
    assert.equal((await produce(broker.bootstrap, { tls: broker.tlsFor('alice') })).offset, 0)
    assert.match(
      await problemOf(broker.bootstrap, { tls: broker.tlsFor() }),
      /client certificate, set tls.cert and tls.key/,
    )
    assert.match(await problemOf(broker.bootstrap, { tls: broker.tlsFor('bob') }), /^REFUSED.*needs an ACL/)
  })

  it('with a signed token, and again with a new one before it expires', async () => {
    await using dir = await tempDir()
    const issuer = new TokenIssuer('key')
    await writeFile(join(dir.path, 'keys.json'), issuer.keySet)
    const configs = {
      'sasl.oauthbearer.jwks.endpoint.url': pathToFileURL(join(dir.path, 'keys.json')).href,
      'sasl.oauthbearer.expected.audience': 'tidelog',
      'connections.max.reauth.ms': 1000,
    }
    await using broker = await startBroker({ users, configs })
    let tokens = 0
    const tokenFor = (aud: string) =>
      issuer.token({ sub: 'admin', aud, exp: Date.now() / 1000 + 600, jti: `${tokens++}` })
    await using kafka = connect(broker.bootstrap, { token: () => tokenFor('tidelog') })
    for (let offset = 0; tokens < 5; offset++)
      assert.equal((await kafka.topic('t').produce({ value: 1 })).offset, offset)
    assert.match(await problemOf(broker.bootstrap, { token: tokenFor('another') }), /^REFUSED.*Check the token/)
  })
})

describe('an error names the cause and the cure', () => {
  it('if nothing listens at the address', async () => {
    const server = await listening(createServer())
    await server[Symbol.asyncDispose]()
    assert.match(await problemOf(server.address), /^UNREACHABLE.*nothing listens there.*Is the broker running/)
  })

  it("if the port is the broker's HTTP or text port, or has no TLS or SASL", async () => {
    await using broker = await startBroker({ http: true, text: true })
    assert.match(await problemOf(broker.http!), /^CONFIG.*speaks HTTP.*Kafka port, usually 9092/)
    assert.match(await problemOf(broker.text!, { requestTimeoutMs: 3000 }), /Kafka port/)
    assert.match(await problemOf(broker.bootstrap, { tls: true }), /leave out tls/)
    assert.match(
      await problemOf(broker.bootstrap, { user: 'a', password: 'b' }),
      /^CONFIG.*has no SASL.*leave out user/,
    )
  })

  it('if the port needs TLS, or its certificate is from another CA', async () => {
    await using broker = await startBroker({ tls: true })
    await using dir = await tempDir()
    assert.match(await problemOf(broker.bootstrap), /set tls: true/i)
    for (const tls of [true, { ca: (await TestAuthority.make(dir.path)).certificate }])
      assert.match(await problemOf(broker.bootstrap, { tls }), /^CONFIG.*not from a trusted CA.*Set tls.ca/)
  })

  it('if the certificate is for another name or has expired', async () => {
    await using dir = await tempDir()
    const authority = await TestAuthority.make(dir.path)
    for (const [wish, expected] of [
      [{ hosts: ['other.example'] }, /^CONFIG.*for another name.*Use a name that the certificate has/],
      [{ hours: 0.5 }, /^CONFIG.*CERT_HAS_EXPIRED.*Check the broker's certificate/],
    ] as const) {
      const { certificate: cert, key } = authority.issue('broker', wish)
      await using server = await listening(createTlsServer({ cert, key }))
      assert.match(await problemOf(server.address, { tls: { ca: authority.certificate } }), expected)
    }
  })
})

describe('a connection', () => {
  it('sends the name of its host in the TLS handshake, by which proxies route', async () => {
    const { promise, resolve } = Promise.withResolvers<string>()
    await using server = await listening(createTlsServer({ SNICallback: resolve }))
    const kafka = connect(`localhost:${server.port}`, { tls: { family: 4 } as object, onError: () => {} })
    const call = failureOf(kafka.topic('t').produce({ value: 1 }))
    assert.equal(await promise, 'localhost')
    await Promise.all([kafka.close({ timeoutMs: 0 }), call])
  })

  for (const [host, certified] of [
    ['kafka.example.', 'kafka.example'],
    ['kafka_1.example', 'kafka_1.example'],
  ] as const) {
    it(`to ${host} sends no name that Java would refuse, and still verifies the certificate`, async () => {
      await using dir = await tempDir()
      const authority = await TestAuthority.make(dir.path)
      const lookup: LookupFunction = (_host, _options, done) => done(null, '127.0.0.1', 4)
      const tls = { ca: authority.certificate, family: 4, lookup }
      const SNICallback = (name: string, done: (error: Error | null) => void) =>
        done(/_|\.$/.test(name) ? new Error('illegal server name') : null)
      for (const [name, expected] of [
        [certified, /it speaks HTTP/],
        ['other.example', /^CONFIG.*for another name/],
      ] as const) {
        const { certificate: cert, key } = authority.issue('broker', { hosts: [name] })
        const answer = (socket: Socket) => socket.on('error', () => {}).once('data', () => socket.write('HTTP/1.1 400'))
        await using server = await listening(createTlsServer({ cert, key, SNICallback }, answer))
        assert.match(await problemOf(`${host}:${server.port}`, { tls }), expected)
      }
    })
  }

  // kafkajs#909
  for (const tls of [false, true]) {
    it(`is tried again after a reset in the handshake ${tls ? 'of TLS' : 'of Kafka'}, until the deadline`, async () => {
      await using server = await listening(createServer(socket => socket.once('data', () => socket.resetAndDestroy())))
      await using kafka = connect(server.address, { tls, onError: () => {} })
      await eventually(hangMs, 'several attempts for one call', async () => {
        const before = server.sockets.length
        const error = await failureOf(kafka.topic('t').produce({ value: 1 }, { timeoutMs: 1000 }))
        assert.deepEqual([error.code, error.outcomes[0]?.status], ['TIMED_OUT', 'not stored'])
        return server.sockets.length >= before + 3 && /it closed the connection/.test(error.message)
      })
    })
  }

  // kafkajs#918, #1167
  it('to a silent server is closed by close, which rejects the call', async () => {
    await using server = await listening(createServer(socket => socket.resume()))
    const kafka = connect(server.address)
    const call = failureOf(kafka.topic('t').produce({ value: 1 }))
    const closed = once(await eventually(hangMs, 'a connection', () => server.sockets[0]), 'close')
    await Promise.all([kafka.close({ timeoutMs: 100 }), closed])
    assert.equal((await call).code, 'CLOSED')
  })
})

describe("a client's process", () => {
  it('exits without close, but only when its calls have ended', async () => {
    await using broker = await startBroker()
    using run = program(
      broker.bootstrap,
      `await kafka.createTopic('t')
      await kafka.topic('t').produce({ value: 1 })
      for await (const { value } of kafka.topic('t').read()) console.log(value)
      void kafka.topic('t').produce({ value: 2 })`,
    )
    assert.deepEqual([await run.line(), await run.exitCode()], ['1', 0])
    assert.deepEqual(await collect(broker.read('t'), ({ value }) => String(value)), ['1', '2'])
  })

  it('stays for the deadline of a call that has only a timer to wait for', async () => {
    await using server = await listening(createServer(socket => socket.destroy()))
    using run = program(
      server.address,
      `kafka.topic('t').produce({ value: 1 }, { timeoutMs: 500 }).catch(error => console.log(error.code))`,
    )
    assert.deepEqual([await run.line(), await run.exitCode()], ['TIMED_OUT', 0])
  })

  // kafkajs#919, #907
  it('goes on after it was frozen with a request in flight, while the broker closed its connections', async () => {
    await using dir = await tempDir()
    await using broker = await Tidelog.start({ dataDir: dir.path, set: { 'connections.max.idle.ms': 1000 } })
    using run = program(
      broker.address,
      `const topic = kafka.topic('t')
      await topic.produce({ value: 0 })
      const inFlight = topic.produce({ value: 1 })
      await new Promise(setImmediate)
      console.log('sent')
      process.getBuiltinModule('fs').readFileSync(0)
      console.log((await inFlight).offset, (await topic.produce({ value: 2 })).offset)`,
    )
    // The program blocks on its input, so it cannot have seen the response.
    assert.equal(await run.line(), 'sent')
    await freeze(run.child.pid!)
    // Three idle connections in a row outlast the client's connections, and its request timeout.
    for (const _ of range(3)) await once(createConnection(broker.port, '127.0.0.1').resume(), 'close')
    run.child.kill('SIGCONT')
    run.child.stdin.end()
    assert.deepEqual([await run.line(), await run.exitCode()], ['1 2', 0])
  })

  // confluent-kafka-javascript#369, #150
  it('has a level heap after 1,000 clients have produced and closed', async () => {
    await using dir = await tempDir()
    await using broker = await Tidelog.start({ dataDir: dir.path })
    const { signal } = new AbortController()
    const useOne = async () => {
      await using kafka = connect(broker.address)
      await kafka.topic('t').produce({ value: 1 }, { signal })
    }
    const use = async (count: number) => {
      for (const _ of range(count / 20)) await Promise.all(range(20).map(useOne))
      await setImmediate()
      return heapBytes()
    }
    const before = await use(400)
    const grown = (await use(1000)) - before
    // The heap varies by a megabyte between rounds.
    assert.ok(grown < 3 << 20, `the heap grew by ${grown} bytes`)
  })
})
