import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ManualClock } from '../../io/testing/clock.ts'
import { PeerHandshakePriority } from './peer-priority.ts'

/** An event loop that works for `share` of its time. */
function loopOf(share: number) {
  const clock = new ManualClock()
  const first = new PeerHandshakePriority(clock, () => share * clock.monotonicMs())
  const begun: number[] = []
  clock.advance(1000)
  const arrive = (count: number) => Array.from({ length: count }, (_, i) => first.client(() => begun.push(i)))
  return { clock, first, begun, arrive }
}

test('TLS handshakes of clients start at once unless the broker is busy and another node is in a handshake', () => {
  const busy = loopOf(1)
  const idle = loopOf(0.3)
  busy.first.peer()()
  idle.first.peer()
  for (const { arrive, begun } of [busy, idle]) {
    arrive(20)
    assert.equal(begun.length, 20)
  }
})

test('a busy broker slows the TLS handshakes of clients until another node has finished its handshake', () => {
  const { clock, first, begun, arrive } = loopOf(1)
  const ended = first.peer()
  arrive(20)[10]?.()
  clock.advance(250)
  assert.deepEqual(begun, [0, 1, 2])
  ended()
  ended()
  clock.advance(600)
  assert.deepEqual(begun, [...Array(20).keys()].toSpliced(10, 1))
  assert.equal(clock.pendingTimers, 0)
  first.peer()
  arrive(5)
  assert.equal(begun.length, 20)
})

test('while another node is in a TLS handshake, a slow client handshake delays the next client several times as long', () => {
  const clock = new ManualClock()
  let heldMs = 0
  const monotonicMs = () => clock.monotonicMs() + heldMs
  const first = new PeerHandshakePriority(
    { nowMs: monotonicMs, monotonicMs, setTimer: (ms, task) => clock.setTimer(ms, task) },
    monotonicMs,
  )
  clock.advance(1000)
  first.peer()
  let begun = 0
  const arrive = () =>
    first.client(() => {
      begun++
      heldMs += 200
    })
  arrive()
  // The next one is accepted only after the pause has been overrun.
  clock.advance(150)
  arrive()
  clock.advance(700)
  assert.equal(begun, 1)
  clock.advance(100)
  assert.equal(begun, 2)
})
