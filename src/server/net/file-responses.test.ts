/** Answers out of files over real sockets. In the place of `send-file.c` there is a file that writes to the socket's descriptor by itself. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import * as net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import type { Offset } from '../../base/ids.ts'
import type { LentFile } from '../../io/disk.ts'
import { nodeClock } from '../../platform/clock.ts'
import { writeFrame } from '../../wire/frame.ts'
import { RecordsInFile } from '../../wire/records-in-file.ts'
import { FakeService, frameOf } from '../testing/fake-service.ts'
import { type ConnectionLimits, defaultLimits } from './connection-limits.ts'
import { kafkaFraming } from './framing.ts'
import { Listener } from './listener.ts'
import type { SentResponse } from './service.ts'

const isWindows = process.platform === 'win32'
const mib = 1 << 20

/** Bytes that tell their place. */
const content = Buffer.alloc(24 * mib)
for (let at = 0; at < content.length; at += 4) content.writeUInt32BE(at, at)

class File implements LentFile {
  /** What it has; less than it should, where a test says so. */
  bytes = content.length
  /** Asked before each step. */
  onSend: () => Promise<void> | void = () => undefined
  sends = 0
  isLent = true

  async send(socket: () => number | null, head: Buffer, position: number, length: number): Promise<number> {
    this.sends++
    await this.onSend()
    const to = socket()
    if (to === null) return 0
    const end = Math.min(position + length, this.bytes)
    const all = Buffer.concat([head, content.subarray(position, end)])
    let done = 0
    try {
      while (done < all.length) done += writeSync(to, all, done)
    } catch (error) {
      assert.match((error as NodeJS.ErrnoException).code ?? '', /^(EAGAIN|EPIPE|ECONNRESET)$/)
    }
    return done
  }

  async read(target: Buffer, position: number): Promise<number> {
    return content.copy(target, 0, position, Math.min(position + target.length, this.bytes))
  }

  giveBack(): void {
    this.isLent = false
  }
}

