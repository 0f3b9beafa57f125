import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { networkInterfaces } from 'node:os'
import { afterEach, describe, it } from 'node:test'
import { pino } from 'pino'
import { ManualClock } from '../../io/testing/clock.ts'
import { nodeClock } from '../../platform/clock.ts'
import { FakeService, frameOf } from '../testing/fake-service.ts'
import { defaultLimits } from './connection-limits.ts'
import { kafkaFraming } from './framing.ts'
import { Listener, type ListenerOptions } from './listener.ts'

const hasV6 = Object.values(networkInterfaces())
  .flat()
  .some(entry => entry?.address === '::1')

async function untilConnected(listener: Listener): Promise<void> {
  const client = net.connect(listener.port, '127.0.0.1')
  await once(client, 'connect')
  while (listener.connectionCount === 0) await new Promise(resolve => setImmediate(resolve))
  client.destroy()
}

/** However it ends. */
const closed = (client: net.Socket) =>
  new Promise(resolve => {
    client
      .resume()
      .on('error', () => {})
      .on('close', resolve)
  })

describe('a listener', () => {
  const opened: Listener[] = []

  async function open(options: Partial<ListenerOptions>): Promise<Listener> {
    const listener = await Listener.open({
      name: 'kafka',
      host: 'localhost',
      port: 0,
      portOption: 'port',
      advertise: null,
      service: new FakeService(),
      framing: kafkaFraming,
      limits: defaultLimits,
      requestBudgetBytesMax: 1 << 20,
      connectionsMax: 10,
      connectionsPerAddressMax: 10,
      clock: nodeClock,
      log: pino({ level: 'silent' }),
      onFault: error => assert.fail(error as Error),
      ...options,
    })
    opened.push(listener)
    return listener
  }
  afterEach(async () => {
    for (const listener of opened.splice(0)) await listener.close(0)
  })

  it('that disconnects a client half-closes the socket, and still executes a request that was already on its way', async () => {
    const service = new FakeService()
    const listener = await open({ service })
    const [leaving, staying] = [true, false].map(allowHalfOpen =>
      net.connect({ port: listener.port, host: '127.0.0.1', allowHalfOpen }),
    ) as [net.Socket, net.Socket]
    const received: Buffer[] = []
    leaving.on('data', chunk => received.push(chunk)).write(frameOf('first request'))
    await service.untilBegun(1)
    staying.write(frameOf('other request'))
    await service.untilBegun(2)
    const chosen = service.asked[0]?.connection
    const parting = listener.part(connection => connection === chosen)
    service.reply('first request')
    await once(leaving, 'end')
    leaving.write(frameOf('crossing request'))
    await service.untilBegun(3)
    service.reply('crossing request')
    leaving.end()
    await parting
    assert.deepEqual(Buffer.concat(received), frameOf('FIRST REQUEST'))
    await assert.rejects(once(net.connect(listener.port, '127.0.0.1'), 'connect'), { code: 'ECONNREFUSED' })
    service.reply('other request')
    assert.deepEqual((await once(staying, 'data'))[0], frameOf('OTHER REQUEST'))
    staying.destroy()
  })

  it('can disconnect a client even while that client is waiting for a response', async () => {
    const service = new FakeService()
    const listener = await open({ service })
    const client = net.connect(listener.port, '127.0.0.1')
    client.resume().write(frameOf('slow request'))
    await service.untilBegun(1)
    await Promise.all([listener.part(() => true), once(client, 'end')])
    assert.equal(service.asked.length, 1)
  })

  for (const [step, stop] of [
    ['closes', (listener: Listener) => listener.close(60_000)],
    ['disconnects a client', (listener: Listener) => listener.part(() => true)],
  ] as const) {
    async function stopDuringAuthentication() {
      const clock = new ManualClock()
      const exchange = { isOpen: true }
      const service = Object.assign(new FakeService(), { isAuthenticating: () => exchange.isOpen })
      const listener = await open({ service, clock })
      const client = net.connect(listener.port, '127.0.0.1')
      client.write(frameOf('handshake'))
      await service.untilBegun(1)
      service.reply('handshake')
      await once(client, 'data')
      const stopped = Promise.all([stop(listener), closed(client)])
      return { listener, service, exchange, client, stopped, clock }
    }

    it(`that ${step} lets the client finish its SASL exchange first`, async () => {
      const { service, exchange, client, stopped, clock } = await stopDuringAuthentication()
      await clock.run(500)
      assert.equal(client.readableEnded, false)
      client.write(frameOf('client-proof'))
      await service.untilBegun(2)
      exchange.isOpen = false
      service.reply('client-proof')
      assert.deepEqual((await once(client, 'data'))[0], frameOf('CLIENT-PROOF'))
      await clock.run(2000)
      await stopped
    })

    it(`that ${step} waits only seconds for a SASL exchange that does not end`, async () => {
      const { listener, stopped, clock } = await stopDuringAuthentication()
      await clock.run(2100)
      await Promise.all([listener.close(60_000), stopped, clock.run(2100)])
      assert.equal(listener.connectionCount, 0)
    })
  }

  it('on localhost has the same port for IPv4 and IPv6', async () => {
    const listener = await open({})
    const hosts = listener.addresses.map(({ host }) => host)
    assert.deepEqual(hosts, hasV6 ? ['127.0.0.1', '::1'] : ['127.0.0.1'])
    assert.deepEqual(new Set(listener.addresses.map(({ port }) => port)), new Set([listener.port]))
    for (const host of hosts) {
      const client = net.connect(listener.port, host)
      await once(client, 'connect')
      client.destroy()
    }
  })

  it('with a delayed opening checks at once that its port is free, but refuses connections until it opens', async () => {
    const { port } = await open({})
    await assert.rejects(open({ port, opensLater: true }), { code: 'LISTEN' })
    await opened[0]?.close(0)
    const listener = await open({ port, opensLater: true })
    assert.equal(listener.port, port)
    const early = net.connect(port, '127.0.0.1')
    await assert.rejects(once(early, 'connect'), { code: 'ECONNREFUSED' })
    await listener.admit()
    assert.equal(listener.port, port)
    await untilConnected(listener)
  })

  it('with a delayed opening on port 0 reserves a port, and closes all connections until it opens', async () => {
    const listener = await open({ opensLater: true })
    const early = net.connect(listener.port, '127.0.0.1').on('error', () => {})
    await once(early.resume(), 'close')
    assert.equal(listener.connectionCount, 0)
    await listener.admit()
    await untilConnected(listener)
  })

  it('on port 0 reliably finds a port that is free for both IPv4 and IPv6', async () => {
    await Promise.all(Array.from({ length: 30 }, () => open({})))
    assert.equal(new Set(opened.map(({ port }) => port)).size, 30)
  })

  it('on 0.0.0.0 advertises the address that the client connected to', async () => {
    const service = new FakeService()
    const listener = await open({ host: '0.0.0.0', service })
    const client = net.connect(listener.port, '127.0.0.1')
    client.write(Buffer.from('0000000868656c6c6f212121', 'hex'))
    await service.untilBegun(1)
    assert.deepEqual(service.asked[0]?.connection.advertised, { host: '127.0.0.1', port: listener.port })
    service.reply('hello!!!', null)
    client.destroy()
  })

  it("delays and then closes, without reading, a connection that exceeds its IP address's quota", async () => {
    const service = new FakeService()
    const asked: string[] = []
    const holdMs = (address: string) => (asked.push(address) === 1 ? 50 : 0)
    const listener = await open({ service, holdMs })
    const beganMs = performance.now()
    const held = net.connect(listener.port, '127.0.0.1')
    held.write(Buffer.from('0000000868656c6c6f212121', 'hex'))
    await closed(held)
    assert.ok(performance.now() - beganMs >= 45)
    assert.deepEqual([asked, service.asked.length], [['127.0.0.1'], 0])
    await untilConnected(listener)
  })

  it('holds at most 100 throttled connections per address, and closes further ones at once', async () => {
    const many = { connectionsMax: 200, connectionsPerAddressMax: 200 }
    const { port } = await open({ ...many, holdMs: () => 600_000 })
    const clients = Array.from({ length: 101 }, () => net.connect(port, '127.0.0.1'))
    const ended: unknown[] = []
    for (const client of clients) void closed(client).then(() => ended.push(client))
    while (ended.length === 0) await new Promise(resolve => setImmediate(resolve))
    assert.equal(ended.length, 1)
    for (const client of clients) client.destroy()
  })

  it('closes connections over max.connection.creation.rate at once', async () => {
    const clock = { ...nodeClock, monotonicMs: () => 0 }
    const many = { connectionsMax: 200, connectionsPerAddressMax: 200 }
    const listener = await open({ ...many, clock, arrivalsPerSecondMax: 9 })
    // Ten, and what this address has saved up.
    const clients = Array.from({ length: 112 }, () => net.connect(listener.port, '127.0.0.1'))
    await Promise.race(clients.map(closed))
    assert.equal(listener.connectionCount, 111)
    for (const client of clients) client.destroy()
  })

  it('says what is wrong and what to do when it cannot bind its address', async () => {
    const { port } = await open({})
    const cases: [Partial<ListenerOptions>, RegExp][] = [
      [{ port }, /^127\.0\.0\.1:\d+: the port is in use; .*choose another --port/],
      [{ host: '192.0.2.1' }, /^192\.0\.2\.1:0: this machine does not have that address; check --host/],
      [{ host: 'nowhere.invalid' }, /^nowhere\.invalid:0: /],
    ]
    for (const [options, message] of cases) {
      await assert.rejects(open(options), { code: 'LISTEN', exitCode: 1, message })
    }
  })

  it('releases its IPv4 port if the same port is taken on IPv6', { skip: hasV6 ? false : 'needs IPv6' }, async () => {
    const other = net.createServer().listen(0, '::1')
    await once(other, 'listening')
    const { port } = other.address() as net.AddressInfo
    await assert.rejects(open({ port }), { code: 'LISTEN', message: /^\[::1\]:\d+: the port is in use/ })
    const v4 = net.createServer().listen(port, '127.0.0.1')
    await once(v4, 'listening')
    await Promise.all([once(other.close(), 'close'), once(v4.close(), 'close')])
  })
})
