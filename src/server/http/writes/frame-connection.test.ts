import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { describe, it } from 'node:test'
import { ManualClock } from '../../../io/testing/clock.ts'
import { encodeFrame } from '../../../wire/queue-frames.ts'
import { RequestBudget } from '../../net/request-budget.ts'
import { ResponseBudget } from '../../net/response-budget.ts'
import type { Exchange } from './exchange.ts'
import { FrameConnection } from './frame-connection.ts'

/** The client reads nothing. At the end, all memory and timers must be free. */
async function open(requestBytesMax = 1 << 20) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = connect((server.address() as AddressInfo).port, '127.0.0.1').on('error', () => {})
  const [socket] = (await once(server, 'connection')) as [Socket]
  server.close()
  const clock = new ManualClock()
  const limits = { requests: new RequestBudget(requestBytesMax, clock), responses: new ResponseBudget(1 << 20) }
  const served: Exchange[] = []
  const violations: string[] = []
  new FrameConnection({ socket } as IncomingMessage, Buffer.alloc(0), {
    limits,
    clock,
    bounds: { requestMsMax: 15_000, stallMsMax: 30_000, keepAliveMs: 65_000, checkMs: 2_000 },
    serve: exchange => served.push(exchange),
    onViolation: why => violations.push(why),
  })
  const closed = once(socket, 'close')
  const arrive = (bytes: Buffer) => socket.emit('data', bytes)
  const close = async () => {
    socket.destroy()
    client.destroy()
    await closed
    for (const exchange of served) exchange.release()
    await clock.run(100)
    assert.deepEqual([limits.requests.usedBytes, limits.responses.usedBytes, clock.pendingTimers], [0, 0, 0])
  }
  return { socket, clock, limits, served, violations, closed, arrive, [Symbol.asyncDispose]: close }
}

const frames = (count: number) =>
  Buffer.concat(Array.from({ length: count }, (_, id) => encodeFrame(id, 'path', `["ü",${id}]`)))
const ok = { status: 200, body: {} }

describe("a queue client's connection in the binary frame protocol", () => {
  it('reassembles frames that arrive byte by byte, and applies a cancel frame to its request', async () => {
    await using end = await open()
    for (const byte of Buffer.concat([frames(2), encodeFrame(1, 'cancel', ''), encodeFrame(7, 'cancel', '')]))
      end.arrive(Buffer.of(byte))
    const seen = end.served.map(exchange => {
      const wait = new AbortController()
      exchange.watch(wait)
      return `${exchange.parse()} ${wait.signal.aborted}`
    })
    assert.deepEqual(seen, ['ü,0 false', 'ü,1 true'])
  })

  for (const [why, bytes] of [
    ['longer than the limit', Buffer.of(0, 1, 0, 1)],
    ['shorter than any header', Buffer.of(255, 0, 0, 0)],
    ['does not begin with an id', Buffer.alloc(4)],
    ['the same id', Buffer.concat([frames(1), frames(1)])],
    ['more cancels than', Buffer.concat([frames(1), ...Array(2).fill(encodeFrame(0, 'cancel', ''))])],
    ['more than 64 requests', frames(65)],
  ] as const) {
    it(`is closed after a protocol violation, with the reason "${why}"`, async () => {
      await using end = await open()
      end.arrive(bytes)
      await end.closed
      assert.match(end.violations.join(), new RegExp(why))
    })
  }

  it('is closed if a frame arrives too slowly', async () => {
    await using end = await open()
    for (const byte of frames(1).subarray(0, 8)) {
      assert.equal(end.socket.destroyed, false)
      end.arrive(Buffer.of(byte))
      end.clock.advance(2_000)
    }
    assert.deepEqual(end.violations, ['a request arrived too slowly'])
  })

  it('is closed when idle, but not while a request awaits its response', async () => {
    await using end = await open()
    end.arrive(frames(1))
    end.clock.advance(100_000)
    end.served[0]?.respond(ok)
    await end.clock.run(64_000)
    assert.equal(end.socket.destroyed, false)
    end.clock.advance(2_000)
    assert.deepEqual([end.socket.destroyed, end.violations], [true, []])
  })

  it('is not read while the memory for requests is used up', async () => {
    await using end = await open(10)
    end.arrive(frames(2))
    assert.equal(end.socket.isPaused(), true)
    end.served[0]?.respond(ok)
    assert.equal(end.socket.isPaused(), false)
  })

  it('is closed, and its jobs are released, if the client does not read its responses', async () => {
    await using end = await open()
    end.arrive(frames(40))
    let givenBack = 0
    for (const exchange of end.served)
      exchange.respond({ ...ok, body: ['x'.repeat(1 << 20)], onUnsent: () => givenBack++ })
    // Except on Linux, responses go through Node's stream, which reports what the kernel took one tick later.
    await new Promise(resolve => process.nextTick(resolve))
    const held = end.limits.responses.usedBytes >> 20
    const atOnce = givenBack
    assert.ok(held >= 4 && held <= 6 && atOnce > 0, `${held} MiB are held, and ${atOnce} takes were given back`)
    end.arrive(frames(1))
    assert.equal(end.socket.isPaused(), true)
    end.clock.advance(32_000)
    await end.closed
    assert.deepEqual([end.violations, givenBack], [['it did not read its responses'], atOnce + held])
  })
})
