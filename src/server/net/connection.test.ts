import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import { TidelogError } from '../../base/errors.ts'
import { InvariantViolation } from '../../base/invariant.ts'
import { Prng } from '../../base/prng.ts'
import { flattenRope } from '../../base/rope.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { FrameReader } from '../../wire/frame.ts'
import { ProtocolError } from '../../wire/protocol-error.ts'
import { FakeService, frameOf } from '../testing/fake-service.ts'
import { type ConnectionLimits, defaultLimits } from './connection-limits.ts'
import { kafkaFraming } from './framing.ts'
import { Listener } from './listener.ts'
import { shareMsMax } from './request-pacer.ts'

const kibibyte = 1024
const mebibyte = 1024 * kibibyte

/** A client that collects the answers it is sent. */
class Client {
  readonly socket: net.Socket
  readonly answers: string[] = []
  readonly closed: Promise<unknown>
  readonly #frames = new FrameReader({ bytesMin: 0, bytesMax: 16 * mebibyte })

  constructor(port: number) {
    this.socket = net.connect(port, '127.0.0.1')
    this.socket.on('error', () => undefined)
    this.socket.on('data', chunk => {
      this.#frames.push(chunk)
      for (let frame = this.#frames.next(); frame !== null; frame = this.#frames.next()) {
        this.answers.push(flattenRope(frame).toString())
      }
    })
    this.closed = new Promise(resolve => this.socket.once('close', resolve))
  }

  send(...texts: string[]): void {
    this.socket.write(Buffer.concat(texts.map(frameOf)))
  }

  async untilAnswers(count: number): Promise<string[]> {
    while (this.answers.length < count) await once(this.socket, 'data')
    return this.answers
  }
}

