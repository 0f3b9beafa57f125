/** Clients that take nothing of their answers, over real sockets. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import type { ResponseMemory } from '../../broker/records/fetch-read.ts'
import { ManualClock } from '../../io/testing/clock.ts'
import { FakeService, frameOf } from '../testing/fake-service.ts'
import { defaultLimits } from './connection-limits.ts'
import { kafkaFraming } from './framing.ts'
import { Listener } from './listener.ts'

const mib = 1 << 20
const responseBytes = 16 * mib

/** Enough turns of the event loop for what a loopback socket was given to arrive. */
async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await new Promise(resolve => setTimeout(resolve, 1))
}

describe('a client that does not read its response', () => {
  let service: FakeService
  let clock: ManualClock
  let listener: Listener
  let lines: string[]
  let client: net.Socket
  let memory: ResponseMemory

  beforeEach(async () => {
    service = new FakeService()
    clock = new ManualClock()
    lines = []
    listener = await Listener.open({
      name: 'kafka',
      host: '127.0.0.1',
      port: 0,
      portOption: 'port',
      advertise: null,
      service,
      framing: kafkaFraming,
      limits: { ...defaultLimits, frameBytesMin: 1 },
      requestBudgetBytesMax: 128 * mib,
      connectionsMax: 10,
      connectionsPerAddressMax: 10,
      clock,
      log: pino({ base: null, timestamp: false }, { write: line => void lines.push(line) }),
      onFault: error => assert.fail(error as Error),
    })
    client = net.connect(listener.port, '127.0.0.1')
    client.on('error', () => undefined)
    client.pause()
    client.on('data', () => undefined)
    client.write(frameOf('large'))
    await service.untilBegun(1)
    memory = service.asked[0]?.connection.responseMemory as ResponseMemory
    service.reply('large', frameOf(Buffer.alloc(responseBytes - 4)))
    await settle()
  })
  afterEach(async () => {
    client.destroy()
    await listener.close(0)
  })

  async function pass(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await clock.run(1_000)
      await settle()
    }
  }

  async function take(bytes: number): Promise<void> {
    const until = client.bytesRead + bytes
    client.resume()
    while (client.bytesRead < until) await once(client, 'data')
    client.pause()
    await settle()
  }

  it('stays connected as long as there is memory for other clients', async () => {
    memory.charge(40 * mib)
    await pass(60)
    assert.deepEqual([listener.connectionCount, service.released], [1, []])
    await take(responseBytes)
    assert.deepEqual(service.released, ['large'])
  })

  it("is disconnected after half a minute if memory is short, and the response's memory is released", async () => {
    memory.charge(60 * mib)
    await pass(20)
    assert.equal(listener.connectionCount, 1)
    await pass(20)
    assert.deepEqual([listener.connectionCount, service.released], [0, ['large']])
    assert.match(lines.join(), /memory is short and it did not read its response/)
  })

  it('is not disconnected if it resumes reading in time, however slowly', async () => {
    memory.charge(60 * mib)
    for (let step = 0; step < 4; step++) {
      await pass(20)
      await take(2 * mib)
    }
    assert.equal(listener.connectionCount, 1)
    await take(responseBytes - client.bytesRead)
    assert.deepEqual(service.released, ['large'])
  })
})
