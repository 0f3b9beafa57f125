/** Half a command on a connection of the text protocol: its client is told what is missing, and when. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import * as net from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { pino } from 'pino'
import { ManualClock } from '../../io/testing/clock.ts'
import { type TextFrame, TextReader } from '../../wire/text.ts'
import { defaultLimits } from '../net/connection-limits.ts'
import { Listener } from '../net/listener.ts'
import { textService } from './connection.ts'

/** A length of 15 before 14 bytes: a published example forgets the newline that it counts. */
const short = '\x0f\0\0\0PUT logs hello'
const replyOf = (text: string) => `${String.fromCharCode(text.length)}\0\0\0${text}`
const told = replyOf('ERR frame announces 15 bytes, 14 received')

describe('an incomplete frame of the text protocol', () => {
  const clock = new ManualClock()
  let listener: Listener<TextFrame>
  let socket: net.Socket
  let received: string

  beforeEach(async () => {
    listener = await Listener.open({
      name: 'text',
      host: '127.0.0.1',
      port: 0,
      portOption: 'text-port',
      advertise: null,
      service: textService(() => ({ run: async content => ({ text: 'text' in content ? 'OK' : content.fault }) })),
      framing: ({ bytesMax }) => new TextReader(bytesMax),
      respondsAfterEnd: true,
      limits: { ...defaultLimits, frameBytesMax: 1000 },
      requestBudgetBytesMax: 1 << 20,
      connectionsMax: 10,
      connectionsPerAddressMax: 10,
      clock,
      log: pino({ enabled: false }),
      onFault: error => assert.fail(String(error)),
    })
    socket = net.connect({ port: listener.port, host: '127.0.0.1', allowHalfOpen: true })
    received = ''
    socket.setEncoding('latin1').on('data', text => {
      received += text
    })
  })
  afterEach(async () => {
    socket.destroy()
    await listener.close(0)
    assert.equal(listener.requestBytes, 0, 'every byte that was charged is released')
  })

  const arrival = async (bytes: number) => {
    while (listener.requestBytes < bytes) await new Promise(resolve => setTimeout(resolve, 1))
  }

  it('gets an error with its declared and received lengths when the client closes its side', async () => {
    socket.end(replyOf('GET t') + short, 'latin1')
    await once(socket, 'end')
    assert.equal(received, replyOf('OK') + told)
  })

  it('gets an error after five seconds without a byte, and the connection ends', async () => {
    socket.write(short, 'latin1')
    await arrival(short.length)
    await clock.run(4_000)
    assert.equal(received, '')
    const end = once(socket, 'end')
    await clock.run(2_000)
    await end
    assert.equal(received, told)
  })

  it('is executed if the rest arrives in time', async () => {
    socket.write(short, 'latin1')
    await arrival(short.length)
    await clock.run(4_000)
    socket.write('!')
    await once(socket, 'data')
    assert.equal(received, replyOf('OK'))
  })

  it('does not time out if it is a plain line without a length prefix', async () => {
    socket.write('GET t\nGET')
    await once(socket, 'data')
    await clock.run(20_000)
    socket.write(' t\n')
    await once(socket, 'data')
    assert.equal(received, 'OK\nOK\n')
  })
})