describe('responses that are sent with sendfile', { skip: isWindows && 'sockets have no descriptors there' }, () => {
  let service: FakeService
  let listener: Listener
  let client: net.Socket
  let file: File
  let failed: number
  let limits: { -readonly [K in keyof ConnectionLimits]: ConnectionLimits[K] }

  beforeEach(async () => {
    limits = { ...defaultLimits, frameBytesMin: 1 }
    service = new FakeService()
    file = new File()
    failed = 0
    listener = await Listener.open({
      name: 'kafka',
      host: '127.0.0.1',
      port: 0,
      portOption: 'port',
      advertise: null,
      sendsFiles: () => true,
      service,
      framing: kafkaFraming,
      limits,
      requestBudgetBytesMax: 64 * mib,
      connectionsMax: 10,
      connectionsPerAddressMax: 10,
      clock: nodeClock,
      log: pino({ level: 'silent' }),
      onFault: error => assert.fail(error as Error),
    })
    client = net.connect(listener.port, '127.0.0.1')
    client.on('error', () => undefined)
  })
  afterEach(async () => {
    client.destroy()
    for (const asked of service.asked) asked.resolve(null)
    await listener.close(0)
  })

  /** Two stretches of the file between other bytes, and what is to arrive. */
  function answer(bytes: number): {
    readonly answer: SentResponse
    readonly expected: Buffer
    readonly given: boolean[]
  } {
    const given: boolean[] = []
    const places = [
      [3, bytes],
      [bytes + 11, bytes],
    ] as const
    const frame = writeFrame(to => {
      for (const [position, length] of places) {
        to.bytes(Buffer.from('before'))
        to.rope(new RecordsInFile({ file, position, length, end: 1 as Offset, failed: () => failed++ }))
      }
      to.bytes(Buffer.from('behind'))
    })
    const body = places.flatMap(([from, length]) => [Buffer.from('before'), content.subarray(from, from + length)])
    const settled = (isSent: boolean) => void given.push(isSent)
    const release = () => file.giveBack()
    return {
      answer: { ...frame, release, settled },
      expected: frameOf(Buffer.concat([...body, Buffer.from('behind')])),
      given,
    }
  }

  async function arrived(bytes: number): Promise<Buffer> {
    const chunks: Buffer[] = []
    for (let left = bytes; left > 0; ) {
      const chunk: Buffer | null = client.read()
      if (chunk === null) await once(client, 'readable')
      else {
        chunks.push(chunk)
        left -= chunk.length
      }
    }
    return Buffer.concat(chunks)
  }

  const ask = async (...texts: string[]) => {
    const before = service.begun.length
    client.write(Buffer.concat(texts.map(frameOf)))
    await service.untilBegun(before + texts.length)
    return texts.map(text => service.asked.find(asked => asked.text === text))
  }

  it('arrive complete and in order, even if they are larger than the socket buffer', async () => {
    const { answer: long, expected, given } = answer(10 * mib)
    const [a, b, c] = await ask('a', 'b', 'c')
    c?.resolve({ chunks: [frameOf('C')], length: 5 })
    b?.resolve(long)
    a?.resolve({ chunks: [frameOf('A')], length: 5 })
    // The client has read nothing: the socket is full, and a request that comes now is not begun.
    while (file.sends === 0) await new Promise(setImmediate)
    client.write(frameOf('late'))
    const all = Buffer.concat([frameOf('A'), expected, frameOf('C')])
    assert.ok((await arrived(all.length)).equals(all))
    assert.ok(file.sends > 2, 'it took more than one step')
    await service.untilBegun(4)
    assert.deepEqual([given, file.isLent, failed], [[true], false, 0])
  })

  it('wait until the socket has sent the earlier responses', async () => {
    const before = frameOf(Buffer.alloc(8 * mib, 'x'))
    const { answer: next, expected } = answer(100_000)
    const [a, b] = await ask('a', 'b')
    a?.resolve({ chunks: [before], length: before.length })
    b?.resolve(next)
    await new Promise(resolve => setTimeout(resolve, 20))
    assert.equal(file.sends, 0, 'the client has not read what came before')
    const all = Buffer.concat([before, expected])
    assert.ok((await arrived(all.length)).equals(all))
  })

  it('release their file when the client disconnects midway', async () => {
    const { answer: long, given } = answer(10 * mib)
    const { promise: held, resolve: goOn } = Promise.withResolvers<void>()
    file.onSend = () => (file.sends === 2 ? held : undefined)
    const [a] = await ask('a')
    a?.resolve(long)
    client.resume()
    while (file.sends < 2) await new Promise(setImmediate)
    client.resetAndDestroy()
    while (listener.connectionCount > 0) {
      // The broker hears of it when it writes or reads; what it asked of the file goes on until then.
      goOn()
      await new Promise(setImmediate)
    }
    while (file.isLent) await new Promise(setImmediate)
    assert.deepEqual([given, failed], [[false], 0])
  })

  it('are used only when no earlier response is pending', async () => {
    const [a, b] = await ask('a', 'b')
    assert.equal(b?.connection.takesFiles, false)
    a?.resolve(null)
    await new Promise(setImmediate)
    assert.equal(b?.connection.takesFiles, true)
  })

  it('arrive complete at a client that has half-closed its connection', async () => {
    const { answer: long, expected, given } = answer(5 * mib)
    const [a] = await ask('a')
    a?.resolve(long)
    while (file.sends === 0) await new Promise(setImmediate)
    client.end()
    assert.ok((await arrived(expected.length)).equals(expected))
    client.resume()
    await once(client, 'close')
    assert.deepEqual([given, failed], [[true], 0])
  })

  it('continue from a copy in memory if a slow client keeps their files in use for too long', async () => {
    limits.fromFilesMsMax = 0
    const { answer: long, expected, given } = answer(10 * mib)
    const [a] = await ask('a')
    a?.resolve(long)
    // The client reads nothing before.
    while (file.isLent) await new Promise(resolve => setTimeout(resolve, 10))
    assert.deepEqual(given, [])
    const { sends } = file
    assert.ok((await arrived(expected.length)).equals(expected))
    while (given.length === 0) await new Promise(setImmediate)
    assert.deepEqual([given, file.sends, failed], [[true], sends, 0])
  })

  it('count toward the response memory limit after they were copied to memory for a slow client', async () => {
    limits.fromFilesMsMax = 0
    const { answer: long, given } = answer(6 * mib)
    const [a] = await ask('a')
    a?.resolve(long)
    while (file.isLent) await new Promise(resolve => setTimeout(resolve, 10))
    assert.ok(listener.answerBytes > 6 * mib, `${listener.answerBytes} bytes count`)
    client.resetAndDestroy()
    while (listener.connectionCount > 0 || listener.answerBytes > 0) await new Promise(setImmediate)
    assert.deepEqual(given, [false])
  })

  it('are not copied to memory for a slow client while memory is short', async () => {
    limits.fromFilesMsMax = 0
    limits.untakenMsMax = 1_500
    const { answer: long, expected, given } = answer(10 * mib)
    const [a] = await ask('a')
    a?.connection.answerMemory?.charge(64 * mib)
    const taken: Buffer[] = []
    let pause: NodeJS.Timeout | undefined
    const slowly = (chunk: Buffer) => {
      taken.push(chunk)
      client.pause()
      pause = setTimeout(() => client.resume(), 50)
    }
    client.on('data', slowly)
    a?.resolve(long)
    // Four looks at all connections.
    await new Promise(resolve => setTimeout(resolve, 4_100))
    assert.deepEqual([file.isLent, given], [true, []])
    // It would wake the client of the next test, which is to read nothing.
    clearTimeout(pause)
    client.off('data', slowly).pause()
    const rest = await arrived(expected.length - taken.reduce((sum, { length }) => sum + length, 0))
    assert.ok(Buffer.concat([...taken, rest]).equals(expected))
  })

  it('close the connection if memory is short and the client reads nothing', async () => {
    limits.fromFilesMsMax = 0
    limits.untakenMsMax = 1
    const { answer: long, given } = answer(10 * mib)
    const [a] = await ask('a')
    a?.connection.answerMemory?.charge(64 * mib)
    a?.resolve(long)
    while (listener.connectionCount > 0) await new Promise(resolve => setTimeout(resolve, 10))
    while (file.isLent) await new Promise(setImmediate)
    assert.deepEqual([given, listener.answerBytes], [[false], 64 * mib])
  })

  it('close the connection and report a failure if the file is shorter than expected', async () => {
    const { answer: long, given } = answer(100_000)
    file.bytes = 50_000
    const [a] = await ask('a')
    a?.resolve(long)
    client.resume()
    await once(client, 'close')
    assert.deepEqual([given, file.isLent, failed], [[false], false, 1])
  })

  it('are sent completely before a listener closes', async () => {
    const { answer: long, expected } = answer(5 * mib)
    const [a] = await ask('a')
    a?.resolve(long)
    while (file.sends === 0) await new Promise(setImmediate)
    const closed = listener.close(10_000)
    assert.ok((await arrived(expected.length)).equals(expected))
    await closed
  })
})
