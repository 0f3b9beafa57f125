import assert from 'node:assert/strict'
import { Socket } from 'node:net'
import { describe, it } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { encodeFrame } from '../../wire/queue-frames.ts'
import { FrameSocket } from './frame-socket.ts'

function open() {
  const socket = Object.assign(new Socket(), { write: () => true, ref() {}, unref() {} })
  const clock = new ManualClock()
  const frames = new FrameSocket(socket, 'the broker', clock)
  const send = (more: object = {}) => frames.send({ path: 'path', body: '{}', timeoutMs: 60_000, ...more })
  const respond = (id: number) => socket.emit('data', encodeFrame(id, 200, '{}'))
  return { socket, clock, frames, send, respond }
}

describe("the queue client's multiplexed connection", () => {
  it('matches responses to their requests, in any order and however their bytes are split', async () => {
    const bytes = Buffer.concat([encodeFrame(2, 409, '"ü"'), encodeFrame(9, 200, '0'), encodeFrame(1, 200, '[]')])
    for (let size = 1; size <= bytes.length; size++) {
      const { socket, send } = open()
      const responses = Promise.all([send(), send()])
      for (let at = 0; at < bytes.length; at += size) socket.emit('data', bytes.subarray(at, at + size))
      assert.deepEqual(await responses, [
        { status: 200, body: [] },
        { status: 409, body: 'ü' },
      ])
    }
  })

  it('shares one timer among requests that end quickly, and still times out one that does not', async t => {
    const { clock, send, respond } = open()
    const timers = t.mock.method(clock, 'setTimer').mock
    for (let id = 1; id <= 100; id++) {
      const response = send()
      respond(id)
      await response
    }
    const silent = send({ timeoutMs: 1_600 })
    assert.equal(timers.callCount(), 1)
    clock.advance(1_610)
    await assert.rejects(silent, { code: 'TIMED_OUT' })
  })

  it('writes an urgent request at once, unless it would overtake another', async t => {
    const { socket, send } = open()
    const writes = t.mock.method(socket, 'write').mock
    void send({ isUrgent: true })
    assert.equal(writes.callCount(), 1)
    void send()
    void send({ isUrgent: true })
    await new Promise(setImmediate)
    const frames = [1, 2, 3].map(id => encodeFrame(id, 'path', '{}'))
    assert.deepEqual(
      writes.calls.map(call => call.arguments.at(0)),
      [frames[0], Buffer.concat(frames.slice(1))],
    )
  })

  it('treats a malformed response as a temporary broker failure', async () => {
    const { socket, send } = open()
    const response = send()
    socket.emit('data', encodeFrame(1, 200, '<html>'))
    await assert.rejects(response, { code: 'OVERLOADED' })
  })

  it('still returns a response just after a cancellation, and takes no new requests if none arrives', async () => {
    const { socket, clock, frames, send, respond } = open()
    const wait = new AbortController()
    const crossed = send({ signal: wait.signal })
    const silent = send({ signal: wait.signal })
    const other = send()
    wait.abort()
    respond(1)
    clock.advance(1_100)
    await assert.rejects(silent, { code: 'TIMED_OUT' })
    assert.deepEqual([frames.isOpen, socket.destroyed], [false, false])
    respond(3)
    assert.deepEqual([(await crossed).status, (await other).status, socket.destroyed], [200, 200, true])
  })

  it('closes when it is idle, and at its maximum age once its requests have ended', async () => {
    const idle = open()
    idle.clock.advance(55_000)
    assert.equal(idle.socket.destroyed, true)
    const { socket, clock, send, respond } = open()
    for (let id = 1; id <= 30; id++) {
      const response = send()
      clock.advance(10_000)
      assert.equal(socket.destroyed, false)
      respond(id)
      await response
    }
    assert.equal(socket.destroyed, true)
  })

  it('takes no request after the process was suspended for longer than the idle timeout', t => {
    const { socket, clock, frames } = open()
    t.mock.method(clock, 'monotonicMs', () => 70_000)
    assert.equal(frames.hasCapacity, false)
    clock.advance(5_000)
    assert.equal(socket.destroyed, true)
  })
})