/** Enough turns of the event loop for what a loopback socket was given to arrive, as a test that nothing more happens. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await new Promise(resolve => setTimeout(resolve, 1))
}

describe('a connection', () => {
  let service: FakeService
  let clock: ManualClock
  let listener: Listener
  let faults: unknown[]
  let lines: string[]
  let clients: Client[]

  async function open(
    limits: Partial<ConnectionLimits> = {},
    rest: { requestBudgetBytesMax?: number; connectionsMax?: number; connectionsPerAddressMax?: number } = {},
  ): Promise<void> {
    listener = await Listener.open({
      name: 'kafka',
      host: '127.0.0.1',
      port: 0,
      portOption: 'port',
      advertise: null,
      service,
      framing: kafkaFraming,
      limits: { ...defaultLimits, frameBytesMin: 1, ...limits },
      requestBudgetBytesMax: 64 * mebibyte,
      connectionsMax: 1000,
      connectionsPerAddressMax: 1000,
      ...rest,
      clock,
      log: pino({ base: null, timestamp: false }, { write: line => void lines.push(line) }),
      onFault: error => void faults.push(error),
    })
  }

  function connect(): Client {
    const client = new Client(listener.port)
    clients.push(client)
    return client
  }

  beforeEach(() => {
    service = new FakeService()
    clock = new ManualClock()
    faults = []
    lines = []
    clients = []
  })
  afterEach(async () => {
    for (const client of clients) client.socket.destroy()
    for (const asked of service.asked) asked.resolve(null)
    await listener.close(0)
    assert.equal(listener.requestBytes, 0, 'every byte that was charged is released')
  })

  describe('among a hundred busy connections', () => {
    /** Connects a hundred clients, and returns a counter of events, each of which takes 2 ms. */
    async function crowd() {
      await open()
      for (let count = 0; count < 100; count++) connect()
      while (listener.connectionCount < 100) await settle()
      const counts = { all: 0, inIteration: 0, most: 0 }
      const count = () => {
        clock.advance(2)
        counts.all++
        if (counts.inIteration++ === 0) setImmediate(() => Object.assign(counts, { inIteration: 0 }))
        counts.most = Math.max(counts.most, counts.inIteration)
      }
      return { counts, count }
    }

    it('has its request started although each event loop iteration starts only a limited number', async () => {
      const { counts, count } = await crowd()
      service.immediate = () => {
        count()
        return null
      }
      for (const [at, { socket }] of clients.entries()) socket.end(frameOf(`r${at}`))
      await service.untilBegun(100)
      assert.ok(counts.most <= shareMsMax + 1, `${counts.most} requests in one iteration`)
      await Promise.all(clients.map(({ closed }) => closed))
    })

    it('is eventually closed although each event loop iteration closes only a limited number', async () => {
      const { counts, count } = await crowd()
      for (const client of clients) client.send('a')
      await service.untilBegun(100)
      for (const { connection } of service.asked) connection.signal.addEventListener('abort', count)
      for (const { socket } of clients) socket.end()
      await Promise.all(clients.map(({ closed }) => closed))
      assert.equal(counts.all, 100)
      assert.ok(counts.most <= shareMsMax + 1, `${counts.most} connections ended in one iteration`)
    })
  })

  describe('with pipelined requests', () => {
    it('starts requests as they arrive, and responds in their order', async () => {
      await open()
      const client = connect()
      client.send('a', 'b', 'c')
      await service.untilBegun(3)
      service.reply('c')
      service.reply('a')
      assert.deepEqual(await client.untilAnswers(1), ['A'])
      await settle()
      assert.deepEqual(client.answers, ['A'])
      service.reply('b')
      assert.deepEqual(await client.untilAnswers(3), ['A', 'B', 'C'])
    })

    it('responds to a throttled client, and then stops reading for the throttle time', async () => {
      await open()
      const client = connect()
      client.send('a', 'b')
      await service.untilBegun(2)
      const bytes = frameOf('A')
      service.asked[0]?.resolve({ chunks: [bytes], length: bytes.length, throttleMs: 500 })
      await client.untilAnswers(1)
      service.reply('b')
      await client.untilAnswers(2)
      client.send('c')
      await settle()
      assert.deepEqual(service.begun, ['a', 'b'])
      await clock.run(500)
      await service.untilBegun(3)
    })

    it('also stops reading for the throttle time after a request that needs no response', async () => {
      await open()
      const client = connect()
      client.send('a')
      await service.untilBegun(1)
      service.asked[0]?.resolve({ chunks: [], length: 0, throttleMs: 500 })
      await settle()
      client.send('b')
      await settle()
      assert.deepEqual(service.begun, ['a'])
      await clock.run(500)
      await service.untilBegun(2)
      service.reply('b')
      assert.deepEqual(await client.untilAnswers(1), ['B'])
    })

    it('reassembles frames that arrive byte by byte', async () => {
      await open()
      service.immediate = text => frameOf(text)
      const client = connect()
      const bytes = Buffer.concat(['one', 'two', 'three'].map(frameOf))
      client.socket.setNoDelay(true)
      for (const byte of bytes) {
        client.socket.write(Buffer.from([byte]))
        await new Promise(resolve => setImmediate(resolve))
      }
      assert.deepEqual(await client.untilAnswers(3), ['one', 'two', 'three'])
    })

    it('combines the responses that are ready at the same time into one socket write', async () => {
      await open()
      const chunks: number[] = []
      const client = connect()
      client.socket.on('data', chunk => chunks.push(chunk.length))
      const texts = Array.from({ length: 100 }, (_, i) => `request ${i}`)
      client.send(...texts)
      await service.untilBegun(100)
      for (const text of texts) service.reply(text)
      await client.untilAnswers(100)
      assert.ok(chunks.length <= 2, `100 answers came in ${chunks.length} pieces`)
    })

    it('sends nothing for a request that needs no response, and keeps the order of the others', async () => {
      await open()
      const client = connect()
      client.send('a', 'silent', 'b')
      await service.untilBegun(3)
      service.reply('b')
      service.reply('a')
      service.reply('silent', null)
      assert.deepEqual(await client.untilAnswers(2), ['A', 'B'])
    })

    it('runs only one request with a large response at a time, but runs small requests alongside it', async () => {
      await open()
      const client = connect()
      client.send('large 1', 'a', 'large 2', 'b')
      await service.untilBegun(2)
      await settle()
      assert.deepEqual(service.begun, ['large 1', 'a'])
      service.reply('a')
      service.reply('large 1')
      await service.untilBegun(4)
      service.reply('large 2')
      service.reply('b')
      assert.deepEqual(await client.untilAnswers(4), ['LARGE 1', 'A', 'LARGE 2', 'B'])
    })

    it('delivers the right responses, even if many clients read theirs late', async () => {
      await open()
      service.immediate = text => frameOf(text)
      const prng = new Prng(1)
      const talks = Array.from({ length: 6 }, () => ({
        client: connect(),
        texts: Array.from({ length: 12 }, () =>
          prng
            .bytes(7)
            .toString('hex')
            .repeat(prng.pick([1, 900, 70_000, 160_000])),
        ),
      }))
      for (const { client, texts } of talks) {
        client.socket.pause()
        client.send(...texts)
      }
      for (const { client, texts } of talks) {
        client.socket.resume()
        assert.ok((await client.untilAnswers(texts.length)).join() === texts.join(), 'the responses differ')
      }
    })

    it('executes all requests that the client sent before closing, even if reading was paused', async () => {
      await open({ pendingMax: { small: 1, medium: 1, large: 1, held: 1 } })
      const client = connect()
      client.send('a', 'b', 'c')
      client.socket.end()
      for (const [i, text] of ['a', 'b', 'c'].entries()) {
        await service.untilBegun(i + 1)
        await settle()
        service.reply(text, null)
      }
      await client.closed
      assert.deepEqual(service.begun, ['a', 'b', 'c'])
    })

    it('gives each request the principal, the listener and the advertised address', async () => {
      await open()
      connect().send('a')
      await service.untilBegun(1)
      const context = service.asked[0]!.connection
      assert.equal(context.principal, 'User:ANONYMOUS')
      assert.equal(context.listener, 'kafka')
      assert.deepEqual(context.advertised, { host: '127.0.0.1', port: listener.port })
      assert.equal(context.signal.aborted, false)
    })
  })

  describe('under resource limits', () => {
    it('starts no further request while the maximum number of requests is in flight', async () => {
      await open({ pendingMax: { small: 4, medium: 1, large: 1, held: 1 } })
      const client = connect()
      client.send(...Array.from({ length: 10 }, (_, i) => `r${i}`))
      await service.untilBegun(4)
      await settle()
      assert.equal(service.begun.length, 4)
      for (let i = 0; i < 10; i++) {
        await service.untilBegun(Math.min(i + 4, 10))
        service.reply(`r${i}`)
      }
      assert.equal((await client.untilAnswers(10)).at(-1), 'R9')
    })

    it('runs a request larger than the in-flight byte limit only when no other request is in flight', async () => {
      await open({ inFlightBytesMax: 100 * kibibyte })
      const client = connect()
      client.send('a', 'x'.repeat(mebibyte), 'b')
      await service.untilBegun(1)
      await settle()
      assert.deepEqual(service.begun, ['a'])
      service.reply('a')
      await service.untilBegun(2)
      await settle()
      assert.equal(service.begun.length, 2)
      service.reply('x'.repeat(mebibyte), frameOf('big'))
      await service.untilBegun(3)
      service.reply('b')
      assert.deepEqual(await client.untilAnswers(3), ['A', 'big', 'B'])
    })

    it('stops starting requests while the client does not read its responses', async () => {
      await open()
      service.immediate = () => frameOf(Buffer.alloc(256 * kibibyte))
      const client = connect()
      client.socket.pause()
      for (let i = 0; i < 2000; i++) client.send('medium')
      await settle()
      // What the kernel buffers on both sides, and what was being written when it was full.
      assert.ok(
        service.begun.length < 100,
        `${service.begun.length} requests were begun for a client that reads nothing`,
      )
      client.socket.resume()
      await client.untilAnswers(50)
    })

    it('stops starting requests while too many response bytes are queued behind a slow request', async () => {
      await open({ heldResponseBytesMax: 64 * kibibyte })
      const client = connect()
      client.send('slow', 'a', 'b', 'c')
      await service.untilBegun(4)
      for (const text of ['a', 'b', 'c']) service.reply(text, frameOf(Buffer.alloc(40 * kibibyte, text)))
      client.send('d')
      await settle()
      assert.equal(service.begun.length, 4)
      service.reply('slow')
      await service.untilBegun(5)
      service.reply('d')
      await client.untilAnswers(5)
    })

    it('pauses while the shared request memory is full, and continues as other requests complete', async () => {
      await open({}, { requestBudgetBytesMax: 100 * kibibyte })
      const first = connect()
      first.send('a'.repeat(200 * kibibyte))
      await service.untilBegun(1)
      const others = Array.from({ length: 5 }, () => connect())
      for (const [i, other] of others.entries()) other.send(`${i}${'b'.repeat(300 * kibibyte)}`)
      await settle()
      const heldBytes = listener.requestBytes
      assert.ok(heldBytes < 900 * kibibyte, `${heldBytes} bytes were read beyond the budget`)
      assert.equal(service.begun.length, 1)
      service.immediate = () => frameOf('done')
      service.reply('a'.repeat(200 * kibibyte))
      for (const other of others) assert.deepEqual(await other.untilAnswers(1), ['done'])
    })

    it('does not count requests that wait for other clients, like JoinGroup, toward request memory', async () => {
      await open({}, { requestBudgetBytesMax: 100 * kibibyte })
      const joined = `held ${'j'.repeat(200 * kibibyte)}`
      connect().send(joined)
      await service.untilBegun(1)
      const other = connect()
      other.send('o'.repeat(50 * kibibyte), 'p')
      await service.untilBegun(3)
      assert.ok(listener.requestBytes < 60 * kibibyte, `${listener.requestBytes} bytes are counted`)
      service.reply(joined)
      service.reply('o'.repeat(50 * kibibyte))
      service.reply('p')
      await other.untilAnswers(2)
      assert.equal(listener.requestBytes, 0)
    })

    it('starts a large request like JoinGroup only after its earlier requests have completed', async () => {
      await open({})
      const joined = `held ${'j'.repeat(20 * kibibyte)}`
      connect().send('a', joined)
      await service.untilBegun(1)
      await settle()
      assert.deepEqual(service.begun, ['a'])
      service.reply('a')
      await service.untilBegun(2)
      service.reply(joined)
    })

    it('is closed if its half-sent request holds memory that other clients are waiting for', async () => {
      await open({}, { requestBudgetBytesMax: 100 * kibibyte })
      service.immediate = () => frameOf('done')
      const stuck = connect()
      stuck.socket.write(frameOf(Buffer.alloc(mebibyte)).subarray(0, 200 * kibibyte))
      await settle()
      const other = connect()
      other.send('x'.repeat(200 * kibibyte))
      await settle()
      assert.deepEqual(other.answers, [])
      clock.advance(2_000)
      await stuck.closed
      await clock.run(50)
      assert.deepEqual(await other.untilAnswers(1), ['done'])
    })

    it('preallocates a request buffer only after an earlier large request, and within half of the request memory', async () => {
      await open({}, { requestBudgetBytesMax: 4 * mebibyte })
      service.immediate = () => frameOf('done')
      const large = frameOf(Buffer.alloc(1_000_000))
      const countedMib: number[] = []
      for (const hasSentOne of [false, true, true, true]) {
        const client = connect()
        if (hasSentOne) client.socket.write(large)
        await client.untilAnswers(hasSentOne ? 1 : 0)
        const before = listener.requestBytes
        client.socket.write(large.subarray(0, 5))
        while (listener.requestBytes === before) await settle()
        countedMib.push(Math.round(listener.requestBytes / mebibyte))
      }
      assert.deepEqual(countedMib, [0, 1, 2, 2])
    })

    it('is refused while the maximum number of connections is open', async () => {
      await open({}, { connectionsMax: 2 })
      service.immediate = text => frameOf(text)
      const allowed = [connect(), connect()]
      for (const client of allowed) {
        client.send('hello')
        await client.untilAnswers(1)
      }
      await connect().closed
      allowed[0]!.socket.destroy()
      while (listener.connectionCount > 1) await settle()
      const again = connect()
      again.send('hello')
      await again.untilAnswers(1)
    })

    it('is refused if its address has reached max.connections.per.ip', async () => {
      await open({}, { connectionsPerAddressMax: 1 })
      service.immediate = text => frameOf(text)
      const first = connect()
      first.send('hello')
      await first.untilAnswers(1)
      await connect().closed
      assert.match(lines.join(''), /max\.connections\.per\.ip is reached/)
    })
  })

  describe('with errors or inactivity', () => {
    const lengths: Record<string, number> = { zero: 0, 'minus one': -1, huge: 0x7fff_ffff, 'just over': 1001 }
    for (const [name, length] of Object.entries(lengths)) {
      it(`is closed on an invalid frame length (${name}), without affecting other connections`, async () => {
        await open({ frameBytesMax: 1000 })
        service.immediate = text => frameOf(text)
        const good = connect()
        const bad = connect()
        const head = Buffer.alloc(4)
        head.writeInt32BE(length)
        bad.socket.write(head)
        await bad.closed
        good.send('hello')
        assert.deepEqual(await good.untilAnswers(1), ['hello'])
        assert.match(lines.join(''), /closed a connection: a frame of/)
      })
    }

    it('is closed if the client sends a TLS handshake or an HTTP request to a plaintext Kafka port', async () => {
      await open()
      for (const greeting of [Buffer.from('160301020001000000', 'hex'), Buffer.from('GET / HTTP/1.1\r\n\r\n')]) {
        const client = connect()
        client.socket.write(greeting)
        await client.closed
      }
    })

    it('is closed on a malformed request, after only the earlier requests have been answered', async () => {
      await open()
      const client = connect()
      client.send('a', 'bad', 'b')
      await service.untilBegun(3)
      service.reply('b')
      service.fail('bad', new ProtocolError('4 bytes are left over'))
      await settle()
      service.reply('a')
      await client.closed
      assert.deepEqual(client.answers, ['A'])
      assert.match(lines.join(''), /4 bytes are left over/)
    })

    it('is closed within half a second of a malformed request, even if an earlier request is unanswered', async () => {
      await open()
      const client = connect()
      client.send('a', 'bad')
      await service.untilBegun(2)
      service.fail('bad', new ProtocolError('nonsense'))
      await settle()
      assert.equal(listener.connectionCount, 1)
      clock.advance(500)
      await client.closed
      service.reply('a')
      await settle()
    })

    it('is closed when a request fails unexpectedly, and the error is reported', async () => {
      await open()
      for (const error of [new InvariantViolation('two and two are four'), new TidelogError('OVERLOADED', 'no room')]) {
        const client = connect()
        client.send('a')
        while (service.asked.length === 0) await settle()
        service.fail('a', error)
        await client.closed
        assert.equal(faults.pop(), error)
      }
    })

    it('is closed on invalid input, which is logged at most once in ten seconds', async () => {
      await open()
      for (let i = 0; i < 20; i++) {
        const client = connect()
        client.socket.write(Buffer.alloc(4))
        await client.closed
      }
      while (listener.connectionCount > 0) await settle()
      assert.equal(lines.length, 1)
      clock.advance(10_000)
      const client = connect()
      client.socket.write(Buffer.alloc(4))
      await client.closed
      while (lines.length < 2) await settle()
      assert.match(lines[1]!, /"leftOut":19/)
    })

    it('is closed only after a short delay, so that the client can read the final response', async () => {
      await open()
      const client = connect()
      client.send('last')
      await service.untilBegun(1)
      service.reply('last')
      await client.untilAnswers(1)
      await clock.run(100)
      assert.equal(listener.connectionCount, 1)
      await clock.run(200)
      await client.closed
    })

    it('is closed when it is idle, but not while a request is in flight', async () => {
      await open({ idleMsMax: 60_000 })
      const idle = connect()
      const busy = connect()
      busy.send('wait')
      await service.untilBegun(1)
      while (listener.connectionCount < 2) await settle()
      await clock.run(59_000)
      assert.equal(listener.connectionCount, 2)
      await clock.run(2_000)
      await idle.closed
      await clock.run(60_000)
      assert.equal(listener.connectionCount, 1)
      service.reply('wait')
      await busy.untilAnswers(1)
      await clock.run(61_000)
      await busy.closed
    })

    it('is never closed for being idle if the idle timeout is disabled', async () => {
      await open({ idleMsMax: -1 })
      connect()
      while (listener.connectionCount < 1) await settle()
      await clock.run(10_000_000)
      assert.equal(listener.connectionCount, 1)
    })
  })

  describe('with a slow client', () => {
    const half = frameOf('some request').subarray(0, 6)

    const dripping = new Set<Client>()
    /** A request of a hundred bytes, a byte each second. */
    async function drip(client: Client, seconds: number): Promise<void> {
      if (!dripping.has(client)) client.socket.write(frameOf('x'.repeat(100)).subarray(0, 4))
      dripping.add(client)
      for (let second = 0; second < seconds; second++) {
        client.socket.write('x')
        await settle()
        await clock.run(1_000)
      }
    }

    it('is closed if the client does not authenticate in ten seconds, or first sends a frame over 64 KiB', async () => {
      const unauthenticated = Object.assign(service, {
        isUnauthenticated: () => true,
        immediate: (text: string) => frameOf(text),
      })
      await open()
      const slow = connect()
      for (let second = 0; second < 10; second++) {
        slow.send('hello')
        await unauthenticated.untilBegun(second + 1)
        await settle()
        await clock.run(1_000)
      }
      await slow.closed
      assert.match(lines.join(''), /it did not authenticate in time/)
      const large = connect()
      large.socket.write(Buffer.from('00010001', 'hex'))
      await large.closed
      assert.match(lines.join(''), /longer than the limit of 65536/)
    })

    it('is closed if its first request is incomplete after ten seconds, even if bytes keep arriving', async () => {
      await open()
      const client = connect()
      await drip(client, 8)
      assert.equal(listener.connectionCount, 1)
      await drip(client, 2)
      await client.closed
      assert.match(lines.join(''), /its first request did not arrive in time/)
    })

    it('is closed if a partly sent request gets no further byte for thirty seconds', async () => {
      await open()
      service.immediate = text => frameOf(text)
      const client = connect()
      client.send('hello')
      await client.untilAnswers(1)
      client.socket.write(half)
      await settle()
      await clock.run(29_000)
      assert.equal(listener.connectionCount, 1)
      await clock.run(2_000)
      await client.closed
      assert.match(lines.join(''), /stopped half-way/)
    })

    it('is closed if a request arrives too slowly for its size', async () => {
      await open()
      service.immediate = text => frameOf(text)
      const client = connect()
      client.send('hello')
      await client.untilAnswers(1)
      await drip(client, 29)
      assert.equal(listener.connectionCount, 1)
      await drip(client, 3)
      await client.closed
      assert.match(lines.join(''), /arrived too slowly/)
    })

    it('does not time out a partly sent request while the broker itself has paused reading', async () => {
      await open({ pendingMax: { small: 1, medium: 1, large: 1, held: 1 } })
      const client = connect()
      client.send('a', 'b')
      client.socket.write(half)
      await service.untilBegun(1)
      await settle()
      await clock.run(100_000)
      assert.equal(listener.connectionCount, 1)
      service.reply('a')
      await service.untilBegun(2)
      service.reply('b')
      await client.untilAnswers(2)
      client.socket.write(frameOf('some request').subarray(6))
      await service.untilBegun(3)
      service.reply('some request')
      await client.untilAnswers(3)
    })
  })

  describe('with buffered responses', () => {
    it('releases the memory of a response only after it has been sent', async () => {
      await open()
      const client = connect()
      client.socket.pause()
      client.send('large', 'small')
      await service.untilBegun(2)
      service.reply('large', frameOf(Buffer.alloc(16 * mebibyte - 4)))
      await settle()
      assert.deepEqual(service.released, [])
      client.socket.resume()
      await client.untilAnswers(1)
      service.reply('small')
      await client.untilAnswers(2)
      await settle()
      assert.deepEqual(service.released, ['large', 'small'])
    })

    it('releases the memory of all responses if the client disconnects', async () => {
      await open()
      const client = connect()
      client.socket.pause()
      client.send('large being sent', 'waits for its turn', 'answered later', 'last')
      await service.untilBegun(4)
      service.reply('large being sent', frameOf(Buffer.alloc(16 * mebibyte - 4)))
      service.reply('last')
      await settle()
      client.socket.resetAndDestroy()
      while (listener.connectionCount > 0) await settle()
      service.reply('waits for its turn')
      service.reply('answered later')
      await settle()
      assert.deepEqual(service.released.sort(), ['answered later', 'large being sent', 'last', 'waits for its turn'])
    })

    it('releases the memory of responses that are queued behind a failed request', async () => {
      await open()
      const client = connect()
      client.send('a', 'bad', 'b', 'c')
      await service.untilBegun(4)
      service.reply('b')
      service.fail('bad', new ProtocolError('nonsense'))
      await settle()
      service.reply('c')
      await settle()
      assert.deepEqual(service.released, ['b', 'c'])
      service.reply('a')
      await client.closed
      assert.deepEqual(client.answers, ['A'])
    })
  })

  describe('that is ending', () => {
    it('signals its running requests to abort when the client disconnects', async () => {
      await open()
      const client = connect()
      client.send('a')
      await service.untilBegun(1)
      const { signal } = service.asked[0]!.connection
      client.socket.destroy()
      await once(signal, 'abort')
      service.reply('a')
    })

    it('answers the requests in flight at shutdown, and starts no new ones', async () => {
      await open()
      const idle = connect()
      const busy = connect()
      busy.send('a')
      await service.untilBegun(1)
      while (listener.connectionCount < 2) await settle()
      const closing = listener.close(10_000)
      await idle.closed
      busy.send('b')
      await settle()
      service.reply('a')
      await busy.closed
      await closing
      assert.deepEqual(busy.answers, ['A'])
      assert.deepEqual(service.begun, ['a'])
    })

    it('aborts requests that wait for new records as soon as the shutdown begins', async () => {
      await open()
      const client = connect()
      client.send('large wait')
      await service.untilBegun(1)
      const { signal } = service.asked[0]!.connection
      const closing = listener.close(10_000)
      assert.equal(signal.aborted, true)
      service.reply('large wait')
      await closing
      await client.closed
      assert.deepEqual(client.answers, ['LARGE WAIT'])
    })

    it('is closed ten seconds into a shutdown, even if a request is still unanswered', async () => {
      await open()
      const client = connect()
      client.send('a')
      await service.untilBegun(1)
      const closing = listener.close(10_000)
      clock.advance(10_000)
      await closing
      await client.closed
      service.reply('a')
      await settle()
    })

    it('cannot be opened again after the shutdown', async () => {
      await open()
      const port = listener.port
      await listener.close(0)
      const late = new Client(port)
      await late.closed
      assert.equal(late.socket.bytesRead, 0)
    })
  })
})
