import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { NodeId } from '../base/ids.ts'
import type { ChainMessage } from '../chain/messages.ts'
import { ManualClock } from '../io/testing/clock.ts'
import { HeldPeerMessages } from './held-messages.ts'

function setUp() {
  const clock = new ManualClock()
  const sent: string[] = []
  const memory = { holds: 0 }
  const held = new HeldPeerMessages(clock, (to, { type }) => sent.push(`${type} to ${to}, ${memory.holds} held`))
  const hold = () => {
    memory.holds++
    return () => memory.holds--
  }
  const send = (to: number, message: object, isPaced = true) =>
    held.send(to as NodeId, message as ChainMessage, isPaced)
  const append = (bytes = 100, mayWait = true) => ({ type: 'append', batches: [{ bytes, payload: { mayWait, hold } }] })
  return { clock, sent, memory, held, send, append }
}

describe('replication messages that are delayed until the next journal sync', () => {
  it('are sent in order ahead of the next urgent message, and keep their buffers until then', () => {
    const { sent, memory, send, append } = setUp()
    send(2, append())
    send(3, { type: 'commits' })
    assert.deepEqual(sent, [])
    send(2, { type: 'ack' })
    assert.deepEqual(sent, ['append to 2, 1 held', 'commits to 3, 1 held', 'ack to 2, 0 held'])
    assert.equal(memory.holds, 0)
  })

  it('never include urgent batches, large batches or empty appends', () => {
    const { sent, held, send, append } = setUp()
    send(2, append(), false)
    send(2, append(100, false))
    send(2, append(65 << 10))
    send(2, { type: 'append', batches: [] })
    assert.deepEqual([sent.length, held.areAny], [4, false])
  })

  it('are bounded in bytes and in time', () => {
    const { clock, sent, held, send, append } = setUp()
    for (let i = 0; i < 9; i++) send(2, append(64 << 10))
    assert.equal(sent.length, 8)
    held.tick(clock.monotonicMs() + 4)
    assert.equal(sent.length, 8)
    held.tick(clock.monotonicMs() + 5)
    assert.equal(sent.length, 9)
  })
})
